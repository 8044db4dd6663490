//! Exhaustive model check of the write grant, with two nodes, their replicas and an arbiter.
//!
//! The invariant: a node that commits a write has every write that was ever committed. There is no clock. A node may
//! stall or crash at any time, and may act on a message of any age. It may also ask the witness while the primary runs,
//! which shows that a false positive of fast failure detection loses no write.
//!
//! The transitions are the production code (`GrantState`, `grant`). systole-sim covers timing and operator overrides.

use super::grant_state::{GrantState, grant};
use std::collections::BTreeSet;
use systole_types::grant::{GrantAnnouncement, GrantArbiter, GrantRecord, GrantRequest, GrantTerm, WriteGrant};
use systole_types::names::GroupId;
use systole_types::vote::NodeIndex;

/// The highest term explored: enough for the grant to go to one node, back to both, and to the other node.
const TOP: u64 = 4;
const MARK: u32 = 7;
const WITNESS: GrantArbiter = GrantArbiter::Witness(MARK);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GrantBug {
    /// The grant is given back before the replica is in sync.
    BothFirst,
    /// The witness loses its term but keeps its identity.
    Forgetful,
    /// A node that has asked the witness for a term also grants that term to its peer.
    NoPromise,
    /// A database boots as a standalone primary.
    BootAlone,
    /// A primary goes standalone without the grant.
    AsksNobody,
    /// A node that has received no heartbeat since it started fences its peer and takes the grant.
    ShootsBack,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DatabaseMode {
    /// Neither primary nor replicating.
    Off,
    Follows,
    /// A synchronous primary, which commits only what the replica has received.
    Both,
    Alone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GrantModelNode {
    standing: GrantState,
    mode: DatabaseMode,
    /// Whether this node has every committed write.
    full: bool,
    heard: Option<GrantAnnouncement>,
}

/// The acting node, its peer, and the witness's term.
type GrantModelState = (GrantModelNode, GrantModelNode, GrantTerm);

impl GrantModelNode {
    fn writes(&self) -> bool {
        self.mode >= DatabaseMode::Both
    }

    fn with(mut self, record: GrantRecord) -> GrantModelNode {
        self.standing.written(record);
        self
    }

    fn restarted(self, seat: NodeIndex) -> GrantModelNode {
        GrantModelNode { standing: GrantState::booted(seat, self.standing.record), heard: None, ..self }
    }
}

/// Adds the successor states in which the grant protocol takes a step.
fn agree(
    (me, he, kept): GrantModelState,
    seat: NodeIndex,
    arbiter: GrantArbiter,
    mistake: Option<GrantBug>,
    next: &mut Vec<GrantModelState>,
) {
    let standing = me.standing;
    let other = NodeIndex(seat.0 ^ 1);
    let mut hasty = standing;
    hasty.in_sync |= mistake == Some(GrantBug::BothFirst);
    let asks = if me.writes() { GrantRequest::AsPrimary } else { GrantRequest::AsStandby };
    let records = [
        me.heard.and_then(|word| standing.on_announcement(word, me.writes())),
        me.heard.and_then(|word| hasty.return_grant(word, arbiter)),
        standing.request(asks, me.heard),
        standing.request(GrantRequest::Arbiter, me.heard).filter(|_| arbiter == WITNESS),
        standing.on_witness_term(MARK, kept),
    ];
    next.extend(
        records.into_iter().flatten().filter(|r| r.term.number <= TOP).map(|record| (me.with(record), he, kept)),
    );
    next.push((GrantModelNode { heard: Some(he.standing.announcement(GroupId(0))), ..me }, he, kept));
    // The witness may also receive an outdated heartbeat.
    let words = [Some(standing.announcement(GroupId(0))), he.heard].into_iter().flatten();
    next.extend(words.filter_map(|word| grant(MARK, kept, seat, word)).map(|line| (me, he, line)));
    let unheard =
        GrantAnnouncement { replica: GroupId(0), term: GrantTerm::UNKNOWN, asks: GrantRequest::Nobody, in_sync: false };
    let last = me.heard.or((mistake == Some(GrantBug::ShootsBack)).then_some(unheard));
    if let Some(record) = last.and_then(|last| standing.fenced(last)).filter(|record| record.term.number <= TOP) {
        next.push((me.with(record), GrantModelNode { mode: DatabaseMode::Off, ..he.restarted(other) }, kept));
    }
    match mistake {
        Some(GrantBug::Forgetful) => next.push((me, he, GrantTerm::UNKNOWN)),
        Some(GrantBug::NoPromise) if he.standing.record.asks != GrantRequest::Nobody && !me.writes() => {
            let promised =
                standing.record.asks == GrantRequest::Arbiter && he.standing.record.term == standing.record.term;
            next.extend(promised.then(|| (me, he.with(he.standing.take_next_term()), kept)));
        }
        _ => {}
    }
}

/// Adds the successor states in which a database changes its mode or data.
fn work((me, he, kept): GrantModelState, seat: NodeIndex, mistake: Option<GrantBug>, next: &mut Vec<GrantModelState>) {
    let mut turn = |me: GrantModelNode| next.push((me, he, kept));
    // Restart only the daemon, reboot the node, or stop only the database.
    turn(me.restarted(seat));
    turn(GrantModelNode { mode: DatabaseMode::Off, ..me.restarted(seat) });
    turn(GrantModelNode { mode: DatabaseMode::Off, ..me });
    if me.standing.has_grant() || me.writes() {
        turn(GrantModelNode { mode: DatabaseMode::Both, ..me });
    }
    let mut alone = GrantModelNode { mode: DatabaseMode::Alone, ..me };
    let unasked = mistake == Some(if me.writes() { GrantBug::AsksNobody } else { GrantBug::BootAlone });
    if alone.standing.go_standalone() && me.writes() || unasked {
        turn(alone);
    }
    if me.standing.has_grant() && me.mode == DatabaseMode::Both && he.mode == DatabaseMode::Follows && he.full {
        let mut fit = me;
        fit.standing.in_sync = true;
        turn(fit);
    }
    let behind = me.heard.is_some_and(|word| word.term == me.standing.record.term && !word.in_sync);
    if me.mode == DatabaseMode::Off && me.standing.is_stale() && behind && he.writes() {
        turn(GrantModelNode { mode: DatabaseMode::Follows, full: he.full, ..me });
    }
    if me.mode == DatabaseMode::Follows && he.writes() {
        turn(GrantModelNode { full: he.full, ..me });
    }
}

/// Returns all reachable states, or `None` if any of them loses a committed write.
fn explore(arbiter: GrantArbiter, mistake: Option<GrantBug>) -> Option<BTreeSet<GrantModelState>> {
    let record =
        GrantRecord { term: GrantTerm { number: 1, grant: WriteGrant::Both(arbiter) }, ..GrantRecord::UNKNOWN };
    let node = |seat, mode| GrantModelNode {
        standing: GrantState::booted(NodeIndex(seat), record),
        mode,
        full: true,
        heard: None,
    };
    let mut open = vec![(node(0, DatabaseMode::Both), node(1, DatabaseMode::Follows), GrantTerm::UNKNOWN)];
    let mut seen = BTreeSet::from_iter(open.clone());
    let mut next = Vec::new();
    while let Some((a, b, kept)) = open.pop() {
        for (seat, (me, he)) in [(NodeIndex(0), (a, b)), (NodeIndex(1), (b, a))] {
            if me.mode == DatabaseMode::Alone || me.mode == DatabaseMode::Both && he.mode == DatabaseMode::Follows {
                if !me.full {
                    return None;
                }
                next.push((me, GrantModelNode { full: he.full && me.mode == DatabaseMode::Both, ..he }, kept));
            }
            agree((me, he, kept), seat, arbiter, mistake, &mut next);
            work((me, he, kept), seat, mistake, &mut next);
            let turned = next.drain(..).map(|(me, he, kept)| if seat.0 == 0 { (me, he, kept) } else { (he, me, kept) });
            open.extend(turned.filter(|state| seen.insert(*state)));
        }
    }
    Some(seen)
}

#[test]
fn no_committed_write_is_lost() {
    for (arbiter, least) in [(WITNESS, 20_000), (GrantArbiter::Fence, 1500), (GrantArbiter::Nobody, 1500)] {
        let states = explore(arbiter, None).map(|states| states.len());
        assert!(states > Some(least), "{arbiter:?}: {states:?}");
    }
}

#[test]
fn a_failover_beside_a_running_primary_loses_no_write() {
    let is_premature = |(old, new, _): &GrantModelState| {
        old.writes() && old.standing.record.term.number == 1 && new.mode == DatabaseMode::Alone
    };
    assert!(explore(WITNESS, None).is_some_and(|states| states.iter().any(is_premature)));
}

#[test]
fn each_injected_bug_loses_a_write() {
    use GrantBug::{AsksNobody, BootAlone, BothFirst, Forgetful, NoPromise, ShootsBack};
    for mistake in [BothFirst, Forgetful, NoPromise, BootAlone, AsksNobody] {
        assert!(explore(WITNESS, Some(mistake)).is_none(), "{mistake:?}");
    }
    assert!(explore(GrantArbiter::Fence, Some(ShootsBack)).is_none());
}
