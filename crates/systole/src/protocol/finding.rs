//! Findings: ongoing problems on a node, as sent over the control socket and the bridge.

use super::detail::{Detail, Fixed, LostRoute, Rival, Service};
use super::finding_key::FindingKey;
use serde::{Deserialize, Serialize};

/// An ongoing problem. It appears in `status`, on the status page, in the metrics and in notifications.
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
    /// This node is not ready to take over that group, or any group if none is named.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_ready: bool,
    /// Structured data for the JSON output.
    #[serde(skip)]
    pub detail: Option<Box<Detail>>,
}

impl Finding {
    /// Creates a finding that degrades the status and concerns no particular group.
    pub fn new(about: impl Into<FindingKey>, text: impl Into<String>) -> Finding {
        Finding { about: about.into(), text: text.into(), group: None, remark: false, not_ready: false, detail: None }
    }

    /// Returns true if the finding keeps this node from being a ready standby for the group with this key.
    pub fn makes_unready(&self, key: &str) -> bool {
        self.not_ready && self.group.as_ref().is_none_or(|group| group == key)
    }

    /// Returns the details if the finding is about the state of a service.
    pub fn service(&self) -> Option<&Service> {
        if let Some(Detail::Service(service)) = self.detail.as_deref() { Some(service) } else { None }
    }
}

impl From<Detail> for Finding {
    fn from(detail: Detail) -> Finding {
        let (about, remark, text) = detail.words();
        Finding { about, text, group: None, remark, not_ready: false, detail: Some(Box::new(detail)) }
    }
}

/// All findings of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "ByKind", into = "ByKind")]
pub struct Found {
    pub findings: Vec<Finding>,
}

impl Found {
    /// Splits the findings by kind.
    pub fn by_kind(&self) -> ByKind {
        self.clone().into()
    }
}

/// Findings split into one list per kind, which is their released format on the control socket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ByKind {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<Rival>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<Fixed>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<LostRoute>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<Service>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
}

impl From<Found> for ByKind {
    fn from(found: Found) -> ByKind {
        let mut all = ByKind::default();
        for mut finding in found.findings {
            match finding.detail.take().map(|detail| *detail) {
                Some(Detail::Rival(rival)) => all.rivals.push(rival),
                Some(Detail::Fixed(fixed)) => all.fixed.push(fixed),
                Some(Detail::Route(route)) => all.routes.push(route),
                Some(Detail::Service(service)) => all.services.push(service),
                None => all.findings.push(finding),
            }
        }
        all
    }
}

impl From<ByKind> for Found {
    fn from(ByKind { rivals, fixed, routes, services, findings }: ByKind) -> Found {
        let network = rivals.into_iter().map(Detail::Rival).chain(fixed.into_iter().map(Detail::Fixed));
        let network = network.chain(routes.into_iter().map(Detail::Route)).map(Finding::from);
        let services = services.into_iter().map(Detail::Service).map(Finding::from);
        Found { findings: network.chain(findings).chain(services).collect() }
    }
}
