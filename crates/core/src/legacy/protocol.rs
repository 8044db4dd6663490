//! Connects Heartbeat's resource protocol to the groups of this node.
//!
//! See legacy/mod.rs for the protocol state, and peer/retransmission.rs for acknowledgements.

use crate::cluster::Cluster;
use crate::group::StopReason;
use crate::group::placement::{ActivePlacement, StandbyPlacement};
use crate::group::safety::{ReleaseReason, StartBlocker, StartEvidence};
use crate::legacy::{JoinPhase, LEGACY_TIMEOUT, LegacyHandover, LegacyState, ResourceHalves};
use crate::peer::{PeerPresence, PeerProtocol};
use systole_types::api::output::{Event, StandbyStep};
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::message::{MessageBody, NodeState};
use systole_types::names::NodeName;
use systole_types::settings::Failback;
use systole_types::time::Moment;

impl Cluster {
    /// The peer's name, if this is a pair and the peer is alive and runs Heartbeat.
    pub(crate) fn legacy_peer(&self) -> Option<&NodeName> {
        let mut peers = self.peers.values();
        match (peers.next(), peers.next()) {
            (Some(peer), None) if peer.is_alive() && peer.incarnation.protocol == PeerProtocol::Heartbeat => {
                Some(&peer.name)
            }
            _ => None,
        }
    }

    /// Advances the legacy protocol as far as the peer, the groups and the timers allow.
    pub(crate) fn reconcile_legacy(&mut self) {
        let Some(peer) = self.partner() else { return };
        match peer.presence {
            PeerPresence::NeverHeard => return,
            PeerPresence::Dead(_) | PeerPresence::Left => {
                self.legacy.get_or_insert_with(|| LegacyState::joining(ResourceHalves::NONE)).on_peer_gone();
                return;
            }
            PeerPresence::Alive { .. } if peer.incarnation.protocol == PeerProtocol::Claims => {
                self.legacy = None;
                return;
            }
            PeerPresence::Alive { .. } if peer.incarnation.protocol == PeerProtocol::Unknown => return,
            PeerPresence::Alive { .. } => {}
        }
        let state = peer.state;
        let life = peer.incarnation.generation;
        let held = self.held_now();
        let mut old = self.legacy.take().unwrap_or_else(|| LegacyState::joining(held));
        old.observe_incarnation(life, self.legacy_recovery_deadline(), self.taken_halves());
        if self.incarnation.is_leaving() {
            self.announce_legacy_shutdown(&mut old);
        } else if self.settings.failback == Failback::Legacy {
            self.reconcile_legacy_groups(&mut old, state);
        } else if self.incarnation.state == NodeState::Active {
            self.join(&mut old, state);
            self.hand_over(&mut old);
            self.reconcile_ipfail(&mut old);
            self.start_legacy_moves(&mut old);
        }
        self.legacy = Some(old);
    }

    /// The deadline for a legacy peer to release its groups and restart after a partition. It waits two seconds, then
    /// runs its stop scripts.
    pub(crate) fn legacy_recovery_deadline(&self) -> Moment {
        self.clock.now + self.deadtime() + LEGACY_TIMEOUT
    }

    fn announce_legacy_shutdown(&mut self, old: &mut LegacyState) {
        if !std::mem::replace(&mut old.farewell_said, true) && self.settings.failback != Failback::Legacy {
            old.handover = LegacyHandover::None;
            self.send_legacy(old.report(ResourceHalves::NONE, Some("shutdown")));
        }
    }

