//! Turns the findings of the local node into problems.

use super::{ProblemCause, ProblemKind, StatusProblem};
use crate::{Finding, FindingDetail, FindingKind, NodeFindings, exit};
use systole_types::NodeName;

pub(super) fn problems(found: &NodeFindings, me: &NodeName) -> Vec<StatusProblem> {
    // The route monitor's message about the same route is better, because it has the command that
    // restores it.
    let is_repeated = |finding: &Finding| {
        finding.about.kind == FindingKind::DefaultRoute
            && found
                .findings
                .iter()
                .any(|other| other.detail.is_some() && other.key() == finding.key())
    };
    found
        .findings
        .iter()
        .filter(|finding| !finding.accepted && !is_repeated(finding))
        .map(|finding| problem(finding, me))
        .collect()
}

fn problem(finding: &Finding, me: &NodeName) -> StatusProblem {
    let cause = match finding.detail.as_deref() {
        Some(FindingDetail::AddressConflict(conflict))
            if conflict.address.is_some() && !conflict.unanswered =>
        {
            ProblemCause::AddressConflict
        }
        _ => ProblemCause::of_finding(&finding.key(), me, true),
    };
    StatusProblem {
        cause,
        code: if finding.remark { 0 } else { exit::DEGRADED },
        text: finding.text.clone(),
        key: Some(finding.key()),
        kind: if finding.is_unmonitored() {
            ProblemKind::Unmonitored
        } else {
            ProblemKind::Other
        },
    }
}
