//! The lease that allows a node to stay active under a quorum.
//!
//! The lease starts when the latest heartbeat that another voter acknowledged was sent. Fast failure detection lets a
//! peer take over before it expires. So an active node that sees the same signs of failure withdraws its service
//! addresses until a voter replies; its services keep running.
//!
//! See peer/signs.rs for the signs, and group/addresses.rs for address lifetimes.

use super::RulePersistence;
use super::last_node::stays;
use crate::cluster::Cluster;
use crate::group::{Interruption, ManagedGroup, StopReason};
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::network::ArpProbeMode;
use systole_types::api::output::Event;
use systole_types::message::beat::ClaimState;
use systole_types::time::{Moment, ms32};
use systole_types::vote::{NodeIndex, QuorumRule, ThirdVoter};

/// How long the voters have to reply after a sign of failure. The addresses are then withdrawn 20 ms before the peer's
/// host probe could trigger a failover.
const WITHDRAWAL_GRACE: Duration = Duration::from_millis(80);

impl Cluster {
    /// The start of the lease. `None` if no lease is needed; `Some(None)` if one is needed and no voter has replied
    /// yet.
    pub(crate) fn lease_from(&self) -> Option<Option<Moment>> {
        if self.quorum.overridden {
            return None;
        }
        self.rule().lease_from(self.quorum.by_node, self.quorum.by_witness)
    }

    pub(crate) fn has_lease(&self) -> bool {
        self.lease_from().is_none_or(|from| self.is_lease_valid(from))
    }

    /// Whether the quorum allows this node to add service addresses now.
    pub(crate) fn may_start(&self) -> bool {
        self.has_lease() && self.quorum.withheld.is_empty()
    }

    fn is_lease_valid(&self, from: Option<Moment>) -> bool {
        from.is_some_and(|from| !self.clock.due(from + self.settings.timing.lease()))
    }

    /// Whether the lease has been due for renewal for at least `by`.
    pub(super) fn is_lease_old(&self, by: Duration) -> bool {
        if self.quorum.spared {
            return false;
        }
        let from = self.rule().lease_from(self.quorum.by_node, self.quorum.by_witness);
        from.is_some_and(|from| from.is_none_or(|from| self.clock.due(from + self.settings.timing.renewal() + by)))
    }

    /// The start of the kernel's lifetime for the service addresses, after a heartbeat sent at `said`.
    pub fn lifetime_from(&self, said: Moment) -> Moment {
        let lag = self.settings.timing.lifetime_lag();
        self.lease_from().map_or(said, |from| from.map_or(Moment::default(), |from| said.min(from + lag)))
    }

    /// Whether a peer could take the group by fast failure detection, so that this node must withdraw its addresses
    /// when cut off.
    pub(crate) fn withdraws_when_cut_off(&self, group: &ManagedGroup) -> bool {
        let early = !group.settings.has_data && group.settings.probe == ArpProbeMode::On;
        early && group.has_addresses() && self.rule() != QuorumRule::Pair && !self.is_exempt_from_lease(group)
    }

    pub(crate) fn may_withdraw(&self) -> bool {
        self.groups.iter().any(|group| self.withdraws_when_cut_off(group))
    }

    /// Whether all nodes know that the group is in maintenance. No peer takes it over then, so it needs no lease.
    fn is_exempt_from_lease(&self, group: &ManagedGroup) -> bool {
        self.is_maintained(group.settings.id) && self.peers.values().all(|peer| self.follows_our_maintenance(peer))
    }

    fn withdrawal_grace(&self) -> Option<Duration> {
        // A higher `fastdead` minimum delays failover, so the active node can wait longer too.
        Some(WITHDRAWAL_GRACE.max(self.settings.timing.fastdead().floor()? / 2))
    }

    /// The value for [`Vote::withdrawal_ms`](systole_types::vote::Vote::withdrawal_ms). Peers rely on it, so it is 0 unless the host
    /// probe works for every live peer.
    pub(super) fn withdrawal_ms(&self) -> u32 {
        let noticed = |peer: &Peer| peer.host_probe.answers.map(|protocol| protocol.pace().missing_after());
        let mut living = self.peers.values().filter(|peer| peer.is_alive()).map(noticed);
        let slowest = living.try_fold(Duration::ZERO, |slowest, noticed| Some(slowest.max(noticed?)));
        match (slowest, self.withdrawal_grace()) {
            (Some(noticed), Some(respite)) if self.may_withdraw() => ms32(noticed + respite),
            _ => 0,
        }
    }

    /// Records an operator's assertion that both other voters are down. It applies once this node has lost them too,
    /// and until one responds.
    pub(crate) fn override_quorum(&mut self) {
        self.quorum.override_requested = (self.rule() != QuorumRule::Pair).then_some(self.clock.now);
        if self.quorum.agreed.spares.take().is_some() {
            self.quorum.disk = RulePersistence::Unknown;
        }
    }

