//! Confirms the results of preflight and standby checks.

use crate::Observer;
use std::collections::BTreeMap;
use systole_protocol::{Finding, FindingKey};
use systole_types::GroupId;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};

/// The result of one preflight or standby check.
#[derive(Debug, Clone)]
pub struct CheckResult {
    pub about: FindingKey,
    pub outcome: CheckOutcome,
}

impl CheckResult {
    /// Returns the result of a check that has found nothing.
    pub fn passed(about: FindingKey) -> CheckResult {
        CheckResult {
            about,
            outcome: CheckOutcome::Passed,
        }
    }
}

/// The outcome of a check, with the message for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckOutcome {
    Passed,
    /// The check has found a fault that would not hurt a start.
    Warning(String),
    Failed(String),
    /// The check hung or could not run.
    Inconclusive(String),
}

/// The checks whose last result was a failure.
#[derive(Debug, Clone, Default)]
pub struct FailingChecks(BTreeMap<FindingKey, Evidence>);

/// What follows from some results.
#[derive(Debug, Clone)]
pub struct CheckVerdict {
    /// `Unknown` if any failure still needs confirmation, and otherwise the worst result.
    pub health: SafeguardHealth,
    /// The results that begin, renew or end a finding.
    pub confirmed: Vec<CheckResult>,
}

impl FailingChecks {
    /// Records one run of some checks.
    pub fn record(&mut self, results: Vec<CheckResult>, thresholds: Thresholds) -> CheckVerdict {
        let mut health = SafeguardHealth::Healthy;
        let mut confirmed = Vec::new();
        for result in results {
            if result.outcome == CheckOutcome::Passed {
                if self.0.remove(&result.about).is_some() {
                    confirmed.push(result);
                }
                continue;
            }

            let evidence = self.0.entry(result.about.clone()).or_default();
            let of_check = evidence.record(Err(()), thresholds);
            if of_check == SafeguardHealth::Failed {
                confirmed.push(result);
            }
            if health != SafeguardHealth::Unknown {
                health = of_check;
            }
        }
        CheckVerdict { health, confirmed }
    }

    /// Returns whether the last run of this check did not pass.
    pub fn contains(&self, about: &FindingKey) -> bool {
        self.0.contains_key(about)
    }

    /// Continues a failure that an earlier daemon has confirmed.
    pub(crate) fn inherit(&mut self, about: FindingKey) {
        self.0.insert(about, Evidence::starting_from(Some(Err(()))));
    }

    /// Returns whether any of these checks did not pass.
    pub(crate) fn contains_any(&self, keys: &[FindingKey]) -> bool {
        keys.iter().any(|key| self.contains(key))
    }

    /// Forgets a check whose finding has ended.
    pub fn forget(&mut self, about: &FindingKey) {
        self.0.remove(about);
    }
}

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
