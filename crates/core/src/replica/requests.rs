//! Decides when to request the write grant and when to give it back, and persists the grant records.
//!
//! See grant_state.rs for the safe transitions, and roles.rs for what the replica does meanwhile.

use super::promotion::PromotionDecision;
use super::{GrantOverride, GrantPersistence, LocalReplica};
use crate::cluster::Cluster;
use crate::group::safety::{self, StartBlocker};
use crate::node::FAST_INTERVAL;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::network::NetworkRequest;
use systole_types::api::output::{Output, ReplicationChange};
use systole_types::grant::{GrantArbiter, GrantRecord, GrantRecords, GrantRequest, GrantTerm, SyncState};
use systole_types::message::beat::ClaimState;
use systole_types::names::GroupId;
use systole_types::time::Moment;

/// How long a reachable peer has to answer a grant request before the witness is asked. The peer's disk may be full.
pub(super) const GRANT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a shutdown waits for the write grant to pass to the peer.
const GRANT_HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an unanswered grant request is repeated rapidly. After that, only regular heartbeats carry it.
const FAST_RETRY_PERIOD: Duration = Duration::from_secs(10);
/// The value of `LocalReplica::folder` while a request to the witness store is in progress.
const NEVER: Moment = Moment(u64::MAX);

impl Cluster {
    /// Updates the role and the grant record of each replica. Must run after the groups are reconciled.
    pub(crate) fn reconcile_replicas(&mut self) {
        if self.replicas().next().is_none() || self.clock.stalls.draining {
            return;
        }
        if !self.incarnation.hands.up {
            return (0..self.groups.len()).for_each(|index| self.answer_handlers(index, false));
        }
        for index in 0..self.groups.len() {
            self.update_replica_role(index);
            self.request_grant_from_store(index);
        }
        if matches!(self.grant_store, GrantPersistence::Writing(_)) {
            return;
        }
        let next = |index| {
            let (copy, peer) = self.replica(index)?;
            Some((copy.settings.id, self.next_record(index, copy, peer).unwrap_or(copy.grant.record)))
        };
        let records: GrantRecords = (0..self.groups.len()).filter_map(next).collect();
        let changes = self.replicas().any(|copy| records.get(&copy.settings.id) != Some(&copy.grant.record));
        if changes || matches!(self.grant_store, GrantPersistence::Unconfirmed) {
            self.grant_store = GrantPersistence::Writing(records);
            self.write_records();
        }
        for group in self.groups.iter_mut().filter(|group| !group.is_ordered_here()) {
            group.replica.iter_mut().for_each(|copy| copy.grant_override = None);
        }
    }

    /// Asks the hands process to persist the pending records. Repeated after it restarts, since the write may not have
    /// finished.
    pub(crate) fn write_records(&mut self) {
        if let GrantPersistence::Writing(records) = &self.grant_store {
            self.outbox.push(Output::PersistGrants { records: records.clone().into_iter().collect() });
        }
    }

    pub(crate) fn records_written(&mut self, written: &[(GroupId, GrantRecord)]) {
        let records: GrantRecords = written.iter().copied().collect();
        if !matches!(&self.grant_store, GrantPersistence::Writing(wanted) if *wanted == records) {
            return;
        }
        self.grant_store = GrantPersistence::Written;
        for index in 0..self.groups.len() {
            let Some(copy) = &mut self.groups[index].replica else { continue };
            let (before, Some(&record)) = (copy.grant, records.get(&copy.settings.id)) else { continue };
            if record != before.record {
                copy.grant.written(record);
                copy.changed = self.clock.now;
                copy.answer = None;
                self.sender.send_now();
            }
            if before.has_grant() && copy.grant.is_stale() {
                self.emit_replica_event(index, ReplicationChange::Overridden);
            }
        }
    }

    fn next_record(&self, index: usize, copy: &LocalReplica, peer: &Peer) -> Option<GrantRecord> {
        if copy.bypasses_grants(peer) {
            return Some(GrantRecord::UNKNOWN);
        }
        let standing = &copy.grant;
        let holds = self.groups[index].claim_state().is_held();
        let heard = copy.announcement_of(peer).and_then(|word| standing.on_announcement(word, holds));
        let answered = || copy.answer.and_then(|(mark, line)| standing.on_witness_term(mark, line));
        heard.or_else(answered).or_else(|| match self.needs_grant(index, copy, peer) {
            _ if standing.has_grant() => self.return_grant(index, copy, peer),
            Some(asks) => self.acquire_grant(copy, peer, asks),
            None => None,
        })
    }

