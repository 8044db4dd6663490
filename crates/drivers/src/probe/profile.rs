//! Records how the services of a group answer on its active node. The record is sent to peers, and
//! holds no secret.

use super::files::ServerFiles;
use super::health_check::run_check;
use crate::services::agent::ServiceAgent;
use crate::services::agent::preflight::AbsentDependencies;
use crate::services::group::GroupServices;
use crate::services::ports::ListeningSockets;
use crate::services::web::backends;
use crate::services::web::backends::LocalBackend;
use crate::services::web::discovery::WebServer;
use crate::services::web::observation::{Observation, OtherSites, ServiceProfile, SiteId};
use crate::services::web::request::{Answer, ClientRequest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tokio::task::JoinSet;

/// The behaviour of a group on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupProfile {
    pub services: Vec<ServiceProfile>,
}

impl GroupProfile {
    /// Returns whether the group has a web server or a `check=`. Otherwise there is nothing to
    /// learn.
    pub fn applies_to(group: &GroupServices<'_>) -> bool {
        group
            .agents()
            .any(|(_, agent)| agent.web.is_some() || group.configured_check(agent).is_some())
    }

    /// Returns a number that changes when a web server of the group is reloaded or restarted.
    pub async fn generation(group: &GroupServices<'_>) -> u64 {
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
    pub async fn learn(group: &GroupServices<'_>, afresh: bool) -> GroupProfile {
        let sockets = ListeningSockets::of_group(group).await;
        let open = group
            .agents()
            .flat_map(|(_, agent)| sockets.of_service(&agent.resource).0);
        let open: BTreeSet<_> = open.map(|at| at.port()).collect();

        let mut services = Vec::new();
        for (index, agent) in group.agents() {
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
                service.learn_answers(group, agent, server, afresh).await;
            }
            // Another service of the group may have taken over a port.
            service.closed_ports.retain(|port| !open.contains(port));
            services.push(service);
        }
        GroupProfile { services }
    }

    /// Returns the sites that answer with a status below 500.
    pub fn good_sites(&self) -> impl Iterator<Item = SiteId> {
        let answers = self.services.iter().flat_map(|service| &service.answers);
        answers
            .filter(|seen| matches!(seen.answer, Answer::Status(..500)))
            .map(Observation::site)
    }

    /// Returns the request to the first site of each port, unless it has failed.
    pub fn spot_checks(&self) -> Vec<ClientRequest> {
        let mut ports = BTreeSet::new();
        let answers = self.services.iter().flat_map(|service| &service.answers);
        answers
            .filter(|seen| ports.insert(seen.request.at.port()))
            .filter(|seen| matches!(seen.answer, Answer::Status(..500)))
            .map(|seen| seen.request.clone())
            .collect()
    }

    /// Pairs each service with its local agent. Services that this node's configuration lacks are
    /// left out.
    pub fn with_agents<'a>(
        &'a self,
        group: &GroupServices<'a>,
    ) -> Vec<(&'a ServiceProfile, &'a ServiceAgent)> {
        let pairs = self
            .services
            .iter()
            .filter_map(|service| Some((service, group.agent(service.index)?)));
        pairs
            .filter(|(service, agent)| agent.public_name() == service.name)
            .collect()
    }
}

impl ServiceProfile {
    async fn learn_answers(
        &mut self,
        group: &GroupServices<'_>,
        agent: &ServiceAgent,
        server: &WebServer,
        afresh: bool,
    ) {
        let ports = server.discover(group, self.index, afresh).await;
        self.closed_ports.clone_from(&ports.closed);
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
                running.spawn(Observation::of(request.clone(), limit));
            } else {
                running.spawn(Observation::detecting_tls(request.clone(), limit));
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
                self.loopback_answers.push(observation.clone());
            }
            if for_clients.iter().any(|request| request.at == at) {
                self.answers.push(observation);
            }
        }

        let recent = server
            .other_sites
            .lock()
            .clone()
            .filter(|sites| !afresh && sites.can_be_reused(&ports));
        let sites = match recent {
            Some(sites) => sites,
            None => OtherSites::request(&self.answers, &ports, limit).await,
        };
        self.answers.extend_from_slice(&sites.answers);
        *server.other_sites.lock() = Some(sites);
    }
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
