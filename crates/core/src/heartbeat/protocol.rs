//! Connects Heartbeat's resource protocol to the groups of this node.
//!
//! See heartbeat.rs for the protocol state, and peer/retransmission.rs for acknowledgements.

use crate::beat::{ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::group::Move;
use crate::group::placement::{Keep, Reach};
use crate::group::safety::{Because, Doubt, Ground};
use crate::heartbeat::{Halves, Handover, Old, PATIENCE, Phase};
use crate::message::{Body, NodeState};
use crate::names::NodeName;
use crate::output::{Event, StandbyStep};
use crate::peer::{Dialect, Presence};
use crate::settings::Failback;
use crate::time::Moment;

impl Cluster {
    /// The peer's name, if this is a pair and the peer is alive and runs Heartbeat.
    pub(crate) fn old_peer(&self) -> Option<&NodeName> {
        let mut peers = self.peers.values();
        match (peers.next(), peers.next()) {
            (Some(peer), None) if peer.is_alive() && peer.life.dialect == Dialect::Heartbeat => Some(&peer.name),
            _ => None,
        }
    }

    /// Advances the legacy protocol as far as the peer, the groups and the timers allow.
    pub(crate) fn settle_old(&mut self) {
        let Some(peer) = self.partner() else { return };
        match peer.presence {
            Presence::NeverHeard => return,
            Presence::Dead(_) | Presence::Left => {
                self.old.get_or_insert_with(|| Old::joining(Halves::NONE)).gone();
                return;
            }
            Presence::Alive { .. } if peer.life.dialect == Dialect::Claims => {
                self.old = None;
                return;
            }
            Presence::Alive { .. } if peer.life.dialect == Dialect::Unknown => return,
            Presence::Alive { .. } => {}
        }
        let (state, life) = (peer.state, peer.life.generation);
        let held = self.held_now();
        let mut old = self.old.take().unwrap_or_else(|| Old::joining(held));
        old.lives(life, self.heal(), self.taken());
        if self.life.is_leaving() {
            self.say_farewell(&mut old);
        } else if self.settings.failback == Failback::Legacy {
            self.settle_singles(&mut old, state);
        } else if self.life.state == NodeState::Active {
            self.join(&mut old, state);
            self.hand_over(&mut old);
            self.weigh_pings(&mut old);
            self.think_of_moving(&mut old);
        }
        self.old = Some(old);
    }

    /// The deadline for a legacy peer to release its groups and restart after a partition. It waits two seconds, then
    /// runs its stop scripts.
    pub(crate) fn heal(&self) -> Moment {
        self.clock.now + self.deadtime() + PATIENCE
    }

    fn say_farewell(&mut self, old: &mut Old) {
        if !std::mem::replace(&mut old.farewell_said, true) && self.settings.failback != Failback::Legacy {
            old.handover = Handover::None;
            self.say_old(old.report(Halves::NONE, Some("shutdown")));
        }
    }

    /// Advances the join sequence, from sending `starting` to being stable.
    fn join(&mut self, old: &mut Old, peer: NodeState) {
        let now = self.clock.now;
        if old.phase == Phase::Stable && old.introduces_itself(&self.clock) {
            self.say_old(Body::Starting);
        }
        match old.phase {
            Phase::Joining if matches!(peer, NodeState::Up | NodeState::Active) => {
                old.phase = Phase::Starting { since: now };
                self.say_old(Body::Starting);
            }
            // Nobody answered: the peer may have been busy joining itself.
            Phase::Starting { since } if self.clock.due(since + PATIENCE) => {
                old.phase = Phase::Starting { since: now };
                self.say_old(Body::Starting);
            }
            // Heartbeat always waits ten seconds here for further reports. That is unnecessary once the peer is active
            // and has reported what it holds.
            Phase::Received { since } if peer == NodeState::Active || self.clock.due(since + PATIENCE) => {
                self.become_stable(old);
            }
            _ => {}
        }
    }

    pub(crate) fn become_stable(&mut self, old: &mut Old) {
        old.settle_down(self.clock.now);
        self.report_old(old, None);
    }

    /// Performs the handover steps that wait for groups or timers.
    fn hand_over(&mut self, old: &mut Old) {
        let now = self.clock.now;
        match old.handover {
            Handover::Offered { halves, .. } if self.could_take_some(halves) => {
                if let Some(body) = old.accept(&self.clock) {
                    self.tell_standby(halves.in_their_words(), StandbyStep::Asked, true);
                    self.say_old(body);
                    self.tell_standby(halves.in_their_words(), StandbyStep::Agreed, true);
                }
            }
            Handover::Giving { halves } if self.is_quiet(halves) => {
                if let Some(body) = old.released(now) {
                    self.say_old(body);
                }
            }
            // A group failed to stop, and the peer would start it along with the rest. Cancel the handover and keep
            // them all.
            Handover::Giving { halves } if self.is_stuck(halves) => {
                old.takes_back(halves);
                self.report_old(old, None);
            }
            Handover::Acquiring { halves } if self.is_up(halves) => {
                if let Some(body) = old.acquired() {
                    // Heartbeat expects `done` before the resource report.
                    self.say_old(body);
                    self.report_old(old, None);
                    self.tell_standby(halves.in_their_words(), StandbyStep::Acquired, true);
                }
            }
            _ => {}
        }
        if let Some(halves) = old.expired(&self.clock) {
            self.tell_standby(halves.in_our_words(), StandbyStep::NoReply, false);
        }
        if old.requested.is_some_and(|at| self.clock.due(at + PATIENCE)) {
            old.requested = None;
        }
    }

    /// Starts automatic moves: after a split brain, after a local failure, and for failback.
    fn think_of_moving(&mut self, old: &mut Old) {
        let now = self.clock.now;
        let lost = old.taken_from_us(&self.clock);
        if !lost.is_empty() {
            // The peer took over because it does not receive our heartbeats. Release the groups, or the split brain
            // would never end.
            old.right = old.right.minus(lost);
            old.lent |= lost.ours;
            self.report_old(old, None);
        }
        // Evaluate this before the early return, so that its timer also runs while no handover may start.
        let fit = old.lent && self.own_half_is_fit(old);
        if old.guard(&self.clock).is_err() || old.pause_until.is_some_and(|at| !self.clock.due(at)) {
            return;
        }
        let unable = self.halves_where(|c, i| matches!(c.fitness(i), Fitness::NoCarrier | Fitness::Failed));
        let right = old.right.minus(self.blocked_halves());
        let giving = unable.and(right).minus(old.claimed);
        if !giving.is_empty() {
            old.lent |= giving.ours;
            self.offer(old, giving);
        } else if self.settings.failback == Failback::On && old.due && right.theirs {
            self.offer(old, Halves::THEIRS);
        } else if self.settings.failback == Failback::On && fit {
            old.pause_until = Some(now + PATIENCE);
            old.requested = Some(now);
            self.say_old(Body::Takeover { hold: Halves::OURS.in_our_words() });
        }
    }

    /// Whether this node has been able to run all its home groups for a deadtime. The delay prevents flapping on a
    /// loose cable.
    fn own_half_is_fit(&self, old: &mut Old) -> bool {
        let fit = (0..self.groups.len()).filter(|i| self.is_ours(*i)).all(|i| self.fitness(i) == Fitness::Fit);
        let fit = fit && self.pings.all_answer();
        old.own_fit_since = fit.then_some(old.own_fit_since.unwrap_or(self.clock.now));
        old.own_fit_since.is_some_and(|since| self.clock.due(since + self.deadtime()))
    }

    /// Offers groups to the peer. Skips a half that contains a group that failed to stop, since its handover could not
    /// finish.
    pub(crate) fn offer(&mut self, old: &mut Old, halves: Halves) {
        let halves = halves.minus(self.blocked_halves());
        if halves.is_empty() {
            return;
        }
        if let Ok(body) = old.offer(halves, &self.clock) {
            self.say_old(body);
            self.tell_standby(halves.in_our_words(), StandbyStep::Asked, false);
        }
    }

    /// Whether the legacy protocol allows this node to hold the group.
    pub(crate) fn may_hold(&self, index: usize) -> bool {
        match (&self.old, self.groups.get(index)) {
            (Some(old), Some(group)) if self.settings.failback == Failback::Legacy => old.grants(group.settings.id),
            (Some(old), Some(_)) => old.right.has(self.is_ours(index)),
            _ => false,
        }
    }

    /// Whether the legacy peer holds the group. Under `auto_failback legacy` it sends no reports, so it is assumed to
    /// hold those of its home groups that do not run here.
    pub(crate) fn peer_has(&self, index: usize) -> bool {
        let Some(group) = self.groups.get(index) else { return false };
        if self.settings.failback == Failback::Legacy {
            return !self.is_ours(index) && group.is_free();
        }
        self.old.as_ref().is_some_and(|old| old.claimed.has(self.is_ours(index)))
    }

    /// Decides whether to keep or release a group that this node holds, with a legacy peer.
    pub(crate) fn keep_old(&self, index: usize) -> Keep {
        let to = self.old_peer().cloned();
        if self.life.is_leaving() {
            return Keep::Go { reason: Move::Leaving, to };
        }
        if self.may_hold(index) {
            return Keep::Stay;
        }
        let failed = self.fitness(index) == Fitness::NoCarrier;
        let taken = self.old.as_ref().is_some_and(|o| o.claimed.has(self.is_ours(index)));
        let reason = match self.settings.failback {
            _ if failed => Move::NoCarrier,
            _ if taken => Move::Conflict,
            Failback::On if !self.is_ours(index) => Move::Failback,
            Failback::Legacy if !self.is_ours(index) => Move::Failback,
            _ => Move::Operator,
        };
        Keep::Go { reason, to }
    }

    /// Decides whether to acquire a group that this node does not hold, with a legacy peer.
    pub(crate) fn reach_old(&self, index: usize, fitness: Fitness) -> Reach {
        let wanted = !self.life.is_leaving() && fitness == Fitness::Fit && self.may_hold(index);
        if wanted { Reach::Wish { of: None } } else { Reach::Leave }
    }

    /// Checks whether the legacy peer allows the group to start here. `None` without a live legacy peer.
    pub(crate) fn ground_old(&self, index: usize) -> Option<Result<Ground, Doubt>> {
        let peer = self.old_peer()?.clone();
        if !self.may_hold(index) {
            return Some(Err(Doubt::NotAgreed { with: peer }));
        }
        let received = self.old.as_ref().is_some_and(|o| o.received.has(self.is_ours(index)));
        let ground = if received { Ground::Released { by: peer, because: Because::Planned } } else { Ground::Free };
        Some(Ok(ground))
    }

    pub(crate) fn is_ours(&self, index: usize) -> bool {
        self.groups.get(index).is_some_and(|g| g.settings.home() == Some(&self.settings.me))
    }

    /// Whether any offered group could run here. If none could, the offer is ignored, which Heartbeat treats as a
    /// refusal.
    fn could_take_some(&self, halves: Halves) -> bool {
        let mut groups = (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).peekable();
        groups.peek().is_none() || groups.any(|i| self.fitness(i) == Fitness::Fit)
    }

    fn halves_where(&self, fits: impl Fn(&Cluster, usize) -> bool) -> Halves {
        let mut halves = Halves::NONE;
        for index in (0..self.groups.len()).filter(|i| fits(self, *i)) {
            halves = halves.or(if self.is_ours(index) { Halves::OURS } else { Halves::THEIRS });
        }
        halves
    }

    /// The halves with a group that this node holds and is not stopping.
    fn held_now(&self) -> Halves {
        self.halves_where(|c, i| c.groups[i].here().is_held() && c.groups[i].here() != ClaimState::Stopping)
    }

    /// The halves that this node holds, plus those that contain no group.
    pub(crate) fn taken(&self) -> Halves {
        Halves::ALL.minus(self.halves_where(|_, _| true).minus(self.held_now()))
    }

    /// Whether all of these groups are stopped here.
    fn is_quiet(&self, halves: Halves) -> bool {
        let quiet = |i: usize| self.groups[i].is_free();
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(quiet)
    }

    /// Whether each of these groups has either stopped or failed to stop.
    fn is_stuck(&self, halves: Halves) -> bool {
        let over = |i: usize| self.groups[i].is_free() || self.groups[i].here() == ClaimState::Blocked;
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(over)
    }

    pub(super) fn blocked_halves(&self) -> Halves {
        self.halves_where(|c, i| c.groups[i].here() == ClaimState::Blocked)
    }

    /// Whether each of these groups that can run here has started.
    fn is_up(&self, halves: Halves) -> bool {
        let up = |i: usize| match self.groups[i].here() {
            ClaimState::Running | ClaimState::Blocked => true,
            ClaimState::Idle => self.fitness(i) != Fitness::Fit,
            _ => false,
        };
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(up)
    }

    /// The assigned halves to report as held. A half in which every group has failed is left out.
    fn held_halves(&self, old: &Old) -> Halves {
        let alive = |ours: bool| {
            let mut groups = (0..self.groups.len()).filter(|i| self.is_ours(*i) == ours).peekable();
            groups.peek().is_none()
                || groups.any(|i| self.groups[i].here().is_held() || self.fitness(i) == Fitness::Fit)
        };
        old.right.and(Halves { ours: alive(true), theirs: alive(false) })
    }

    pub(crate) fn report_old(&mut self, old: &Old, info: Option<&str>) {
        let held = self.held_halves(old);
        self.say_old(old.report(held, info));
    }

    pub(super) fn tell_standby(&mut self, hold: crate::message::Hold, step: StandbyStep, by_peer: bool) {
        let Some(peer) = self.old_peer().cloned() else { return };
        let (from, to) = if by_peer { (peer, self.settings.me.clone()) } else { (self.settings.me.clone(), peer) };
        self.tell(Event::Standby { from, to, hold, step });
    }

    pub(super) fn say_old(&mut self, body: Body) {
        let sequence = self.voice.next_number();
        self.say(sequence, body);
    }
}
