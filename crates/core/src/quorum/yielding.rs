//! Moves the groups off an active node that reaches the witness but not the clients' network
//! (decision 51).
//!
//! The active node signals `CutOff` through the witness. A standby that reaches a neighbour replies
//! with `Offer`. Only then does the active node release its groups and stop defending its vote. The
//! standby takes over by the usual rules, so no signal can cause a split brain.

use super::QuorumState;
use super::port_check::{HOST_CHECK_FIRST, PortState, ROUTER_PROBED_AFTER};
use super::store_view::StoreIntent;
use crate::cluster::RuleContext;
use crate::node::service_links;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::network::{EntryOrigin, NewStoreEntry};
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;
use systole_types::vote::ReachSignal;

/// How long a signal of the peer is valid: long enough to finish probing the neighbours.
const SIGNAL_LIFETIME: Duration = Duration::from_secs(5);
/// The number of deadtimes that the standby gets to take over, before this node competes for the
/// groups again.
const YIELD_DEADTIMES: u32 = 3;
/// The time that a standby needs to poll the witness and probe its neighbours, once it misses a
/// heartbeat.
const OFFER_TIME: Duration = Duration::from_secs(4);
/// The number of round trips to the witness that an offer may take. Each of its four steps waits for
/// the request in progress, and in a store it competes with the renewals of the lease.
const OFFER_ROUND_TRIPS: u32 = 16;

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct YieldState {
    ours: Option<ReachSignal>,
    /// The signal in the store request in progress, and the one that has reached the store.
    writing: Option<ReachSignal>,
    written: Option<ReachSignal>,
    /// Since when the peer has offered to take over.
    #[serde(default)]
    offered_at: Option<Moment>,
    /// Set while this node leaves the groups to its peer: the time at which it last held one.
    yielded_at: Option<Moment>,
}

impl QuorumState {
    pub(super) fn signal(&self) -> Option<ReachSignal> {
        self.port_check?.yielding.ours
    }

    fn peer_signal(&self, cx: RuleContext<'_>) -> Option<ReachSignal> {
        let (signal, at) = self.received_signal?;
        (!cx.clock.due(at + SIGNAL_LIFETIME)).then_some(signal)
    }

    pub(crate) fn is_takeover_requested(&self, cx: RuleContext<'_>) -> bool {
        self.peer_signal(cx) == Some(ReachSignal::CutOff)
    }

    pub(super) fn has_offer(&self, cx: RuleContext<'_>) -> bool {
        self.signal() == Some(ReachSignal::CutOff)
            && self.peer_signal(cx) == Some(ReachSignal::Offer)
    }

    pub(super) fn has_yielded(&self) -> bool {
        self.port_check
            .is_some_and(|check| check.yielding.yielded_at.is_some())
    }

    /// Whether this node reaches no neighbour, and the offer of a live standby may still be on its
    /// way.
    pub(super) fn expects_offer(&self, cx: RuleContext<'_>) -> bool {
        let Some(check) = self.port_check else {
            return false;
        };
        if !self.waits_for_standby(cx) {
            return false;
        }

        let timing = &cx.settings.timing;
        let in_transit = check.round_trip.min(timing.witness_timeout()) * OFFER_ROUND_TRIPS;
        let timeout = timing.suspicion_timeout() + OFFER_TIME + in_transit;
        !cx.clock.due(check.since + timeout)
    }

    /// Whether a former primary that reaches the witness but no neighbour asks for no vote yet. A slow
    /// witness can cost it the lease before an offer arrives. If it then won the vote, it would take
    /// the write grant, and the group could no longer move.
    pub(super) fn lets_standby_go_first(&self, cx: RuleContext<'_>) -> bool {
        let Some(check) = self.port_check else {
            return false;
        };
        if !self.waits_for_standby(cx) || self.witness.answered < Some(check.since) {
            return false;
        }

        let is_replicated = cx.groups.iter().any(|group| group.replica.is_some());
        let can_wait = cx
            .groups
            .iter()
            .all(|group| group.is_free() && !group.may_have_grant() && !group.is_ordered_here());
        let until = check.since + cx.deadtime() * YIELD_DEADTIMES;
        is_replicated && can_wait && (self.expects_offer(cx) || !cx.clock.due(until))
    }

    fn waits_for_standby(&self, cx: RuleContext<'_>) -> bool {
        cx.settings.rules.include(Rules::LateEvidence) && self.signal() == Some(ReachSignal::CutOff)
    }

    /// Whether to poll the witness for an offer. After a deadtime, the renewals of the lease are
    /// enough.
    pub(super) fn awaits_offer(&self, cx: RuleContext<'_>) -> bool {
        self.signal() == Some(ReachSignal::CutOff)
            && self
                .port_check
                .is_some_and(|check| !cx.clock.due(check.since + cx.deadtime()))
    }

