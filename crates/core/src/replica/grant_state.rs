//! The state machine of the write grant.
//!
//! Every transition except `seize` is safe at any time and with a peer message of any age. See requests.rs for when each
//! is taken.

use serde::{Deserialize, Serialize};
use systole_types::grant::{GrantAnnouncement, GrantArbiter, GrantRecord, GrantRequest, GrantTerm, WriteGrant};
use systole_types::names::GroupId;
use systole_types::vote::NodeIndex;

/// Seizing the grant skips at least this many terms, to get ahead of any term that the peer has reached meanwhile.
const JUMP: u64 = 1000;

/// One node's view of the write grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct GrantState {
    me: NodeIndex,
    pub(crate) record: GrantRecord,
    /// Whether the peer has every committed write. Not persisted: after a restart it is derived from the term.
    #[serde(rename = "complete")]
    pub(super) in_sync: bool,
}

impl GrantState {
    pub(super) fn booted(me: NodeIndex, record: GrantRecord) -> GrantState {
        GrantState { me, record, in_sync: record.term.number > 0 && matches!(record.term.grant, WriteGrant::Both(_)) }
    }

    pub(crate) fn announcement(&self, copy: GroupId) -> GrantAnnouncement {
        GrantAnnouncement { replica: copy, term: self.record.term, asks: self.record.asks, in_sync: self.in_sync }
    }

    pub(super) fn has_grant(&self) -> bool {
        self.record.term.grant == WriteGrant::Of(self.me)
    }

    pub(super) fn own_grant(&self) -> WriteGrant {
        WriteGrant::Of(self.me)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.record.term.grant == WriteGrant::Of(self.other())
    }

    /// The arbiter of the current term. `None` while one node has the grant.
    pub(super) fn arbiter(&self) -> Option<GrantArbiter> {
        if let WriteGrant::Both(arbiter) = self.record.term.grant { Some(arbiter) } else { None }
    }

    fn other(&self) -> NodeIndex {
        NodeIndex(self.me.0 ^ 1)
    }

    fn next(&self, right: WriteGrant) -> GrantTerm {
        GrantTerm { number: self.record.term.number + 1, grant: right }
    }

    /// The record after adopting a term. If this node was overridden or had no record, it may have commits that the
    /// peer lacks, so its data are marked to be set aside.
    fn adopt(&self, line: GrantTerm) -> GrantRecord {
        let before = self.record.term.number;
        let overridden = self.record.aside || self.has_grant() || before == 0 || line.number > before + 2;
        GrantRecord {
            term: line,
            asks: GrantRequest::Nobody,
            aside: overridden && line.grant == WriteGrant::Of(self.other()),
        }
    }

    /// The new record, if the peer's announcement changes it. A node that `holds` the group never gives the peer the
    /// grant.
    pub(super) fn on_announcement(&self, other: GrantAnnouncement, holds: bool) -> Option<GrantRecord> {
        let GrantRecord { term: line, asks, aside } = self.record;
        // A node that lost its state may have lost its data too, so accept a favourable term only if it directly
        // follows ours.
        let is_next = other.term.number == line.number + 1;
        let believed = match other.term.grant {
            WriteGrant::Of(seat) if seat == self.me => is_next && asks != GrantRequest::Nobody,
            WriteGrant::Of(_) => other.term.number > line.number,
            WriteGrant::Both(_) => is_next && line.number > 0,
        };
        let gives_way = asks != GrantRequest::Arbiter && (other.asks, self.me) > (asks, self.other());
        if believed {
            Some(self.adopt(other.term))
        } else if other.asks != GrantRequest::Nobody && other.term.number >= line.number && gives_way && !holds {
            Some(self.adopt(GrantTerm { number: other.term.number + 1, grant: WriteGrant::Of(self.other()) }))
        } else {
            (aside && other.in_sync && other.term == line).then_some(GrantRecord { aside: false, ..self.record })
        }
    }

    /// The record that requests the grant. The first term may be requested only if the peer has no term either.
    pub(crate) fn request(&self, asks: GrantRequest, other: Option<GrantAnnouncement>) -> Option<GrantRecord> {
        let new = self.record.asks == GrantRequest::Nobody || self.record.asks < asks && asks == GrantRequest::Arbiter;
        let may = self.record.term.number > 0 || other.is_some_and(|word| word.term.number == 0);
        (new && may && self.arbiter().is_some()).then_some(GrantRecord { asks, ..self.record })
    }

    /// The new record, if the term reported by the witness with identity `mark` decides our request.
    pub(crate) fn on_witness_term(&self, mark: u32, line: GrantTerm) -> Option<GrantRecord> {
        let asked = self.record.asks == GrantRequest::Arbiter && self.arbiter() == Some(GrantArbiter::Witness(mark));
        let lost = line.number > self.record.term.number && line.grant == WriteGrant::Of(self.other());
        (asked && (lost || line == self.next(WriteGrant::Of(self.me)))).then(|| self.adopt(line))
    }

    /// The record that takes the grant once the peer is fenced. `last` is the peer's last announcement to this daemon;
    /// it must rule out that the peer fenced this node first and took the grant.
    pub(crate) fn fenced(&self, last: GrantAnnouncement) -> Option<GrantRecord> {
        let before = last.term.number <= self.record.term.number && last.asks == GrantRequest::Nobody;
        let asked = self.record.asks != GrantRequest::Nobody && self.arbiter() == Some(GrantArbiter::Fence);
        (asked && before).then(|| self.take_next_term())
    }

    /// Takes the grant in the next term. If a primary does so on a timeout alone, a standby across the partition seizes
    /// a higher term and wins.
    pub(super) fn take_next_term(&self) -> GrantRecord {
        self.adopt(self.next(WriteGrant::Of(self.me)))
    }

    /// Takes the grant without proof of safety, for an operator's override or `alone=yes`.
    pub(super) fn seize(&self, above: u64) -> GrantRecord {
        let number = (self.record.term.number.max(above) / JUMP + 2) * JUMP + u64::from(self.me.0);
        self.adopt(GrantTerm { number, grant: WriteGrant::Of(self.me) })
    }

    /// Gives the grant back. The peer must know the current term, or it would not accept the next one.
    pub(super) fn return_grant(&self, other: GrantAnnouncement, arbiter: GrantArbiter) -> Option<GrantRecord> {
        let both = self.has_grant() && self.in_sync && other.term == self.record.term;
        both.then(|| self.adopt(self.next(WriteGrant::Both(arbiter))))
    }

    /// Switches to standalone if this node has the grant. Returns whether it may commit without its replica.
    pub(super) fn go_standalone(&mut self) -> bool {
        self.in_sync &= !self.has_grant();
        self.has_grant()
    }

    pub(super) fn written(&mut self, record: GrantRecord) {
        let inherits = record.term == self.next(WriteGrant::Of(self.me));
        let changed = record.term != self.record.term;
        if changed && !inherits {
            self.in_sync = GrantState::booted(self.me, record).in_sync;
        }
        self.record = record;
    }
}

/// The witness's next term, if it grants the request of node `seat`. Each term is granted at most once.
pub(crate) fn grant(mark: u32, kept: GrantTerm, seat: NodeIndex, word: GrantAnnouncement) -> Option<GrantTerm> {
    let asked = word.asks == GrantRequest::Arbiter && word.term.grant == WriteGrant::Both(GrantArbiter::Witness(mark));
    (asked && kept.number <= word.term.number)
        .then(|| GrantTerm { number: word.term.number + 1, grant: WriteGrant::Of(seat) })
}
