//! Reports the problems that this node finds when it checks its own readiness to take over.

use systole_drivers::reports::TaskReport;
use systole_drivers::task::Locked;
use systole_observer::checks::{CheckOutcome, CheckResult, FailingChecks};
use systole_protocol::{Finding, FindingKey};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::Thresholds;
use tokio::sync::mpsc::UnboundedSender;

/// Stores the results of this node's preflight and standby checks, and reports failed checks as
/// lasting problems.
#[derive(Debug)]
pub struct StandbyFindings {
    failing: Locked<FailingChecks>,
    reports: UnboundedSender<TaskReport>,
}

impl StandbyFindings {
    /// Creates an empty record of check results. Problems are sent to `reports`.
    pub fn new(reports: UnboundedSender<TaskReport>) -> StandbyFindings {
        StandbyFindings {
            failing: Locked::default(),
            reports,
        }
    }

    /// Records periodic checks. Returns `Unknown` if any failure still needs confirmation, and
    /// otherwise the worst result.
    pub fn record_all(&self, results: Vec<CheckResult>, group: Option<&str>) -> SafeguardHealth {
        self.record(results, group, Thresholds::TWICE)
    }

    /// Records checks whose first failure counts, and returns their findings.
    pub fn record_confirmed(&self, results: Vec<CheckResult>, group: Option<&str>) -> Vec<Finding> {
        self.record(results.clone(), group, Thresholds::AT_ONCE);
        results
            .into_iter()
            .filter_map(|result| finding_of(&result, group))
            .collect()
    }

    /// Returns whether the last run of this check did not pass.
    pub fn suspects(&self, about: &FindingKey) -> bool {
        self.failing.lock().contains(about)
    }

    /// Forgets the results of a check that a reload has removed.
    pub fn forget(&self, about: &FindingKey) {
        self.failing.lock().forget(about);
    }

    /// Without a `group` key, a problem affects all groups.
    fn record(
        &self,
        results: Vec<CheckResult>,
        group: Option<&str>,
        thresholds: Thresholds,
    ) -> SafeguardHealth {
        let verdict = self.failing.lock().record(results, thresholds);
        for result in verdict.confirmed {
            let finding = finding_of(&result, group);
            let _ = self
                .reports
                .send(TaskReport::finding(result.about, finding));
        }
        verdict.health
    }
}

/// Returns the message that reports a failed preflight check.
pub fn cannot_take_over(what: &str, why: &dyn std::fmt::Display) -> String {
    format!("{what} would fail to start on this node in a failover: {why}")
}

/// Returns the finding, unless the check has passed. Without a `group` key, it affects all groups.
fn finding_of(result: &CheckResult, group: Option<&str>) -> Option<Finding> {
    let (CheckOutcome::Warning(text)
    | CheckOutcome::Failed(text)
    | CheckOutcome::Inconclusive(text)) = &result.outcome
    else {
        return None;
    };
    Some(Finding {
        group: group.map(str::to_owned),
        not_ready: !matches!(result.outcome, CheckOutcome::Warning(_)),
        inconclusive: matches!(result.outcome, CheckOutcome::Inconclusive(_)),
        ..Finding::new(result.about.clone(), text)
    })
}
