//! The lease that allows a node to stay active under a quorum.
//!
//! The lease starts when the latest heartbeat that another voter acknowledged was sent. On evidence
//! such as carrier loss, a peer may take over before it expires. So an active node that sees the
//! same evidence withdraws its service addresses until a voter replies; its services keep running.
//!
//! See peer/signs.rs for that evidence, and group/addresses.rs for address lifetimes.

use super::last_node::stays;
use super::{QuorumState, RulePersistence};
use crate::cluster::{OutputQueue, RuleContext};
use crate::group::{Interruption, ManagedGroup};
use crate::peer::{Peer, PeerPresence};
use std::time::Duration;
use systole_types::api::network::ArpProbeMode;
use systole_types::api::output::Event;
use systole_types::message::beat::ClaimState;
use systole_types::names::NodeName;
use systole_types::settings::ClusterSettings;
use systole_types::settings::rules::Rules;
use systole_types::time::{Moment, ms32};
use systole_types::vote::{NodeIndex, QuorumRule, ThirdVoter};

/// How long the active node waits for a voter's reply when it seems to be cut off. It then
/// withdraws its addresses, 20 ms before the peer's host probe could trigger a failover.
const WITHDRAWAL_GRACE: Duration = Duration::from_millis(80);
/// A new daemon must open its links and verify its peer, however short deadtime is.
const FIRST_LEASE_WITHIN: Duration = Duration::from_secs(2);

/// This node's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lease {
    /// No quorum is in force, or it is overridden.
    NotNeeded,
    /// A lease is needed, and no voter has replied yet.
    Missing,
    /// The lease was last renewed at this time. It may have expired since.
    Since(Moment),
}

impl Lease {
    pub(crate) fn is_needed(self) -> bool {
        self != Lease::NotNeeded
    }

    pub(crate) fn start(self) -> Option<Moment> {
        match self {
            Lease::Since(start) => Some(start),
            Lease::NotNeeded | Lease::Missing => None,
        }
    }
}

/// The result of checking the lease, which holds for all groups during one reconciliation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseCheck {
    /// The lease is valid, or none is needed.
    leased: bool,
    /// This node may be cut off, and must withdraw its service addresses.
    withdraws: bool,
}

/// What the lease requires the cluster to do with a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseAction {
    /// Stop the group, because a peer may take it over.
    GiveUp,
    /// The withdrawn addresses may return, unless a peer has taken the group meanwhile.
    RestoreAddresses,
}

impl QuorumState {
    pub(crate) fn lease(&self, settings: &ClusterSettings) -> Lease {
        if self.overridden {
            Lease::NotNeeded
        } else {
            self.lease_without_override(settings)
        }
    }

    fn lease_without_override(&self, settings: &ClusterSettings) -> Lease {
        self.rule(settings)
            .lease_from(self.renewed_by_node, self.renewed_by_witness)
            .map_or(Lease::NotNeeded, |start| {
                start.map_or(Lease::Missing, Lease::Since)
            })
    }

    pub(crate) fn has_lease(&self, cx: RuleContext<'_>) -> bool {
        let lease = self.lease(cx.settings);
        !lease.is_needed() || is_lease_valid(cx, lease.start())
    }

    /// Whether a new daemon is cut off, so that the peer may stop waiting for its restart.
    pub(crate) fn has_started_cut_off(&self, cx: RuleContext<'_>, group: &ManagedGroup) -> bool {
        cx.settings.rules.include(Rules::LateEvidence)
            && cx.settings.is_pair()
            && group.settings.probe == ArpProbeMode::On
            && !self.has_lease(cx)
            && !self.is_kept_by_grant(cx, group)
            && (!is_lease_valid(cx, self.witness.answered) || self.is_excluded(cx))
            && cx
                .clock
                .due(cx.incarnation.started + Self::first_lease_timeout(cx))
    }

    pub(crate) fn first_lease_timeout(cx: RuleContext<'_>) -> Duration {
        cx.deadtime().max(FIRST_LEASE_WITHIN)
    }

    /// Whether the quorum allows this node to add service addresses now.
    pub(crate) fn may_start(&self, cx: RuleContext<'_>) -> bool {
        self.has_lease(cx) && self.disabled_groups.is_empty() && !self.has_stale_promise(cx)
    }

    /// Whether this node has lost its last address, and no voter has acknowledged a heartbeat since.
    /// It has stopped watching for a partition, but the peers may still rely on that, and take over
    /// without waiting for its lease.
    fn has_stale_promise(&self, cx: RuleContext<'_>) -> bool {
        let Lease::Since(renewed_at) = self.lease(cx.settings) else {
            return false;
        };
        Some(renewed_at) <= self.withdrawal_promised_at && !self.may_withdraw(cx)
    }

