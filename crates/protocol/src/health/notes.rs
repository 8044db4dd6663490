//! The parts of a verdict that never degrade it: what Systole could not verify, and what an
//! operator has accepted.

use super::readiness::is_standby;
use super::{ProblemKind, StatusProblem};
use crate::text::several;
use crate::{Finding, FindingKind, NodeFindings};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use systole_types::{ClusterStatus, NodeName};

/// The first version that compares the histories of two copies of the data.
const HISTORIES_FROM: (u32, u32) = (0, 7);

/// The content of the lines `Route:`, `Not verified:` and `Accepted:`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterNotes {
    pub not_verified: BTreeSet<Unverified>,
    pub accepted: BTreeSet<AcceptedFinding>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteNote>,
    /// The keys of the groups for which a drill would verify something.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub until_drill: BTreeSet<String>,
    /// The peers on which a service could stop unnoticed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub partly_monitored: BTreeSet<NodeName>,
}

/// The `route=` of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteNote {
    /// The names or addresses that clients use, or else the group's name.
    pub subject: String,
    pub provider: String,
    /// The time for which clients may keep an old DNS answer.
    pub ttl_s: u64,
}

impl std::fmt::Display for RouteNote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} by {}", self.subject, self.provider)?;
        if self.ttl_s > 0 {
            write!(f, "; the TTL adds up to {} s to a failover", self.ttl_s)?;
        }
        Ok(())
    }
}

/// Something that a failover or the clients depend on, and for which there is no evidence.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Unverified {
    pub kind: UnverifiedKind,
    pub subject: String,
}

/// The kinds of missing evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnverifiedKind {
    /// A cold service has never run on a standby. The subject is `SERVICE on NODE`.
    Start,
    /// A group has never been reached on this standby.
    Firewall,
    /// No probe has ever reached this service address or port.
    Address,
    /// This service has no health check.
    Health,
    /// This standby runs a version that does not report its readiness.
    Readiness,
    /// Only the peer has reached these names or addresses through their route.
    Outside,
    /// No probe exists for this UDP port.
    Udp,
    /// An item of the inventory differs on a standby. The subject is `ITEM on NODE`.
    Difference,
    /// This node runs a version that sends no inventory, or compares none.
    Inventory,
    /// This standby has not been compared with the active node yet.
    Comparison,
    /// Clients may not follow a `route=`. The subject is the whole phrase.
    Route,
    /// This node runs a version that takes restored data for the current ones.
    Restore,
    /// A kind that a later version has added.
    #[serde(other)]
    Other,
}

/// An open finding that `#@ accept` covers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AcceptedFinding {
    pub key: String,
    pub node: NodeName,
}

impl ClusterNotes {
    /// Records that evidence is missing.
    pub fn add(&mut self, kind: UnverifiedKind, subject: impl ToString) {
        self.not_verified.insert(Unverified {
            kind,
            subject: subject.to_string(),
        });
    }

    /// Returns a remark for each peer with an unmonitored service, so that all nodes have the same headline.
    pub(super) fn remarks(&self) -> Vec<StatusProblem> {
        let remark = |node| {
            let text = format!(
                "a service on {node} is not monitored; for details, run on {node}: systole status"
            );
            StatusProblem {
                kind: ProblemKind::Unmonitored,
                ..StatusProblem::new(0, text)
            }
        };
        self.partly_monitored.iter().map(remark).collect()
    }

    /// Adds the notes that follow from the status and the local findings.
    pub(super) fn completed(
        mut self,
        status: &ClusterStatus,
        found: &NodeFindings,
    ) -> ClusterNotes {
        for group in &status.groups {
            for checks in group.checks.iter().filter(|_| group.accepts_preference) {
                if checks.failures.is_some_and(|failures| failures.prefers > 0) {
                    let key = FindingKind::Preference.of(group.label()).short();
                    self.accepted.insert(AcceptedFinding {
                        key,
                        node: checks.node.clone(),
                    });
                }
            }
            for entry in group
                .readiness
                .iter()
                .filter(|entry| entry.readiness.is_none())
            {
                if is_standby(group, &entry.node) {
                    self.add(UnverifiedKind::Readiness, &entry.node);
                }
            }
        }
        if status.groups.iter().any(|group| group.replica.is_some()) {
            self.add_nodes_without_histories(status);
        }
        for service in found.findings.iter().filter_map(Finding::unchecked_service) {
            self.add(UnverifiedKind::Health, service);
        }
        for finding in found.findings.iter().filter(|finding| finding.accepted) {
            self.accepted.insert(AcceptedFinding {
                key: finding.key(),
                node: status.node.clone(),
            });
        }
        self
    }