    /// Advances the join sequence, from sending `starting` to being stable.
    fn join(&mut self, old: &mut LegacyState, peer: NodeState) {
        let now = self.clock.now;
        if old.phase == JoinPhase::Stable && old.should_repeat_starting(&self.clock) {
            self.send_legacy(MessageBody::Starting);
        }
        match old.phase {
            JoinPhase::Joining if matches!(peer, NodeState::Up | NodeState::Active) => {
                old.phase = JoinPhase::Starting { since: now };
                self.send_legacy(MessageBody::Starting);
            }
            // Nobody answered: the peer may have been busy joining itself.
            JoinPhase::Starting { since } if self.clock.due(since + LEGACY_TIMEOUT) => {
                old.phase = JoinPhase::Starting { since: now };
                self.send_legacy(MessageBody::Starting);
            }
            // Heartbeat always waits ten seconds here for further reports. That is unnecessary once the peer is active
            // and has reported what it holds.
            JoinPhase::Received { since } if peer == NodeState::Active || self.clock.due(since + LEGACY_TIMEOUT) => {
                self.become_stable(old);
            }
            _ => {}
        }
    }

    pub(crate) fn become_stable(&mut self, old: &mut LegacyState) {
        old.finish_joining(self.clock.now);
        self.send_resource_report(old, None);
    }

    /// Performs the handover steps that wait for groups or timers.
    fn hand_over(&mut self, old: &mut LegacyState) {
        let now = self.clock.now;
        match old.handover {
            LegacyHandover::Offered { halves, .. } if self.could_take_some(halves) => {
                if let Some(body) = old.accept(&self.clock) {
                    self.emit_standby_event(halves.to_peer_view(), StandbyStep::Asked, true);
                    self.send_legacy(body);
                    self.emit_standby_event(halves.to_peer_view(), StandbyStep::Agreed, true);
                }
            }
            LegacyHandover::Giving { halves } if self.are_halves_stopped(halves) => {
                if let Some(body) = old.released(now) {
                    self.send_legacy(body);
                }
            }
            // A group failed to stop, and the peer would start it along with the rest. Cancel the handover and keep
            // them all.
            LegacyHandover::Giving { halves } if self.are_halves_stuck(halves) => {
                old.cancel_handover(halves);
                self.send_resource_report(old, None);
            }
            LegacyHandover::Acquiring { halves } if self.are_halves_started(halves) => {
                if let Some(body) = old.acquired() {
                    // Heartbeat expects `done` before the resource report.
                    self.send_legacy(body);
                    self.send_resource_report(old, None);
                    self.emit_standby_event(halves.to_peer_view(), StandbyStep::Acquired, true);
                }
            }
            _ => {}
        }
        if let Some(halves) = old.expired(&self.clock) {
            self.emit_standby_event(halves.to_own_view(), StandbyStep::NoReply, false);
        }
        if old.requested.is_some_and(|at| self.clock.due(at + LEGACY_TIMEOUT)) {
            old.requested = None;
        }
    }

    /// Starts automatic moves: after a split brain, after a local failure, and for failback.
    fn start_legacy_moves(&mut self, old: &mut LegacyState) {
        let now = self.clock.now;
        let lost = old.taken_from_us(&self.clock);
        if !lost.is_empty() {
            // The peer took over because it does not receive our heartbeats. Release the groups, or the split brain
            // would never end.
            old.assigned = old.assigned.minus(lost);
            old.lent |= lost.ours;
            self.send_resource_report(old, None);
        }
        // Evaluate this before the early return, so that its timer also runs while no handover may start.
        let fit = old.lent && self.own_half_is_fit(old);
        if old.guard(&self.clock).is_err() || old.pause_until.is_some_and(|at| !self.clock.due(at)) {
            return;
        }
        let unable = self.halves_where(|c, i| matches!(c.fitness(i), Fitness::NoCarrier | Fitness::Failed));
        let right = old.assigned.minus(self.blocked_halves());
        let giving = unable.and(right).minus(old.claimed);
        if !giving.is_empty() {
            old.lent |= giving.ours;
            self.offer(old, giving);
        } else if self.settings.failback == Failback::On && old.due && right.theirs {
            self.offer(old, ResourceHalves::THEIRS);
        } else if self.settings.failback == Failback::On && fit {
            old.pause_until = Some(now + LEGACY_TIMEOUT);
            old.requested = Some(now);
            self.send_legacy(MessageBody::Takeover { hold: ResourceHalves::OURS.to_own_view() });
        }
    }

