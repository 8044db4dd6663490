//! The results of preflight and standby checks.

use systole_protocol::{Finding, FindingKey};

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

impl CheckResult {
    /// Returns the finding, unless the check has passed. Without a `group` key, it affects all groups.
    pub fn finding(&self, group: Option<&str>) -> Option<Finding> {
        let (CheckOutcome::Warning(text)
        | CheckOutcome::Failed(text)
        | CheckOutcome::Inconclusive(text)) = &self.outcome
        else {
            return None;
        };
        Some(Finding {
            group: group.map(str::to_owned),
            not_ready: !matches!(self.outcome, CheckOutcome::Warning(_)),
            inconclusive: matches!(self.outcome, CheckOutcome::Inconclusive(_)),
            ..Finding::new(self.about.clone(), text)
        })
    }
}