    fn add_nodes_without_histories(&mut self, status: &ClusterStatus) {
        for node in &status.nodes {
            if node.release().is_some_and(|it| it < HISTORIES_FROM) {
                self.add(UnverifiedKind::Restore, &node.name);
            }
        }
    }

    /// Returns the text after `Not verified:`, or `None` if everything is verified.
    pub fn not_verified_text(&self) -> Option<String> {
        let starts = self
            .subjects(UnverifiedKind::Start)
            .map(|services| format!("the start of {services}"));
        let firewalls = self
            .subjects(UnverifiedKind::Firewall)
            .map(|nodes| format!("the firewall of {nodes}"));
        let by_drill: Vec<String> = starts.into_iter().chain(firewalls).collect();

        let mut parts = Vec::new();
        if !by_drill.is_empty() {
            parts.push(format!(
                "{}, until a drill (systole drill)",
                by_drill.join(" and ")
            ));
        }
        if let Some(addresses) = self.subjects(UnverifiedKind::Address) {
            parts.push(format!(
                "that clients reach {addresses}, which no peer has been able to probe"
            ));
        }
        if let Some(subjects) = self.subjects(UnverifiedKind::Outside) {
            parts.push(format!(
                "that clients other than the peer reach {subjects}, which no witness has probed"
            ));
        }
        if let Some(ports) = self.subjects(UnverifiedKind::Udp) {
            parts.push(format!(
                "that {ports} answers, and does so from that address"
            ));
        }
        if let Some(items) = self.all_subjects(UnverifiedKind::Difference) {
            parts.push(format!("what differs from the active node: {items}"));
        }
        if let Some(nodes) = self.subjects(UnverifiedKind::Comparison) {
            parts.push(format!(
                "the files and mounts of {nodes}, until their first comparison"
            ));
        }
        if let Some(nodes) = self.subjects(UnverifiedKind::Inventory) {
            parts.push(format!(
                "that the files and packages of {nodes} are like this node's, because it runs an older version"
            ));
        }
        if let Some(services) = self.subjects(UnverifiedKind::Health) {
            parts.push(format!(
                "the health of {services}, which has no health check"
            ));
        }
        if let Some(nodes) = self.subjects(UnverifiedKind::Readiness) {
            parts.push(format!(
                "the readiness of {nodes}, which runs an older version"
            ));
        }
        if let Some(nodes) = self.subjects(UnverifiedKind::Restore) {
            parts.push(format!(
                "that no data were restored from a snapshot, because {nodes} runs an older version"
            ));
        }
        for note in &self.not_verified {
            if note.kind == UnverifiedKind::Route {
                parts.push(note.subject.clone());
            }
        }
        parts.extend(self.subjects(UnverifiedKind::Other));
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Returns the text after `Accepted:`, or `None` if no accepted finding is open.
    pub fn accepted_text(&self) -> Option<String> {
        let all: Vec<&AcceptedFinding> = self.accepted.iter().collect();
        let parts: Vec<String> = all
            .chunk_by(|one, next| one.key == next.key)
            .map(|same| {
                format!(
                    "{} on {}",
                    same[0].key,
                    super::joined(same.iter().map(|one| &one.node))
                )
            })
            .collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    }

    /// Lists every subject of a kind whose number the daemon limits.
    fn all_subjects(&self, kind: UnverifiedKind) -> Option<String> {
        let of_kind = self.not_verified.iter().filter(|one| one.kind == kind);
        let subjects: Vec<&str> = of_kind.map(|one| one.subject.as_str()).collect();
        (!subjects.is_empty()).then(|| subjects.join(", "))
    }

    fn subjects(&self, kind: UnverifiedKind) -> Option<String> {
        let of_kind = self.not_verified.iter().filter(|one| one.kind == kind);
        let subjects: Vec<&str> = of_kind.map(|one| one.subject.as_str()).collect();
        (!subjects.is_empty()).then(|| several(subjects.into_iter()))
    }
}
