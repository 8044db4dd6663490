//! Problems with safeguards. See `systole_types::readiness` for the underlying checks.

use super::quorum::quorum_problems;
use super::{StatusProblem, degraded};
use crate::Finding;
use crate::time::span;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, Fitness};

pub(super) fn problems(status: &ClusterStatus) -> Vec<StatusProblem> {
    // Prefer the quorum's own problems to its safeguard check: they name the voter at fault, and older daemons report
    // nothing else.
    let of_voters = status.quorum.as_ref().map(quorum_problems).unwrap_or_default();
    let is_unreported = |check: &&SafeguardCheck| match check.safeguard {
        Safeguard::Quorum => of_voters.is_empty(),
        // The hands process reports a failed or untested device as a finding.
        Safeguard::Fence => check.result == SafeguardHealth::Unknown,
        Safeguard::FenceLimit => true,
        // Replica problems are listed with their group.
        Safeguard::Replica => false,
        // The hands process reports each of their problems as a finding.
        Safeguard::Service | Safeguard::Standby => false,
    };
    let of_checks = status.safeguards.iter().filter(is_unreported).filter_map(problem).collect();
    [of_voters, of_checks].concat()
}

fn problem(SafeguardCheck { subject, result, reason, .. }: &SafeguardCheck) -> Option<StatusProblem> {
    let why = reason.as_ref()?;
    Some(match result {
        SafeguardHealth::Failed => degraded!("failover is at risk, because {subject} is not usable: {why}"),
        SafeguardHealth::Unknown => degraded!("failover is not verified, because {subject} is not ready yet: {why}"),
        SafeguardHealth::Healthy => StatusProblem::new(0, format!("{subject} works, but {why}")),
    })
}

/// Returns true if the core considers this node a working standby for the group, but a finding contradicts that.
pub fn is_unready_standby(group: &GroupStatus, findings: &[Finding]) -> bool {
    let seems_ready = group.here == ClaimState::Idle && group.fitness == Fitness::Fit;
    seems_ready && findings.iter().any(|finding| finding.makes_unready(&group.key))
}

/// Returns the subject of a check for display. A replica's subject is a stable metric label that ends in its group's
/// key, which is replaced with the group's name.
pub fn title(check: &SafeguardCheck, status: &ClusterStatus) -> String {
    if check.safeguard == Safeguard::Replica
        && let Some(group) = status.groups.iter().find(|group| check.subject.ends_with(&format!(" {}", group.key)))
    {
        return format!("the replica of {}", group.label());
    }
    check.subject.clone()
}

/// The age of a check's evidence.
pub fn age(check: &SafeguardCheck) -> String {
    check.age_ms.map_or_else(|| "no answer yet".to_owned(), |age| format!("last answer {} ago", span(age)))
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
    for (poll, code) in [(FencePoll::Pending, crate::exit::DEGRADED), (FencePoll::Answered { age_ms: 5 }, 0)] {
        status.safeguards = vec![SafeguardCheck::of_fence("the fence of beta".into(), &peer, &test, poll)];
        assert_eq!(super::worst(&super::problems(&status, 0)), code);
    }
}
