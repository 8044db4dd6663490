//! Resolves a split brain: two nodes run the same group and are in contact again.
//!
//! The higher epoch (the group's start counter) wins, so the node that should keep the group raises
//! its own. A peer of any version then gives way, as both apply the same rule (decision 45). See
//! placement.rs for the comparison.

use super::state::{ConflictStage, GroupConflict};
use crate::clock::CoreClock;
use crate::cluster::{Cluster, RuleContext};
use crate::group::placement::{self, ActivePlacement};
use crate::group::reconcile::highest_epoch;
use crate::group::{GroupStep, ManagedGroup, StopReason};
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::job::JobKind;
use systole_types::api::output::Event;
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::settings::{ClusterSettings, Failback};

/// In a split brain, the time that the peer gets to acknowledge our heartbeats. Without them it
/// would never yield.
const HEARD_WITHIN: Duration = Duration::from_millis(300);
/// If both nodes have a group for this long, a split brain is reported, whatever state each of them
/// announces.
const REPORTED_AFTER: Duration = Duration::from_secs(1);
/// The time within which the loser of a conflict usually removes its service addresses.
const REMOVED_WITHIN: Duration = Duration::from_millis(200);

impl Cluster {
    /// If both nodes run the group and this node should keep it, raises the group's epoch (start
    /// counter), since the higher one wins. Returns true while this node still waits for the peer
    /// to acknowledge its heartbeats.
    pub(super) fn contest(&mut self, index: usize, fitness: Fitness) -> bool {
        self.open_conflict(index);
        let group = &self.groups[index];
        let open = group
            .hold()
            .and_then(|hold| hold.conflict)
            .filter(|conflict| conflict.stage == ConflictStage::Open);
        let Some(conflict) = open else { return false };
        if fitness != Fitness::Fit {
            return false;
        }
        let Some(peer) = placement::winning_peer(group, self)
            .filter(|peer| group.serves_better(self.context(), peer))
        else {
            return false;
        };
        let hears_us = peer.incarnation.proof.given && peer.hears_us(self) == Some(true);
        if self.clock.stalls.draining || !hears_us {
            return !self.clock.due(conflict.since + HEARD_WITHIN);
        }
        let epoch = highest_epoch(self.context(), group.settings.id).saturating_add(1);
        let group = &mut self.groups[index];
        group.epochs.known = epoch;
        group.epochs.held = epoch;
        set_conflict(
            group,
            Some(GroupConflict {
                stage: ConflictStage::Raised,
                ..conflict
            }),
        );
        self.sender.send_now();
        false
    }

    /// Records that a peer runs the group too. The higher epoch (start counter) wins; only the node
    /// that would lose may raise its epoch, and only once, so the two cannot outbid each other.
    fn open_conflict(&mut self, index: usize) {
        let group = &self.groups[index];
        let is_known = group.hold().is_none_or(|hold| hold.conflict.is_some());
        if is_known
            || !group.is_contestable(&self.settings)
            || placement::conflicting_peer(group, self).is_none()
        {
            return;
        }
        let is_behind = placement::winning_peer(group, self).is_some();
        let stage = if is_behind {
            ConflictStage::Open
        } else {
            ConflictStage::Closed
        };
        let conflict = GroupConflict {
            since: self.clock.now,
            stage,
            both_served: false,
            reported: false,
        };
        set_conflict(&mut self.groups[index], Some(conflict));
        self.sender.send_now();
    }

    /// Tracks a peer that also runs the group, and reports the split brain once. Returns `decision`
    /// with a refined reason.
    ///
    /// When the peer has stopped, the addresses are announced again, because neighbours may have
    /// cached its MAC address.
    pub(super) fn track_conflict(
        &mut self,
        index: usize,
        decision: ActivePlacement,
    ) -> ActivePlacement {
        let conflicting = placement::conflicting_peer(&self.groups[index], self);
        let Some(hold) = self.groups[index].hold_mut() else {
            return decision;
        };
        let before = std::mem::replace(&mut hold.conflicting_peer, conflicting.clone());
        let conflict = hold.conflict;
        let we_keep = decision == ActivePlacement::Stay;
        let is_over = before.is_some() && conflicting.is_none();
        match (conflict, conflicting.as_ref().or(before.as_ref())) {
            (Some(conflict), Some(node)) => {
                let conflict = self.follow_conflict(index, conflict, node, we_keep);
                set_conflict(&mut self.groups[index], (!is_over).then_some(conflict));
            }
            (None, Some(node)) if before.is_none() => self.report_split_brain(index, node, we_keep),
            _ => {}
        }
        if is_over {
            self.announce(index);
        }
        let conflict = self.groups[index].hold().and_then(|hold| hold.conflict);
        let is_cancelled = conflict
            .is_some_and(|conflict| conflict.stage == ConflictStage::Closed && !conflict.reported);
        match decision {
            ActivePlacement::Go {
                reason: StopReason::Conflict,
                ..
            } if is_cancelled => ActivePlacement::Go {
                reason: StopReason::FailoverCancelled,
                to: None,
            },
            decision => decision,
        }
    }

