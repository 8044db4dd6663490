//! Beside a Heartbeat: its resource protocol, spoken to a peer that knows no claims. Here protocol and groups meet. Not
//! here: the book-keeping (heartbeat.rs), numbering, acknowledging and asking again.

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
    /// The peer, if this is a pair and the other one is alive and a Heartbeat.
    pub(crate) fn old_peer(&self) -> Option<&NodeName> {
        let mut peers = self.peers.values();
        match (peers.next(), peers.next()) {
            (Some(peer), None) if peer.is_alive() && peer.life.dialect == Dialect::Heartbeat => Some(&peer.name),
            _ => None,
        }
    }

    /// Brings the protocol forward as far as peer, groups and clock allow.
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

    /// Until when a Heartbeat that comes back after a split may take to give up and go: it waits two seconds, and its
    /// scripts take their time.
    pub(crate) fn heal(&self) -> Moment {
        self.clock.now + self.deadtime() + PATIENCE
    }

    fn say_farewell(&mut self, old: &mut Old) {
        if !std::mem::replace(&mut old.farewell_said, true) && self.settings.failback != Failback::Legacy {
            old.handover = Handover::None;
            self.say_old(old.report(Halves::NONE, Some("shutdown")));
        }
    }

    /// From `starting` to a settled half (8.2 a to g).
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
            // Heartbeat waits ten seconds here, because it cannot know whether more is to come. We know as soon as
            // the peer is active and has told what it holds.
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

    /// The steps of a handover that wait for groups or for the clock (8.4).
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
            // The other one would take all of them, also what could not be stopped here. So the others go on here.
            Handover::Giving { halves } if self.is_stuck(halves) => {
                old.takes_back(halves);
                self.report_old(old, None);
            }
            Handover::Acquiring { halves } if self.is_up(halves) => {
                if let Some(body) = old.acquired() {
                    // Heartbeat expects the word before the report.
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

    /// Everything that makes a half move by itself.
    fn think_of_moving(&mut self, old: &mut Old) {
        let now = self.clock.now;
        let lost = old.taken_from_us(&self.clock);
        if !lost.is_empty() {
            // It took over while we were alive: it does not hear us. We let go, or two would serve for ever.
            old.right = old.right.minus(lost);
            old.lent |= lost.ours;
            self.report_old(old, None);
        }
        // For how long is counted also while nothing may be asked for.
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

    /// Our own half could run here, and has been able to for a whole deadtime: no ping-pong with a loose plug.
    fn own_half_is_fit(&self, old: &mut Old) -> bool {
        let fit = (0..self.groups.len()).filter(|i| self.is_ours(*i)).all(|i| self.fitness(i) == Fitness::Fit);
        let fit = fit && self.pings.all_answer();
        old.own_fit_since = old.own_fit_since.or(Some(self.clock.now)).filter(|_| fit);
        old.own_fit_since.is_some_and(|since| self.clock.due(since + self.deadtime()))
    }

    /// Not a half of which something could not be stopped here: it would be stopped for nothing.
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

    /// May this node hold the group beside that Heartbeat?
    pub(crate) fn may_hold(&self, index: usize) -> bool {
        match (&self.old, self.groups.get(index)) {
            (Some(old), Some(group)) if self.settings.failback == Failback::Legacy => old.grants(group.settings.id),
            (Some(old), Some(_)) => old.right.has(self.is_ours(index)),
            _ => false,
        }
    }

    /// Does that Heartbeat hold the group by its own word? In legacy mode it says nothing; then it has what is its own
    /// and not here, because it takes that first of all.
    pub(crate) fn peer_has(&self, index: usize) -> bool {
        let Some(group) = self.groups.get(index) else { return false };
        if self.settings.failback == Failback::Legacy {
            return !self.is_ours(index) && group.is_free();
        }
        self.old.as_ref().is_some_and(|old| old.claimed.has(self.is_ours(index)))
    }

    /// What to do about a group that we hold beside a Heartbeat.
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

    /// What to do about a group that we do not hold beside a Heartbeat.
    pub(crate) fn reach_old(&self, index: usize, fitness: Fitness) -> Reach {
        let wanted = !self.life.is_leaving() && fitness == Fitness::Fit && self.may_hold(index);
        if wanted { Reach::Wish { of: None } } else { Reach::Leave }
    }

    /// Why a Heartbeat that is alive lets us take a group.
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

    /// Of halves in which nothing could run here we must not relieve anybody; Heartbeat takes silence for a no.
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

    /// Halves of which something is here to stay.
    fn held_now(&self) -> Halves {
        self.halves_where(|c, i| c.groups[i].here().is_held() && c.groups[i].here() != ClaimState::Stopping)
    }

    /// Those, and halves without any group.
    pub(crate) fn taken(&self) -> Halves {
        Halves::ALL.minus(self.halves_where(|_, _| true).minus(self.held_now()))
    }

    /// Nothing of these halves runs here.
    fn is_quiet(&self, halves: Halves) -> bool {
        let quiet = |i: usize| self.groups[i].is_free();
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(quiet)
    }

    /// Nothing more of them can be stopped here.
    fn is_stuck(&self, halves: Halves) -> bool {
        let over = |i: usize| self.groups[i].is_free() || self.groups[i].here() == ClaimState::Blocked;
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(over)
    }

    pub(super) fn blocked_halves(&self) -> Halves {
        self.halves_where(|c, i| c.groups[i].here() == ClaimState::Blocked)
    }

    /// Everything of these halves that can run here does.
    fn is_up(&self, halves: Halves) -> bool {
        let up = |i: usize| match self.groups[i].here() {
            ClaimState::Running | ClaimState::Blocked => true,
            ClaimState::Idle => self.fitness(i) != Fitness::Fit,
            _ => false,
        };
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(up)
    }

    /// What of our right is there or on its way; a half of which every group failed is not claimed.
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
