//! The findings of a simulated hands process: preflight checks, the service probe, the disk and
//! fence devices.
//!
//! Only the observations are simulated. The daemon's own code turns them into a readiness and a
//! verdict.

use crate::node::logic::NodeLogic;
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use std::collections::BTreeMap;
use systole_core::status_tracker::StatusTracker;
use systole_protocol::health::readiness::of_findings;
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::{Finding, FindingKind, NodeFindings};
use systole_types::Input;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::readiness::service::{
    MISSES, ProbeSeries, ProvenTargets, ROUND, ServiceResponse, ServiceTarget,
};

const PORT: ServiceTarget = ServiceTarget::Port(80);
pub(super) const PREFLIGHT_ERROR: &str = "apache2 would fail to start: syntax error";

/// The ways in which a simulated standby can be unready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StandbyFault {
    CannotStart,
    /// A service runs although its group is not on this node.
    Stray,
}

/// The results of one hands process's periodic checks.
#[derive(Debug, Clone, Default)]
pub(crate) struct SelfChecks {
    /// The service probes, by group and active node.
    probes: BTreeMap<(usize, usize), ProbeSeries>,
    standby: BTreeMap<(usize, StandbyFault), Evidence>,
    found: NodeFindings,
    /// The rounds after which the findings have settled. Later rounds would change nothing, and are
    /// not simulated.
    rounds_left: u32,
}

impl SimWorld {
    /// Returns whether `systole status` on this node would exit with 0.
    pub(crate) fn is_fine(&self, node: usize) -> bool {
        let (Some(NodeLogic::Systole(core)), Some(mut status)) =
            (&self.nodes[node].core, self.status_of(node))
        else {
            return false;
        };
        StatusTracker::new(core, "").complete(core, &mut status);
        status.safeguards.extend(self.fence_checks(node));

        let found = &self.nodes[node].self_checks.found;
        verdict(VerdictInput::new(&status, found, self.wall_s(node) * 1000)).exit() == 0
    }

    /// Runs the first checks of a new hands process.
    pub(crate) fn start_self_checks(&mut self, node: usize) {
        if self.nodes[node].legacy {
            return;
        }
        self.nodes[node].self_checks = SelfChecks::default();
        // A fault counts when it is seen twice, and the node is not ready before that is decided.
        self.observe(node);
        self.nodes[node].self_checks.found = self.observe(node);
        self.report_readiness(node);
        self.wake_self_checks();
    }

