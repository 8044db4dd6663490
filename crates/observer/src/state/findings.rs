//! The unresolved problems, and the results of the checks behind them.

use crate::state::subjects::FindingSubjects;
use std::collections::{BTreeMap, BTreeSet};
use systole_protocol::{Finding, FindingDetail, FindingKey};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::{GroupId, Moment};

/// The source whose list [`crate::Observer::report_findings`] replaces.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingOrigin {
    /// A check that can have only the finding with this key.
    Check(FindingKey),

    FenceSettings,
}

/// A monitor that reports all its current problems as one list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingSource {
    AddressConflicts,
    Fixed,
    Routes,
    /// The state of a resource, identified by its group and position.
    Service((GroupId, usize)),
    /// The running start or stop of a resource.
    Job((GroupId, usize)),
    /// The failure of a resource that the supervisor restarts.
    Repair((GroupId, usize)),
    /// The pending health check of a resource.
    HealthCheck((GroupId, usize)),
}

/// The scope of a set of readiness checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckedPart {
    /// The `route=` of a group.
    Route(GroupId),
    Node,
    Group(GroupId),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct OpenFindings {
    pub open: Vec<Finding>,
    /// The keys of those that only an earlier daemon has seen.
    pub inherited: BTreeSet<FindingKey>,
    /// The problems that each monitor currently reports, and when its list last changed.
    pub listed: BTreeMap<FindingSource, (Moment, Vec<FindingDetail>)>,
    /// The finding of a normal boot, which is neither logged nor notified.
    pub booting: Option<Finding>,
    pub failing: FailingChecks,
    pub subjects: FindingSubjects,
    /// The parts whose first checks have finished.
    pub checked: BTreeSet<CheckedPart>,
    /// The keys of `#@ accept`.
    pub accepted: Vec<String>,
    /// Whether the readiness that the core knows may be outdated.
    pub has_changed: bool,
}

impl OpenFindings {
    pub(crate) fn new(at_start: Vec<Finding>, saved: &[Finding]) -> OpenFindings {
        let mut findings = OpenFindings {
            open: at_start,
            ..OpenFindings::default()
        };
        for finding in saved {
            findings.failing.inherit(finding.about.clone());
            findings.add(finding.clone());
            findings.inherited.insert(finding.about.clone());
        }
        // The first configuration then ends those whose subjects it lacks.
        findings.subjects.replace(findings.inherited.clone());
        findings
    }

    pub(crate) fn set_accepted(&mut self, accepted: Vec<String>) {
        self.accepted = accepted;
        self.has_changed = true;
    }

    pub(crate) fn retain_checked(&mut self, is_kept: impl FnMut(&CheckedPart) -> bool) {
        self.checked.retain(is_kept);
        self.has_changed = true;
    }

    pub(crate) fn get(&self, about: &FindingKey) -> Option<&Finding> {
        self.open.iter().find(|known| known.about == *about)
    }

    /// Adds a problem, or replaces the one with the same key. Returns true if the key is new.
    pub(crate) fn add(&mut self, finding: Finding) -> bool {
        self.inherited.remove(&finding.about);
        self.has_changed |= self.get(&finding.about) != Some(&finding);
        if let Some(known) = self.open.iter_mut().find(|it| it.about == finding.about) {
            *known = finding;
            return false;
        }
        self.open.push(finding);
        true
    }

    pub(crate) fn remove(&mut self, about: &FindingKey) -> Option<Finding> {
        self.failing.forget(about);
        let at = self.open.iter().position(|known| known.about == *about)?;
        self.inherited.remove(about);
        self.has_changed = true;
        Some(self.open.remove(at))
    }
}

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
