//! The list of periodic checks, and the groups to which each applies.

use super::forwarding::ForwardingCheck;
use super::inventory::InventoryCheck;
use super::maintenance::MaintenanceProbe;
use super::names::{self, NameCheck};
use super::preflight::{MachineCheck, PreflightCheck};
use super::request::ProfileCheck;
use super::scheduler::{CheckRound, CheckSubject, GroupRole, Scheduler};
use super::waiting::{self, WaitingCheck};
use super::{Readiness, compose};
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_observer::rounds::{is_maintained, steady_service};
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, GroupId, NodeName};

/// The schedules of all periodic checks.
#[derive(Default)]
pub struct PeriodicChecks {
    preflight: Scheduler<PreflightCheck>,
    machine: Scheduler<MachineCheck>,
    profiles: Scheduler<ProfileCheck>,
    inventories: Scheduler<InventoryCheck>,
    forwarding: Scheduler<ForwardingCheck>,
    names: Scheduler<NameCheck>,
    waiting: Scheduler<WaitingCheck>,
    maintenance: Scheduler<MaintenanceProbe>,
}

impl PeriodicChecks {
    /// Follows a reload. The checks of the machine begin again, because they depend on all groups.
    pub fn configure(&mut self, runners: &BTreeMap<GroupId, Arc<GroupRunner>>) {
        self.machine = Scheduler::default();
        self.preflight.configure(runners);
        self.profiles.configure(runners);
        self.inventories.configure(runners);
        self.forwarding.configure(runners);
        self.names.configure(runners);
        self.waiting.configure(runners);
        self.maintenance.configure(runners);
    }

    /// Starts the checks that are due. An early round has only those that this node's readiness waits for.
    pub fn start_due(
        &mut self,
        readiness: &Readiness,
        round: CheckRound,
        status: &ClusterStatus,
        groups: &[(&GroupStatus, Arc<GroupRunner>)],
    ) {
        let mut all = Vec::new();
        for (group, runner) in groups {
            compose::set_role(group, runner, status);
            all.push(subject(group, runner, status));
        }
        let any = Vec::from_iter(all.first().cloned());
        self.preflight.round(readiness, round, all);
        self.machine.round(readiness, round, any);
        if !round.is_early {
            self.start_observations(readiness, round, status, groups);
        }

        let unverified = self
            .maintenance
            .unverified()
            .chain(self.waiting.unverified());
        let mut evidence = readiness.evidence.lock();
        evidence.unverified = unverified.collect();
        evidence.standby_checked = self.preflight.oldest_result(GroupRole::Standby);
    }

    /// Starts the checks that look at a group's active node, or compare this node with it.
    fn start_observations(
        &mut self,
        readiness: &Readiness,
        round: CheckRound,
        status: &ClusterStatus,
        groups: &[(&GroupStatus, Arc<GroupRunner>)],
    ) {
        readiness.profiles.set_listeners(status);

        let (mut profiled, mut compared, mut forwarded) = (Vec::new(), Vec::new(), Vec::new());
        let (mut named, mut listening, mut maintained) = (Vec::new(), Vec::new(), Vec::new());
        for (group, runner) in groups {
            if !may_run_here(group, status) {
                continue;
            }
            let on = |active: Option<&NodeName>| CheckSubject {
                active: active.cloned(),
                ..subject(group, runner, status)
            };
            let active = steady_service(group, status).map(|(active, _)| active);
            if readiness.routes.of(runner.id).is_some() {
                named.push(on(names::expected_node(group, status)));
            }
            if waiting::applies_to(runner) {
                listening.push(on(active));
            }
            if is_maintained(group, status) {
                maintained.push(on(group.active_nodes.first()));
                continue;
            }

            if readiness.profiles.has_group(runner.id) {
                profiled.push(on(None));
            }
            if runner.forwarded_route().is_some() {
                forwarded.push(on(active));
            }
            if active.is_some() && readiness.inventories.has_group(runner.id) {
                compared.push(on(active));
            }
        }

        self.profiles.round(readiness, round, profiled);
        self.inventories.round(readiness, round, compared);
        self.forwarding.round(readiness, round, forwarded);
        self.names.round(readiness, round, named);
        self.waiting.round(readiness, round, listening);
        self.maintenance.round(readiness, round, maintained);
    }
}

/// Describes a group for a check that does not depend on its active node.
fn subject(group: &GroupStatus, runner: &Arc<GroupRunner>, status: &ClusterStatus) -> CheckSubject {
    let role = match group.here {
        _ if !may_run_here(group, status) => Some(GroupRole::Excluded),
        ClaimState::Running | ClaimState::Blocked => Some(GroupRole::Active),
        ClaimState::Starting | ClaimState::Stopping => None,
        _ if is_maintained(group, status) => Some(GroupRole::Maintained),
        _ if runner.is_held() => None,
        _ => Some(GroupRole::Standby),
    };
    let running = group.period.as_ref().filter(|it| it.on.is_some());
    CheckSubject {
        runner: Arc::clone(runner),
        active: None,
        uptime: Duration::from_millis(running.map_or(0, |it| it.for_ms)),
        role,
    }
}

fn may_run_here(group: &GroupStatus, status: &ClusterStatus) -> bool {
    group.only_on.is_empty() || group.only_on.contains(&status.node)
}
