//! The evidence about each `route=`, and the findings that follow from it. `systole_supervisor::route` decides
//! when to read and claim a route.

mod location;
pub mod publication;
mod readers;

pub use location::LocationEvidence;
pub use readers::NameReaders;

use crate::findings::CheckedPart;
use crate::{Observer, ObserverSettings};
use publication::NameProof;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::client_route::ClientRoute;
use systole_protocol::{Finding, FindingKind, RouteLocation};
use systole_supervisor::route::{RouteFault, RouteReconciler, RouteStep};
use systole_types::{GroupId, Moment, NodeName};

/// How far clients have followed a group that has started on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteArrival {
    Pending,
    Failed(String),
    /// New clients come here. Those with an old DNS answer take up to `ttl` longer.
    Arrived {
        ttl: Duration,
    },
}

/// The evidence about one route. An edit of the route discards it.
#[derive(Debug, Clone, Default)]
pub struct RouteEvidence {
    pub target: LocationEvidence,
    read_error: Option<String>,
    claim_error: Option<String>,
    verify_error: Option<String>,
    /// Whether some node has reached the group as a client.
    pub is_reached: bool,
    /// Whether a client would fail, because its name does not lead to the group or a port does not answer.
    name_result: Option<Result<(), String>>,
    port_result: Option<Result<(), String>>,
    /// This node's addresses at which the witness reaches no port any more.
    pub dead_addresses: Vec<IpAddr>,
    /// Whether a name server may still give out the previous node's address.
    pub has_stale_secondary: bool,
    /// The record has an unknown address, which may well lead clients to this node.
    pub is_address_unknown: bool,
    /// The peers that were online in the last status.
    pub live_peers: Vec<NodeName>,
    pub names: BTreeMap<String, NameProof>,
    /// The revision of BIRD's configuration with which this node last announced the address.
    announced_with: Option<String>,
    /// The phrases for the line `Not verified:`.
    pub(crate) unverified: Vec<String>,
}

impl RouteEvidence {
    /// Records the error of a step, or its success. Returns whether its previous call had failed.
    pub fn record_error(&mut self, step: RouteStep, error: Option<String>) -> bool {
        let last = match step {
            RouteStep::Read => &mut self.read_error,
            RouteStep::Claim => &mut self.claim_error,
            RouteStep::Verify(_) => &mut self.verify_error,
        };
        std::mem::replace(last, error).is_some()
    }

    /// Forgets the claims of this node's previous role.
    pub fn change_role(&mut self) {
        self.claim_error = None;
        self.is_address_unknown = false;
    }

    /// Returns the provider's error behind a fault.
    pub fn cause(&self, fault: RouteFault) -> &str {
        let error = match fault {
            RouteFault::Unreadable => &self.read_error,
            RouteFault::Misdirected => &self.claim_error,
            RouteFault::Unverified => &self.verify_error,
        };
        error
            .as_deref()
            .unwrap_or("the provider reports no error, but the claim has no effect")
    }

    /// Notes if BIRD has read its configuration after it last announced `subject` from this node.
    pub fn record_announcer(&mut self, subject: &str, revision: String, is_announcing: bool) {
        self.unverified.clear();
        if self.announced_with.is_none() || is_announcing {
            self.announced_with = Some(revision);
        } else if self.announced_with != Some(revision) {
            self.unverified.push(format!("that BIRD announces {subject} from this node with its reloaded configuration, until a drill"));
        }
    }

    /// Returns how far clients have followed. A live peer forwards those of a DNS name.
    pub fn arrival(
        &self,
        now: Moment,
        settings: &ClientRoute,
        rules: &RouteReconciler,
    ) -> RouteArrival {
        let is_name = !settings.records.is_empty();
        if is_name && !self.live_peers.is_empty() {
            return RouteArrival::Arrived {
                ttl: Duration::ZERO,
            };
        }

        match (self.target.location, rules.fault()) {
            (RouteLocation::Elsewhere, None) => RouteArrival::Pending,
            (RouteLocation::Elsewhere, Some(fault)) => {
                RouteArrival::Failed(format!("the route has not followed: {}", self.cause(fault)))
            }
            _ if is_name && self.target.has_stragglers(now, settings.ttl) => {
                RouteArrival::Arrived { ttl: settings.ttl }
            }
            _ => RouteArrival::Arrived {
                ttl: Duration::ZERO,
            },
        }
    }

