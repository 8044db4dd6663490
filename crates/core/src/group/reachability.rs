//! Compares how many hosts outside the cluster each node reaches: the configured ping nodes, or
//! else the neighbours that are probed while heartbeats fail on a service network.

pub(crate) mod history;

use crate::cluster::Cluster;
use crate::group::safety::SafeToTake;
use crate::group::{ManagedGroup, StopReason, placement};
use crate::peer::Peer;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::output::Event;
use systole_types::message::NodeState;
use systole_types::message::beat::ClaimState;
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;

/// A difference in reachability must last for three probes, as the nodes do not notice a dead host
/// at the same instant. The router is probed every 150 ms, other neighbours in every seventh round.
const ROUTER_LASTS: Duration = Duration::from_millis(450);
const NEIGHBOURS_LAST: Duration = Duration::from_millis(3150);
/// For how many keepalives a peer must reach more ping nodes (or, below, neighbours) before a group
/// moves.
const BEATS: u32 = 3;
const BEATS_OUTSIDE: u32 = 2;

/// The number of outside hosts that this node reaches, and the number that a peer reaches.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReachComparison {
    pub(crate) ours: u16,
    pub(crate) theirs: u16,
    pub(crate) of: OutsideHostKind,
}

/// The kind of host that was probed. For routers and neighbours the count is 1 if any of them
/// answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OutsideHostKind {
    Pings,
    Router,
    Neighbours,
}

impl ReachComparison {
    /// Returns the comparison for hosts that answer neither node.
    pub(crate) fn unanswered(of: OutsideHostKind) -> ReachComparison {
        ReachComparison {
            ours: 0,
            theirs: 0,
            of,
        }
    }

    pub(super) fn more(&self) -> u16 {
        self.theirs.saturating_sub(self.ours)
    }

    pub(super) fn reason(self) -> StopReason {
        match self.of {
            OutsideHostKind::Pings => StopReason::FewerPings {
                ours: self.ours,
                theirs: self.theirs,
            },
            OutsideHostKind::Router | OutsideHostKind::Neighbours => StopReason::CutOff,
        }
    }

    /// Returns the cap on the backoff before a move. A node that reaches no neighbour serves no
    /// client, so that move gets no backoff. Missing some ping nodes is less urgent.
    pub(super) fn max_delay(self, keepalive: Duration) -> Duration {
        if self.of == OutsideHostKind::Pings {
            Duration::MAX
        } else {
            self.min_delay(keepalive)
        }
    }

    /// Returns how long a peer must reach more hosts than this node before the group moves.
    pub(super) fn min_delay(self, keepalive: Duration) -> Duration {
        match self.of {
            OutsideHostKind::Pings => keepalive * BEATS,
            OutsideHostKind::Router => ROUTER_LASTS.max(keepalive * BEATS_OUTSIDE),
            OutsideHostKind::Neighbours => NEIGHBOURS_LAST.max(keepalive * BEATS_OUTSIDE),
        }
    }
}

impl Cluster {
    /// Compares the reachability of this node and the peer. Returns `None` unless both are known.
    pub(super) fn compare_reach(
        &self,
        peer: &Peer,
        group: &ManagedGroup,
    ) -> Option<ReachComparison> {
        if let Some(ours) = self.pings.count() {
            return Some(ReachComparison {
                ours,
                theirs: peer.reached()?,
                of: OutsideHostKind::Pings,
            });
        }
        self.network.compare_neighbours(peer, group)
    }

    pub(crate) fn pinged(&mut self, node: &NodeName) {
        if self.pings.answered(node, self.clock.now) {
            self.emit(Event::PeerState {
                node: node.clone(),
                state: NodeState::Ping,
            });
        }
    }

    /// Declares ping nodes dead that have not answered within `deadping`.
    pub(crate) fn detect_pings(&mut self) {
        for node in self.pings.drop_silent(self.settings.deadping, &self.clock) {
            self.emit(Event::PingDead { node });
        }
    }

    /// Records, for a running group, how many more hosts the best eligible peer reaches.
    pub(super) fn watch_reach(&mut self, index: usize) {
        if self.groups[index].claim_state() != ClaimState::Running {
            return;
        }
        let now = self.clock.now;
        let deadtime = self.deadtime();
        let more = placement::better_connected_peer(&self.groups[index], self)
            .map_or(0, |(_, comparison)| comparison.more());
        self.groups[index].reach.note(more, deadtime, now);
    }

    /// Remembers that a peer reaches fewer hosts just before or while it stops the group. It may have
    /// recovered by the end of the stop, which would then look like an operator's move.
    pub(super) fn watch_reach_of_releaser(&mut self, index: usize) {
        let group = &self.groups[index];
        if !group.is_free() || !self.settings.rules.include(Rules::LateEvidence) {
            self.groups[index].others.releaser_lacked = None;
            return;
        }

        // The heartbeat that announces the stop can be lost on the very port that has failed.
        let is_stopping = group.others.stopping_since.is_some();
        let state = if is_stopping {
            ClaimState::Stopping
        } else {
            ClaimState::Running
        };
        let is_releaser = |peer: &&Peer| {
            peer.claim(group.settings.id)
                .is_some_and(|claim| claim.state == state)
        };
        let Some(releaser) = self.peers.values().find(is_releaser) else {
            return;
        };
        let lacked = self.hosts_lacked_by(releaser, group);
        if lacked.is_some() || !is_stopping {
            self.groups[index].others.releaser_lacked = lacked;
        }
    }

    /// Returns the kind of host of which the peer reaches fewer than this node.
    pub(super) fn hosts_lacked_by(
        &self,
        peer: &Peer,
        group: &ManagedGroup,
    ) -> Option<OutsideHostKind> {
        let comparison = self.compare_reach(peer, group)?;
        (comparison.ours > comparison.theirs).then_some(comparison.of)
    }

    /// Lets an operator keep the group here although a peer reaches more ping nodes. An operator
    /// cannot override the loss of all neighbours.
    pub(crate) fn accept_reach(&mut self, index: usize) {
        let ahead = placement::better_connected_peer(&self.groups[index], self)
            .filter(|(_, comparison)| comparison.of == OutsideHostKind::Pings);
        if let Some((_, comparison)) = ahead {
            self.groups[index].reach.accept(comparison.more());
        }
    }

    /// Updates the reachability history when a peer releases the group to this node.
    ///
    /// Returns true if that peer is the home node and reaches fewer hosts, so that a failback is
    /// due later.
    pub(super) fn note_reach_of(&mut self, index: usize, proof: &SafeToTake) -> bool {
        let now = self.clock.now;
        let deadtime = self.deadtime();
        let Some(releaser) = proof.releaser().and_then(|node| self.peers.get(node)) else {
            return false;
        };
        let group = &self.groups[index];
        let is_home = group.settings.home() == Some(&releaser.name);
        let is_behind = proof.is_for_reach() || self.hosts_lacked_by(releaser, group).is_some();
        let comparison = self.compare_reach(releaser, group);

        // A move with another cause, such as carrier loss, does not count towards the backoff.
        let reach = &mut self.groups[index].reach;
        if proof.is_for_reach() {
            reach.note_move(deadtime, now);
        }
        // Tolerate reaching fewer ping nodes, but move the group back if this node reaches no
        // neighbour.
        if let Some(comparison) = comparison
            && comparison.of == OutsideHostKind::Pings
            && comparison.more() > 0
        {
            reach.accept(comparison.more());
        }
        is_behind && is_home
    }
}