    /// The arbiter to record when the replicas are next in sync. It issues the grant if one node is unreachable.
    pub(super) fn arbiter(&self, copy: &LocalReplica) -> GrantArbiter {
        match self.witness_identity() {
            Some(mark) => GrantArbiter::Witness(mark),
            None if self.settings.fenced.len() == self.settings.nodes.len() => GrantArbiter::Fence,
            None if copy.settings.risk => GrantArbiter::Silence,
            None => GrantArbiter::Nobody,
        }
    }

    fn needs_grant(&self, index: usize, copy: &LocalReplica, peer: &Peer) -> Option<GrantRequest> {
        let group = &self.groups[index];
        // Take the grant from a peer that is shutting down, so that a planned stop does not block writes.
        let inherits = peer.is_alive() && peer.is_leaving() && !self.incarnation.is_leaving();
        if group.hold().is_some() || copy.has_waiting_handler() && !group.is_stopping() {
            let arbiter = self.arbiter(copy);
            // Wait a deadtime before changing the arbiter: a daemon that has just started has no answer from the
            // witness yet.
            let settled = self.clock.due(self.incarnation.started + self.deadtime());
            let stale = copy.grant.arbiter() != Some(arbiter) || arbiter == GrantArbiter::Nobody;
            let peer_asks = copy.announcement_of(peer).is_some_and(|word| word.asks != GrantRequest::Nobody);
            let needs = self.should_go_standalone(index, copy, peer) || !copy.grant.in_sync || inherits || peer_asks;
            return (needs || stale && settled).then_some(GrantRequest::AsPrimary);
        }
        if matches!(self.promotion(index, copy, peer), PromotionDecision::Pending | PromotionDecision::Refused(_)) {
            return None;
        }
        let takes = || matches!(safety::examine(self, index), Err(StartBlocker::NoWriteGrant { .. }));
        let inherits = inherits && group.is_free() && copy.term().number > 0;
        (inherits || group.claim_state() == ClaimState::Want && takes()).then_some(GrantRequest::AsStandby)
    }

    fn acquire_grant(&self, copy: &LocalReplica, peer: &Peer, asks: GrantRequest) -> Option<GrantRecord> {
        let standing = &copy.grant;
        let last = copy.last_announcement(peer);
        let unanswered =
            standing.record.asks != GrantRequest::Nobody && self.clock.due(copy.changed + GRANT_RESPONSE_TIMEOUT);
        let seized = || standing.seize(last.map_or(0, |word| word.term.number));
        let silent = peer.is_gone();
        let arbiter = match standing.arbiter() {
            Some(GrantArbiter::Nobody) if copy.settings.risk => GrantArbiter::Silence,
            Some(arbiter) => arbiter,
            None => {
                return (copy.grant_override == Some(GrantOverride::Loss) && self.is_grant_stuck_on_peer(copy, peer))
                    .then(seized);
            }
        };
        let turns = match arbiter {
            GrantArbiter::Witness(_) => self.is_gone_or_failing(peer) || unanswered,
            GrantArbiter::Silence if silent && asks == GrantRequest::AsPrimary => {
                return Some(standing.take_next_term());
            }
            GrantArbiter::Silence if silent => return Some(seized()),
            GrantArbiter::Fence | GrantArbiter::Silence | GrantArbiter::Nobody => false,
        };
        let ask = standing.request(if turns { GrantRequest::Arbiter } else { asks }, copy.announcement_of(peer));
        let fenced = if peer.fencing.is_off() { last.and_then(|last| standing.fenced(last)) } else { None };
        // Seizing the grant loses nothing if the peer cannot have gone standalone: there is no arbiter, or the arbiter
        // is a fence device and this daemon saw the peer fail without asking for the grant.
        let harmless = arbiter == GrantArbiter::Nobody && copy.term().number > 0 || fenced.is_some();
        match copy.grant_override {
            Some(_) if silent && harmless => Some(seized()),
            Some(GrantOverride::Loss)
                if unanswered || ask.is_none() && standing.record.asks == GrantRequest::Nobody =>
            {
                Some(seized())
            }
            _ => fenced.or(ask),
        }
    }

