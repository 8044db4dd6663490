//! Checks the start of a group that is still active on another node. Which safety invariant that
//! violates (S1, S4, S5, S7 or S9) depends on what the starting node could have known.

use super::unserved::ObservedFailedStops;
use crate::oracle::{Invariant, InvariantOracle, LatestBeat, MessageNumber};
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_types::{Beat, ClaimState, Generation, GroupId, NodeName, Sequence};

impl InvariantOracle {
    /// Records an authentic heartbeat of any age.
    pub(crate) fn note_latest(
        &mut self,
        to: usize,
        from: usize,
        number: MessageNumber,
        beat: &Arc<Beat>,
    ) {
        let latest = &mut self.latest[to][from];
        latest.beat = Some(beat.clone());
        if number > latest.number {
            let blocked = beat
                .claims
                .iter()
                .filter(|claim| claim.state == ClaimState::Blocked);
            latest.number = number;
            latest.highest = Some(beat.clone());
            latest.blocked = blocked.map(|claim| claim.group).collect();
        }
    }

    /// Forgets that the group failed to stop on `other`, because an operator has confirmed that it
    /// is stopped, until `other` reports the failure again. Returns whether a failed stop was
    /// recorded.
    pub(crate) fn vouches(&mut self, node: usize, other: usize, group: GroupId) -> bool {
        if let Some(received) = &mut self.received[node][other] {
            received
                .claims
                .retain(|(id, state)| *id != group || *state != ClaimState::Blocked);
        }
        self.latest[node][other].blocked.remove(&group)
    }

    /// Records the state about a peer that a booting node reads from disk.
    pub(crate) fn remembers(
        &mut self,
        node: usize,
        other: usize,
        known: &(Generation, Sequence, BTreeSet<GroupId>),
    ) {
        let (generation, number, blocked) = known.clone();
        self.observations[node].failed_stops.insert(
            other,
            ObservedFailedStops::remembered(blocked.clone(), self.newest[node]),
        );
        self.latest[node][other] = LatestBeat {
            number: (generation, number),
            blocked,
            beat: None,
            highest: None,
        };
    }

    /// Returns when `node` last received a message from `other` that was not a replay, in its
    /// running time (its clock minus stalls).
    pub(crate) fn last_received_own(&self, node: usize, other: usize) -> Option<u64> {
        self.received[node][other]
            .as_ref()
            .map(|received| received.own_time)
    }

    /// Returns the time at which the last fresh message from `other` was sent.
    pub(crate) fn last_received_sent_at(&self, node: usize, other: usize) -> Option<u64> {
        self.received[node][other]
            .as_ref()
            .and_then(|received| self.sent_at[other].get(received.number).copied())
    }

    /// Returns how long `node` has been receiving messages from the current run of `other`'s
    /// daemon. Stalls of `node` do not count, because it learns nothing during them.
    pub(crate) fn incarnation_heard_for(&self, node: usize, other: usize) -> Option<u64> {
        self.received[node][other]
            .as_ref()
            .map(|received| received.own_time.saturating_sub(received.incarnation_since))
    }

    /// Returns the world time at which the node last received a fresh message from `other`.
    pub(crate) fn last_heard(&self, node: usize, other: usize) -> Option<u64> {
        self.received[node][other]
            .as_ref()
            .map(|received| received.at)
    }

    /// Does the newest heartbeat from `other` report a failed stop of the group? A replay of an
    /// undelivered heartbeat counts too, unless `other` has since acknowledged a newer message of
    /// this node.
    pub(crate) fn reports_failed_stop(&self, node: usize, other: usize, group: GroupId) -> bool {
        let unstopped = self.observations[node].failed_stops.get(&other);
        self.latest[node][other].blocked.contains(&group)
            && unstopped.is_none_or(|known| known.contains(group))
    }

    /// Checks whether `node` violates an invariant by starting a group that is still active on
    /// `other`.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn started(
        &mut self,
        node: usize,
        other: usize,
        group: GroupId,
        had_it: bool,
        explained: bool,
        (own, least): (u64, u64),
        now: u64,
        names: &(NodeName, NodeName),
    ) {
        // Excuse the start if the message numbers of `other` have gone backwards: its heartbeats
        // are rejected as replays until a peer corrects it.
        if had_it || self.forgetful[other] {
            return;
        }
        let received = self.received[node][other].as_ref();
        // Excuse the start after a forged message with a far higher number: the node then rejects
        // the real peer's heartbeats until the peer's numbers are corrected.
        if received.is_none() && self.doubted[node][other] > self.newest[other] {
            return;
        }
        let (me, active_node) = names;
        let state = received
            .and_then(|h| h.claims.iter().find(|(id, _)| *id == group))
            .map(|(_, state)| *state);
        let silent_ns = received.map(|h| own.saturating_sub(h.own_time));
        // Allow a 5 ms margin, because stalls are reported in whole milliseconds, rounded up.
        let dead_ns = least.saturating_sub(5 * crate::clock::MS);
        let rule = match (state, silent_ns) {
            (Some(ClaimState::Blocked) | None, _)
                if self.reports_failed_stop(node, other, group) =>
            {
                Invariant::S9
            }
            (Some(state), Some(silent)) if state.is_held() && silent < dead_ns / 2 => Invariant::S4,
            (Some(state), Some(silent)) if state.is_held() && silent < dead_ns => Invariant::S5,
            (_, Some(silent)) if silent < dead_ns && !explained => Invariant::S7,
            // A fault explains why the peer was silent. `check_vote` separately checks that the
            // node had quorum to take over.
            _ if explained => return,
            _ => Invariant::S1,
        };
        let ms = silent_ns.map_or("never heard".into(), |ns| {
            format!("last heard {} ms ago", ns / 1_000_000)
        });
        let what =
            format!("{me} starts {group}, which {active_node} holds ({ms}, last claim {state:?})");
        self.violate(rule, now, what);
    }
}
