//! Decides whether the next failover would work, from the evidence that this node has.

use super::availability::{GroupAvailability, availability};
use super::detection::rounded_seconds;
use super::readiness::{is_standby, reported};
use super::safeguards::title;
use super::{FRESH_MS, StatusProblem, joined, worst};
use crate::{Finding, NodeFindings};
use std::fmt;
use systole_types::grant::GrantArbiter;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::node::GroupReadiness;
use systole_types::status::{DetectionTime, GroupStatus, NodeStatus};
use systole_types::{ClusterStatus, Fitness, LeaderState, NodeName, NodeState};

/// The readiness of the cluster for a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailoverReadiness<'a> {
    /// Every group has a standby, and no check reports a problem.
    Ready {
        /// The standbys whose readiness is unknown, because they or the local daemon run an older
        /// version.
        remote_standbys: Vec<&'a NodeName>,
        /// The longest time to detect a power failure, if it is known for every group.
        within_ms: Option<u64>,
    },
    /// The group with this label cannot fail over.
    Blocked(&'a str, FailoverBlocker),
    /// The named safeguard, such as the witness or a fence device, has failed its check.
    SafeguardFailed(String),
    /// The named safeguard, such as the witness or a fence device, has not been verified recently.
    SafeguardUnverified(String),
    /// Some other problem degrades the status, and may affect a failover.
    Degraded,
    /// Maintenance is on, for some or all groups.
    Paused,
    /// The configuration has no groups.
    NoGroups,
}

impl FailoverReadiness<'_> {
    /// Returns whether the next failover is expected to work.
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Ready { .. })
    }
}

/// The reason why a group cannot fail over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverBlocker {
    Down,
    Restricted,
    NoStandby,
    ReplicaNotInSync,
    NoWriteGrant,
}

/// Returns the failover readiness for a status that is `age_ms` old.
pub(super) fn readiness<'a>(
    status: &'a ClusterStatus,
    age_ms: u64,
    found: &NodeFindings,
    problems: &[StatusProblem],
) -> FailoverReadiness<'a> {
    if age_ms >= FRESH_MS {
        return FailoverReadiness::Degraded;
    }
    if status.groups.is_empty() {
        return FailoverReadiness::NoGroups;
    }
    if status.maintenance.is_some() {
        return FailoverReadiness::Paused;
    }
    for group in &status.groups {
        if let Some(blocker) = blocker(group, status, &found.findings) {
            return FailoverReadiness::Blocked(group.label(), blocker);
        }
    }
    let check_with = |result| {
        status
            .safeguards
            .iter()
            .find(|check| check.result == result)
    };
    if let Some(check) = check_with(SafeguardHealth::Failed) {
        return FailoverReadiness::SafeguardFailed(title(check, status));
    }
    if let Some(check) = check_with(SafeguardHealth::Unknown) {
        return FailoverReadiness::SafeguardUnverified(title(check, status));
    }
    if let Some(node) = status.groups.iter().find_map(unverified_standby) {
        return FailoverReadiness::SafeguardUnverified(format!("the standby {node}"));
    }
    if worst(problems) > 0 {
        return FailoverReadiness::Degraded;
    }
    let is_older_standby = |node: &NodeStatus| {
        status.groups.iter().any(|group| {
            reported(group, &node.name).is_none() && can_take_over(node, group, &found.findings)
        })
    };
    let detection_ms = |group: &GroupStatus| Some(group.network.as_ref()?.detection?.within_ms);
    FailoverReadiness::Ready {
        remote_standbys: status
            .nodes
            .iter()
            .filter(|node| !node.me && is_older_standby(node))
            .map(|node| &node.name)
            .collect(),
        within_ms: status
            .groups
            .iter()
            .try_fold(0, |longest, group| Some(detection_ms(group)?.max(longest))),
    }
}

/// Returns the time until a failover of the group would begin, unless none would.
pub fn promised_detection(
    group: &GroupStatus,
    status: &ClusterStatus,
    findings: &[Finding],
) -> Option<DetectionTime> {
    if status.is_in_maintenance(&group.key) || blocker(group, status, findings).is_some() {
        return None;
    }
    group.network.as_ref()?.detection
}

