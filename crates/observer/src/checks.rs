//! Confirms the results of preflight and standby checks.

use std::collections::BTreeMap;
use systole_protocol::FindingKey;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};

/// The result of one preflight or standby check.
#[derive(Debug, Clone)]
pub struct CheckResult {
    pub about: FindingKey,
    pub outcome: CheckOutcome,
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
#[derive(Debug, Default)]
pub struct FailingChecks(BTreeMap<FindingKey, Evidence>);

/// What follows from some results.
#[derive(Debug)]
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

    /// Forgets a check that a reload has removed.
    pub fn forget(&mut self, about: &FindingKey) {
        self.0.remove(about);
    }
}