    /// Whether the witness has recently granted or refused a lease.
    fn has_witness_voted(&self) -> bool {
        let me = Some(NodeIndex::of(&self.settings.me, &self.settings.nodes));
        let refused = self.quorum.store.barred || self.quorum.witness.out == me;
        let answered = self.rule() == QuorumRule::Majority && self.is_lease_valid(self.quorum.by_witness);
        answered || refused && !self.is_witness_lost()
    }

    /// Whether the entry that excludes this node already existed when the store became reachable again. It may be from
    /// an old failover; a live peer would keep creating entries.
    pub(super) fn is_barred_by_old_number(&self) -> bool {
        let row = &self.quorum.store;
        let contact = &self.quorum.witness;
        self.is_extended() && row.barred && contact.steady_since.is_none_or(|since| row.moved <= since)
    }

    fn reconcile_quorum_override(&mut self) {
        let Some(said) = self.quorum.override_requested else { return };
        let mut heard = self.peers.values().map(|peer| peer.heard.last).chain([self.quorum.witness.answered]);
        // A reachable witness prevents the override even without a vote: a standby only reads the store, which may yet
        // show that the active node is alive.
        let has_witness = self.rule() == QuorumRule::Majority && self.third_voter() != Some(&ThirdVoter::Node);
        let may_vote = has_witness && self.is_agreed_store() && !self.is_witness_lost();
        if heard.any(|at| at > Some(said)) {
            self.quorum.override_requested = None;
        } else if !may_vote && !self.has_witness_voted() && !self.peers.values().any(stays) {
            self.quorum.override_requested = None;
            self.quorum.overridden = true;
        }
    }

    pub(super) fn reconcile_lease(&mut self) {
        self.reconcile_quorum_override();
        if self.has_witness_voted() && !self.quorum.spared && !self.is_barred_by_old_number() {
            self.quorum.overridden = false;
        }
        // Messages queued during a stall may renew the lease, so process them first.
        if self.clock.stalls.draining {
            return;
        }
        let leased = self.has_lease();
        let withdraws = self.update_withdrawal();
        for index in 0..self.groups.len() {
            let group = &self.groups[index];
            // Give up a group that is starting or stopping: a start would add the addresses again, and a stop no longer
            // needs them.
            let busy = withdraws && self.withdraws_when_cut_off(group) && group.claim_state() != ClaimState::Running;
            // Keep a group that is suspended after a stall: its addresses are already removed, and the peer's reply
            // will renew the lease.
            let suspension = group.hold().and_then(|hold| hold.suspension);
            let is_waking = suspension.is_some_and(|suspension| suspension.cause == Interruption::Stall);
            let returns = !withdraws && self.quorum.withholds(group.settings.id);
            if group.has_addresses() && !self.is_exempt_from_lease(group) && (!leased || busy) && !is_waking {
                self.give_up(index, &StopReason::NoQuorum);
            } else if returns
                && self.can_suspend(group)
                && self.peers.values().any(|peer| peer.holds(group.settings.id))
            {
                self.suspend_briefly(index, Interruption::NoQuorum);
            }
        }
        let withheld = self.groups.iter().filter(|group| withdraws && self.withdraws_when_cut_off(group));
        let withheld: Vec<_> = withheld.map(|group| group.settings.id).collect();
        if withheld != self.quorum.withheld {
            // Do not report the addresses as restored if their groups were given up meanwhile.
            if withheld.is_empty() != self.quorum.withheld.is_empty() && leased && self.may_withdraw() {
                self.emit(Event::QuorumLost { over: withheld.is_empty() });
            }
            self.quorum.withheld = withheld;
            self.send_withheld();
        }
    }

    /// Tracks signs of failure after which no voter has replied. Returns true while the addresses must be withdrawn.
    fn update_withdrawal(&mut self) -> bool {
        let (Some(from), Some(respite)) = (self.lease_from().filter(|_| self.may_withdraw()), self.withdrawal_grace())
        else {
            self.quorum.doubt = None;
            return false;
        };
        let unanswered = |at: &Moment| from < Some(*at);
        let signs = self.peers.values().filter_map(|peer| self.first_sign(peer)).chain(self.quorum.probes_lost);
        let signs = signs.filter(unanswered).min();
        // Forget a sign of failure that clears within the grace period. After that the peer may have taken over, so
        // only a reply clears it.
        let before = self.quorum.doubt.filter(unanswered);
        let before = before.filter(|at| signs.is_some() || self.clock.now >= *at + respite);
        self.quorum.doubt = before.or(signs);
        self.quorum.doubt.is_some_and(|at| self.clock.due(at + respite))
    }

    /// Gives up a group whose addresses are withdrawn. Call this before restarting its services, which would add the
    /// addresses again.
    pub(crate) fn give_up_if_withheld(&mut self, index: usize) {
        if let Some(suspension) = self.groups[index].hold().and_then(|hold| hold.suspension) {
            self.give_up(index, &suspension.cause.reason_to_stop());
        } else if self.quorum.withholds(self.groups[index].settings.id) {
            self.give_up(index, &StopReason::NoQuorum);
        }
    }
}
