//! The preflight check, for the daemon and `systole check`: verifies that this node could start each service and add
//! each address, and that it has disk space.

use super::ExecutorOptions;
use super::error::Ipv6Unavailable;
use super::member::{self, GroupMember};
use super::runner::GroupRunner;
use super::standby::StandbyFindings;
pub use super::standby::cannot_take_over;
use crate::agent::ServiceAgent;
use crate::agent::environment::ScriptEnvironment;
use crate::agent::preflight::AbsentDependencies;
use crate::agent::systemd::SystemdBus;
use crate::network::kernel;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use systole_config::{AddressSpec, Configuration, Resource, ResourceGroup};
use systole_host::timer::FixedTimer;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::standby::StandbyFault;
use tokio::time::sleep;

/// The delay before the first check, to avoid adding load during boot.
const FIRST: FixedTimer = FixedTimer::new("preflight-first", Duration::from_secs(20));
const PERIOD: FixedTimer = FixedTimer::new("preflight-period", Duration::from_secs(60));
/// A failed check is repeated sooner, to confirm the fault or to show its repair.
const AGAIN: FixedTimer = FixedTimer::new("preflight-retry", Duration::from_secs(15));
/// The pause between the preflight checks of two services, to spread the load.
const APART: Duration = Duration::from_millis(200);
/// The directories that are checked for free space, because a starting service writes its pid file, log and state
/// there.
const DIRECTORIES: [&str; 4] = ["/run", "/tmp", "/var/log", "/var/lib"];
/// A file system with fewer free bytes is full.
const FREE_MIN: u64 = 256 * 1024;

impl GroupRunner {
    /// Returns the problems that this node has found when checking its own readiness to take over.
    pub fn standby(&self) -> &StandbyFindings {
        &self.shared.standby
    }

    /// Records the result of a preflight or standby check of this group.
    pub fn record_standby(&self, fault: StandbyFault, about: FindingKey, problem: Option<String>) -> SafeguardHealth {
        self.standby().record(fault, about, Some(&self.key), problem)
    }

    /// Iterates over the group's services with their member indexes.
    pub fn agents(&self) -> impl Iterator<Item = (usize, &ServiceAgent)> {
        (0..self.members.len()).filter_map(|at| Some((at, self.agent(at)?)))
    }
}

/// Checks the services for as long as the daemon runs.
pub(super) async fn repeat(runners: Vec<Arc<GroupRunner>>) {
    sleep(FIRST.get()).await;
    loop {
        let mut all_passed = true;
        for runner in &runners {
            for (at, agent) in runner.agents() {
                let problem = service_problem(&runner.label, &runner.members[..at], agent, runner.is_held()).await;
                let about = FindingKind::ServicePreflight.of(format!("{} of {}", agent.public_name(), runner.key));
                all_passed &=
                    runner.record_standby(StandbyFault::CannotStart, about, problem) == SafeguardHealth::Healthy;
                sleep(APART).await;
            }
        }
        sleep(if all_passed { PERIOD.get() } else { AGAIN.get() }).await;
    }
}

/// Checks everything once, without a daemon. Returns a sentence for each problem.
pub async fn once(configuration: &Configuration) -> Vec<String> {
    let environment = Arc::new(ScriptEnvironment::new(configuration));
    let bus = SystemdBus::default();
    let core = &configuration.core;
    let may_run_here =
        |group: &&ResourceGroup| core.groups.iter().any(|its| its.id == group.id && its.nodes.contains(&core.me));
    let labels = systole_config::labels(&configuration.groups);
    let mut problems = Vec::from_iter(full_disk().map(|why| cannot_take_over("services", &why)));
    for group in configuration.groups.iter().filter(may_run_here) {
        let name = labels.get(&group.key).unwrap_or(&group.key);
        let specs: Vec<_> = group.resources.iter().filter_map(Resource::address).collect();
        problems.extend(address_problem(&specs).map(|why| cannot_take_over(name, &why)));
        let held = kernel::present(&specs).is_ok_and(|present| !present.is_empty());
        let members = member::of_group(group, configuration, &environment, &bus, &ExecutorOptions::default(), None);
        for (at, member) in members.iter().enumerate() {
            if let GroupMember::Agent(agent) = member {
                problems.extend(service_problem(name, &members[..at], agent, held).await);
            }
        }
    }
    problems
}

/// Checks one service. `before` are the members that start first; errors about their absence are ignored unless the
/// group is active here (`held`).
async fn service_problem(group: &str, before: &[GroupMember], agent: &ServiceAgent, held: bool) -> Option<String> {
    let mut missing = AbsentDependencies::default();
    let absent = if held { &[] } else { before };
    for member in absent {
        match member {
            GroupMember::Addresses { specs, .. } => missing.names.extend(specs.iter().map(|spec| spec.ip.to_string())),
            member => missing.add(&member.name()),
        }
    }
    let what = format!("{} of {group}", agent.public_name());
    let why = agent.preflight(&missing).await.err()?;
    Some(if held {
        format!("{what} is running, but would fail to restart: {why}")
    } else {
        cannot_take_over(&what, &why)
    })
}

/// Returns why the kernel would refuse one of the IPv6 addresses. A missing interface or carrier is not checked here,
/// because it already marks the node as unable to run the group.
pub fn address_problem(specs: &[AddressSpec]) -> Option<Ipv6Unavailable> {
    specs.iter().filter(|spec| spec.ip.is_ipv6()).find_map(|spec| {
        let ip = spec.ip;
        let snapshot = kernel::recent().ok()?;
        let name = &snapshot.interface(snapshot.place(spec).ok()?.index)?.name;
        match std::fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6")) {
            Ok(value) if value.trim() != "0" => Some(Ipv6Unavailable::Disabled { ip, interface: name.clone() }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Some(Ipv6Unavailable::Unsupported { ip, interface: name.clone() })
            }
            _ => None,
        }
    })
}

/// Names a directory in which a service could not write. Blocks if a disk hangs.
pub fn full_disk() -> Option<String> {
    DIRECTORIES.into_iter().find_map(|directory| {
        let space = rustix::fs::statvfs(directory).ok()?;
        // A read-only image has no free blocks, and a file system without a limit reports no total.
        if space.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY) {
            None
        } else if space.f_blocks > 0 && space.f_bavail.saturating_mul(space.f_frsize) < FREE_MIN {
            Some(format!("{directory} is full; free some space (see: df {directory})"))
        } else {
            (space.f_files > 0 && space.f_ffree == 0)
                .then(|| format!("{directory} has no free inode; delete unneeded files (see: df -i {directory})"))
        }
    })
}
