//! Problems with what a failover depends on, such as the witness or a fence device. See
//! `systole_types::readiness` for the underlying checks.

use super::quorum::quorum_problems;
use super::{ProblemCause, StatusProblem, degraded};
use crate::Finding;
use crate::time::span;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, Fitness};

pub(super) fn problems(status: &ClusterStatus) -> Vec<StatusProblem> {
    // Report the general quorum check only if `quorum_problems` finds nothing. Its messages name
    // the voter at fault, and also work for older daemons, which lack that check.
    let of_voters = status
        .quorum
        .as_ref()
        .map(|quorum| quorum_problems(quorum, status))
        .unwrap_or_default();
    let is_unreported = |check: &&SafeguardCheck| match check.safeguard {
        Safeguard::Quorum => of_voters.is_empty(),
        // A failed or untested fence device is already reported by the hands process, so only an
        // unknown result is left.
        Safeguard::Fence => check.result == SafeguardHealth::Unknown,
        Safeguard::FenceLimit => true,
        // Replica problems are listed with their group, once the script has reported.
        Safeguard::Replica => check.result == SafeguardHealth::Unknown,
        // Failed service and standby checks are already reported by the hands process.
        Safeguard::Service | Safeguard::Standby => false,
    };
    let of_checks = status
        .safeguards
        .iter()
        .filter(is_unreported)
        .filter_map(|check| {
            let cause = match check.safeguard {
                Safeguard::Quorum => ProblemCause::Quorum(check.subject.clone()),
                Safeguard::Fence | Safeguard::Replica => {
                    ProblemCause::NodeStarting(status.node.clone())
                }
                _ => ProblemCause::Other,
            };
            let mut problem = problem(check)?.because(cause);
            if check.safeguard == Safeguard::Replica {
                problem.kind = super::ProblemKind::Pending;
            }
            Some(problem)
        })
        .collect();
    [of_voters, of_checks].concat()
}

fn problem(
    SafeguardCheck {
        subject,
        result,
        reason,
        ..
    }: &SafeguardCheck,
) -> Option<StatusProblem> {
    let why = reason.as_ref()?;
    Some(match result {
        SafeguardHealth::Failed => {
            degraded!("failover is at risk, because {subject} is not usable: {why}")
        }
        SafeguardHealth::Unknown => {
            degraded!("failover is not verified, because {subject} is not ready yet: {why}")
        }
        SafeguardHealth::Healthy => StatusProblem::new(0, format!("{subject} works, but {why}")),
    })
}

/// Returns true if the group's status shows this node as a working standby, but a problem in
/// `findings` keeps it from taking over.
pub fn is_unready_standby(group: &GroupStatus, findings: &[Finding]) -> bool {
    let seems_ready = group.here == ClaimState::Idle && group.fitness == Fitness::Fit;
    seems_ready
        && findings
            .iter()
            .any(|finding| finding.makes_unready(&group.key))
}

/// Returns the display name of what a check tests. For a replica, `subject` is a stable metric
/// label that ends in the group's key, so the group's name is shown in place of that key.
pub fn title(check: &SafeguardCheck, status: &ClusterStatus) -> String {
    if check.safeguard == Safeguard::Replica
        && let Some(group) = status
            .groups
            .iter()
            .find(|group| check.subject.ends_with(&format!(" {}", group.key)))
    {
        return format!("the replica of {}", group.label());
    }
    check.subject.clone()
}

/// Describes how long ago the checked component last answered.
pub fn age(check: &SafeguardCheck) -> String {
    match check.age_ms {
        Some(age) => format!("last answer {} ago", span(age)),
        None if check.is_healthy() => "monitored continuously".to_owned(),
        None => "no answer yet".to_owned(),
    }
}

#[cfg(test)]
#[test]
fn replica_is_shown_by_the_name_of_its_group() {
    let mut status = crate::samples::status();
    status.groups[0].name = Some("shop".into());
    let subject = format!("the replica of {}", status.groups[0].key);
    let check = SafeguardCheck {
        safeguard: Safeguard::Replica,
        subject,
        result: SafeguardHealth::Healthy,
        reason: None,
        age_ms: None,
    };
    assert_eq!(title(&check, &status), "the replica of shop");
}

#[cfg(test)]
#[test]
fn a_fence_without_evidence_degrades_the_status() {
    use systole_types::readiness::FencePoll;
    let mut status = crate::samples::status();
    let peer = status.nodes[1].name.clone();
    let test = systole_types::readiness::FenceTestResult::Passed;
    for (poll, code) in [
        (FencePoll::Pending, crate::exit::DEGRADED),
        (FencePoll::Answered { age_ms: 5 }, 0),
    ] {
        status.safeguards = vec![SafeguardCheck::of_fence(
            "the fence of beta".into(),
            &peer,
            &test,
            poll,
        )];
        assert_eq!(super::worst(&problems(&status)), code);
    }
}

#[cfg(test)]
#[test]
fn a_replica_without_a_report_degrades_the_status() {
    let mut status = crate::samples::status();
    status.safeguards = vec![SafeguardCheck {
        safeguard: Safeguard::Replica,
        subject: "the replica of shop".into(),
        result: SafeguardHealth::Unknown,
        reason: Some("no report".into()),
        age_ms: None,
    }];

    let problems = problems(&status);
    assert_eq!(super::worst(&problems), crate::exit::DEGRADED);
    assert!(problems.iter().all(StatusProblem::is_pending));
}
