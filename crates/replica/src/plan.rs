//! Decides how a node rejoins the primary, and whether its old data must be kept. Pure, and the same for every database.

/// The local log compared with the primary's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The primary's log continues the local one, byte for byte.
    Prefix,
    /// According to the timeline history the primary has everything, but it has deleted the log that would prove it.
    OutOfReach,
    /// The local log has a tail that the primary lacks.
    Diverged { rewindable: bool },
    /// The local data belong to another database.
    Unrelated,
}

/// Reasons to believe that this node has acknowledged commits that the primary lacks.
///
/// Without such a reason, a diverged tail holds only commits that were still waiting for the replica.
#[derive(Debug, Clone, Copy, Default)]
pub struct Evidence {
    /// The peer was promoted by an override.
    pub overridden: bool,
    /// This node was the replica, and has acknowledged everything that it received.
    pub was_replica: bool,
    /// The tail has more commits than could have been waiting for the replica.
    pub unwaited_commits: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldData {
    Discard,
    /// Set aside and reported until the administrator removes them.
    Preserve,
    /// Set aside at the administrator's own command, so they need no lasting report.
    Replace,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plan {
    Follow,
    Rewind,
    Rebuild(OldData),
}

impl Plan {
    pub fn choose(relation: Relation, evidence: Evidence, rebuild_requested: bool) -> Plan {
        let may_have_commits = match relation {
            Relation::Prefix => false,
            Relation::OutOfReach => evidence.overridden,
            Relation::Diverged { .. } => evidence.overridden || evidence.was_replica || evidence.unwaited_commits,
            Relation::Unrelated => true,
        };
        match relation {
            _ if may_have_commits => Plan::Rebuild(OldData::Preserve),
            Relation::Prefix if !rebuild_requested => Plan::Follow,
            Relation::Diverged { rewindable: true } if !rebuild_requested => Plan::Rewind,
            _ => Plan::Rebuild(OldData::Discard),
        }
    }
}

#[cfg(test)]
#[test]
fn the_cheapest_plan_that_discards_no_commit_is_chosen() {
    let none = Evidence::default();
    let overridden = Evidence { overridden: true, ..none };
    let replica = Evidence { was_replica: true, ..none };
    let unwaited = Evidence { unwaited_commits: true, ..none };
    let (preserve, discard) = (Plan::Rebuild(OldData::Preserve), Plan::Rebuild(OldData::Discard));
    let diverged = Relation::Diverged { rewindable: true };
    for (relation, evidence, automatic, requested) in [
        (Relation::Prefix, replica, Plan::Follow, discard),
        (Relation::Prefix, overridden, Plan::Follow, discard),
        (Relation::OutOfReach, replica, discard, discard),
        (Relation::OutOfReach, overridden, preserve, preserve),
        (diverged, none, Plan::Rewind, discard),
        (diverged, overridden, preserve, preserve),
        (diverged, replica, preserve, preserve),
        (diverged, unwaited, preserve, preserve),
        (Relation::Diverged { rewindable: false }, none, discard, discard),
        (Relation::Unrelated, none, preserve, preserve),
    ] {
        let plans = [false, true].map(|requested| Plan::choose(relation, evidence, requested));
        assert_eq!(plans, [automatic, requested], "{relation:?} {evidence:?}");
    }
}
