//! Reports the problems that this node finds when it checks its own readiness to take over.

use std::collections::BTreeMap;
use systole_drivers::probe::outcome::CheckResult;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::Locked;
use systole_protocol::{Finding, FindingKey};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use tokio::sync::mpsc::UnboundedSender;

/// Stores the results of this node's preflight and standby checks, and reports failed checks as
/// lasting problems.
#[derive(Debug)]
pub struct StandbyFindings {
    /// The checks whose last result was a failure.
    failing: Locked<BTreeMap<FindingKey, Evidence>>,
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
        let mut overall = SafeguardHealth::Healthy;
        for result in results {
            let health = self.record(&result, group, Thresholds::TWICE);
            if overall != SafeguardHealth::Unknown && health != SafeguardHealth::Healthy {
                overall = health;
            }
        }
        overall
    }

    /// Records checks whose first failure counts, and returns their findings.
    pub fn record_confirmed(&self, results: Vec<CheckResult>, group: Option<&str>) -> Vec<Finding> {
        for result in &results {
            self.record(result, group, Thresholds::AT_ONCE);
        }
        results
            .into_iter()
            .filter_map(|result| result.finding(group))
            .collect()
    }

    /// Returns whether the last run of this check did not pass.
    pub fn suspects(&self, about: &FindingKey) -> bool {
        self.failing.lock().contains_key(about)
    }

    /// Forgets the results of a check that a reload has removed.
    pub fn forget(&self, about: &FindingKey) {
        self.failing.lock().remove(about);
    }

    /// Records the result of one check. Without a `group` key, the problem affects all groups.
    fn record(
        &self,
        result: &CheckResult,
        group: Option<&str>,
        thresholds: Thresholds,
    ) -> SafeguardHealth {
        let mut failing = self.failing.lock();
        let finding = result.finding(group);
        let health = if finding.is_some() {
            let evidence = failing.entry(result.about.clone()).or_default();
            evidence.record(Err(()), thresholds)
        } else if failing.remove(&result.about).is_some() {
            SafeguardHealth::Healthy
        } else {
            return SafeguardHealth::Healthy;
        };

        if health != SafeguardHealth::Unknown {
            let report = TaskReport::finding(result.about.clone(), finding);
            let _ = self.reports.send(report);
        }
        health
    }
}

/// Returns the message that reports a failed preflight check.
pub fn cannot_take_over(what: &str, why: &dyn std::fmt::Display) -> String {
    format!("{what} would fail to start on this node in a failover: {why}")
}
