//! The unresolved problems ("findings") of this node: the single source for `status`, the status
//! page, metrics and notifications.
//!
//! To add a finding, send `TaskReport::Findings` with all that its source finds, after each result.
//! `TaskReport::problem` builds that for a single check. What a list no longer has is resolved.
//! The heart process sends `ToHands::Found` and `ToHands::Resolved`. Each change reaches the log and the
//! history. See `systole_protocol::health` for problems derived from the core's status.
//!
//! A finding about something that a reload can remove must also be listed in `Inbox::subjects`.

mod subjects;

pub use subjects::FindingSubjects;

use std::collections::{BTreeMap, BTreeSet};
use systole_drivers::reports::{CheckedPart, FindingSource};
use systole_protocol::ServiceState::{Starting, Stopping};
use systole_protocol::time::ms;
use systole_protocol::{Finding, FindingDetail, FindingKey, NodeFindings, ServiceFinding};
use systole_types::GroupId;
use tokio::time::Instant;

/// A start or stop is reported only once it has taken this long.
const LONG_MS: u64 = 10_000;

/// The unresolved problems of this node, as shown in the status.
#[derive(Debug, Clone, Default)]
pub struct OpenFindings {
    pub found: NodeFindings,
    /// The problems that each monitor currently reports, and when its list last changed.
    listed: BTreeMap<FindingSource, (Instant, Vec<FindingDetail>)>,
    /// The finding of a normal boot, which is neither logged nor notified.
    pub booting: Option<Finding>,
    /// The parts whose first readiness checks have finished.
    pub checked: BTreeSet<CheckedPart>,
    /// The groups whose first checks include a route.
    pub routed: BTreeSet<GroupId>,
    /// The keys of `#@ accept`.
    accepted: Vec<String>,
}

impl OpenFindings {
    /// Creates the list with the problems that are known at start-up, and the keys of `#@ accept`.
    pub fn of(findings: Vec<Finding>, accepted: Vec<String>) -> OpenFindings {
        OpenFindings {
            found: NodeFindings { findings },
            accepted,
            ..OpenFindings::default()
        }
    }

    /// Replaces the keys of `#@ accept`.
    pub fn set_accepted(&mut self, accepted: Vec<String>) {
        self.accepted = accepted;
    }

    /// Turns a finding into a remark if the operator has accepted it.
    pub fn with_acceptance(&self, finding: Finding) -> Finding {
        finding.with_acceptance(&self.accepted)
    }

    /// Returns whether the operator has accepted findings with this key.
    pub fn accepts(&self, about: FindingKey) -> bool {
        about.is_accepted(&self.accepted)
    }

    /// Returns whether each check of this node's readiness for the group has had a result.
    pub fn is_checked(&self, group: GroupId) -> bool {
        self.checked.contains(&CheckedPart::Node)
            && self.checked.contains(&CheckedPart::Group(group))
            && (!self.routed.contains(&group) || self.checked.contains(&CheckedPart::Route(group)))
    }

    /// Returns the current problems, with up-to-date durations for slow starts and stops.
    pub fn snapshot(&self) -> NodeFindings {
        let aged = |mut detail, since: &Instant| {
            if let FindingDetail::Service(ServiceFinding {
                state: Starting { for_ms, .. } | Stopping { for_ms, .. },
                ..
            }) = &mut detail
            {
                *for_ms = Some(ms(since.elapsed())).filter(|age| *age >= LONG_MS)?;
            }
            Some(Finding::from(detail))
        };
        let listed = self
            .listed
            .values()
            .flat_map(|(since, all)| all.iter().filter_map(|one| aged(one.clone(), since)));
        let all = listed
            .chain(self.booting.clone())
            .chain(self.found.findings.iter().cloned());
        NodeFindings {
            findings: all.map(|finding| self.with_acceptance(finding)).collect(),
        }
    }

    /// Replaces the list of problems that the monitor `source` reports.
    pub fn list(&mut self, source: FindingSource, all: Vec<FindingDetail>) {
        if all.is_empty() {
            self.listed.remove(&source);
        } else if self
            .listed
            .get(&source)
            .is_none_or(|(_, known)| *known != all)
        {
            self.listed.insert(source, (Instant::now(), all));
        }
    }

    /// Adds a problem, or replaces the one with the same key. Returns true if the key is new.
    pub fn add(&mut self, finding: Finding) -> bool {
        let all = &mut self.found.findings;
        match all.iter_mut().find(|known| known.about == finding.about) {
            Some(known) => {
                *known = finding;
                false
            }
            None => {
                all.push(finding);
                true
            }
        }
    }

    /// Removes and returns the problem with the key `about`.
    pub fn remove(&mut self, about: &FindingKey) -> Option<Finding> {
        let at = self
            .found
            .findings
            .iter()
            .position(|known| known.about == *about)?;
        Some(self.found.findings.remove(at))
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn relisting_a_slow_start_does_not_reset_its_age() {
    let mut findings = OpenFindings::default();
    let group = GroupId(1);
    let service = ServiceFinding {
        group,
        service: "shop".into(),
        state: Starting {
            for_ms: 0,
            unasked: false,
        },
    };
    for expected in [None, Some("shop has been starting for 12 s")] {
        findings.list(
            FindingSource::Job((group, 0)),
            vec![FindingDetail::Service(service.clone())],
        );
        tokio::time::advance(std::time::Duration::from_secs(6)).await;
        assert_eq!(
            findings
                .snapshot()
                .findings
                .first()
                .map(|finding| finding.text.as_str()),
            expected
        );
    }
}
