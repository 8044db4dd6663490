//! `cl_status rscstatus`: summarises in one word which groups run on this node.

use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, NodeState};

/// Returns `none`, `local`, `foreign`, `all` or `transition`.
///
/// Local groups have this node as their home node; the others are foreign. Each set counts as held
/// if all of its groups run here. A group that failed to stop counts as running, because parts of
/// it may be. Heartbeat has no word for a partly held set, so that is `transition`, like a start or
/// a stop.
pub fn held(status: &ClusterStatus) -> &'static str {
    let moving =
        |group: &GroupStatus| matches!(group.here, ClaimState::Starting | ClaimState::Stopping);
    if !status.hands || status.groups.iter().any(moving) {
        return "transition";
    }
    let (own, others): (Vec<_>, Vec<_>) = status
        .groups
        .iter()
        .partition(|group| group.home == status.node);
    match (GroupSetState::of(&own), GroupSetState::of(&others)) {
        (GroupSetState::Part, _) | (_, GroupSetState::Part) => "transition",
        (
            GroupSetState::Empty | GroupSetState::Free,
            GroupSetState::Empty | GroupSetState::Free,
        ) => "none",
        (GroupSetState::Whole, GroupSetState::Whole)
        | (GroupSetState::Empty, GroupSetState::Whole) => "all",
        (GroupSetState::Free, GroupSetState::Whole) => "foreign",
        (GroupSetState::Whole, GroupSetState::Free) => "local",
        // All groups have this home node and run here, so both `local` and `all` apply. Heartbeat
        // reports `all` if no peer is alive.
        (GroupSetState::Whole, GroupSetState::Empty) => {
            let alive = |state| matches!(state, NodeState::Up | NodeState::Active);
            if status
                .nodes
                .iter()
                .any(|node| !node.me && alive(node.state))
            {
                "local"
            } else {
                "all"
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupSetState {
    /// The set has no groups.
    Empty,
    /// No group of the set runs on this node.
    Free,
    Part,
    Whole,
}

impl GroupSetState {
    fn of(groups: &[&GroupStatus]) -> GroupSetState {
        let held = groups
            .iter()
            .filter(|g| matches!(g.here, ClaimState::Running | ClaimState::Blocked))
            .count();
        match (groups.len(), held) {
            (0, _) => GroupSetState::Empty,
            (_, 0) => GroupSetState::Free,
            (all, held) if all == held => GroupSetState::Whole,
            _ => GroupSetState::Part,
        }
    }
}
