//! Reports the problems that this node finds when it checks its own readiness to take over.

use crate::task::Locked;
use crate::work::TaskReport;
use systole_protocol::{Finding, FindingKey};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::standby::{StandbyEvidence, StandbyFault};
use tokio::sync::mpsc::UnboundedSender;

/// Stores the results of this node's preflight and standby checks, and reports failed checks as lasting problems.
#[derive(Debug)]
pub struct StandbyFindings {
    pub evidence: Locked<StandbyEvidence>,
    reports: UnboundedSender<TaskReport>,
}

impl StandbyFindings {
    /// Creates an empty record of check results. Problems are sent to `reports`.
    pub fn new(reports: UnboundedSender<TaskReport>) -> StandbyFindings {
        StandbyFindings { evidence: Locked::default(), reports }
    }

    /// Records the result of one check. Without a `group` key, the problem affects all groups.
    pub fn record(
        &self,
        fault: StandbyFault,
        about: FindingKey,
        group: Option<&str>,
        problem: Option<String>,
    ) -> SafeguardHealth {
        let mut evidence = self.evidence.lock();
        let was_suspect = evidence.suspects(fault, &about.identifier());
        let health = evidence.record(fault, &about.identifier(), problem.as_deref());
        let group = group.map(str::to_owned);
        let report = match problem {
            Some(text) if health == SafeguardHealth::Failed => {
                TaskReport::Found(Finding { group, not_ready: true, ..Finding::new(about, text) })
            }
            None if was_suspect => TaskReport::Resolved(about),
            _ => return health,
        };
        let _ = self.reports.send(report);
        health
    }
}

/// Returns the message that reports a failed preflight check.
pub fn cannot_take_over(what: &str, why: &dyn std::fmt::Display) -> String {
    format!("{what} would fail to start on this node in a failover: {why}")
}
