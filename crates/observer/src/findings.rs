//! The unresolved problems ("findings") of this node: the single source for `status`, the status page, metrics
//! and notifications. See `systole_protocol::health` for the problems that follow from the core's status.
//!
//! A finding ends when its check passes, an operator runs `cleanup`, or its subject is removed. So those of
//! checks that may not run at once after a restart are saved for the next daemon.
//!
//! To add a finding, send `TaskReport::Findings` with all that its source finds, after each result. One about
//! something that a reload can remove must also be listed in `Inbox::subjects`.

mod readiness;

pub use crate::state::findings::{CheckedPart, FindingOrigin, FindingSource};

use crate::{Observer, ObserverEvent};
use std::collections::BTreeSet;
use systole_protocol::ServiceState::{Starting, Stopping};
use systole_protocol::time::ms;
use systole_protocol::{Finding, FindingDetail, FindingKey, FindingKind, NodeFindings};
use systole_types::GroupId;

/// A start or stop is reported only once it has taken this long.
const LONG_MS: u64 = 10_000;
/// The kinds that are saved besides those of [`crate::checks`].
const SAVED_KINDS: [FindingKind; 6] = [
    FindingKind::Clock,
    FindingKind::Forwarding,
    FindingKind::Notifications,
    FindingKind::PublicProbe,
    FindingKind::SecondaryDns,
    FindingKind::ServiceProbe,
];

impl Observer {
    /// Returns the current problems, with up-to-date durations for slow starts and stops.
    pub fn findings(&self) -> NodeFindings {
        let mut all = Vec::new();
        for (since, details) in self.findings.listed.values() {
            for detail in details {
                all.extend(with_age(detail.clone(), ms(self.now.since(*since))));
            }
        }
        all.extend(self.findings.booting.clone());
        all.extend(self.findings.open.iter().cloned());

        let findings = all.into_iter().map(|it| self.with_acceptance(it)).collect();
        NodeFindings { findings }
    }

    /// Turns a finding into a remark if the operator has accepted it.
    pub(crate) fn with_acceptance(&self, finding: Finding) -> Finding {
        finding.with_acceptance(&self.findings.accepted)
    }

    /// Returns whether the operator has accepted findings with this key.
    pub fn accepts(&self, about: FindingKey) -> bool {
        about.is_accepted(&self.findings.accepted)
    }

    /// Takes over all problems that one source has. Those that it no longer lists are resolved.
    pub fn report_findings(&mut self, origin: FindingOrigin, all: Vec<Finding>) {
        for key in self.findings.subjects.relist(origin, &all) {
            self.resolve_finding(&key);
        }
        for finding in all {
            self.open_finding(finding);
        }
    }

    /// Takes over the result of a check that has at most one finding.
    pub fn set_finding(&mut self, about: FindingKey, finding: Option<Finding>) {
        self.report_findings(FindingOrigin::Check(about), Vec::from_iter(finding));
    }

    /// Opens or updates a finding, unless a reload has removed its subject.
    pub fn open_finding(&mut self, finding: Finding) {
        if self.findings.subjects.is_retired(&finding.about) || !self.findings.add(finding.clone())
        {
            return;
        }

        if SAVED_KINDS.contains(&finding.about.kind) || self.suspects(&finding.about) {
            self.saved.findings.push(finding.clone());
        }
        self.events
            .push_back(ObserverEvent::Found(self.with_acceptance(finding)));
    }

    /// Ends a finding.
    pub fn resolve_finding(&mut self, about: &FindingKey) {
        if let Some(finding) = self.findings.remove(about) {
            self.saved.findings.retain(|saved| saved.about != *about);
            self.events
                .push_back(ObserverEvent::Resolved(self.with_acceptance(finding)));
        }
    }

    /// Ends the findings that this daemon has not been able to check, of one group or of all.
    pub(crate) fn resolve_inherited(&mut self, group: Option<GroupId>) {
        for about in self.findings.inherited.clone() {
            let key = self.findings.get(&about).and_then(|it| it.group.as_deref());
            if group.is_none() || group == key.map(GroupId::of_key) {
                self.resolve_finding(&about);
            }
        }
    }

    /// Takes over the keys that the drivers can report with the current configuration, and ends the findings
    /// whose subjects are gone.
    pub fn set_subjects(&mut self, mut keys: BTreeSet<FindingKey>) {
        keys.extend(self.probe_subjects());
        keys.extend(
            self.settings
                .peers
                .iter()
                .map(|peer| FindingKind::Clock.of(peer)),
        );
        for key in self.findings.subjects.replace(keys) {
            self.resolve_finding(&key);
        }
    }

    /// Replaces the list of problems that a monitor reports. The monitor does its own logging.
    pub fn list_details(&mut self, source: FindingSource, all: Vec<FindingDetail>) {
        let listed = &mut self.findings.listed;
        if listed.get(&source).map_or(&[][..], |(_, known)| known) == all {
            return;
        }

        self.findings.has_changed = true;
        if all.is_empty() {
            listed.remove(&source);
        } else {
            listed.insert(source, (self.now, all));
        }
    }

    /// Sets the finding of a boot that is taking its normal time.
    pub fn set_booting(&mut self, finding: Option<Finding>) {
        self.findings.has_changed |= self.findings.booting != finding;
        self.findings.booting = finding;
    }
}

/// Returns `None` for a start or stop that is not slow yet.
fn with_age(mut detail: FindingDetail, age_ms: u64) -> Option<Finding> {
    if let FindingDetail::Service(service) = &mut detail
        && let Starting { for_ms, .. } | Stopping { for_ms, .. } = &mut service.state
    {
        if age_ms < LONG_MS {
            return None;
        }
        *for_ms = age_ms;
    }
    Some(Finding::from(detail))
}