    /// Whether this node has been able to run all its home groups for a deadtime. The delay prevents flapping on a
    /// loose cable.
    fn own_half_is_fit(&self, old: &mut LegacyState) -> bool {
        let fit = (0..self.groups.len()).filter(|i| self.is_ours(*i)).all(|i| self.fitness(i) == Fitness::Fit);
        let fit = fit && self.pings.all_answer();
        old.own_fit_since = fit.then_some(old.own_fit_since.unwrap_or(self.clock.now));
        old.own_fit_since.is_some_and(|since| self.clock.due(since + self.deadtime()))
    }

    /// Offers groups to the peer. Skips a half that contains a group that failed to stop, since its handover could not
    /// finish.
    pub(crate) fn offer(&mut self, old: &mut LegacyState, halves: ResourceHalves) {
        let halves = halves.minus(self.blocked_halves());
        if halves.is_empty() {
            return;
        }
        if let Ok(body) = old.offer(halves, &self.clock) {
            self.send_legacy(body);
            self.emit_standby_event(halves.to_own_view(), StandbyStep::Asked, false);
        }
    }

    /// Whether the legacy protocol allows this node to hold the group.
    pub(crate) fn may_hold(&self, index: usize) -> bool {
        match (&self.legacy, self.groups.get(index)) {
            (Some(old), Some(group)) if self.settings.failback == Failback::Legacy => old.grants(group.settings.id),
            (Some(old), Some(_)) => old.assigned.has(self.is_ours(index)),
            _ => false,
        }
    }

    /// Whether the legacy peer holds the group. Under `auto_failback legacy` it sends no reports, so it is assumed to
    /// hold those of its home groups that do not run here.
    pub(crate) fn legacy_peer_holds(&self, index: usize) -> bool {
        let Some(group) = self.groups.get(index) else { return false };
        if self.settings.failback == Failback::Legacy {
            return !self.is_ours(index) && group.is_free();
        }
        self.legacy.as_ref().is_some_and(|old| old.claimed.has(self.is_ours(index)))
    }

    /// Decides whether to keep or release a group that this node holds, with a legacy peer.
    pub(crate) fn keep_with_legacy_peer(&self, index: usize) -> ActivePlacement {
        let to = self.legacy_peer().cloned();
        if self.incarnation.is_leaving() {
            return ActivePlacement::Go { reason: StopReason::Leaving, to };
        }
        if self.may_hold(index) {
            return ActivePlacement::Stay;
        }
        let failed = self.fitness(index) == Fitness::NoCarrier;
        let taken = self.legacy.as_ref().is_some_and(|o| o.claimed.has(self.is_ours(index)));
        let reason = match self.settings.failback {
            _ if failed => StopReason::NoCarrier,
            _ if taken => StopReason::Conflict,
            Failback::On if !self.is_ours(index) => StopReason::Failback,
            Failback::Legacy if !self.is_ours(index) => StopReason::Failback,
            _ => StopReason::Operator,
        };
        ActivePlacement::Go { reason, to }
    }

    /// Decides whether to acquire a group that this node does not hold, with a legacy peer.
    pub(crate) fn acquire_with_legacy_peer(&self, index: usize, fitness: Fitness) -> StandbyPlacement {
        let wanted = !self.incarnation.is_leaving() && fitness == Fitness::Fit && self.may_hold(index);
        if wanted { StandbyPlacement::Want { of: None } } else { StandbyPlacement::Leave }
    }

    /// Checks whether the legacy peer allows the group to start here. `None` without a live legacy peer.
    pub(crate) fn check_legacy_consent(&self, index: usize) -> Option<Result<StartEvidence, StartBlocker>> {
        let peer = self.legacy_peer()?.clone();
        if !self.may_hold(index) {
            return Some(Err(StartBlocker::NotAgreed { with: peer }));
        }
        let received = self.legacy.as_ref().is_some_and(|o| o.received.has(self.is_ours(index)));
        let ground = if received {
            StartEvidence::Released { by: peer, because: ReleaseReason::Planned }
        } else {
            StartEvidence::Free
        };
        Some(Ok(ground))
    }