    /// Records that the next heartbeats let the peers rely on a withdrawal of this node's addresses.
    pub(super) fn track_withdrawal_promise(&mut self, cx: RuleContext<'_>) {
        if cx.settings.rules.include(Rules::OneWayLoss) && self.may_withdraw(cx) {
            self.withdrawal_promised_at = Some(cx.clock.now);
        }
    }

    /// Whether an address or a start waits for a voter to show that this node is not cut off.
    pub(super) fn must_prove_contact(&self, cx: RuleContext<'_>) -> bool {
        let is_wanted = |group: &ManagedGroup| group.claim_state() == ClaimState::Want;
        self.unanswered_sign_at.is_some()
            || cx.groups.iter().any(is_wanted) && self.has_stale_promise(cx)
    }

    /// Whether the lease has been due for renewal for at least `by`.
    pub(super) fn is_lease_old(&self, cx: RuleContext<'_>, by: Duration) -> bool {
        if self.spared {
            return false;
        }
        match self.lease_without_override(cx.settings) {
            Lease::NotNeeded => false,
            Lease::Missing => true,
            Lease::Since(start) => cx.clock.due(start + cx.settings.timing.renewal() + by),
        }
    }

    /// Whether a peer could take the group by fast failure detection, so that this node must
    /// withdraw its addresses when cut off.
    fn withdraws_when_cut_off(&self, cx: RuleContext<'_>, group: &ManagedGroup) -> bool {
        self.withdraws_outside_maintenance(cx, group) && !is_exempt_from_lease(cx, group)
    }

    fn withdraws_outside_maintenance(&self, cx: RuleContext<'_>, group: &ManagedGroup) -> bool {
        let early = !group.settings.has_data && group.settings.probe == ArpProbeMode::On;
        early && group.has_addresses() && self.rule(cx.settings) != QuorumRule::Pair
    }

    /// Whether a sign of a partition makes this node ask the other voters. It asks in maintenance too,
    /// because there is no time left for that when maintenance ends.
    fn asks_when_cut_off(&self, cx: RuleContext<'_>) -> bool {
        if !cx.settings.rules.include(Rules::LateEvidence) {
            return self.may_withdraw(cx);
        }
        cx.groups
            .iter()
            .any(|group| self.withdraws_outside_maintenance(cx, group))
    }

    pub(crate) fn may_withdraw(&self, cx: RuleContext<'_>) -> bool {
        cx.groups
            .iter()
            .any(|group| self.withdraws_when_cut_off(cx, group))
    }

    /// How soon this node removes its addresses when cut off. Peers rely on this time, so it is 0
    /// (meaning only when the lease expires) unless every live peer answers our pings.
    pub(super) fn withdrawal_ms(&self, cx: RuleContext<'_>) -> u32 {
        let noticed = |peer: &Peer| {
            peer.host_probe
                .answers
                .map(|protocol| protocol.pace().missing_after())
        };
        let mut live_peers = cx
            .peers
            .values()
            .filter(|peer| peer.is_alive())
            .map(noticed);
        let slowest = live_peers.try_fold(Duration::ZERO, |slowest, noticed| {
            Some(slowest.max(noticed?))
        });
        match (slowest, withdrawal_grace(cx.settings)) {
            (Some(noticed), Some(grace)) if self.may_withdraw(cx) => ms32(noticed + grace),
            _ => 0,
        }
    }

    /// Drops the requests that were pending when the hands (worker) process died, since they will
    /// never be answered.
    pub(crate) fn lose_hands(&mut self, cx: RuleContext<'_>) {
        // Only a live peer is probed, so otherwise no probe is lost.
        let rules = cx.settings.rules;
        let is_alone = cx.peers.values().all(|peer| {
            rules.include(Rules::NoHarm) && peer.presence == PeerPresence::Left
                || rules.include(Rules::OneWayLoss) && !peer.is_alive()
        });
        if !is_alone && self.vote.is_some_and(|vote| vote.withdrawal_ms > 0) {
            self.probes_lost = Some(cx.clock.now);
        }
        self.persistence = RulePersistence::Unknown;
        self.store.pending = None;
        self.challenges.pending = None;
    }