    /// Schedules rounds of checks after a change, on the nodes where they could have a new result.
    pub(crate) fn wake_self_checks(&mut self) {
        let has_service_fault = self.has_service_fault();
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            if !node.hands_up
                || node.legacy
                || !has_service_fault
                    && self.device_findings(index) == node.self_checks.found.findings
            {
                continue;
            }

            let hands_life = node.hands_incarnation;
            if std::mem::replace(&mut self.nodes[index].self_checks.rounds_left, MISSES) == 0 {
                self.push(
                    self.now,
                    ScheduledEvent::SelfCheck {
                        node: index,
                        hands_life,
                    },
                );
            }
        }
    }

    /// Returns whether any service has a fault that only these checks reveal.
    pub(crate) fn has_service_fault(&self) -> bool {
        let mut all = self
            .nodes
            .iter()
            .flat_map(|node| &node.resources)
            .map(|resource| resource.faults);
        all.any(|faults| {
            faults.preflight_fails + faults.port_refuses + faults.unreachable + faults.stray > 0
        })
    }

    pub(crate) fn run_self_checks(&mut self, node: usize, hands_life: u64) {
        if self.nodes[node].hands_incarnation != hands_life {
            return;
        }

        let found = self.observe(node);
        let checks = &mut self.nodes[node].self_checks;
        let has_changed = checks.found != found;
        checks.found = found;
        checks.rounds_left -= 1;
        if checks.rounds_left > 0 {
            self.push(
                self.now + nanos(ROUND),
                ScheduledEvent::SelfCheck { node, hands_life },
            );
        }
        if has_changed {
            self.report_readiness(node);
        }
    }

    fn report_readiness(&mut self, node: usize) {
        for group in 0..self.plan.groups().len() {
            let settings = &self.plan.groups()[group];
            let readiness = of_findings(
                &self.nodes[node].self_checks.found.findings,
                &settings.key,
                true,
            );
            self.input(
                node,
                Input::ReadinessChecked {
                    group: settings.id,
                    readiness,
                },
            );
        }
    }

    fn observe(&mut self, node: usize) -> NodeFindings {
        let mut findings = self.device_findings(node);
        for group in 0..self.plan.groups().len() {
            findings.extend(self.check_standby(node, group, StandbyFault::CannotStart));
            findings.extend(self.check_standby(node, group, StandbyFault::Stray));
            findings.extend(self.probe_service(node, group));
        }
        NodeFindings { findings }
    }

    fn device_findings(&self, node: usize) -> Vec<Finding> {
        let failed = self
            .fence_checks(node)
            .into_iter()
            .filter(|check| check.result == SafeguardHealth::Failed);
        let mut findings: Vec<Finding> = failed
            .map(|check| Finding::new(FindingKind::Fence, check.reason.unwrap_or_default()))
            .collect();
        if self.nodes[node].disk_faults.full > 0 {
            findings.push(Finding::new(
                FindingKind::StateDirectory,
                "the disk is full",
            ));
        }
        findings
    }

    fn check_standby(&mut self, node: usize, group: usize, fault: StandbyFault) -> Option<Finding> {
        let (kind, text, is_seen) = match fault {
            StandbyFault::CannotStart => (
                FindingKind::ServicePreflight,
                PREFLIGHT_ERROR,
                self.nodes[node].resources[group].faults.preflight_fails > 0,
            ),
            StandbyFault::Stray => (
                FindingKind::StrayService,
                "apache2 runs on the standby",
                self.is_stray(node, group),
            ),
        };
        let key = &self.plan.groups()[group].key;
        let checks = &mut self.nodes[node].self_checks.standby;
        let result = if is_seen { Err(()) } else { Ok(()) };
        let evidence = checks.entry((group, fault)).or_default();
        let health = evidence.record(result, Thresholds::TWICE);

        (health == SafeguardHealth::Failed).then(|| Finding {
            group: Some(key.clone()),
            not_ready: fault == StandbyFault::CannotStart,
            ..Finding::new(kind.of("apache2"), text)
        })
    }

    /// Returns whether the group's service runs on a node where it should not.
    pub(crate) fn is_stray(&self, node: usize, group: usize) -> bool {
        let resource = &self.nodes[node].resources[group];
        resource.faults.stray > 0 && !resource.holds && !self.is_warm(group)
    }

    fn probe_service(&mut self, standby: usize, group: usize) -> Option<Finding> {
        let active = self
            .active_node(group)
            .filter(|active| *active != standby)?;
        let theirs = self.nodes[active].resources[group].faults;
        let (address, port) =
            if theirs.unreachable + self.nodes[standby].resources[group].faults.unreachable > 0 {
                (ServiceResponse::Silent, ServiceResponse::Silent)
            } else if theirs.port_refuses > 0 {
                (ServiceResponse::Open, ServiceResponse::Refused)
            } else {
                (ServiceResponse::Open, ServiceResponse::Open)
            };

        let series = self.nodes[standby]
            .self_checks
            .probes
            .entry((group, active))
            .or_default();
        series.record(ServiceTarget::Address, address);
        series.record(PORT, port);
        let results = series.results();

        // Every simulation boots without a fault, so the address and the port have answered before.
        let mut proven = ProvenTargets::default();
        proven.learn(
            &vec![
                (ServiceTarget::Address, ServiceResponse::Open),
                (PORT, ServiceResponse::Open),
            ],
            &self.nodes[active].name,
        );
        (proven.health(&results) == SafeguardHealth::Failed).then(|| {
            Finding::new(
                FindingKind::ServiceProbe.of(group),
                "port 80 does not answer",
            )
        })
    }

    /// Returns the first node that has the group's address.
    pub(crate) fn active_node(&self, group: usize) -> Option<usize> {
        self.nodes
            .iter()
            .position(|node| node.resources[group].holds)
    }
}
