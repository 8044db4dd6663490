//! Chooses the role of the local replica (synchronous, standalone or rejoining) and evaluates its reports.
//!
//! See requests.rs for the write grant. The hands process runs the replica script.

use super::{GrantPersistence, LocalReplica};
use crate::cluster::Cluster;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::input::{ClusterResponse, RequestId};
use systole_types::api::output::{Output, ReplicationChange};
use systole_types::grant::{ReplicaInstruction, ReplicaObservation, ReplicaRole, SyncState};
use systole_types::message::beat::{Claim, ClaimState, Fitness};
use systole_types::names::GroupId;
use systole_types::replication::DetailKind;

/// The primary replicates synchronously once the replica lags by no more than this.
const NEAR_BYTES: u64 = 16 << 20;
/// How long a starting group avoids going standalone, so that it can move back if the start fails.
const STANDALONE_DELAY: Duration = Duration::from_secs(1);
/// How long beyond deadtime a replication handler waits for the grant. After that, writes stay blocked until the grant
/// arrives.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(10);
const HANDLERS_MAX: usize = 64;

impl LocalReplica {
    fn role(&self) -> ReplicaRole {
        self.instruction.unwrap_or_default().role
    }

    /// The sync state, if it was observed after the latest instruction took effect.
    pub(super) fn sync_state(&self) -> Option<SyncState> {
        self.seen
            .fit
            .filter(|(serial, _)| Some(*serial) == self.instruction.map(|steer| steer.serial))
            .map(|(_, fit)| fit)
    }

    /// Whether this is a primary whose replica is disconnected or far behind.
    pub(super) fn has_lost_replica(&self) -> bool {
        self.seen.writes && self.seen.fit.is_some_and(|(_, fit)| fit > SyncState::Behind(NEAR_BYTES))
    }

    /// Whether a replication handler is waiting for the write grant.
    pub(super) fn has_waiting_handler(&self) -> bool {
        !self.handlers.is_empty()
    }

    /// Removes all pending handler requests. The caller must answer them.
    pub(crate) fn take_handlers(&mut self) -> impl Iterator<Item = RequestId> {
        self.handlers.drain(..).map(|(id, _)| id)
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.role() == ReplicaRole::Standalone
    }
}

impl Cluster {
    pub(crate) fn on_replica_observation(
        &mut self,
        group: GroupId,
        ReplicaObservation { serial, writes, fit, facts }: ReplicaObservation,
    ) {
        let now = self.clock.now;
        let Some(copy) = self.replica_mut(group) else { return };
        // Progress can wait for the next heartbeat; a promotion should not.
        let urgent = copy.settings.reports && (copy.seen.writes != writes || copy.data() != Some(facts.data));
        if copy.detail(DetailKind::Step) != facts.text(DetailKind::Step) {
            copy.seen.step_since = Some(now);
        }
        copy.verified |= writes || fit == Ok(SyncState::InSync);
        let seen = &mut copy.seen;
        seen.facts = Some(*facts);
        let before = if seen.writes == writes { seen.fit } else { None };
        seen.writes = writes;
        seen.fit = fit.as_ref().ok().map(|fit| (serial, *fit)).or(before);
        seen.trouble = fit.err();
        if urgent {
            self.sender.send_now();
        }
    }

    /// Whether the peer is dead, has shut down, or has just stopped responding.
    pub(super) fn is_gone_or_failing(&self, peer: &Peer) -> bool {
        peer.is_gone() || self.first_sign(peer).is_some()
    }

    /// Whether the primary should go standalone. Never while the group is moving to the peer, whose data would become
    /// stale.
    pub(super) fn should_go_standalone(&self, index: usize, copy: &LocalReplica, peer: &Peer) -> bool {
        let group = &self.groups[index];
        let stays = group.hold().filter(|_| copy.seen.writes && self.fitness(index) != Fitness::NoCarrier);
        let tried = |up: bool| up || self.clock.due(group.explanation.since + STANDALONE_DELAY);
        copy.has_waiting_handler() && !group.is_stopping()
            || stays.is_some_and(|hold| self.is_gone_or_failing(peer) || copy.has_lost_replica() && tried(hold.up))
    }

    pub(super) fn update_replica_role(&mut self, index: usize) {
        let Some((copy, peer)) = self.replica(index) else { return };
        let role = self.role(index, copy, peer);
        let mut standing = copy.grant;
        // A peer that is several terms behind has lost its state, and perhaps its data too.
        let lags = copy.announcement_of(peer).is_some_and(|word| word.term.number + 1 < copy.term().number);
        let both = if copy.seen.writes { role == ReplicaRole::Synchronous } else { self.groups[index].is_free() };
        match copy.sync_state().filter(|_| role == copy.role()) {
            _ if role == ReplicaRole::Standalone => _ = standing.go_standalone(),
            _ if copy.is_origin() => standing.in_sync = false,
            _ if lags => standing.in_sync = false,
            _ if self.groups[index].is_free() && standing.has_grant() && copy.has_lost_its_log_tail(peer) => {
                standing.in_sync = true
            }
            Some(SyncState::InSync) if both && standing.has_grant() => standing.in_sync = true,
            Some(SyncState::Behind(_)) if copy.seen.writes => standing.in_sync = false,
            _ => {}
        }
        let keep_primary = standing.has_grant() && !standing.in_sync && self.could_go_back(index, copy, peer);
        let comparing = self.is_comparing(index, copy, peer);
        let group = self.groups[index].settings.id;
        let Some(copy) = &mut self.groups[index].replica else { return };
        copy.comparing_since = comparing.then_some(copy.comparing_since.unwrap_or(self.clock.now));
        if std::mem::replace(&mut copy.grant, standing) != standing {
            self.sender.send_now();
        }
        if copy.instruction.is_none() || role != copy.role() {
            copy.serials += 1;
        }
        let steer = ReplicaInstruction { serial: copy.serials, role, keep_primary };
        if copy.instruction.replace(steer) != Some(steer) {
            self.outbox.push(Output::Steer { group, steer });
        }
        let alone = role == ReplicaRole::Standalone || copy.told_alone && !standing.in_sync && standing.has_grant();
        if std::mem::replace(&mut copy.told_alone, alone) != alone && (alone || standing.in_sync) {
            self.emit_replica_event(index, if alone { ReplicationChange::Alone } else { ReplicationChange::Complete });
        }
        self.answer_handlers(index, role == ReplicaRole::Standalone);
    }

