//! The preflight check, for the daemon and `systole check`: verifies that this node could start
//! each service and add each address, and that it has disk space.

use super::ExecutorOptions;
use super::error::Ipv6Unavailable;
use super::group::GroupRunner;
use super::member::{self, GroupMember};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use systole_config::{AddressSpec, Configuration, Resource, ResourceGroup};
use systole_drivers::network::kernel;
use systole_drivers::probe::files;
use systole_drivers::probe::space::full_disk;
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::agent::preflight::{AbsentDependencies, PreflightError};
use systole_drivers::services::kinds::compose::{ComposeProject, ProjectProblem};
use systole_drivers::services::kinds::systemd::SystemdBus;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_protocol::{FindingKey, FindingKind};

impl GroupRunner {
    /// Iterates over the group's services with their member indexes.
    pub fn agents(&self) -> impl Iterator<Item = (usize, &ServiceAgent)> {
        (0..self.members.len()).filter_map(|at| Some((at, self.agent(at)?)))
    }

    /// Iterates over the group's Compose projects.
    pub fn projects(&self) -> impl Iterator<Item = &ComposeProject> {
        self.agents().filter_map(|(_, agent)| agent.project())
    }

    /// Returns whether the member at this index, or one that starts before it, is a disk.
    pub fn needs_disk(&self, at: usize) -> bool {
        let mut disks = AbsentDependencies::default();
        self.agents()
            .take_while(|(index, _)| *index <= at)
            .for_each(|(_, agent)| disks.add_service(agent));
        disks.anything || !disks.names.is_empty()
    }

    /// Checks that each service could start, or restart if the group runs here.
    pub async fn check_services(&self) -> Vec<CheckResult> {
        let mut results: Vec<CheckResult> = Vec::new();
        for (at, agent) in self.agents() {
            let outcomes =
                check_service(&self.label, &self.members[..at], agent, self.is_held()).await;
            if let Some(project) = agent.project() {
                let usable = outcomes
                    .iter()
                    .all(|(_, outcome)| *outcome == CheckOutcome::Passed);
                let (owner, absent) = (self.owner_of(at, agent), self.absent_dependencies(at));
                let result = project.check_containers(&owner, &absent, usable).await;
                results.push(project_result(FindingKind::Containers, project, result));
                // The preflight check reports an engine that does not answer.
                if let Ok(problem) = project.foreign_containers().await {
                    let (kind, result) =
                        (FindingKind::ForeignContainers, problem.map_or(Ok(()), Err));
                    results.push(project_result(kind, project, result));
                }
            }
            for (kind, outcome) in outcomes {
                let about = self.service_key(kind, agent);
                // Resources that differ only in their arguments share a key, and one must not clear
                // the other's failure.
                match results.iter_mut().find(|earlier| earlier.about == about) {
                    Some(earlier) if earlier.outcome == CheckOutcome::Passed => {
                        earlier.outcome = outcome
                    }
                    Some(_) => {}
                    None => results.push(CheckResult { about, outcome }),
                }
            }
        }
        results.extend(self.check_volumes().await);
        results
    }

    /// Checks that each volume of the Compose projects that run here has a treatment.
    pub async fn check_volumes(&self) -> Vec<CheckResult> {
        let mut results = Vec::new();
        for (at, agent) in self.agents() {
            let Some(project) = agent.project() else {
                continue;
            };
            let result = if self.is_held() {
                project.check_volumes(self.absent_dependencies(at)).await
            } else {
                Some(Ok(()))
            };
            if let Some(result) = result {
                results.push(project_result(FindingKind::Volumes, project, result));
            }
        }
        results
    }

    /// Returns the keys of the findings that the preflight checks of the services can have.
    pub fn service_subjects(&self) -> Vec<FindingKey> {
        let mut keys = Vec::new();
        for (_, agent) in self.agents() {
            keys.push(self.service_key(FindingKind::ServicePreflight, agent));
            keys.push(self.service_key(FindingKind::Certificate, agent));
        }
        keys
    }

    /// Returns the addresses and disks that the member at this index lacks on a standby.
    pub fn absent_dependencies(&self, at: usize) -> AbsentDependencies {
        provided_by(self.members.get(..at).unwrap_or_default())
    }

    /// Returns the mount points of the group's disks, as far as haresources names them.
    pub fn mount_points(&self) -> Vec<PathBuf> {
        let names = provided_by(&self.members).names.into_iter();
        names
            .map(PathBuf::from)
            .filter(|name| name.is_absolute())
            .collect()
    }

    /// Checks that the kernel would accept the group's addresses.
    pub fn check_addresses(&self) -> CheckResult {
        let outcome = match address_problem(&self.specs()) {
            Some(why) => CheckOutcome::Failed(cannot_take_over(&self.label, &why)),
            None => CheckOutcome::Passed,
        };
        CheckResult {
            about: FindingKind::AddressPreflight.of(&self.key),
            outcome,
        }
    }
}