    /// Keeps reporting a peer as missed, if its host probe ends or is superseded while it is unanswered.
    /// The third voter would otherwise think that this node is unaware of a partition, and allow a fast
    /// failover.
    pub(crate) fn keep_suspicion(&mut self, cx: RuleContext<'_>, node: &NodeName) {
        let Some(peer) = cx.peers.get(node) else {
            return;
        };
        let Some(missed_at) = peer.probe_missed_at() else {
            return;
        };
        if !cx.settings.rules.include(Rules::LateEvidence) || !self.may_withdraw(cx) {
            return;
        }

        // Only the first sign made this node ask for a vote. A later time would seem unanswered.
        let first_sign = peer.first_sign(cx, self).unwrap_or(missed_at);
        self.probes_lost = self.probes_lost.max(Some(first_sign.min(missed_at)));
    }

    /// Asks for a vote after a lost serial signal that does not make this node suspect its peer, as on a
    /// flapping cable. The peer may judge the cable differently, and relies on this node to react.
    pub(crate) fn on_signal_lost(&mut self, cx: RuleContext<'_>) {
        if !cx.settings.rules.include(Rules::LateEvidence) || !self.asks_when_cut_off(cx) {
            return;
        }
        let is_unsuspected = |peer: &Peer| peer.is_alive() && peer.first_sign(cx, self).is_none();
        if cx.peers.values().any(is_unsuspected) {
            self.probes_lost = Some(cx.clock.now);
        }
    }

    /// Records an operator's assertion that both other voters are down. It applies once this node
    /// has lost them too, and until one responds.
    pub(crate) fn override_quorum(&mut self, cx: RuleContext<'_>) {
        self.override_requested =
            (self.rule(cx.settings) != QuorumRule::Pair).then_some(cx.clock.now);
        if self.agreed.spares.take().is_some() {
            self.persistence = RulePersistence::Unknown;
        }
    }

    /// Whether the witness's latest answer excludes this node.
    pub(super) fn is_excluded(&self, cx: RuleContext<'_>) -> bool {
        self.store.excludes_us
            || self.witness.excluded == Some(NodeIndex::of(&cx.settings.me, &cx.settings.nodes))
    }

    /// Whether the witness has recently granted or refused a lease.
    fn has_witness_voted(&self, cx: RuleContext<'_>) -> bool {
        let refused = self.is_excluded(cx);
        let answered = self.rule(cx.settings) == QuorumRule::Majority
            && is_lease_valid(cx, self.renewed_by_witness);
        answered || refused && !self.is_witness_lost(cx)
    }

    /// Whether the witness store entry that excludes this node already existed when the store
    /// became reachable again. It may be from an old failover; a live peer would keep creating
    /// entries.
    pub(super) fn is_excluded_by_old_entry(&self, cx: RuleContext<'_>) -> bool {
        let store = &self.store;
        let contact = &self.witness;
        cx.uses_extended_votes()
            && store.excludes_us
            && contact
                .steady_since
                .is_none_or(|since| store.changed_at <= since)
    }

    fn reconcile_override(&mut self, cx: RuleContext<'_>) {
        let Some(requested_at) = self.override_requested else {
            return;
        };
        let mut heard = cx
            .peers
            .values()
            .map(|peer| peer.contact.last)
            .chain([self.witness.answered]);
        // An operator cannot override the quorum while the witness is reachable, even if it has not
        // voted: a standby only reads the store, which may yet show that the active node is alive.
        let has_witness = self.rule(cx.settings) == QuorumRule::Majority
            && cx.third_voter() != Some(&ThirdVoter::Node);
        let may_vote = has_witness && self.is_agreed_store() && !self.is_witness_lost(cx);
        if heard.any(|at| at > Some(requested_at)) {
            self.override_requested = None;
        } else if !may_vote && !self.has_witness_voted(cx) && !cx.peers.values().any(stays) {
            self.override_requested = None;
            self.overridden = true;
        }
    }

    /// Checks the lease, and whether addresses must be withdrawn. `None` while input queued in a
    /// stall is pending.
    pub(crate) fn check_lease(&mut self, cx: RuleContext<'_>) -> Option<LeaseCheck> {
        self.reconcile_override(cx);
        if self.has_witness_voted(cx) && !self.spared && !self.is_excluded_by_old_entry(cx) {
            self.overridden = false;
        }
        // Messages queued during a stall may renew the lease, so process them first.
        if cx.clock.stalls.draining {
            return None;
        }
        Some(LeaseCheck {
            leased: self.has_lease(cx),
            withdraws: self.update_withdrawal(cx),
        })
    }

