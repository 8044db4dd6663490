//! Confirms the results of preflight and standby checks.

pub use crate::state::findings::{CheckOutcome, CheckResult, CheckVerdict, FailingChecks};

use crate::Observer;
use systole_protocol::{Finding, FindingKey};
use systole_types::GroupId;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::Thresholds;

impl Observer {
    /// Records periodic checks of one group, or of the whole node. Returns `Unknown` if any failure still needs
    /// confirmation, and otherwise the worst result.
    pub fn record_checks(
        &mut self,
        group: Option<GroupId>,
        results: Vec<CheckResult>,
    ) -> SafeguardHealth {
        let verdict = self.findings.failing.record(results, Thresholds::TWICE);
        self.report_results(group, verdict.confirmed);
        verdict.health
    }

    /// Records checks whose first failure counts, and returns their findings.
    pub fn record_confirmed(
        &mut self,
        group: Option<GroupId>,
        results: Vec<CheckResult>,
    ) -> Vec<Finding> {
        let verdict = self.findings.failing.record(results, Thresholds::AT_ONCE);
        self.report_results(group, verdict.confirmed)
    }

    fn report_results(
        &mut self,
        group: Option<GroupId>,
        results: Vec<CheckResult>,
    ) -> Vec<Finding> {
        let key = group
            .and_then(|id| self.groups.get(&id))
            .map(|it| it.key.clone());
        let mut findings = Vec::new();
        for result in results {
            let finding = finding_of(&result, key.as_deref());
            findings.extend(finding.clone());
            self.set_finding(result.about, finding);
        }
        findings
    }

    /// Returns whether the last run of this check did not pass.
    pub fn suspects(&self, about: &FindingKey) -> bool {
        self.findings.failing.contains(about)
    }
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
