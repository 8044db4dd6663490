//! Which node reaches more outside the cluster: by the ping nodes of the files, else by the neighbours that are asked while the
//! two miss each other. Not here: who answers (node/pings.rs, node/outlook.rs), which group moves for that (placement.rs).

use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::group::safety::SafeToTake;
use crate::group::{Group, Move, placement};
use crate::message::NodeState;
use crate::names::NodeName;
use crate::output::Event;
use crate::peer::Peer;
use std::cmp::Ordering;
use std::time::Duration;

/// A difference must last this long before it counts, which is three rounds of questions: both nodes lose a host that dies, but not in
/// the same moment. The router is asked every 150 ms, other neighbours in each seventh round.
const ROUTER_LASTS: Duration = Duration::from_millis(450);
const NEIGHBOURS_LAST: Duration = Duration::from_millis(3150);
/// In this many beats with ping nodes, and with neighbours.
const BEATS: u32 = 3;
const BEATS_OUTSIDE: u32 = 2;

/// How many answer this node, and that one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outreach {
    pub(crate) ours: u16,
    pub(crate) theirs: u16,
    pub(crate) of: Host,
}

/// The kind of host that was asked. Of routers and neighbours any one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Host {
    Pings,
    Router,
    Neighbours,
}

impl Outreach {
    pub(crate) fn more(&self) -> u16 {
        self.theirs.saturating_sub(self.ours)
    }

    pub(crate) fn reason(self) -> Move {
        match self.of {
            Host::Pings => Move::Unreached { ours: self.ours, theirs: self.theirs },
            Host::Router | Host::Neighbours => Move::CutOff,
        }
    }

    /// No longer is it borne, however often the group was moved for it. Where nobody is answered nobody is served either; of ping
    /// nodes only some are missed.
    pub(crate) fn borne(self, keepalive: Duration) -> Duration {
        if self.of == Host::Pings { Duration::MAX } else { self.lasting(keepalive) }
    }

    /// The least time that it must last.
    pub(crate) fn lasting(self, keepalive: Duration) -> Duration {
        match self.of {
            Host::Pings => keepalive * BEATS,
            Host::Router => ROUTER_LASTS.max(keepalive * BEATS_OUTSIDE),
            Host::Neighbours => NEIGHBOURS_LAST.max(keepalive * BEATS_OUTSIDE),
        }
    }
}

impl Cluster {
    /// As far as it is known of both.
    pub(crate) fn outreach(&self, peer: &Peer, group: &Group) -> Option<Outreach> {
        if let Some(ours) = self.pings.count() {
            return Some(Outreach { ours, theirs: peer.reached()?, of: Host::Pings });
        }
        self.seen_by(peer, group)
    }

    pub(crate) fn pinged(&mut self, node: &NodeName) {
        if self.pings.answered(node, self.clock.now) {
            self.tell(Event::PeerState { node: node.clone(), state: NodeState::Ping });
        }
    }

    /// Declares those dead that have not answered.
    pub(crate) fn detect_pings(&mut self) {
        for node in self.pings.drop_silent(self.settings.deadping, &self.clock) {
            self.tell(Event::PingDead { node });
        }
    }

    /// What the best other node that would take a group reaches beyond this one.
    pub(crate) fn watch_reach(&mut self, index: usize) {
        if self.groups[index].here() != ClaimState::Running {
            return;
        }
        let (now, deadtime) = (self.clock.now, self.deadtime());
        let more = placement::ahead(&self.groups[index], self).map_or(0, |(_, outreach)| outreach.more());
        self.groups[index].reach.note(more, deadtime, now);
    }

    /// A person wants the group here, even if another node reaches more ping nodes. Where nobody finds it no person is obeyed.
    pub(crate) fn accept_reach(&mut self, index: usize) {
        let ahead = placement::ahead(&self.groups[index], self).filter(|(_, outreach)| outreach.of == Host::Pings);
        if let Some((_, outreach)) = ahead {
            self.groups[index].reach.accept(outreach.more());
        }
    }

    /// A group is about to come here: from a node that reaches fewer, as that one gave it for this, or from one that
    /// reaches more and gave it all the same. True when its home gave it for this, and is owed it.
    pub(crate) fn note_reach_of(&mut self, index: usize, proof: &SafeToTake) -> bool {
        let (now, deadtime) = (self.clock.now, self.deadtime());
        let Some(giver) = proof.releaser().and_then(|node| self.peers.get(node)) else { return false };
        let Some(Outreach { ours, theirs, of }) = self.outreach(giver, &self.groups[index]) else { return false };
        let is_home = self.groups[index].settings.home() == Some(&giver.name);
        let reach = &mut self.groups[index].reach;
        match ours.cmp(&theirs) {
            Ordering::Greater if proof.is_for_reach() => reach.note_move(deadtime, now),
            // No operator is obeyed who sends it where nobody on its network is reached; it was given before that was known.
            Ordering::Less if of == Host::Pings => reach.accept(theirs - ours),
            // One without carrier reaches nobody either.
            Ordering::Greater | Ordering::Less | Ordering::Equal => {}
        }
        ours > theirs && is_home
    }
}
