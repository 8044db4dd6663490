//! Extends the model by one restore of a whole node, from a snapshot of any earlier moment.
//!
//! A restored grant lets both nodes write, so a commit may lack earlier ones. The invariant is that none
//! is discarded unsaved: a node with standalone commits that its peer lacks rejoins only with the order to
//! set its data aside. The drivers notice the synchronous commits that the restored node has lost.

use super::{
    DatabaseMode, GrantModelNode, GrantModelState, WITNESS, agree, first_state, is_explored, work,
};
use std::collections::BTreeSet;
use systole_types::grant::{GrantArbiter, GrantRecord, WriteGrant};
use systole_types::vote::NodeIndex;

/// How far the restored node's accident has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Snapshot {
    NotTaken,
    Taken {
        record: GrantRecord,
        was_peer_full: bool,
    },
    Restored,
}

struct RestoreModel {
    arbiter: GrantArbiter,
    victim: NodeIndex,
    /// The injected bug: a holder of the grant accepts the term in which it once returned that grant.
    accepts_own_return: bool,
}

impl RestoreModel {
    /// Returns the number of reachable states, or `None` if one of them violates the invariant.
    fn explore(&self) -> Option<usize> {
        let mut open = vec![(first_state(self.arbiter, None), Snapshot::NotTaken)];
        let mut seen = BTreeSet::from_iter(open.clone());
        while let Some(((a, b, kept), snapshot)) = open.pop() {
            for (index, state) in [(NodeIndex(0), (a, b, kept)), (NodeIndex(1), (b, a, kept))] {
                let mut next = Vec::new();
                for state in self.steps(state, index)? {
                    next.push((state, snapshot));
                }
                if index == self.victim {
                    next.extend(advance_accident(state, index, snapshot));
                }

                for ((me, peer, kept), snapshot) in next {
                    let (a, b) = if index.0 == 0 { (me, peer) } else { (peer, me) };
                    if seen.insert(((a, b, kept), snapshot)) {
                        open.push(((a, b, kept), snapshot));
                    }
                }
            }
        }
        Some(seen.len())
    }

    /// Returns the successors of a state, or `None` if one of them discards commits.
    fn steps(&self, state: GrantModelState, index: NodeIndex) -> Option<Vec<GrantModelState>> {
        let (me, peer, kept) = state;
        let mut next = Vec::new();
        agree(state, index, self.arbiter, None, &mut next);
        work(state, index, None, &mut next);
        if me.mode == DatabaseMode::Standalone {
            next.push((
                me,
                GrantModelNode {
                    full: false,
                    ..peer
                },
                kept,
            ));
        }
        for record in self.records_after_restore(&me) {
            next.push((me.with(record), peer, kept));
        }

        for (after, peer_after, _) in &mut next {
            if me.mode != DatabaseMode::Off || after.mode != DatabaseMode::Follows {
                continue;
            }
            if !peer.full && !me.grant.record.aside {
                return None;
            }
            // The peer's history is the only one from here on.
            peer_after.full = true;
            after.full = true;
        }
        Some(next)
    }

    /// The rules of restore.rs, without the conditions on time and data that choose between the nodes.
    fn records_after_restore(&self, me: &GrantModelNode) -> Vec<GrantRecord> {
        let Some(theirs) = me.received.map(|announcement| announcement.term) else {
            return Vec::new();
        };
        let mut records = Vec::new();
        if me.grant.is_superseded_by(theirs) || me.grant.has_lost_own_term(theirs) {
            records.push(me.grant.seize(theirs.number));
        }

        let is_own_return = me.grant.has_grant()
            && matches!(theirs.grant, WriteGrant::Both(_))
            && theirs.number == me.grant.record.term.number + 1;
        if is_own_return && self.accepts_own_return {
            records.push(GrantRecord {
                term: theirs,
                ..GrantRecord::UNKNOWN
            });
        }
        records.retain(is_explored);
        records
    }
}

/// Takes the snapshot, or restores it.
fn advance_accident(
    (me, peer, kept): GrantModelState,
    index: NodeIndex,
    snapshot: Snapshot,
) -> Option<(GrantModelState, Snapshot)> {
    match snapshot {
        Snapshot::NotTaken => {
            let taken = Snapshot::Taken {
                record: me.grant.record,
                was_peer_full: peer.full,
            };
            Some(((me, peer, kept), taken))
        }
        Snapshot::Taken {
            record,
            was_peer_full,
        } => {
            let restored = GrantModelNode {
                mode: DatabaseMode::Off,
                ..me.with(record).restarted(index)
            };
            // The restore destroys the standalone commits since the snapshot.
            let full = peer.full || was_peer_full;
            Some((
                (restored, GrantModelNode { full, ..peer }, kept),
                Snapshot::Restored,
            ))
        }
        Snapshot::Restored => None,
    }
}

#[test]
fn a_restore_discards_no_standalone_commit() {
    for arbiter in [WITNESS, GrantArbiter::Fence, GrantArbiter::Nobody] {
        for victim in [NodeIndex(0), NodeIndex(1)] {
            let model = RestoreModel {
                arbiter,
                victim,
                accepts_own_return: false,
            };
            assert!(model.explore().is_some(), "{arbiter:?}, {victim:?}");
        }
    }
}

#[test]
fn a_restored_holder_that_accepts_its_own_return_discards_commits() {
    let model = RestoreModel {
        arbiter: GrantArbiter::Nobody,
        victim: NodeIndex(0),
        accepts_own_return: true,
    };
    assert_eq!(model.explore(), None);
}
