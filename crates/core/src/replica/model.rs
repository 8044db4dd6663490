//! Exhaustive model check of the write grant (the permission to write without the replica), with
//! two nodes, their replicas and an arbiter such as a witness.
//!
//! The invariant: a node that commits a write has every write that was ever committed. There is no
//! clock. A node may stall or crash at any time, and may act on a message of any age. It may also
//! ask the witness while the primary runs, which shows that a false positive of fast failure
//! detection loses no write. One of the nodes may lose its state directory, any number of times,
//! and reclaim the grant.
//!
//! A second invariant lets the grant replace the quorum lease: while a node runs without one, its
//! peer cannot start.
//!
//! The transitions are the production code (`GrantState`, `grant`). systole-sim covers timing and
//! operator overrides.

mod restore;

use super::grant_state::{GrantState, GroupHolder, grant};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use systole_types::grant::{
    GrantAnnouncement, GrantArbiter, GrantRecord, GrantRequest, GrantTerm, WriteGrant,
};
use systole_types::names::GroupId;
use systole_types::vote::NodeIndex;

/// The highest version explored of the permission to write alone: enough for one node to get it and
/// give it up, and for the other node to get it.
const TOP: u64 = 4;
/// The terms that are explored after a node has reclaimed the grant: enough to give it up, and for
/// the other node to get it.
const RECLAIMED: RangeInclusive<u64> = 2000..=2003;
const MARK: u32 = 7;
const WITNESS: GrantArbiter = GrantArbiter::Witness(MARK);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GrantBug {
    /// A primary gives up its permission to write alone before the replica is in sync.
    BothFirst,
    /// The witness forgets which node it has permitted to write alone, but keeps its identity.
    Forgetful,
    /// A node that has asked the witness for permission to write alone also gives that same
    /// permission to its peer, and still accepts the witness's answer.
    NoPromise,
    /// A database boots as a standalone primary.
    BootsStandalone,
    /// A primary writes without its replica although it has no permission to.
    SkipsRequest,
    /// A node that has received no heartbeat since it started fences its peer and permits itself to
    /// write alone.
    ShootsBack,
    /// A primary that has only asked for the grant runs without a lease.
    KeepsGrantWhileRequesting,
    /// A primary that has returned the grant runs without a lease until its peer has confirmed the
    /// return.
    KeepsAfterReturn,
    /// A node that has lost its record gives the grant to any peer that asks.
    GrantsWithoutRecord,
    /// A standby takes the grant by fencing a peer that has lost its record.
    FencesPeerWithoutRecord,
    /// A node that has lost its record reclaims the grant while its peer may still save a later term.
    ReclaimsBesideUnsavedRecord,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DatabaseMode {
    /// Neither primary nor replicating.
    Off,
    Follows,
    /// A synchronous primary, which commits only what the replica has received.
    Both,
    Standalone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GrantModelNode {
    grant: GrantState,
    mode: DatabaseMode,
    /// Whether this node has every committed write.
    full: bool,
    received: Option<GrantAnnouncement>,
    /// Whether the peer was a primary when it sent `received`.
    peer_was_primary: bool,
    /// Whether the peer had saved all terms from this node's lost record when it sent `received`. Only
    /// then does it report its log position.
    peer_was_settled: bool,
    may_lose_state: bool,
}

/// A state of the model: the node that acts next, its peer, and the witness's record of which node
/// may write alone.
type GrantModelState = (GrantModelNode, GrantModelNode, GrantTerm);

impl GrantModelNode {
    fn writes(&self) -> bool {
        self.mode >= DatabaseMode::Both
    }

    fn runs_without_lease(&self, bug: Option<GrantBug>) -> bool {
        let is_mistaken = match bug {
            Some(GrantBug::KeepsGrantWhileRequesting) => {
                self.grant.record.request != GrantRequest::Nobody
            }
            Some(GrantBug::KeepsAfterReturn) => self
                .received
                .is_some_and(|peer| peer.term.grant == self.grant.own_grant()),
            // The other bugs must be found by the writes that they lose.
            Some(_) => return false,
            None => false,
        };
        self.writes() && (self.grant.excludes_peer() || is_mistaken)
    }

    fn with(mut self, record: GrantRecord) -> GrantModelNode {
        self.grant.written(record);
        self
    }

    fn restarted(self, node_index: NodeIndex) -> GrantModelNode {
        GrantModelNode {
            grant: GrantState::booted(node_index, self.grant.record),
            received: None,
            peer_was_primary: false,
            peer_was_settled: false,
            ..self
        }
    }

    fn holder(&self) -> GroupHolder {
        if self.writes() {
            GroupHolder::Local
        } else if self.peer_was_primary {
            GroupHolder::Peer
        } else {
            GroupHolder::Unknown
        }
    }

    fn has_record(&self) -> bool {
        self.grant.record.term.number > 0
    }

    /// Returns the record with which this node reclaims a grant that only its peer remembers.
    fn reclaim(&self, bug: Option<GrantBug>) -> Option<GrantRecord> {
        let theirs = self.received?.term;
        let is_settled =
            self.peer_was_settled || bug == Some(GrantBug::ReclaimsBesideUnsavedRecord);
        (!self.has_record() && theirs.grant == self.grant.own_grant() && is_settled)
            .then(|| self.grant.seize(theirs.number))
    }
}

fn is_explored(record: &GrantRecord) -> bool {
    record.term.number <= TOP || RECLAIMED.contains(&record.term.number)
}

/// Adds the successor states in which the nodes take a step in agreeing on which of them may write
/// alone.
fn agree(
    (me, peer, kept): GrantModelState,
    node_index: NodeIndex,
    arbiter: GrantArbiter,
    bug: Option<GrantBug>,
    next: &mut Vec<GrantModelState>,
) {
    let grant_state = me.grant;
    let other = NodeIndex(node_index.0 ^ 1);
    let mut hasty = grant_state;
    hasty.in_sync |= bug == Some(GrantBug::BothFirst);
    let request = if me.writes() {
        GrantRequest::AsPrimary
    } else {
        GrantRequest::AsStandby
    };
    let records = [
        me.received
            .and_then(|announcement| grant_state.on_announcement(announcement, me.holder())),
        me.received
            .and_then(|announcement| hasty.return_grant(announcement, arbiter)),
        // A heartbeat of any age may say that the peer runs the group.
        me.received
            .filter(|_| !me.writes())
            .and_then(|announcement| grant_state.concede(announcement, GroupHolder::Peer)),
        grant_state.request(request, me.received),
        grant_state
            .request(GrantRequest::Arbiter, me.received)
            .filter(|_| arbiter == WITNESS),
        grant_state.on_witness_term(MARK, kept),
        me.reclaim(bug),
    ];
    next.extend(
        records
            .into_iter()
            .flatten()
            .filter(is_explored)
            .map(|record| (me.with(record), peer, kept)),
    );
    next.push((
        GrantModelNode {
            received: Some(peer.grant.announcement(GroupId(0))),
            // Only a node without a record reads this, and fewer states are quicker to explore.
            peer_was_primary: peer.writes() && !me.has_record(),
            // A slow write is the same as acting late on an old message.
            peer_was_settled: !me.has_record()
                && peer.received.is_none_or(|ours| ours.term.number == 0),
            ..me
        },
        peer,
        kept,
    ));
    // The witness may also receive an outdated heartbeat.
    let announcements = [Some(grant_state.announcement(GroupId(0))), peer.received]
        .into_iter()
        .flatten();
    next.extend(
        announcements
            .filter_map(|announcement| grant(MARK, kept, node_index, announcement))
            .map(|term| (me, peer, term)),
    );
    let unheard = GrantAnnouncement {
        replica: GroupId(0),
        term: grant_state.record.term,
        request: GrantRequest::Nobody,
        in_sync: false,
    };
    let last = me
        .received
        .or((bug == Some(GrantBug::ShootsBack)).then_some(unheard));
    let is_primary = me.writes() || bug == Some(GrantBug::FencesPeerWithoutRecord);
    if let Some(record) = last
        .and_then(|last| grant_state.fenced(last, is_primary))
        .filter(is_explored)
    {
        next.push((
            me.with(record),
            GrantModelNode {
                mode: DatabaseMode::Off,
                ..peer.restarted(other)
            },
            kept,
        ));
    }
    match bug {
        Some(GrantBug::Forgetful) => next.push((me, peer, GrantTerm::UNKNOWN)),
        Some(GrantBug::NoPromise)
            if peer.grant.record.request != GrantRequest::Nobody && !me.writes() =>
        {
            let promised = grant_state.record.request == GrantRequest::Arbiter
                && peer.grant.record.term == grant_state.record.term;
            next.extend(promised.then(|| (me, peer.with(peer.grant.take_next_term()), kept)));
        }
        Some(GrantBug::GrantsWithoutRecord)
            if peer.grant.record.request != GrantRequest::Nobody && !me.has_record() =>
        {
            let granted = peer.grant.take_next_term();
            next.extend((granted.term.number <= TOP).then(|| (me, peer.with(granted), kept)));
        }
        _ => {}
    }
}

/// Adds the successor states in which a database changes its mode or data.
fn work(
    (me, peer, kept): GrantModelState,
    node_index: NodeIndex,
    bug: Option<GrantBug>,
    next: &mut Vec<GrantModelState>,
) {
    let mut turn = |me: GrantModelNode| next.push((me, peer, kept));
    // Restart only the daemon, reboot the node, or stop only the database.
    turn(me.restarted(node_index));
    turn(GrantModelNode {
        mode: DatabaseMode::Off,
        ..me.restarted(node_index)
    });
    turn(GrantModelNode {
        mode: DatabaseMode::Off,
        ..me
    });
    if me.may_lose_state {
        turn(GrantModelNode {
            mode: DatabaseMode::Off,
            ..me.with(GrantRecord::UNKNOWN).restarted(node_index)
        });
    }
    if me.grant.has_grant() || me.writes() {
        turn(GrantModelNode {
            mode: DatabaseMode::Both,
            ..me
        });
    }
    let mut standalone = GrantModelNode {
        mode: DatabaseMode::Standalone,
        ..me
    };
    let skips_request = bug
        == Some(if me.writes() {
            GrantBug::SkipsRequest
        } else {
            GrantBug::BootsStandalone
        });
    if standalone.grant.go_standalone() && me.writes() || skips_request {
        turn(standalone);
    }
    if me.grant.has_grant()
        && me.mode == DatabaseMode::Both
        && peer.mode == DatabaseMode::Follows
        && peer.full
    {
        let mut sync_state = me;
        sync_state.grant.in_sync = true;
        turn(sync_state);
    }
    let behind = me.received.is_some_and(|announcement| {
        announcement.term == me.grant.record.term && !announcement.in_sync
    });
    if me.mode == DatabaseMode::Off && me.grant.is_stale() && behind && peer.writes() {
        turn(GrantModelNode {
            mode: DatabaseMode::Follows,
            full: peer.full,
            ..me
        });
    }
    if me.mode == DatabaseMode::Follows && peer.writes() {
        turn(GrantModelNode {
            full: peer.full,
            ..me
        });
    }
}

/// Returns a primary and a replica that are in sync.
fn first_state(arbiter: GrantArbiter, forgetful: Option<NodeIndex>) -> GrantModelState {
    let record = GrantRecord {
        term: GrantTerm {
            number: 1,
            grant: WriteGrant::Both(arbiter),
        },
        ..GrantRecord::UNKNOWN
    };
    let node = |node_index, mode| GrantModelNode {
        grant: GrantState::booted(NodeIndex(node_index), record),
        mode,
        full: true,
        received: None,
        peer_was_primary: false,
        peer_was_settled: false,
        may_lose_state: forgetful == Some(NodeIndex(node_index)),
    };
    (
        node(0, DatabaseMode::Both),
        node(1, DatabaseMode::Follows),
        GrantTerm::UNKNOWN,
    )
}

/// Returns all reachable states, or `None` if any of them violates an invariant.
fn explore(arbiter: GrantArbiter, bug: Option<GrantBug>) -> Option<BTreeSet<GrantModelState>> {
    explore_with_state_loss(arbiter, bug, None)
}

/// Like `explore`, but the node `forgetful` may lose its state directory.
fn explore_with_state_loss(
    arbiter: GrantArbiter,
    bug: Option<GrantBug>,
    forgetful: Option<NodeIndex>,
) -> Option<BTreeSet<GrantModelState>> {
    let mut open = vec![first_state(arbiter, forgetful)];
    let mut seen = BTreeSet::from_iter(open.clone());
    let mut next = Vec::new();
    while let Some((a, b, kept)) = open.pop() {
        for (node_index, (me, peer)) in [(NodeIndex(0), (a, b)), (NodeIndex(1), (b, a))] {
            if me.runs_without_lease(bug) && peer.grant.has_grant() {
                return None;
            }
            if me.mode == DatabaseMode::Standalone
                || me.mode == DatabaseMode::Both && peer.mode == DatabaseMode::Follows
            {
                if !me.full {
                    return None;
                }
                next.push((
                    me,
                    GrantModelNode {
                        full: peer.full && me.mode == DatabaseMode::Both,
                        ..peer
                    },
                    kept,
                ));
            }
            agree((me, peer, kept), node_index, arbiter, bug, &mut next);
            work((me, peer, kept), node_index, bug, &mut next);
            let turned = next.drain(..).map(|(me, peer, kept)| {
                if node_index.0 == 0 {
                    (me, peer, kept)
                } else {
                    (peer, me, kept)
                }
            });
            open.extend(turned.filter(|state| seen.insert(*state)));
        }
    }
    Some(seen)
}

#[test]
fn no_committed_write_is_lost() {
    for (arbiter, least) in [
        (WITNESS, 20_000),
        (GrantArbiter::Fence, 1500),
        (GrantArbiter::Nobody, 1500),
    ] {
        let states = explore(arbiter, None).map(|states| states.len());
        assert!(states > Some(least), "{arbiter:?}: {states:?}");
    }
}

#[test]
fn no_committed_write_is_lost_with_the_state_of_one_node() {
    for arbiter in [WITNESS, GrantArbiter::Fence, GrantArbiter::Nobody] {
        for node in [NodeIndex(0), NodeIndex(1)] {
            let states = explore_with_state_loss(arbiter, None, Some(node));
            assert!(states.is_some(), "{arbiter:?}, {node:?}");
        }
    }
}

#[test]
fn a_node_without_a_record_can_reclaim_the_grant() {
    let states = explore_with_state_loss(GrantArbiter::Nobody, None, Some(NodeIndex(0)));
    let has_reclaimed = |(node, ..): &GrantModelState| node.grant.is_seized() && node.writes();
    assert!(states.is_some_and(|states| states.iter().any(has_reclaimed)));
}

#[test]
fn trusting_a_node_without_a_record_loses_a_write() {
    for (arbiter, bug) in [
        (WITNESS, GrantBug::GrantsWithoutRecord),
        (GrantArbiter::Fence, GrantBug::GrantsWithoutRecord),
        (GrantArbiter::Fence, GrantBug::FencesPeerWithoutRecord),
        (WITNESS, GrantBug::ReclaimsBesideUnsavedRecord),
    ] {
        let states = explore_with_state_loss(arbiter, Some(bug), Some(NodeIndex(0)));
        assert!(states.is_none(), "{arbiter:?}, {bug:?}");
    }
}

#[test]
fn a_failover_beside_a_running_primary_loses_no_write() {
    let is_premature = |(old, new, _): &GrantModelState| {
        old.writes() && old.grant.record.term.number == 1 && new.mode == DatabaseMode::Standalone
    };
    assert!(explore(WITNESS, None).is_some_and(|states| states.iter().any(is_premature)));
}

#[test]
fn each_injected_bug_loses_a_write() {
    use GrantBug::{BootsStandalone, BothFirst, Forgetful, NoPromise, ShootsBack, SkipsRequest};
    for bug in [
        BothFirst,
        Forgetful,
        NoPromise,
        BootsStandalone,
        SkipsRequest,
    ] {
        assert!(explore(WITNESS, Some(bug)).is_none(), "{bug:?}");
    }
    assert!(explore(GrantArbiter::Fence, Some(ShootsBack)).is_none());
}

#[test]
fn only_a_grant_on_disk_can_replace_the_lease() {
    for bug in [
        GrantBug::KeepsGrantWhileRequesting,
        GrantBug::KeepsAfterReturn,
    ] {
        assert!(explore(WITNESS, Some(bug)).is_none(), "{bug:?}");
    }
}