    pub(crate) fn lease_action(
        &self,
        cx: RuleContext<'_>,
        group: &ManagedGroup,
        check: LeaseCheck,
    ) -> Option<LeaseAction> {
        let LeaseCheck { leased, withdraws } = check;
        // Give up a group that is starting or stopping: a start would add the addresses again, and
        // a stop no longer needs them.
        let busy = withdraws
            && self.withdraws_when_cut_off(cx, group)
            && group.claim_state() != ClaimState::Running;
        // Keep a group that is suspended after a stall: its addresses are already removed, and the
        // peer's reply will renew the lease.
        let suspension = group.hold().and_then(|hold| hold.suspension);
        let is_waking =
            suspension.is_some_and(|suspension| suspension.cause == Interruption::Stall);
        let returns = !withdraws && self.disables_addresses_of(group.settings.id);
        if self.is_kept_by_grant(cx, group) {
            None
        } else if group.has_addresses()
            && !is_exempt_from_lease(cx, group)
            && (!leased || busy)
            && !is_waking
        {
            Some(LeaseAction::GiveUp)
        } else {
            returns.then_some(LeaseAction::RestoreAddresses)
        }
    }

    /// Updates the list of groups whose addresses are withdrawn. Returns true if it has changed.
    pub(crate) fn update_disabled_addresses(
        &mut self,
        cx: RuleContext<'_>,
        check: LeaseCheck,
        outbox: &mut OutputQueue,
    ) -> bool {
        let LeaseCheck { leased, withdraws } = check;
        let disabled_groups = cx
            .groups
            .iter()
            .filter(|group| withdraws && self.withdraws_when_cut_off(cx, group));
        let disabled_groups = disabled_groups.filter(|group| !self.is_kept_by_grant(cx, group));
        let disabled_groups: Vec<_> = disabled_groups.map(|group| group.settings.id).collect();
        if disabled_groups == self.disabled_groups {
            return false;
        }
        // Do not report the addresses as restored if their groups were given up meanwhile.
        if disabled_groups.is_empty() != self.disabled_groups.is_empty()
            && leased
            && self.may_withdraw(cx)
        {
            outbox.emit(Event::QuorumLost {
                over: disabled_groups.is_empty(),
            });
        }
        self.disabled_groups = disabled_groups;
        true
    }

    /// Returns whether the addresses must be withdrawn: this node seems cut off, and no voter has
    /// replied in time.
    fn update_withdrawal(&mut self, cx: RuleContext<'_>) -> bool {
        let lease = self.lease(cx.settings);
        let grace = if lease.is_needed() && self.asks_when_cut_off(cx) {
            withdrawal_grace(cx.settings)
        } else {
            None
        };
        let Some(grace) = grace else {
            self.unanswered_sign_at = None;
            return false;
        };
        let unanswered = |at: &Moment| lease.start() < Some(*at);
        let signs = cx
            .peers
            .values()
            .filter_map(|peer| peer.first_sign(cx, self))
            .chain(self.probes_lost);
        let signs = signs.filter(unanswered).min();
        // Forget a hint that this node is cut off, such as unanswered pings, if it clears within
        // the grace period. After that the peer may have taken over, so only a reply from a peer or
        // the witness clears it.
        let before = self.unanswered_sign_at.filter(unanswered);
        let persists = signs.is_some() || are_pings_unanswered(cx);
        let before = before.filter(|at| persists || cx.clock.now >= *at + grace);
        self.unanswered_sign_at = before.or(signs);
        self.unanswered_sign_at
            .is_some_and(|at| self.may_withdraw(cx) && cx.clock.due(at + grace))
    }
}

/// Whether a live peer's host has stopped answering our pings. Its heartbeats do not show that it hears
/// this node, so it may still take over. Version 0.6 relies on this, because it lacks `keep_suspicion`.
fn are_pings_unanswered(cx: RuleContext<'_>) -> bool {
    let is_unanswered = |peer: &Peer| peer.is_alive() && peer.host_probe.is_missing;
    cx.settings.rules.include(Rules::OneWayLoss) && cx.peers.values().any(is_unanswered)
}

fn is_lease_valid(cx: RuleContext<'_>, from: Option<Moment>) -> bool {
    from.is_some_and(|from| !cx.clock.due(from + cx.settings.timing.lease()))
}

/// Whether all nodes know that the group is in maintenance. No peer takes it over then, so it needs
/// no lease.
pub(super) fn is_exempt_from_lease(cx: RuleContext<'_>, group: &ManagedGroup) -> bool {
    cx.maintenance.covers(group.settings.id)
        && cx
            .peers
            .values()
            .all(|peer| cx.maintenance.is_followed_by(peer))
}

fn withdrawal_grace(settings: &ClusterSettings) -> Option<Duration> {
    // A higher configured minimum failure timeout delays the peer's takeover, so the active node
    // can wait longer too.
    Some(WITHDRAWAL_GRACE.max(settings.timing.fastdead().floor()? / 2))
}
