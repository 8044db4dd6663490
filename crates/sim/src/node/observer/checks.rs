//! What the checks and probes of a simulated node find.

use super::{PORT, PREFLIGHT_ERROR};
use crate::run::nanos;
use crate::world::SimWorld;
use std::collections::BTreeSet;
use std::time::Duration;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::clients::StartSample;
use systole_observer::findings::CheckedPart;
use systole_observer::inventory::item::{GroupInventory, Item, ItemKey, Need, ServiceInventory};
use systole_observer::schedule::preflight::{PreflightPlan, StandbyScope};
use systole_observer::schedule::{CheckId, CheckWork, GroupActivity, Occasion};
use systole_protocol::web::Answer;
use systole_protocol::{Finding, FindingKind};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::service::{ServiceResults, ServiceTarget};
use systole_types::switchover::StepReport;
use systole_types::{ClusterStatus, GroupId};

impl SimWorld {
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

    pub(super) fn device_findings(&self, node: usize) -> Vec<Finding> {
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

    /// Returns whether the group's service runs on a node where it should not.
    pub(crate) fn is_stray(&self, node: usize, group: usize) -> bool {
        let resource = &self.nodes[node].resources[group];
        resource.faults.stray > 0 && !resource.holds && !self.is_warm(group)
    }

    /// Returns the first node that has the group's address.
    pub(crate) fn active_node(&self, group: usize) -> Option<usize> {
        self.nodes
            .iter()
            .position(|node| node.resources[group].holds)
    }

    /// Returns whether a client would be served by this node.
    pub(crate) fn serves_clients(&self, node: usize, group: usize) -> bool {
        let resource = &self.nodes[node].resources[group];
        resource.answers_clients() || resource.holds && resource.faults.fails_in_worker
    }

    fn group_index(&self, id: GroupId) -> Option<usize> {
        self.plan.groups().iter().position(|group| group.id == id)
    }

    /// Runs the checks that the observer asks for. Returns whether there were any.
    pub(crate) fn run_due_checks(
        &mut self,
        node: usize,
        status: &ClusterStatus,
        occasion: Occasion,
    ) -> bool {
        let Some(observer) = self.observer(node) else {
            return false;
        };
        let due = observer.take_checks(status, occasion, |_| GroupActivity::default());
        for (id, work) in &due {
            self.carry_out_check(node, *id, work);
            if let Some(observer) = self.observer(node) {
                observer.end_check(*id);
            }
        }

        if let Some(sim) = &mut self.nodes[node].observer {
            sim.is_pending = status
                .groups
                .iter()
                .any(|it| !sim.observer.has_checked(CheckedPart::Group(it.group)));
        }
        !due.is_empty()
    }

    fn carry_out_check(&mut self, node: usize, id: CheckId, work: &CheckWork) -> Option<()> {
        let group = self.group_index(id.group)?;
        match work {
            CheckWork::Preflight(plan) => self.run_preflight(node, group, id, *plan)?,
            CheckWork::Machine => self.observer(node)?.record_machine(id, Vec::new()),
            CheckWork::Inventory { .. } if self.fetch_inventory(node, group).is_none() => {
                self.observer(node)?.record_missing_inventory(id);
            }
            CheckWork::Inventory { .. } | CheckWork::Mounts => {
                let results = self.check_mounts(node, group)?;
                self.observer(node)?.record_comparison(id, results);
                self.share_differences(node, group)?;
            }
            CheckWork::Requests
            | CheckWork::Forwarding
            | CheckWork::Names { .. }
            | CheckWork::Waiting => {
                unreachable!("no simulated group has the traits for {work:?}")
            }
        }
        Some(())
    }

    fn run_preflight(
        &mut self,
        node: usize,
        group: usize,
        id: CheckId,
        plan: PreflightPlan,
    ) -> Option<()> {
        let is_broken = self.nodes[node].resources[group].faults.preflight_fails > 0;
        if let Some(scope) = plan.quick {
            let mut results = Vec::new();
            if scope == StandbyScope::ServicesAndListeners {
                let mut result = CheckResult::passed(
                    FindingKind::StrayService.of(&self.plan.groups()[group].key),
                );
                if self.is_stray(node, group) {
                    result.outcome = CheckOutcome::Warning("apache2 runs on the standby".into());
                }
                results.push(result);
            }
            let observer = self.observer(node)?;
            observer.record_quick_checks(id, plan.role, results);
            observer.record_stamps(
                id.group,
                [("/etc/apache2/apache2.conf".into(), u64::from(is_broken))].into(),
            );
        }

        if plan.services {
            let results = self.service_result(
                group,
                FindingKind::ServicePreflight,
                is_broken.then_some(PREFLIGHT_ERROR),
            );
            self.observer(node)?
                .record_service_checks(id, plan.role, results, false);
        }
        Some(())
    }

    fn service_result(
        &self,
        group: usize,
        kind: FindingKind,
        error: Option<&str>,
    ) -> Vec<CheckResult> {
        let about = kind.of(format!("apache2 of {}", self.plan.groups()[group].key));
        let outcome = error.map_or(CheckOutcome::Passed, |text| {
            CheckOutcome::Failed(text.into())
        });
        vec![CheckResult { about, outcome }]
    }

    /// Returns `None` if no inventory arrives.
    fn fetch_inventory(&mut self, node: usize, group: usize) -> Option<()> {
        let active = self
            .active_node(group)
            .filter(|_| !self.nodes[node].resources[group].faults.loses_inventories)?;
        let mut service = ServiceInventory::default();
        if !self.nodes[active].resources[group].faults.lacks_mount {
            service.items.push(Item(
                ItemKey::Mount("/srv".into()),
                String::new(),
                Need::Required,
            ));
        }

        let (from, id) = (
            self.nodes[active].name.clone(),
            self.plan.groups()[group].id,
        );
        self.peer_observer(active, node)?.receive_inventory(
            from,
            id,
            GroupInventory {
                services: vec![service],
            },
        );
        Some(())
    }

    fn check_mounts(&mut self, node: usize, group: usize) -> Option<Vec<CheckResult>> {
        let id = self.plan.groups()[group].id;
        let is_missing = self.observer(node)?.peer_mounts(id).is_some()
            && self.nodes[node].resources[group].faults.lacks_mount;
        Some(self.service_result(
            group,
            FindingKind::MissingMount,
            is_missing.then_some("this node lacks /srv"),
        ))
    }

    fn share_differences(&mut self, standby: usize, group: usize) -> Option<()> {
        let active = self
            .active_node(group)
            .filter(|active| *active != standby)?;
        let id = self.plan.groups()[group].id;
        for node in [standby, active] {
            let [standby, active] = [standby, active].map(|it| self.nodes[it].name.clone());
            self.observer(node)?
                .record_differences(id, standby, active, &[]);
        }
        Some(())
    }

    /// The step of a move that looks for the target's mounts. Returns `None` once it has passed.
    pub(crate) fn check_mounts_afresh(&mut self, node: usize, group: usize) -> Option<StepReport> {
        if !self.is_watched {
            return None;
        }

        let id = self.plan.groups()[group].id;
        let waited = self.now - self.nodes[node].resources[group].moves.began_at;
        if waited < nanos(self.observer(node)?.inventory_wait(id))
            && self.fetch_inventory(node, group).is_none()
        {
            return Some(StepReport::Progress("waiting for the inventory".into()));
        }
        let results = self.check_mounts(node, group)?;
        let observer = self.observer(node)?;
        let findings = observer.record_confirmed(Some(id), results);
        observer.refusal(findings).map(StepReport::Failed)
    }

    /// Probes the addresses on peers, lists the ports of this node's own, and sends the results.
    pub(super) fn run_probes(&mut self, node: usize, status: &ClusterStatus) -> Option<()> {
        let mut messages = Vec::new();
        for probe in self.observer(node)?.take_probes(status) {
            let id = self.observer(node)?.address(probe.address)?.group;
            let active = self
                .nodes
                .iter()
                .position(|it| it.name == probe.active.name)?;
            let results = self.probe_results(node, active, self.group_index(id)?);
            messages.extend(
                self.observer(node)?
                    .record_probe(probe.address, results, None),
            );
        }
        for listing in self.observer(node)?.due_listings(status) {
            let is_listening = self.serves_clients(node, self.group_index(listing.group)?);
            let tcp = BTreeSet::from_iter(is_listening.then_some(PORT));
            messages.extend(
                self.observer(node)?
                    .record_listing(&listing, tcp, BTreeSet::new()),
            );
        }
        self.observer(node)?.report();

        for other in 0..self.nodes.len() {
            if !messages.is_empty()
                && let Some(peer) = self.peer_observer(node, other)
            {
                for message in &messages {
                    peer.receive(&status.node, message.clone());
                }
                peer.report();
                self.report_readiness(other);
            }
        }
        Some(())
    }

    fn probe_results(&self, standby: usize, active: usize, group: usize) -> ServiceResults {
        use systole_types::readiness::service::ServiceResponse::{Open, Refused, Silent};
        let is_cut_off = |node: usize| self.nodes[node].resources[group].faults.unreachable > 0;
        let is_closed = self.nodes[active].resources[group].faults.port_refuses > 0;
        let is_off = self.nodes[active].core.is_none() && !self.serves_clients(active, group);
        let (address, port) = if is_off || is_cut_off(active) || is_cut_off(standby) {
            (Silent, Silent)
        } else if is_closed {
            (Open, Refused)
        } else {
            (Open, Open)
        };
        vec![
            (ServiceTarget::Address, address),
            (ServiceTarget::Port(PORT), port),
        ]
    }

    /// Makes the due requests to the groups that are starting on a node.
    pub(crate) fn sample_starts(&mut self, node: usize) {
        for group in 0..self.plan.groups().len() {
            let id = self.plan.groups()[group].id;
            let is_listening = self.serves_clients(node, group);
            if let Some(observer) = self.observer(node)
                && observer.start_sample_due(id) == Some(Duration::ZERO)
            {
                let answer = if is_listening {
                    Answer::Status(200)
                } else {
                    Answer::Refused
                };
                let sample = StartSample {
                    is_listening,
                    trusts_ports: false,
                    answers: vec![answer],
                };
                observer.record_start_sample(id, &sample, Duration::ZERO);
            }
        }
    }
}