/// Checks everything once, without a daemon. Returns a sentence for each problem.
pub async fn once(configuration: &Configuration) -> Vec<String> {
    let environment = Arc::new(ScriptEnvironment::new(configuration));
    let bus = SystemdBus::default();
    let core = &configuration.core;
    let may_run_here = |group: &&ResourceGroup| {
        core.groups
            .iter()
            .any(|its| its.id == group.id && its.nodes.contains(&core.me))
    };
    let labels = systole_config::labels(&configuration.groups);
    let mut problems = Vec::from_iter(full_disk().map(|why| cannot_take_over("services", &why)));
    for group in configuration.groups.iter().filter(may_run_here) {
        let name = labels.get(&group.key).unwrap_or(&group.key);
        let specs: Vec<_> = group
            .resources
            .iter()
            .filter_map(Resource::address)
            .collect();
        problems.extend(address_problem(&specs).map(|why| cannot_take_over(name, &why)));
        let held = kernel::present(&specs).is_ok_and(|present| !present.is_empty());
        let members = member::of_group(
            group,
            configuration,
            &environment,
            &bus,
            &ExecutorOptions::default(),
            None,
        );
        for (at, member) in members.iter().enumerate() {
            let GroupMember::Agent(agent) = member else {
                continue;
            };
            for (_, outcome) in check_service(name, &members[..at], agent, held).await {
                if let CheckOutcome::Failed(problem) | CheckOutcome::Warning(problem) = outcome {
                    problems.push(problem);
                }
            }
        }
    }
    problems
}

/// Checks a running group once, without a daemon. Returns a sentence for each service that would not
/// start again.
pub async fn before_restart(configuration: &Configuration, group: &ResourceGroup) -> Vec<String> {
    let environment = Arc::new(ScriptEnvironment::new(configuration));
    let bus = SystemdBus::default();
    let options = ExecutorOptions::default();
    let labels = systole_config::labels(&configuration.groups);
    let name = labels.get(&group.key).unwrap_or(&group.key);

    let mut problems = Vec::new();
    for member in member::of_group(group, configuration, &environment, &bus, &options, None) {
        if let GroupMember::Agent(agent) = member
            && let CheckOutcome::Failed(problem) =
                check_start(name, &agent, &provided_by(&[]), true).await
        {
            problems.push(problem);
        }
    }
    problems
}

/// Checks one service. `before` are the members that start first; errors about their absence are
/// ignored unless the group is active here (`held`).
async fn check_service(
    group: &str,
    before: &[GroupMember],
    agent: &ServiceAgent,
    held: bool,
) -> [(FindingKind, CheckOutcome); 2] {
    let missing = provided_by(if held { &[] } else { before });
    [
        (
            FindingKind::ServicePreflight,
            check_start(group, agent, &missing, held).await,
        ),
        (
            FindingKind::Certificate,
            files::preflight(group, agent, &missing, held).await,
        ),
    ]
}

fn project_result(
    kind: FindingKind,
    project: &ComposeProject,
    result: Result<(), ProjectProblem>,
) -> CheckResult {
    let outcome = match result {
        Ok(()) => CheckOutcome::Passed,
        Err(why @ ProjectProblem::ImagesUnknown(..)) => CheckOutcome::Inconclusive(why.to_string()),
        Err(
            why @ (ProjectProblem::VolumesUnknown(..)
            | ProjectProblem::MirroredDatabaseFile(_)
            | ProjectProblem::ForeignContainers { .. }),
        ) => CheckOutcome::Warning(why.to_string()),
        Err(why) => CheckOutcome::Failed(why.to_string()),
    };
    CheckResult {
        about: kind.of(project.directory.display()),
        outcome,
    }
}

fn provided_by(absent: &[GroupMember]) -> AbsentDependencies {
    let mut missing = AbsentDependencies::default();
    for member in absent {
        match member {
            GroupMember::Addresses(specs) => missing
                .names
                .extend(specs.iter().map(|spec| spec.ip.to_string())),
            GroupMember::Agent(agent) => missing.add_service(agent),
            GroupMember::Mail(_) | GroupMember::Broken => {}
        }
    }
    missing
}

async fn check_start(
    group: &str,
    agent: &ServiceAgent,
    missing: &AbsentDependencies,
    held: bool,
) -> CheckOutcome {
    let what = format!("{} of {group}", agent.public_name());
    match agent.preflight(missing).await {
        Ok(()) => CheckOutcome::Passed,
        Err(PreflightError::Inconclusive(why)) => CheckOutcome::Inconclusive(format!(
            "the preflight check of {what} has no result: {why}"
        )),
        Err(why) if held => CheckOutcome::Failed(format!(
            "{what} is running, but would fail to restart: {why}"
        )),
        Err(why) => CheckOutcome::Failed(cannot_take_over(&what, &why)),
    }
}

/// Returns why the kernel would refuse one of the IPv6 addresses. A missing interface or carrier is
/// not checked here, because it already marks the node as unable to run the group.
pub(super) fn address_problem(specs: &[AddressSpec]) -> Option<Ipv6Unavailable> {
    specs
        .iter()
        .filter(|spec| spec.ip.is_ipv6())
        .find_map(|spec| {
            let ip = spec.ip;
            let snapshot = kernel::recent().ok()?;
            let name = &snapshot.interface(snapshot.locate(spec).ok()?.index)?.name;
            match std::fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6")) {
                Ok(value) if value.trim() != "0" => Some(Ipv6Unavailable::Disabled {
                    ip,
                    interface: name.clone(),
                }),
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    Some(Ipv6Unavailable::Unsupported {
                        ip,
                        interface: name.clone(),
                    })
                }
                _ => None,
            }
        })
}

/// Returns the message that reports a failed preflight check.
pub fn cannot_take_over(what: &str, why: &dyn std::fmt::Display) -> String {
    format!("{what} would fail to start on this node in a failover: {why}")
}