fn unverified_standby(group: &GroupStatus) -> Option<&NodeName> {
    let mut standbys = group
        .readiness
        .iter()
        .filter(|entry| is_standby(group, &entry.node));
    let unverified = standbys.find(|entry| {
        matches!(
            entry.readiness,
            Some(GroupReadiness::Pending | GroupReadiness::Unknown(_))
        )
    })?;
    Some(&unverified.node)
}

fn blocker(
    group: &GroupStatus,
    status: &ClusterStatus,
    findings: &[Finding],
) -> Option<FailoverBlocker> {
    if availability(group, &status.node) != GroupAvailability::Served {
        Some(FailoverBlocker::Down)
    } else if group.only_on.len() == 1 {
        Some(FailoverBlocker::Restricted)
    } else if group
        .replica
        .as_ref()
        .is_some_and(|replica| !replica.complete)
    {
        Some(FailoverBlocker::ReplicaNotInSync)
    } else if !status
        .nodes
        .iter()
        .any(|node| can_take_over(node, group, findings))
    {
        Some(FailoverBlocker::NoStandby)
    } else if group
        .replica
        .as_ref()
        .is_some_and(|replica| matches!(replica.arbiter, GrantArbiter::Nobody))
    {
        Some(FailoverBlocker::NoWriteGrant)
    } else {
        None
    }
}

fn can_take_over(node: &NodeStatus, group: &GroupStatus, findings: &[Finding]) -> bool {
    let is_unready = matches!(
        reported(group, &node.name),
        Some(GroupReadiness::NotReady(_))
    );
    if is_unready || node.state != NodeState::Active || !is_standby(group, &node.name) {
        return false;
    }
    if group
        .checks
        .iter()
        .any(|checks| checks.node == node.name && checks.blocks_start())
    {
        return false;
    }
    // For a group that follows a leader, a healthy standby reports that it is unable until it
    // becomes the leader.
    if node.me {
        let is_follower = group
            .follows
            .as_ref()
            .is_some_and(|follows| follows.lead == LeaderState::NotHere);
        let is_fit =
            group.fitness == Fitness::Fit || is_follower && group.fitness == Fitness::Unable;
        return is_fit
            && !findings
                .iter()
                .any(|finding| finding.makes_unready(&group.key) && !finding.inconclusive);
    }
    let mut warm_peers = group.warm.iter().flat_map(|warm| &warm.others);
    let is_cold =
        group.follows.is_none() && warm_peers.any(|(name, ready)| *name == node.name && !ready);
    !is_cold && !group.unfit.iter().any(|(name, _)| *name == node.name)
}

impl fmt::Display for FailoverReadiness<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready {
                remote_standbys, ..
            } if !remote_standbys.is_empty() => {
                let nodes = joined(remote_standbys.iter().copied());
                write!(
                    f,
                    "ready; to check the standby too, run systole status on {nodes}"
                )
            }
            Self::Ready {
                within_ms: Some(ms),
                ..
            } => {
                write!(
                    f,
                    "ready; begins within {} s of a power failure",
                    rounded_seconds(*ms)
                )
            }
            Self::Ready { .. } => f.write_str("ready"),
            Self::Blocked(group, blocker) => {
                write!(f, "not ready: {group} {}", blocker.predicate())
            }
            Self::SafeguardFailed(subject) => write!(f, "at risk: the check of {subject} failed"),
            Self::SafeguardUnverified(subject) => {
                write!(f, "not verified: the check of {subject} has no result yet")
            }
            Self::Degraded => f.write_str("not verified: fix the problems listed above"),
            Self::Paused => f.write_str("paused for maintenance"),
            Self::NoGroups => f.write_str("no group is configured"),
        }
    }
}

impl FailoverBlocker {
    fn predicate(self) -> &'static str {
        match self {
            Self::Down => "is down",
            Self::Restricted => "is restricted to one node",
            Self::NoStandby => "has no working standby",
            Self::ReplicaNotInSync => "has no replica that is in sync",
            Self::NoWriteGrant => "needs a witness or a fence device to promote its replica",
        }
    }
}
