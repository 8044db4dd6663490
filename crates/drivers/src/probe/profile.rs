//! Records how the services of a group answer on its active node. The record is sent to peers, and
//! holds no secret.

use super::files::ServerFiles;
use super::health_check::run_check;
use crate::services::agent::ServiceAgent;
use crate::services::agent::preflight::AbsentDependencies;
use crate::services::group::GroupServices;
use crate::services::ports::ListeningSockets;
use crate::services::web::backends;
use crate::services::web::discovery::WebServer;
use crate::services::web::observation::{OtherSites, observe, observe_detecting_tls};
use std::collections::BTreeSet;
use systole_protocol::web::{Answer, GroupProfile, LocalBackend, ServiceProfile};
use tokio::task::JoinSet;

/// Returns whether the group has a web server or a `check=`. Otherwise there is nothing to
/// learn.
pub fn has_profile(group: &GroupServices<'_>) -> bool {
    group
        .agents()
        .any(|(_, agent)| agent.web.is_some() || group.configured_check(agent).is_some())
}

/// Returns a number that changes when a web server of the group is reloaded or restarted.
pub async fn reload_count(group: &GroupServices<'_>) -> u64 {
    let mut sum = 0;
    for (index, agent) in group.agents() {
        if let Some(server) = &agent.web {
            sum += server.discover(group, index, false).await.generation;
        }
    }
    sum
}

/// Makes the requests to a group that runs on this node. With `afresh`, no earlier result is
/// reused.
pub async fn learn_profile(group: &GroupServices<'_>, afresh: bool) -> GroupProfile {
    let sockets = ListeningSockets::of_group(group).await;
    let open = group
        .agents()
        .flat_map(|(_, agent)| sockets.of_service(&agent.resource).0);
    let open: BTreeSet<_> = open.map(|at| at.port()).collect();

    let mut services = Vec::new();
    for (index, agent) in group.agents() {
        agent.await_warm_up().await;
        // The preflight check reports files that cannot be read in time.
        let files = ServerFiles::of(agent, &AbsentDependencies::default())
            .await
            .ok()
            .flatten();
        let mut service = ServiceProfile {
            index,
            name: agent.public_name().to_owned(),
            port_count: sockets.port_count(&agent.resource),
            passes_check: passes_check(group, index, agent, afresh).await,
            backends: files
                .as_ref()
                .map(|files| unmanaged_backends(group, files, &open))
                .unwrap_or_default(),
            files: files.map(|files| files.digests),
            ..ServiceProfile::default()
        };
        if let Some(server) = &agent.web {
            learn_answers(&mut service, group, agent, server, afresh).await;
        }
        // Another service of the group may have taken over a port.
        service.closed_ports.retain(|port| !open.contains(port));
        services.push(service);
    }
    GroupProfile { services }
}

/// Pairs each service with its local agent. Services that this node's configuration lacks are
/// left out.
pub fn with_agents<'a>(
    profile: &'a GroupProfile,
    group: &GroupServices<'a>,
) -> Vec<(&'a ServiceProfile, &'a ServiceAgent)> {
    let pairs = profile
        .services
        .iter()
        .filter_map(|service| Some((service, group.agent(service.index)?)));
    pairs
        .filter(|(service, agent)| agent.public_name() == service.name)
        .collect()
}

async fn learn_answers(
    service: &mut ServiceProfile,
    group: &GroupServices<'_>,
    agent: &ServiceAgent,
    server: &WebServer,
    afresh: bool,
) {
    let ports = server.discover(group, service.index, afresh).await;
    service.closed_ports.clone_from(&ports.closed);
    if !agent.takes_requests() {
        return;
    }

    let addresses = &group.addresses;
    let limit = agent.check_timing().deadline;
    let for_clients = ports.requests(addresses, true);
    let on_loopback = if agent.is_warm() {
        ports.requests(addresses, false)
    } else {
        Vec::new()
    };
    let mut running = JoinSet::new();
    for request in for_clients.iter().chain(
        on_loopback
            .iter()
            .filter(|request| !for_clients.contains(request)),
    ) {
        if ports
            .http
            .get(&request.at.port())
            .is_some_and(|port| port.is_tried)
        {
            running.spawn(observe(request.clone(), limit));
        } else {
            running.spawn(observe_detecting_tls(request.clone(), limit));
        }
    }

    let mut observations = running.join_all().await;
    observations
        .retain(|observation| !matches!(observation.answer, Answer::Refused | Answer::Unsent));
    observations.sort_by_key(|observation| observation.request.at);
    for observation in observations {
        let at = observation.request.at;
        if observation.answer != Answer::Silent {
            server.record_transport(&observation.request);
        }
        if agent.is_warm() && at.ip().is_loopback() {
            service.loopback_answers.push(observation.clone());
        }
        if for_clients.iter().any(|request| request.at == at) {
            service.answers.push(observation);
        }
    }

    let recent = server
        .other_sites
        .lock()
        .clone()
        .filter(|sites| !afresh && sites.can_be_reused(&ports));
    let sites = match recent {
        Some(sites) => sites,
        None => OtherSites::request(&service.answers, &ports, limit).await,
    };
    service.answers.extend_from_slice(&sites.answers);
    *server.other_sites.lock() = Some(sites);
}

/// Returns the backends that must already run on a node that takes the group. `group_ports` belong
/// to its own services.
fn unmanaged_backends(
    group: &GroupServices<'_>,
    files: &ServerFiles,
    group_ports: &BTreeSet<u16>,
) -> BTreeSet<LocalBackend> {
    // Any other service of the group may start a backend, for example in a container.
    if group
        .agents()
        .any(|(_, agent)| agent.web.is_none() && agent.replica.is_none() && !agent.is_warm())
    {
        return BTreeSet::new();
    }

    // A standby is held only to what is known to listen here.
    let mut found = backends::listening_here(&files.backends).unwrap_or_default();
    found.retain(
        |backend| !matches!(backend, LocalBackend::Port(port) if group_ports.contains(port)),
    );
    found
}

async fn passes_check(
    group: &GroupServices<'_>,
    index: usize,
    agent: &ServiceAgent,
    afresh: bool,
) -> bool {
    let Some(check) = group
        .configured_check(agent)
        .filter(|_| agent.is_monitored())
    else {
        return false;
    };
    if !afresh {
        return group.history.lock().passed_check.contains(&index);
    }
    run_check(
        &check,
        agent.check_timing().deadline,
        &group.process_lock(agent),
    )
    .await
    .is_none()
}
