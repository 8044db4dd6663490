//! The state machine of the write grant.
//!
//! Every transition except `seize` is safe at any time and with a peer message of any age. See asking.rs for when each
//! is taken.

use crate::names::GroupId;
use crate::right::{Arbiter, Asking, CopyWord, Line, Record, Right};
use crate::vote::Seat;
use serde::{Deserialize, Serialize};

/// Seizing the grant skips at least this many terms, to get ahead of any term that the peer has reached meanwhile.
const JUMP: u64 = 1000;

/// One node's view of the write grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Standing {
    me: Seat,
    pub(crate) record: Record,
    /// Whether the peer has every committed write. Not persisted: after a restart it is derived from the term.
    pub(crate) complete: bool,
}

impl Standing {
    pub(crate) fn booted(me: Seat, record: Record) -> Standing {
        Standing { me, record, complete: record.line.number > 0 && matches!(record.line.right, Right::Both(_)) }
    }

    pub(crate) fn word(&self, copy: GroupId) -> CopyWord {
        CopyWord { copy, line: self.record.line, asks: self.record.asks, complete: self.complete }
    }

    pub(crate) fn has_right(&self) -> bool {
        self.record.line.right == Right::Of(self.me)
    }

    pub(crate) fn own_right(&self) -> Right {
        Right::Of(self.me)
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.record.line.right == Right::Of(self.other())
    }

    /// The arbiter of the current term. `None` while one node has the grant.
    pub(crate) fn arbiter(&self) -> Option<Arbiter> {
        if let Right::Both(arbiter) = self.record.line.right { Some(arbiter) } else { None }
    }

    fn other(&self) -> Seat {
        Seat(self.me.0 ^ 1)
    }

    fn next(&self, right: Right) -> Line {
        Line { number: self.record.line.number + 1, right }
    }

    /// The record after adopting a term. If this node was overridden or had no record, it may have commits that the
    /// peer lacks, so its data are marked to be set aside.
    fn following(&self, line: Line) -> Record {
        let before = self.record.line.number;
        let overridden = self.record.aside || self.has_right() || before == 0 || line.number > before + 2;
        Record { line, asks: Asking::Nobody, aside: overridden && line.right == Right::Of(self.other()) }
    }

    /// The new record, if the peer's announcement changes it. A node that `holds` the group never gives the peer the
    /// grant.
    pub(crate) fn heard(&self, other: CopyWord, holds: bool) -> Option<Record> {
        let Record { line, asks, aside } = self.record;
        // A node that lost its state may have lost its data too, so accept a favourable term only if it directly
        // follows ours.
        let is_next = other.line.number == line.number + 1;
        let believed = match other.line.right {
            Right::Of(seat) if seat == self.me => is_next && asks != Asking::Nobody,
            Right::Of(_) => other.line.number > line.number,
            Right::Both(_) => is_next && line.number > 0,
        };
        let gives_way = asks != Asking::Arbiter && (other.asks, self.me) > (asks, self.other());
        if believed {
            Some(self.following(other.line))
        } else if other.asks != Asking::Nobody && other.line.number >= line.number && gives_way && !holds {
            Some(self.following(Line { number: other.line.number + 1, right: Right::Of(self.other()) }))
        } else {
            (aside && other.complete && other.line == line).then_some(Record { aside: false, ..self.record })
        }
    }

    /// The record that requests the grant. The first term may be requested only if the peer has no term either.
    pub(crate) fn ask(&self, asks: Asking, other: Option<CopyWord>) -> Option<Record> {
        let new = self.record.asks == Asking::Nobody || self.record.asks < asks && asks == Asking::Arbiter;
        let may = self.record.line.number > 0 || other.is_some_and(|word| word.line.number == 0);
        (new && may && self.arbiter().is_some()).then_some(Record { asks, ..self.record })
    }

    /// The new record, if the term reported by the witness with identity `mark` decides our request.
    pub(crate) fn answered(&self, mark: u32, line: Line) -> Option<Record> {
        let asked = self.record.asks == Asking::Arbiter && self.arbiter() == Some(Arbiter::Witness(mark));
        let lost = line.number > self.record.line.number && line.right == Right::Of(self.other());
        (asked && (lost || line == self.next(Right::Of(self.me)))).then(|| self.following(line))
    }

    /// The record that takes the grant once the peer is fenced. `last` is the peer's last announcement to this daemon;
    /// it must rule out that the peer fenced this node first and took the grant.
    pub(crate) fn fenced(&self, last: CopyWord) -> Option<Record> {
        let before = last.line.number <= self.record.line.number && last.asks == Asking::Nobody;
        let asked = self.record.asks != Asking::Nobody && self.arbiter() == Some(Arbiter::Fence);
        (asked && before).then(|| self.write_on())
    }

    /// Takes the grant in the next term. If a primary does so on a timeout alone, a standby across the partition seizes
    /// a higher term and wins.
    pub(crate) fn write_on(&self) -> Record {
        self.following(self.next(Right::Of(self.me)))
    }

    /// Takes the grant without proof of safety, for an operator's override or `alone=yes`.
    pub(crate) fn seize(&self, above: u64) -> Record {
        let number = (self.record.line.number.max(above) / JUMP + 2) * JUMP + u64::from(self.me.0);
        self.following(Line { number, right: Right::Of(self.me) })
    }

    /// Gives the grant back. The peer must know the current term, or it would not accept the next one.
    pub(crate) fn say_both(&self, other: CopyWord, arbiter: Arbiter) -> Option<Record> {
        let both = self.has_right() && self.complete && other.line == self.record.line;
        both.then(|| self.following(self.next(Right::Both(arbiter))))
    }

    /// Switches to standalone if this node has the grant. Returns whether it may commit without its replica.
    pub(crate) fn go_alone(&mut self) -> bool {
        self.complete &= !self.has_right();
        self.has_right()
    }

    pub(crate) fn written(&mut self, record: Record) {
        let (inherits, changed) = (record.line == self.next(Right::Of(self.me)), record.line != self.record.line);
        if changed && !inherits {
            self.complete = Standing::booted(self.me, record).complete;
        }
        self.record = record;
    }
}

/// The witness's next term, if it grants the request of node `seat`. Each term is granted at most once.
pub(crate) fn grant(mark: u32, kept: Line, seat: Seat, word: CopyWord) -> Option<Line> {
    let asked = word.asks == Asking::Arbiter && word.line.right == Right::Both(Arbiter::Witness(mark));
    (asked && kept.number <= word.line.number).then(|| Line { number: word.line.number + 1, right: Right::Of(seat) })
}
