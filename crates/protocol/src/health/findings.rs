//! Merges the problems reported by the daemon's two processes, heart and hands, into one list.

use super::StatusProblem;
use crate::exit;
use crate::{NodeFindings, ServiceState};
use systole_types::ClusterStatus;

/// Returns all problems, worst first. Everything that displays or reports a status uses this list.
pub fn all_problems(status: &ClusterStatus, age_ms: u64, found: &NodeFindings) -> Vec<StatusProblem> {
    let mut all = super::problems(status, age_ms);
    all.extend(found.findings.iter().map(|finding| StatusProblem {
        code: if finding.remark { 0 } else { exit::DEGRADED },
        text: finding.text.clone(),
        unmonitored: finding.service().is_some_and(|service| service.state == ServiceState::NotWatched),
    }));
    all.sort_by_key(|problem| std::cmp::Reverse(problem.code));
    all
}