    /// Whether it is pointless to wait for the peer to give the grant back. The peer may not even know that it has it.
    fn is_grant_stuck_on_peer(&self, copy: &LocalReplica, peer: &Peer) -> bool {
        copy.announcement_of(peer).is_none_or(|word| !word.in_sync || word.term.number + 1 < copy.term().number)
    }

    /// Returns the record that gives the grant back, once the replicas are in sync. Without an arbiter the primary
    /// keeps the grant, so that a failure of the peer does not block writes.
    fn return_grant(&self, index: usize, copy: &LocalReplica, peer: &Peer) -> Option<GrantRecord> {
        let group = &self.groups[index];
        let arbiter = self.arbiter(copy);
        let wanted = match group.claim_state() {
            ClaimState::Idle => true,
            ClaimState::Running => {
                arbiter != GrantArbiter::Nobody
                    && copy.sync_state() == Some(SyncState::InSync)
                    && !self.should_go_standalone(index, copy, peer)
            }
            _ => false,
        };
        // If both nodes are shutting down, give the grant back: either of them may be started first.
        let stays = !peer.is_leaving() || self.incarnation.is_leaving();
        if wanted && stays { copy.grant.return_grant(copy.announcement_of(peer)?, arbiter) } else { None }
    }

    /// Whether this node needs the write grant and would get it by fencing the peer.
    pub(crate) fn grant_awaits_fence(&self, index: usize) -> bool {
        self.replica(index).is_some_and(|(copy, peer)| {
            let counts = copy.last_announcement(peer).is_some_and(|last| copy.grant.fenced(last).is_some());
            counts && self.needs_grant(index, copy, peer).is_some()
        })
    }

    fn request_grant_from_store(&mut self, index: usize) {
        let Some(copy) = self.groups[index].replica.as_ref().filter(|copy| copy.asks_witness()) else { return };
        if self.has_witness_store() && copy.folder.is_none_or(|again| again != NEVER && self.clock.due(again)) {
            let question = NetworkRequest::Grant { copy: copy.settings.id, number: copy.term().number + 1 };
            self.outbox.push(Output::Question(question));
            self.groups[index].replica.iter_mut().for_each(|copy| copy.folder = Some(NEVER));
        }
    }

    /// Records the witness's identity and term for a replica. `answer` is `None` if the request failed.
    pub(crate) fn on_witness_term(&mut self, id: GroupId, answer: Option<(u32, GrantTerm)>) {
        let again = self.clock.now + GRANT_RESPONSE_TIMEOUT;
        let copies = self.groups.iter_mut().filter_map(|group| group.replica.as_mut());
        for copy in copies.filter(|copy| copy.settings.id == id) {
            copy.answer = answer.filter(|(_, line)| line.number < GrantTerm::NUMBER_MAX).or(copy.answer);
            copy.folder = Some(again);
        }
    }

    /// When to send an extra heartbeat, because a grant request is unanswered or the peer has an older term.
    pub(crate) fn next_grant_retry(&self) -> Option<Moment> {
        let open = |copy: &LocalReplica| {
            let unheard =
                self.partner().and_then(|peer| copy.announcement_of(peer)).is_some_and(|w| w.term < copy.term());
            (unheard || copy.grant.record.asks != GrantRequest::Nobody)
                && self.clock.now.since(copy.changed) < FAST_RETRY_PERIOD
        };
        self.replicas().any(open).then(|| self.sender.last_sent_at + FAST_INTERVAL.min(self.keepalive()))
    }

    /// Whether the shutdown must still wait for the write grant to pass to the peer.
    pub(crate) fn is_handing_over(&self) -> bool {
        (0..self.groups.len()).filter_map(|index| Some((index, self.replica(index)?))).any(|(index, (copy, peer))| {
            let open = match copy.announcement_of(peer) {
                Some(word) if peer.is_leaving() => copy.grant.has_grant() || word.term != copy.term(),
                Some(word) => !copy.grant.is_stale() || word.term != copy.term(),
                None => false,
            };
            let can = copy.grant.in_sync || copy.grant.is_stale();
            let since = self.incarnation.leaves_since.max(self.groups[index].explanation.since);
            open && can && self.incarnation.hands.up && !self.clock.due(since + GRANT_HANDOVER_TIMEOUT)
        })
    }
}

impl LocalReplica {
    fn asks_witness(&self) -> bool {
        self.grant.record.asks == GrantRequest::Arbiter
            && matches!(self.grant.arbiter(), Some(GrantArbiter::Witness(_)))
    }
}
