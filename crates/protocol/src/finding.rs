//! Findings: ongoing problems on a node, as sent over the control socket and the bridge.

use crate::detail::{
    AddressConflict, FindingDetail, LostRoute, PermanentAddress, ServiceFinding, ServiceState,
};
use crate::finding_key::{FindingKey, FindingKind, is_acceptable, is_listed};
use crate::probe::IpFamily;
use crate::time::LocalTimestamp;
use serde::{Deserialize, Serialize};
use systole_config::suggest::nearest;
use systole_types::NodeName;

/// An ongoing problem. It appears in `status`, on the status page, in the metrics and in
/// notifications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The identity of the finding. A later finding with the same key replaces this one.
    pub about: FindingKey,
    /// The message, including what to do.
    pub text: String,
    /// The key of the affected group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// True if the finding is informational and does not degrade the status.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remark: bool,
    /// True if the problem keeps this node from taking over `group`, or any group if `group` is
    /// `None`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_ready: bool,
    /// True if a check has hung or could not run, so that it is unknown whether the node is ready.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inconclusive: bool,
    /// True if `#@ accept` has turned the finding into a remark.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accepted: bool,
    /// Structured data for the JSON output.
    #[serde(skip)]
    pub detail: Option<Box<FindingDetail>>,
}

impl Finding {
    /// Creates a finding that degrades the status and concerns no particular group.
    pub fn new(about: impl Into<FindingKey>, text: impl Into<String>) -> Finding {
        Finding {
            about: about.into(),
            text: text.into(),
            group: None,
            remark: false,
            not_ready: false,
            inconclusive: false,
            accepted: false,
            detail: None,
        }
    }

    /// Creates the finding of a split brain that ended at the Unix time `at_ms`.
    pub fn of_split_brain(groups: &str, [me, peer]: [&NodeName; 2], at_ms: u64) -> Finding {
        let end = LocalTimestamp::at(at_ms);
        let (date, time) = (end.date(), end.time());
        let text = format!(
            "a split brain ended on {date} at {time}: {groups} ran on both {me} and {peer}. Compare the data that each has \
             written, then run: systole cleanup"
        );
        Finding::new(FindingKind::SplitBrain, text)
    }

    /// Returns whether the finding says that `systole apply`, `init` or `join` is at work.
    pub fn is_change_in_progress(&self) -> bool {
        self.remark && self.about.kind == FindingKind::OpenChange
    }

    /// Returns the short key for `#@ accept` and for heartbeats, such as `service-preflight:nginx`.
    pub fn key(&self) -> String {
        match self.detail.as_deref() {
            Some(FindingDetail::AddressConflict(AddressConflict { address: None, .. })) => {
                "proxy-arp".to_owned()
            }
            Some(FindingDetail::Route(LostRoute { address: None, .. })) => {
                FindingKind::DefaultRoute.of(IpFamily::Ipv4).short()
            }
            _ => self.about.short(),
        }
    }

    /// Applies the keys of `#@ accept`. A key without a subject covers its whole kind.
    #[must_use]
    pub fn with_acceptance(mut self, accepted: &[String]) -> Finding {
        let key = self.key();
        if !is_acceptable(&key) {
            return self;
        }
        if is_listed(&key, accepted) {
            self.accept();
        } else if let Some(near) = nearest(&key, accepted.iter().map(String::as_str)) {
            self.text +=
                &format!(" (`#@ accept {near}` in ha.cf does not match this finding's key)");
        }
        self
    }

    fn accept(&mut self) {
        self.accepted = true;
        self.remark = true;
        self.not_ready = false;
    }

    /// Returns true if the finding keeps this node from being a ready standby for the group with
    /// this key.
    pub fn makes_unready(&self, key: &str) -> bool {
        self.not_ready && self.group.as_ref().is_none_or(|group| group == key)
    }

    /// Returns the name of the service, if the finding says that it has no health check.
    pub fn unchecked_service(&self) -> Option<&str> {
        match self.service() {
            Some(service) if service.state == ServiceState::NotWatched => Some(&service.service),
            _ => (self.about.kind == FindingKind::WebCheck).then(|| self.about.first_word()),
        }
    }

    /// Returns whether the finding says that a service could stop unnoticed.
    pub fn is_unmonitored(&self) -> bool {
        self.service()
            .is_some_and(|service| service.state == ServiceState::NotWatched)
    }

    /// Returns the details if the finding is about the state of a service.
    pub fn service(&self) -> Option<&ServiceFinding> {
        if let Some(FindingDetail::Service(service)) = self.detail.as_deref() {
            Some(service)
        } else {
            None
        }
    }
}

impl From<FindingDetail> for Finding {
    fn from(detail: FindingDetail) -> Finding {
        let (about, remark, text) = detail.describe();
        Finding {
            about,
            text,
            group: None,
            remark,
            not_ready: false,
            inconclusive: false,
            accepted: false,
            detail: Some(Box::new(detail)),
        }
    }
}

/// All ongoing problems of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "FindingsByKind", into = "FindingsByKind")]
pub struct NodeFindings {
    pub findings: Vec<Finding>,
}

impl NodeFindings {
    /// Splits the findings by kind.
    pub fn by_kind(&self) -> FindingsByKind {
        self.clone().into()
    }
}

/// A node's ongoing problems in one list per kind, the format that released versions use on the
/// control socket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingsByKind {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "rivals")]
    pub address_conflicts: Vec<AddressConflict>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<PermanentAddress>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<LostRoute>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceFinding>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    /// The accepted findings. Only the list `findings` has a flag for that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
}

impl From<NodeFindings> for FindingsByKind {
    fn from(found: NodeFindings) -> FindingsByKind {
        let mut all = FindingsByKind::default();
        for mut finding in found.findings {
            if finding.accepted {
                all.accepted.push(finding.key());
            }
            match finding.detail.take().map(|detail| *detail) {
                Some(FindingDetail::AddressConflict(conflicting)) => {
                    all.address_conflicts.push(conflicting)
                }
                Some(FindingDetail::PermanentAddress(fixed)) => all.fixed.push(fixed),
                Some(FindingDetail::Route(route)) => all.routes.push(route),
                Some(FindingDetail::Service(service)) => all.services.push(service),
                None => all.findings.push(finding),
            }
        }
        all
    }
}

impl From<FindingsByKind> for NodeFindings {
    fn from(
        FindingsByKind {
            address_conflicts: conflicts,
            fixed,
            routes,
            services,
            findings,
            accepted,
        }: FindingsByKind,
    ) -> NodeFindings {
        let network = conflicts
            .into_iter()
            .map(FindingDetail::AddressConflict)
            .chain(fixed.into_iter().map(FindingDetail::PermanentAddress));
        let network = network
            .chain(routes.into_iter().map(FindingDetail::Route))
            .map(Finding::from);
        let services = services
            .into_iter()
            .map(FindingDetail::Service)
            .map(Finding::from);
        let mut findings: Vec<Finding> = network.chain(findings).chain(services).collect();
        findings
            .iter_mut()
            .filter(|finding| accepted.contains(&finding.key()))
            .for_each(Finding::accept);
        NodeFindings { findings }
    }
}