    fn describe(&self, subject: &str, fault: RouteFault, is_active: bool) -> Finding {
        let cause = self.cause(fault);

        if self.is_address_unknown && fault == RouteFault::Misdirected {
            let text = format!("{subject} has an address that is not in `public=`: {cause}");
            return Finding::new(FindingKind::ClientRoute.of(subject), text);
        }
        if is_active && self.target.location == RouteLocation::Elsewhere {
            let mut text = format!("clients of {subject} are not routed to this node: {cause}");
            if let Some(peer) = self.live_peers.first() {
                text += &format!(". If they are routed to {peer}, run there: systole takeover");
            }
            return Finding::new(FindingKind::Misrouted.of(subject), text);
        }

        let text = match fault {
            RouteFault::Unreadable => {
                format!("this node cannot read the route of {subject}: {cause}")
            }
            RouteFault::Misdirected | RouteFault::Unverified => {
                format!("this node could not take the route of {subject}: {cause}")
            }
        };
        Finding {
            not_ready: !is_active && !self.target.has_stayed_behind(),
            ..Finding::new(FindingKind::ClientRoute.of(subject), text)
        }
    }
}

impl Observer {
    /// Returns the evidence about a group's route.
    pub fn route(&mut self, group: GroupId) -> &mut RouteEvidence {
        self.routes.entry(group).or_default()
    }

    pub(crate) fn route_subject(&self, group: GroupId) -> Option<&str> {
        self.groups.get(&group)?.traits.route_subject.as_deref()
    }

    /// Reports the state of the supervisor's rules for a route.
    pub fn judge_route(&mut self, group: GroupId, rules: &RouteReconciler) {
        let Some(subject) = self.route_subject(group).map(str::to_owned) else {
            return;
        };
        let route = self.route(group);
        let finding = rules
            .fault()
            .map(|fault| route.describe(&subject, fault, rules.is_active()));
        for kind in [FindingKind::ClientRoute, FindingKind::Misrouted] {
            self.set_route_finding(
                group,
                kind,
                finding.clone().filter(|it| it.about.kind == kind),
            );
        }
        if rules.is_checked() {
            self.mark_checked(CheckedPart::Route(group));
        }
    }

    fn set_route_finding(&mut self, id: GroupId, kind: FindingKind, mut finding: Option<Finding>) {
        let (Some(group), Some(subject)) = (self.groups.get(&id), self.route_subject(id)) else {
            return;
        };
        if let Some(finding) = &mut finding {
            finding.group = Some(group.key.clone());
        }
        self.set_finding(kind.of(subject), finding);
    }

    pub(crate) fn set_name_result(&mut self, group: GroupId, result: Result<(), String>) {
        self.route(group).name_result = Some(result);
        self.report_public_probe(group);
    }

    /// Draws the conclusions from the service probes behind each route.
    pub(crate) fn report_route_probes(&mut self) {
        let routed = self
            .groups
            .keys()
            .copied()
            .filter(|id| self.route_subject(*id).is_some());
        for id in Vec::from_iter(routed) {
            let ObserverSettings {
                me, route_grace, ..
            } = &self.settings;
            let route = self.routes.entry(id).or_default();
            route.dead_addresses.clear();
            let mut problem = None;
            let mut has_passed = true;
            for address in self
                .addresses
                .values()
                .filter(|it| it.group == id && it.route.is_some())
            {
                problem = problem.or_else(|| address.route_problem(me, *route_grace));
                // Each node reports only its own probes, so the new standby continues the finding.
                let is_here = address
                    .run
                    .as_ref()
                    .is_some_and(|run| run.active == *me && run.length >= *route_grace);
                has_passed &= address.has_no_open_question() || is_here;
                route.is_reached |= address.counts() || !address.witnessed().is_empty();
                if address.is_dead_for_witness() {
                    route.dead_addresses.extend(address.ip_on(me));
                }
            }

            if problem.is_some() || has_passed {
                route.port_result = Some(problem.map_or(Ok(()), Err));
                self.report_public_probe(id);
            }
        }
    }

    fn report_public_probe(&mut self, group: GroupId) {
        let (Some(route), Some(subject)) = (self.routes.get(&group), self.route_subject(group))
        else {
            return;
        };
        let kind = FindingKind::PublicProbe;
        let text = match (&route.name_result, &route.port_result) {
            (Some(Err(why)), _) => Some(format!(
                "this node cannot reach {subject} as a client: {why}"
            )),
            (_, Some(Err(text))) => Some(text.clone()),
            (Some(Ok(())), Some(Ok(()))) => None,
            (None, _) | (_, None) => return,
        };
        let finding = text.map(|text| Finding::new(kind.of(subject), text));
        self.set_route_finding(group, kind, finding);
    }
}