    pub(crate) fn is_ours(&self, index: usize) -> bool {
        self.groups.get(index).is_some_and(|g| g.settings.home() == Some(&self.settings.me))
    }

    /// Whether any offered group could run here. If none could, the offer is ignored, which Heartbeat treats as a
    /// refusal.
    fn could_take_some(&self, halves: ResourceHalves) -> bool {
        let mut groups = (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).peekable();
        groups.peek().is_none() || groups.any(|i| self.fitness(i) == Fitness::Fit)
    }

    fn halves_where(&self, fits: impl Fn(&Cluster, usize) -> bool) -> ResourceHalves {
        let mut halves = ResourceHalves::NONE;
        for index in (0..self.groups.len()).filter(|i| fits(self, *i)) {
            halves = halves.or(if self.is_ours(index) { ResourceHalves::OURS } else { ResourceHalves::THEIRS });
        }
        halves
    }

    /// The halves with a group that this node holds and is not stopping.
    fn held_now(&self) -> ResourceHalves {
        self.halves_where(|c, i| {
            c.groups[i].claim_state().is_held() && c.groups[i].claim_state() != ClaimState::Stopping
        })
    }

    /// The halves that this node holds, plus those that contain no group.
    pub(crate) fn taken_halves(&self) -> ResourceHalves {
        ResourceHalves::ALL.minus(self.halves_where(|_, _| true).minus(self.held_now()))
    }

    /// Whether all of these groups are stopped here.
    fn are_halves_stopped(&self, halves: ResourceHalves) -> bool {
        let quiet = |i: usize| self.groups[i].is_free();
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(quiet)
    }

    /// Whether each of these groups has either stopped or failed to stop.
    fn are_halves_stuck(&self, halves: ResourceHalves) -> bool {
        let over = |i: usize| self.groups[i].is_free() || self.groups[i].claim_state() == ClaimState::Blocked;
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(over)
    }

    pub(super) fn blocked_halves(&self) -> ResourceHalves {
        self.halves_where(|c, i| c.groups[i].claim_state() == ClaimState::Blocked)
    }

    /// Whether each of these groups that can run here has started.
    fn are_halves_started(&self, halves: ResourceHalves) -> bool {
        let up = |i: usize| match self.groups[i].claim_state() {
            ClaimState::Running | ClaimState::Blocked => true,
            ClaimState::Idle => self.fitness(i) != Fitness::Fit,
            _ => false,
        };
        (0..self.groups.len()).filter(|i| halves.has(self.is_ours(*i))).all(up)
    }

    /// The assigned halves to report as held. A half in which every group has failed is left out.
    fn held_halves(&self, old: &LegacyState) -> ResourceHalves {
        let alive = |ours: bool| {
            let mut groups = (0..self.groups.len()).filter(|i| self.is_ours(*i) == ours).peekable();
            groups.peek().is_none()
                || groups.any(|i| self.groups[i].claim_state().is_held() || self.fitness(i) == Fitness::Fit)
        };
        old.assigned.and(ResourceHalves { ours: alive(true), theirs: alive(false) })
    }

    pub(crate) fn send_resource_report(&mut self, old: &LegacyState, info: Option<&str>) {
        let held = self.held_halves(old);
        self.send_legacy(old.report(held, info));
    }

    pub(super) fn emit_standby_event(
        &mut self,
        hold: systole_types::message::LegacyGroupSet,
        step: StandbyStep,
        by_peer: bool,
    ) {
        let Some(peer) = self.legacy_peer().cloned() else { return };
        let (from, to) = if by_peer { (peer, self.settings.me.clone()) } else { (self.settings.me.clone(), peer) };
        self.emit(Event::Standby { from, to, hold, step });
    }

    pub(super) fn send_legacy(&mut self, body: MessageBody) {
        let sequence = self.sender.next_number();
        self.send(sequence, body);
    }
}