    /// Updates this node's signal. Returns true if it must release its groups.
    pub(crate) fn reconcile_yield(&mut self, cx: RuleContext<'_>, can_take_over: bool) -> bool {
        let (Some(mut check), Some(peer)) = (self.port_check, cx.partner()) else {
            return false;
        };
        let is_partitioned = peer.contact.last <= Some(check.since);
        let holds = cx.groups.iter().any(|group| group.claim_state().is_held());

        let yielded_at = check
            .yielding
            .yielded_at
            .map(|at| if holds { cx.clock.now } else { at });
        check.yielding.yielded_at = yielded_at.filter(|at| {
            is_partitioned
                && check.state != PortState::Works
                && !cx.clock.due(*at + cx.deadtime() * YIELD_DEADTIMES)
        });
        check.yielding.ours = match check.state {
            _ if !is_partitioned
                || check.yielding.yielded_at.is_some()
                || self.has_witness_decided() =>
            {
                None
            }
            PortState::Suspect | PortState::CutOff
                if check.was_active && can_release_everything(cx) =>
            {
                Some(ReachSignal::CutOff)
            }
            PortState::Works if can_take_over && self.agreed.spares.is_none() => {
                Some(ReachSignal::Offer)
            }
            _ => None,
        };
        self.port_check = Some(check);

        let offered_at = check.yielding.offered_at.unwrap_or(cx.clock.now);
        check.yielding.offered_at = self.has_offer(cx).then_some(offered_at);
        let yields = check.state == PortState::CutOff
            && self.has_offer(cx)
            && has_probed_since(cx, offered_at);
        if yields {
            self.received_signal = None;
            check.yielding = YieldState {
                yielded_at: Some(cx.clock.now),
                ..YieldState::default()
            };
        }
        self.port_check = Some(check);
        yields
    }

    /// Whether the witness already excludes a node. A signal would be in vain then, or hide that
    /// entry of the store.
    fn has_witness_decided(&self) -> bool {
        self.witness.excluded.is_some() || self.store.excludes_us || self.store.excludes_peer
    }

    pub(super) fn receive_signal(&mut self, cx: RuleContext<'_>, signal: Option<ReachSignal>) {
        self.received_signal = signal.map(|signal| (signal, cx.clock.now));
    }

    /// The store operation that sends this node's signal or receives the peer's, if one is needed.
    pub(super) fn signal_operation(&self, cx: RuleContext<'_>) -> Option<StoreIntent> {
        let check = self.port_check?;
        let is_written = check.yielding.written == check.yielding.ours;
        let holds = cx.groups.iter().any(|group| group.has_addresses());

        match check.yielding.ours {
            Some(ReachSignal::Offer) if !is_written => Some(StoreIntent::Offer),
            Some(ReachSignal::CutOff) if !is_written && holds => Some(StoreIntent::Renew),
            Some(_) => self.awaits_offer(cx).then_some(StoreIntent::Read),
            None => self
                .listens_for_cut_off(cx, check.since)
                .then_some(StoreIntent::Read),
        }
    }

    /// Whether a standby polls the store. It does not when a failover may be near, which would wait
    /// for the response.
    fn listens_for_cut_off(&self, cx: RuleContext<'_>, since: Moment) -> bool {
        let Some(peer) = cx.partner() else {
            return false;
        };
        let is_standby = cx.groups.iter().any(|group| {
            group.is_free()
                && peer
                    .last_claim(group.settings.id)
                    .is_some_and(|claim| claim.state.is_held())
        });
        let until =
            peer.contact.silence.reaches(cx.deadtime()) - cx.settings.timing.witness_timeout();

        is_standby
            && peer.contact.last <= Some(since)
            && peer.first_sign(cx, self).is_none()
            && !self.has_witness_decided()
            && cx.clock.due(since + HOST_CHECK_FIRST)
            && !cx.clock.due(until)
    }

    pub(super) fn note_store_request(&mut self, entry: Option<NewStoreEntry>) {
        if let Some(check) = &mut self.port_check {
            check.yielding.writing = entry.and_then(|entry| entry.signal);
        }
    }

    /// Records the signal in an entry of the store that this node has not seen before.
    pub(super) fn note_store_entry(&mut self, cx: RuleContext<'_>, origin: EntryOrigin) {
        match origin {
            EntryOrigin::ThisRequest => {}
            EntryOrigin::Signal(signal) => self.receive_signal(cx, Some(signal)),
            EntryOrigin::Against | EntryOrigin::Otherwise => self.receive_signal(cx, None),
        }

        let Some(state) = self.port_check.as_mut().map(|check| &mut check.yielding) else {
            return;
        };
        match origin {
            EntryOrigin::ThisRequest => state.written = state.writing,
            // Each request of the peer gets an offer of its own.
            EntryOrigin::Signal(_) if state.written == Some(ReachSignal::Offer) => {
                state.written = None
            }
            _ => {}
        }
    }
}

/// Whether the router has been probed since the peer's offer. It may have failed for both nodes, and
/// the peer may merely be the first to see it return.
fn has_probed_since(cx: RuleContext<'_>, offered_at: Moment) -> bool {
    !cx.settings.rules.include(Rules::LateEvidence)
        || cx.clock.due(offered_at + ROUTER_PROBED_AFTER)
}

/// Whether every group of this node could move, and serves only networks whose neighbours are
/// probed. The vote is for the whole node, so the groups cannot move one by one.
fn can_release_everything(cx: RuleContext<'_>) -> bool {
    let is_probed = |interface: &String| service_links(cx).any(|link| *link.0 == **interface);

    cx.groups
        .iter()
        .filter(|group| group.claim_state().is_held())
        .all(|group| {
            !group.may_have_grant()
                && !cx.maintenance.covers(group.settings.id)
                && group.settings.interfaces.iter().all(is_probed)
        })
}
