//! Exhaustive model check of the write grant, with two nodes, their replicas and an arbiter.
//!
//! The invariant: a node that commits a write has every write that was ever committed. There is no clock. A node may
//! stall or crash at any time, and may act on a message of any age. It may also ask the witness while the primary runs,
//! which shows that a false positive of fast failure detection loses no write.
//!
//! The transitions are the production code (`Standing`, `grant`). systole-sim covers timing and operator overrides.

use super::standing::{Standing, grant};
use crate::names::GroupId;
use crate::right::{Arbiter, Asking, CopyWord, Line, Record, Right};
use crate::vote::Seat;
use std::collections::BTreeSet;

/// The highest term explored: enough for the grant to go to one node, back to both, and to the other node.
const TOP: u64 = 4;
const MARK: u32 = 7;
const WITNESS: Arbiter = Arbiter::Witness(MARK);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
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
enum Mode {
    /// Neither primary nor replicating.
    Off,
    Follows,
    /// A synchronous primary, which commits only what the replica has received.
    Both,
    Alone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    standing: Standing,
    mode: Mode,
    /// Whether this node has every committed write.
    full: bool,
    heard: Option<CopyWord>,
}

/// The acting node, its peer, and the witness's term.
type State = (Node, Node, Line);

impl Node {
    fn writes(&self) -> bool {
        self.mode >= Mode::Both
    }

    fn with(mut self, record: Record) -> Node {
        self.standing.written(record);
        self
    }

    fn restarted(self, seat: Seat) -> Node {
        Node { standing: Standing::booted(seat, self.standing.record), heard: None, ..self }
    }
}

/// Adds the successor states in which the grant protocol takes a step.
fn agree((me, he, kept): State, seat: Seat, arbiter: Arbiter, mistake: Option<Mistake>, next: &mut Vec<State>) {
    let (standing, other) = (me.standing, Seat(seat.0 ^ 1));
    let mut hasty = standing;
    hasty.complete |= mistake == Some(Mistake::BothFirst);
    let asks = if me.writes() { Asking::AsWriter } else { Asking::AsTaker };
    let records = [
        me.heard.and_then(|word| standing.heard(word, me.writes())),
        me.heard.and_then(|word| hasty.say_both(word, arbiter)),
        standing.ask(asks, me.heard),
        standing.ask(Asking::Arbiter, me.heard).filter(|_| arbiter == WITNESS),
        standing.answered(MARK, kept),
    ];
    next.extend(
        records.into_iter().flatten().filter(|r| r.line.number <= TOP).map(|record| (me.with(record), he, kept)),
    );
    next.push((Node { heard: Some(he.standing.word(GroupId(0))), ..me }, he, kept));
    // The witness may also receive an outdated heartbeat.
    let words = [Some(standing.word(GroupId(0))), he.heard].into_iter().flatten();
    next.extend(words.filter_map(|word| grant(MARK, kept, seat, word)).map(|line| (me, he, line)));
    let unheard = CopyWord { copy: GroupId(0), line: Line::UNKNOWN, asks: Asking::Nobody, complete: false };
    let last = me.heard.or((mistake == Some(Mistake::ShootsBack)).then_some(unheard));
    if let Some(record) = last.and_then(|last| standing.fenced(last)).filter(|record| record.line.number <= TOP) {
        next.push((me.with(record), Node { mode: Mode::Off, ..he.restarted(other) }, kept));
    }
    match mistake {
        Some(Mistake::Forgetful) => next.push((me, he, Line::UNKNOWN)),
        Some(Mistake::NoPromise) if he.standing.record.asks != Asking::Nobody && !me.writes() => {
            let promised = standing.record.asks == Asking::Arbiter && he.standing.record.line == standing.record.line;
            next.extend(promised.then(|| (me, he.with(he.standing.write_on()), kept)));
        }
        _ => {}
    }
}

/// Adds the successor states in which a database changes its mode or data.
fn work((me, he, kept): State, seat: Seat, mistake: Option<Mistake>, next: &mut Vec<State>) {
    let mut turn = |me: Node| next.push((me, he, kept));
    // Restart only the daemon, reboot the node, or stop only the database.
    turn(me.restarted(seat));
    turn(Node { mode: Mode::Off, ..me.restarted(seat) });
    turn(Node { mode: Mode::Off, ..me });
    if me.standing.has_right() || me.writes() {
        turn(Node { mode: Mode::Both, ..me });
    }
    let mut alone = Node { mode: Mode::Alone, ..me };
    let unasked = mistake == Some(if me.writes() { Mistake::AsksNobody } else { Mistake::BootAlone });
    if alone.standing.go_alone() && me.writes() || unasked {
        turn(alone);
    }
    if me.standing.has_right() && me.mode == Mode::Both && he.mode == Mode::Follows && he.full {
        let mut fit = me;
        fit.standing.complete = true;
        turn(fit);
    }
    let behind = me.heard.is_some_and(|word| word.line == me.standing.record.line && !word.complete);
    if me.mode == Mode::Off && me.standing.is_outdated() && behind && he.writes() {
        turn(Node { mode: Mode::Follows, full: he.full, ..me });
    }
    if me.mode == Mode::Follows && he.writes() {
        turn(Node { full: he.full, ..me });
    }
}

/// Returns all reachable states, or `None` if any of them loses a committed write.
fn explore(arbiter: Arbiter, mistake: Option<Mistake>) -> Option<BTreeSet<State>> {
    let record = Record { line: Line { number: 1, right: Right::Both(arbiter) }, ..Record::UNKNOWN };
    let node = |seat, mode| Node { standing: Standing::booted(Seat(seat), record), mode, full: true, heard: None };
    let mut open = vec![(node(0, Mode::Both), node(1, Mode::Follows), Line::UNKNOWN)];
    let (mut seen, mut next) = (BTreeSet::from_iter(open.clone()), Vec::new());
    while let Some((a, b, kept)) = open.pop() {
        for (seat, (me, he)) in [(Seat(0), (a, b)), (Seat(1), (b, a))] {
            if me.mode == Mode::Alone || me.mode == Mode::Both && he.mode == Mode::Follows {
                if !me.full {
                    return None;
                }
                next.push((me, Node { full: he.full && me.mode == Mode::Both, ..he }, kept));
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
fn no_confirmed_write_is_lost() {
    for (arbiter, least) in [(WITNESS, 20_000), (Arbiter::Fence, 1500), (Arbiter::Nobody, 1500)] {
        let states = explore(arbiter, None).map(|states| states.len());
        assert!(states > Some(least), "{arbiter:?}: {states:?}");
    }
}

#[test]
fn a_failover_beside_a_running_primary_loses_no_write() {
    let is_premature =
        |(old, new, _): &State| old.writes() && old.standing.record.line.number == 1 && new.mode == Mode::Alone;
    assert!(explore(WITNESS, None).is_some_and(|states| states.iter().any(is_premature)));
}

#[test]
fn each_deliberate_mistake_loses_one() {
    use Mistake::{AsksNobody, BootAlone, BothFirst, Forgetful, NoPromise, ShootsBack};
    for mistake in [BothFirst, Forgetful, NoPromise, BootAlone, AsksNobody] {
        assert!(explore(WITNESS, Some(mistake)).is_none(), "{mistake:?}");
    }
    assert!(explore(Arbiter::Fence, Some(ShootsBack)).is_none());
}
