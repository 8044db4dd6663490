//! The quick checks of a standby: no service of the group runs here, its addresses could be added, and the disks have
//! space. See executor/preflight.rs for the slower check of each service.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::agent::process::ProcessLock;
use systole_drivers::agent::{AgentStatus, ServiceAgent};
use systole_drivers::executor::{GroupRunner, preflight};
use systole_drivers::task::{Locked, Task};
use systole_host::machine::listening;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::GroupId;
use systole_types::readiness::standby::{StandbyEvidence, StandbyFault};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// The most groups that are checked in one round, to limit the load from scripts.
const GROUPS: usize = 8;

/// The schedule of the standby checks.
pub struct StandbyChecks {
    /// The time between two checks of a group that was ready.
    period: Duration,
    checked: BTreeMap<GroupId, Instant>,
    /// The disk space check. It has its own task, so that a hung disk blocks nothing else.
    disks: Option<Task>,
}

impl StandbyChecks {
    /// Creates a schedule in which every group is due.
    pub fn new(period: Duration) -> StandbyChecks {
        StandbyChecks { period, checked: BTreeMap::new(), disks: None }
    }

    /// Starts the standby checks that are due. The flag with each group says whether this node is its standby. Returns
    /// the results so far and the time of the oldest check, or `None` if this node is no group's standby.
    pub fn round(
        &mut self,
        groups: &[(Arc<GroupRunner>, bool)],
        ports_of: impl Fn(&GroupRunner) -> Vec<SocketAddr>,
    ) -> Option<(Locked<StandbyEvidence>, Instant)> {
        let mut due = Vec::new();
        for (runner, is_standby) in groups {
            if *is_standby && !runner.is_held() {
                // Respect a long `monitor=` interval on the standby too: the service's `status` action may be
                // expensive.
                let period =
                    runner.agents().filter_map(|(_, agent)| agent.configured_period()).fold(self.period, Duration::max);
                let is_fresh = self.checked.get(&runner.id).is_some_and(|at| at.elapsed() < period);
                let is_busy = runner.memory().standby_check.as_ref().is_some_and(Task::is_running);
                if !is_busy && (!is_fresh || is_suspect(runner)) {
                    due.push(runner);
                }
            } else if self.checked.remove(&runner.id).is_some() {
                runner.memory().standby_check = None;
                subjects(runner).for_each(|(fault, about)| _ = runner.record_standby(fault, about, None));
            }
        }
        due.sort_by_key(|runner| self.checked.get(&runner.id));
        for runner in due.into_iter().take(GROUPS) {
            self.checked.insert(runner.id, Instant::now());
            runner.memory().standby_check = Some(Task::spawn(check(Arc::clone(runner), ports_of(runner))));
        }
        let (any, _) = groups.first()?;
        if !self.disks.as_ref().is_some_and(Task::is_running) {
            self.disks = Some(Task::spawn(check_disks(Arc::clone(any), !self.checked.is_empty())));
        }
        Some((any.standby().evidence.clone(), *self.checked.values().min()?))
    }
}

fn about_addresses(runner: &GroupRunner) -> FindingKey {
    FindingKind::AddressPreflight.of(&runner.key)
}

fn about_stray(runner: &GroupRunner) -> FindingKey {
    FindingKind::StrayService.of(&runner.key)
}

fn subjects(runner: &GroupRunner) -> impl Iterator<Item = (StandbyFault, FindingKey)> {
    [(StandbyFault::CannotStart, about_addresses(runner)), (StandbyFault::Stray, about_stray(runner))].into_iter()
}

fn is_suspect(runner: &GroupRunner) -> bool {
    subjects(runner).any(|(fault, about)| runner.standby().evidence.lock().suspects(fault, &about.identifier()))
}

async fn check_disks(runner: Arc<GroupRunner>, is_standby: bool) {
    let problem = if is_standby { spawn_blocking(preflight::full_disk).await.unwrap_or_default() } else { None };
    let text = problem.map(|why| preflight::cannot_take_over("services", &why));
    runner.standby().record(StandbyFault::CannotStart, FindingKind::DiskSpace.into(), None, text);
}

/// Checks one group's addresses, stray services and ports. Any job for the group cancels this.
async fn check(runner: Arc<GroupRunner>, ports: Vec<SocketAddr>) {
    let problem =
        preflight::address_problem(&runner.specs()).map(|why| preflight::cannot_take_over(&runner.label, &why));
    runner.record_standby(StandbyFault::CannotStart, about_addresses(&runner), problem);
    let mut stray = None;
    for (at, agent) in runner.agents().filter(|(_, agent)| can_stray(agent)) {
        let is_for_other_group = || runner.other_user(at).is_some() || runner.runs_for_other_group(at);
        // Bypass the group's lock, so that a failover never waits for this check.
        if !is_for_other_group()
            && matches!(agent.status(&ProcessLock::default()).await, AgentStatus::Running | AgentStatus::Degraded(_))
            && !is_for_other_group()
        {
            let name = agent.public_name();
            let label = &runner.label;
            let fix = agent
                .unit()
                .map_or_else(|| "stop it".to_owned(), |unit| format!("stop it with: systemctl stop {unit}"));
            stray = Some(format!("{name} runs here, although this node is the standby of {label}; {fix}"));
            break;
        }
    }
    if stray.is_none() && has_nothing_here(&runner) {
        let port = spawn_blocking(move || occupied_port(&ports)).await.unwrap_or_default();
        let why = port.map(|port| format!("another program listens on port {port} (ss -tlnp shows it)"));
        stray = why.map(|why| preflight::cannot_take_over(&runner.label, &why));
    }
    runner.record_standby(StandbyFault::Stray, about_stray(&runner), stray);
}

/// Whether the group has services, and none of them may run on this standby.
fn has_nothing_here(runner: &GroupRunner) -> bool {
    runner.agents().next().is_some()
        && runner
            .agents()
            .all(|(at, agent)| can_stray(agent) && runner.other_user(at).is_none() && !runner.runs_for_other_group(at))
}

/// Finds a port with a wildcard listener, which would receive the group's clients and keep its service from starting.
fn occupied_port(ports: &[SocketAddr]) -> Option<u16> {
    let occupies = |listener: &SocketAddr| {
        let meets = |at: &SocketAddr| at.port() == listener.port() && (listener.is_ipv6() || at.is_ipv4());
        listener.ip().is_unspecified() && ports.iter().any(meets)
    };
    listening::listeners().map(|(at, _)| at).find(occupies).map(|at| at.port())
}

/// Whether it is a fault if the service reports running on a standby. Warm services and replicas are meant to run
/// there, and a script that has never reported "stopped" may always report "running".
fn can_stray(agent: &ServiceAgent) -> bool {
    !agent.is_warm() && agent.replica.is_none() && agent.is_monitored() && agent.was_seen_stopped()
}
