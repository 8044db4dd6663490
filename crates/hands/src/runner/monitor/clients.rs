//! Finds out whether clients would miss a service, and whether they do.

use crate::runner::GroupRunner;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use systole_drivers::probe::profile::learn_profile;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::ports::EPHEMERAL;
use systole_host::machine::listening;
use systole_host::machine::processes::{ProcessStat, system_units};
use systole_io::process::proc_file;
use systole_supervisor::groups::Clients;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The time that a service gets to open its sockets. Later looks find those of a slower one.
const FIRST_PAUSE: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// Units that ask within this time share one search, which reads every process of the machine.
const GATHER_TIME: Duration = Duration::from_millis(500);
/// The containers of these programs listen outside their unit.
const CONTAINER_CLIENTS: [&str; 5] = ["docker", "docker-compose", "podman", "conmon", "nerdctl"];

/// Tells the supervisor whether the service listens for clients, for as long as that asks.
pub(super) async fn watch(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> Infallible {
    let is_observable = agent.project().is_some() || agent.unit().is_some();
    let mut pause = FIRST_PAUSE;
    while is_observable && runner.asks_for_clients(at) {
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        runner.record_clients(at, observe(agent).await);
    }
    std::future::pending().await
}

/// Returns whether a web server of the group answers a client's request with a server error.
pub async fn site_has_errors(runner: &GroupRunner) -> bool {
    let profile = learn_profile(&runner.services(), true).await;
    let mut answers = profile.services.iter().flat_map(|service| &service.answers);
    answers.any(|answer| answer.is_server_error())
}

async fn observe(agent: &ServiceAgent) -> Clients {
    if let Some(project) = agent.project() {
        return project.clients();
    }
    let Some(unit) = agent.unit().map(str::to_owned) else {
        return Clients::Unknown;
    };

    let (reply, mut answer) = oneshot::channel();
    questions().push(UnitQuestion { unit, reply });
    if let Ok(answered) = timeout(GATHER_TIME, &mut answer).await {
        return answered.unwrap_or(Clients::Unknown);
    }
    let gathered = std::mem::take(&mut *questions());
    if !gathered.is_empty() {
        tokio::task::spawn_blocking(move || answer_all(gathered));
    }
    answer.await.unwrap_or(Clients::Unknown)
}

/// Whether a unit listens for clients.
struct UnitQuestion {
    unit: String,
    reply: oneshot::Sender<Clients>,
}

/// Returns the questions that await the next search of this machine's processes.
fn questions() -> MutexGuard<'static, Vec<UnitQuestion>> {
    static QUESTIONS: Mutex<Vec<UnitQuestion>> = Mutex::new(Vec::new());
    QUESTIONS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn answer_all(questions: Vec<UnitQuestion>) {
    let sockets = listening_sockets();
    let processes = processes_by_unit();
    for UnitQuestion { unit, reply } in questions {
        let clients = match (&sockets, processes.get(&unit)) {
            (Ok(sockets), Some(pids)) => of_processes(pids, sockets).unwrap_or(Clients::Unknown),
            (Err(_), _) | (_, None) => Clients::Unknown,
        };
        // The service's monitor may have ended.
        let _ = reply.send(clients);
    }
}

fn listening_sockets() -> io::Result<Vec<String>> {
    let udp = listening::udp_listeners().filter(|(at, _)| at.port() < EPHEMERAL);
    let mut inodes = listening::unix_listeners()?;
    inodes.extend(listening::listeners().chain(udp).map(|(_, inode)| inode));
    Ok(inodes
        .iter()
        .map(|inode| format!("socket:[{inode}]"))
        .collect())
}

fn processes_by_unit() -> BTreeMap<String, BTreeSet<i32>> {
    let mut processes = BTreeMap::<String, BTreeSet<i32>>::new();
    for ProcessStat { pid, .. } in ProcessStat::all() {
        // Any process may have exited meanwhile.
        let Ok(cgroup) = proc_file::read(pid, "cgroup") else {
            continue;
        };
        for unit in system_units(&cgroup) {
            processes.entry(unit.to_owned()).or_default().insert(pid);
        }
    }
    processes
}

fn of_processes(pids: &BTreeSet<i32>, sockets: &[String]) -> io::Result<Clients> {
    let own_network = std::fs::read_link("/proc/thread-self/ns/net")?;
    for &pid in pids {
        let name = proc_file::read(pid, "comm")?;
        let network = std::fs::read_link(format!("/proc/{pid}/ns/net"))?;
        let may_listen_elsewhere =
            network != own_network || CONTAINER_CLIENTS.contains(&name.trim());
        if may_listen_elsewhere || listening::has(pid, sockets) {
            return Ok(Clients::Some);
        }
    }
    Ok(Clients::None)
}