    /// Is the group starting here, with a peer that would catch up meanwhile and could then run it?
    fn could_go_back(&self, index: usize, copy: &LocalReplica, peer: &Peer) -> bool {
        let group = &self.groups[index];
        let able = |claim: &Claim| matches!(claim.fitness, Fitness::Fit | Fitness::Unable) && !peer.is_leaving();
        let follows_early = copy.settings.reports && copy.report_of(peer).is_some();
        follows_early && group.claim_state() == ClaimState::Starting && peer.claim(group.settings.id).is_some_and(able)
    }

    fn role(&self, index: usize, copy: &LocalReplica, peer: &Peer) -> ReplicaRole {
        let group = &self.groups[index];
        let standing = &copy.grant;
        if group.is_free() {
            // Rejoin only if the peer reports this replica as out of sync. Otherwise it may give the grant back in the
            // middle of the rejoin.
            let behind = copy.last_announcement(peer).is_some_and(|word| word.term == copy.term() && !word.in_sync);
            // Do not rejoin before the peer's database has been promoted.
            let promoted = copy.report_of(peer).is_some_and(|report| report.primary);
            let starts = |claim: &Claim| !promoted && matches!(claim.state, ClaimState::Want | ClaimState::Starting);
            let early =
                peer.claim(group.settings.id).is_some_and(starts) && !matches!(copy.role(), ReplicaRole::Rejoin { .. });
            let follows = standing.is_stale() && behind && !early && !self.is_maintained(group.settings.id);
            return if follows { ReplicaRole::Rejoin { aside: standing.record.aside } } else { ReplicaRole::Watch };
        }
        let entitled = standing.has_grant() || copy.bypasses_grants(peer);
        let settled = matches!(self.grant_store, GrantPersistence::Written);
        match (copy.role(), copy.sync_state()) {
            (ReplicaRole::Standalone, _) if !entitled => ReplicaRole::Watch,
            (ReplicaRole::Watch | ReplicaRole::Synchronous | ReplicaRole::Abort, _)
                if group.is_stopping() && (copy.has_lost_replica() || copy.has_waiting_handler()) =>
            {
                ReplicaRole::Abort
            }
            (ReplicaRole::Abort, _) if !group.is_stopping() => ReplicaRole::Watch,
            (role, _) if self.should_go_standalone(index, copy, peer) => match role {
                _ if entitled && settled => ReplicaRole::Standalone,
                ReplicaRole::Rejoin { .. } => ReplicaRole::Watch,
                role => role,
            },
            (_, Some(fit)) if copy.seen.writes && fit <= SyncState::Behind(NEAR_BYTES) && group.hold().is_some() => {
                ReplicaRole::Synchronous
            }
            (ReplicaRole::Rejoin { .. }, _) => ReplicaRole::Watch,
            (role, _) => role,
        }
    }

    /// Handles a replication handler that has lost its peer and asks to continue standalone. `None` means that the
    /// answer follows later.
    pub(crate) fn on_outdate_request(&mut self, id: RequestId, key: &str) -> Option<ClusterResponse> {
        let until = self.clock.now + self.deadtime() + HANDLER_TIMEOUT;
        let refused = |why: String| Some(ClusterResponse::Refused { why });
        let group = self.groups.iter_mut().find(|group| group.settings.key == key);
        let Some((free, copy)) = group.and_then(|group| Some((group.is_free(), group.replica.as_mut()?))) else {
            return refused(format!("there is no replicated group named {key} on this node"));
        };
        if free || copy.handlers.len() >= HANDLERS_MAX {
            return refused(format!("{} is not the primary of {key}", self.settings.me));
        }
        copy.handlers.push((id, until));
        None
    }

    pub(super) fn answer_handlers(&mut self, index: usize, alone: bool) {
        if !self.groups[index].replica.as_ref().is_some_and(LocalReplica::has_waiting_handler) {
            return;
        }
        let why = self
            .why_grant_is_pending(index)
            .unwrap_or_else(|| "this node has not been allowed to write without its replica".to_owned());
        let over = self.groups[index].is_free() || self.groups[index].is_stopping() || self.peer_has_grant(index);
        let Some(copy) = &mut self.groups[index].replica else { return };
        for (id, _) in copy.handlers.extract_if(.., |(_, until)| alone || over || self.clock.due(*until)) {
            let said = format!("{} may write without its replica", self.settings.me);
            let answer =
                if alone { ClusterResponse::Done { said } } else { ClusterResponse::Refused { why: why.clone() } };
            self.outbox.push(Output::Answer { id, answer });
        }
    }
}