    /// Tracks a group that both nodes have. Reporting a split brain waits for the outcome, because
    /// neither a cancelled start nor a service without its addresses counts as one.
    fn follow_conflict(
        &mut self,
        index: usize,
        mut conflict: GroupConflict,
        node: &NodeName,
        we_keep: bool,
    ) -> GroupConflict {
        let (group, Some(peer)) = (&self.groups[index], self.peers.get(node)) else {
            return conflict;
        };
        let claim = peer
            .claim(group.settings.id)
            .filter(|claim| claim.state.runs());
        // If the peer's newest message is not a heartbeat, its reported group state may predate the
        // partition.
        let is_fresh = peer.incarnation.beat_number == peer.incarnation.window.last();
        if let Some(claim) = claim
            && (is_fresh || !we_keep)
        {
            let loser = if we_keep {
                claim.state
            } else {
                group.claim_state()
            };
            conflict.both_served = loser == ClaimState::Running
                && claim.fitness != Fitness::Unable
                && !group.is_suspended();
        }
        let is_split_brain = match claim {
            Some(_) if we_keep => self.clock.due(conflict.since + REPORTED_AFTER),
            _ => conflict.both_served,
        };
        if conflict.stage == ConflictStage::Raised && peer.had_time_to_release(&self.clock, group) {
            conflict.stage = ConflictStage::Closed;
            self.announce(index);
        }
        if is_split_brain && !std::mem::replace(&mut conflict.reported, true) {
            self.report_split_brain(index, node, we_keep);
        }
        conflict
    }

    fn report_split_brain(&mut self, index: usize, node: &NodeName, we_keep: bool) {
        let settings = &self.groups[index].settings;
        self.emit(Event::SplitBrain {
            group: settings.id,
            key: settings.key.clone(),
            node: node.clone(),
            we_keep,
        });
    }

    /// Stops the rest of a blocked group once a peer runs it. A failed restart leaves the other services
    /// running, and addresses without a lifetime stay too. Returns true if the group's state changed.
    pub(super) fn reconcile_blocked(&mut self, index: usize) -> bool {
        let group = &self.groups[index];
        if !group.is_blocked_by_start
            || !self.incarnation.hands.up
            || !self.settings.rules.include(Rules::LateEvidence)
        {
            return false;
        }
        let Some(peer) = placement::conflicting_peer(group, self) else {
            return false;
        };

        let why = format!("{peer} runs the group, so the failed stop is repeated for all of it");
        let step = self.groups[index].retry_stop(&why, self.clock.now);
        self.apply_step(index, step);
        true
    }

    /// Announces the service addresses to the network. Skipped while they are temporarily removed:
    /// they are announced when they are restored.
    fn announce(&mut self, index: usize) {
        if !self.groups[index].is_suspended() {
            self.apply_step(index, GroupStep::job(JobKind::Announce));
        }
    }
}

impl ManagedGroup {
    /// Returns whether a failover of this group can be cancelled. It cannot if the start touches a
    /// disk or a replica, or if the application itself elects the node on which the group runs.
    pub(super) fn is_contestable(&self, settings: &ClusterSettings) -> bool {
        let has_data = self.settings.has_data || self.replica.is_some();
        settings.rules.include(Rules::Continuity)
            && settings.is_pair()
            && !has_data
            && !self.settings.follows
    }

    /// Returns whether this node should keep a group that both nodes have: its service is running,
    /// while the peer's is still starting, is cut off from the network, or would fail back anyway.
    fn serves_better(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        if self.claim_state() != ClaimState::Running {
            return false;
        }
        let Some(claim) = peer.claim(self.settings.id) else {
            return false;
        };
        claim.state == ClaimState::Starting
            || claim.fitness == Fitness::NoCarrier
            || self.would_fail_back(cx, peer)
    }

    /// Returns whether a split brain should end in favour of the home (preferred) node, after an
    /// interruption shorter than deadtime. If the other node won, the group would soon fail back,
    /// at the cost of a second outage.
    fn would_fail_back(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        let now = cx.clock.now;
        let was_short = peer
            .alive_since()
            .is_some_and(|since| now.since(since) > cx.deadtime())
            && cx.clock.stalls.longest_recent(now) < cx.deadtime();
        let is_home = self.settings.home() == Some(&cx.settings.me);
        was_short && is_home && cx.settings.failback != Failback::Off && !self.settings.warm
    }

    /// Returns whether the group needs the peer's reply to end a split brain or to get its
    /// addresses back. Heartbeats are then sent faster, so that a lost one costs little time.
    pub(crate) fn awaits_peer(&self, clock: &CoreClock) -> bool {
        let conflict = self.hold().and_then(|hold| hold.conflict);
        self.is_suspended()
            || conflict.is_some_and(|conflict| clock.now.since(conflict.since) < REPORTED_AFTER)
    }
}

impl Peer {
    /// Returns whether the peer has probably removed the group's addresses. A busy peer takes longer.
    pub(super) fn had_time_to_release(&self, clock: &CoreClock, group: &ManagedGroup) -> bool {
        match self.claim(group.settings.id).map(|claim| claim.state) {
            Some(ClaimState::Stopping) => group
                .others
                .stopping_since
                .is_some_and(|at| clock.due(at + REMOVED_WITHIN)),
            state => !state.is_some_and(ClaimState::is_held),
        }
    }
}

fn set_conflict(group: &mut ManagedGroup, conflict: Option<GroupConflict>) {
    if let Some(hold) = group.hold_mut() {
        hold.conflict = conflict;
    }
}
