//! The evidence about each `route=`, and the findings that follow from it. `systole_supervisor::route` decides
//! when to read and claim a route.

pub mod publication;

pub use crate::state::location::LocationEvidence;
pub use crate::state::readers::NameReaders;

pub use crate::state::route::{RouteArrival, RouteEvidence};

use crate::state::findings::CheckedPart;
use crate::{Observer, ObserverSettings};
use systole_protocol::{Finding, FindingKind};
use systole_supervisor::route::RouteReconciler;
use systole_types::GroupId;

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
