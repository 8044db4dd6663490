//! Finds out whether clients would miss a service, and whether they do.

use crate::runner::GroupRunner;
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use systole_drivers::probe::profile::learn_profile;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::ports::EPHEMERAL;
use systole_host::machine::listening;
use systole_host::machine::processes::{ProcessStat, system_units};
use systole_supervisor::groups::Clients;
use tokio::time::sleep;

/// The time that a service gets to open its sockets. Later looks find those of a slower one.
const FIRST_PAUSE: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(300);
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
    match tokio::task::spawn_blocking(move || of_unit(&unit)).await {
        Ok(Ok(clients)) => clients,
        Ok(Err(_)) | Err(_) => Clients::Unknown,
    }
}

fn of_unit(unit: &str) -> io::Result<Clients> {
    let udp = listening::udp_listeners().filter(|(at, _)| at.port() < EPHEMERAL);
    let mut inodes = listening::unix_listeners()?;
    inodes.extend(listening::listeners().chain(udp).map(|(_, inode)| inode));
    let sockets: Vec<_> = inodes
        .iter()
        .map(|inode| format!("socket:[{inode}]"))
        .collect();
    let own_network = std::fs::read_link("/proc/thread-self/ns/net")?;

    let mut clients = Clients::Unknown;
    for ProcessStat { pid, .. } in ProcessStat::all() {
        // Any process may have exited meanwhile.
        let Ok(cgroup) = std::fs::read_to_string(format!("/proc/{pid}/cgroup")) else {
            continue;
        };
        if !system_units(&cgroup).contains(&unit) {
            continue;
        }

        let name = std::fs::read_to_string(format!("/proc/{pid}/comm"))?;
        let network = std::fs::read_link(format!("/proc/{pid}/ns/net"))?;
        let may_listen_elsewhere =
            network != own_network || CONTAINER_CLIENTS.contains(&name.trim());
        if may_listen_elsewhere || listening::has(pid, &sockets) {
            return Ok(Clients::Some);
        }
        clients = Clients::None;
    }
    Ok(clients)
}
