//! Records how the services of a group answer on its active node. The record is sent to peers, and
//! holds no secret.

use super::backends::{self, LocalBackend};
use super::discovery::{ServerPorts, WebServer};
use super::files::{CertificateFault, FileDigests, ServerFiles};
use super::request::{Answer, ClientRequest, Response};
use crate::agent::ServiceAgent;
use crate::agent::preflight::AbsentDependencies;
use crate::executor::GroupRunner;
use crate::monitor::ports::ListeningSockets;
use crate::monitor::run_check;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The behaviour of a group on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupProfile {
    pub services: Vec<ServiceProfile>,
}

/// The behaviour of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceProfile {
    /// The service's position in its group, and its name without arguments.
    pub index: usize,
    pub name: String,
    /// The number of TCP ports on which it listens.
    pub port_count: usize,
    /// Whether it has a `check=` that passes.
    pub passes_check: bool,
    pub closed_ports: BTreeSet<u16>,
    pub answers: Vec<Observation>,
    /// The answers of a warm service on loopback. A standby can ask only there, and the address may
    /// affect the answer.
    pub loopback_answers: Vec<Observation>,
    pub files: Option<FileDigests>,
    /// The local backends that listen, and that a start of the group would not start.
    pub backends: BTreeSet<LocalBackend>,
}

/// A request and its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub request: ClientRequest,
    pub answer: Answer,
    pub certificate: Option<ServedCertificate>,
}

/// Identifies a site on any node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SiteId {
    port: u16,
    host: Option<String>,
}

/// The properties by which a client judges the certificate of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedCertificate {
    pub fault: Option<CertificateFault>,
    pub covers_host: bool,
    pub is_self_signed: bool,
}

impl Observation {
    /// Makes the request.
    pub async fn of(request: ClientRequest, limit: Duration) -> Observation {
        let Response {
            answer,
            certificate,
        } = request.send(limit).await;
        let certificate = certificate.map(|certificate| ServedCertificate {
            fault: CertificateFault::of(&certificate),
            covers_host: request.host().is_some_and(|host| certificate.covers(host)),
            is_self_signed: certificate.is_self_signed,
        });
        Observation {
            request,
            answer,
            certificate,
        }
    }

    /// Makes the request, and repeats it with or without TLS if the answer suggests the other.
    pub(super) async fn detecting_tls(request: ClientRequest, limit: Duration) -> Observation {
        let first = Observation::of(request.clone(), limit).await;
        if !first.suggests_other_transport() {
            return first;
        }

        let mut other = request;
        other.transport.tls = !other.transport.tls;
        let second = Observation::of(other, limit).await;
        let is_better = second.certificate.is_some()
            || matches!(second.answer, Answer::Status(code) if code != 400);
        if is_better { second } else { first }
    }

    /// Returns the site that was requested.
    pub fn site(&self) -> SiteId {
        SiteId {
            port: self.request.at.port(),
            host: self.request.host.clone(),
        }
    }

    /// Returns whether the status is 5xx.
    pub fn is_server_error(&self) -> bool {
        matches!(self.answer, Answer::Status(500..))
    }

    /// Describes why a client would count the request as failed, if it would.
    pub fn failure(&self) -> Option<String> {
        match (self.answer, self.certificate.and_then(|seen| seen.fault)) {
            (_, Some(fault)) => Some(format!("its certificate {fault}")),
            (Answer::Status(..500), None) => None,
            (answer, None) => Some(format!("port {} {answer}", self.request.at.port())),
        }
    }

    fn suggests_other_transport(&self) -> bool {
        self.certificate.is_none()
            && matches!(
                self.answer,
                Answer::Status(400) | Answer::NotHttp | Answer::HandshakeFailed
            )
    }
}

impl GroupProfile {
    /// Returns whether the group has a web server or a `check=`. Otherwise there is nothing to
    /// learn.
    pub fn applies_to(runner: &GroupRunner) -> bool {
        runner
            .agents()
            .any(|(_, agent)| agent.web.is_some() || runner.configured_check(agent).is_some())
    }

    /// Returns a number that changes when a web server of the group is reloaded or restarted.
    pub async fn generation(runner: &GroupRunner) -> u64 {
        let mut sum = 0;
        for (index, agent) in runner.agents() {
            if let Some(server) = &agent.web {
                sum += server.discover(runner, index, false).await.generation;
            }
        }
        sum
    }

    /// Makes the requests to a group that runs on this node. With `afresh`, no earlier result is
    /// reused.
    pub async fn learn(runner: &GroupRunner, afresh: bool) -> GroupProfile {
        let sockets = ListeningSockets::of_group(runner).await;
        let open = runner
            .agents()
            .flat_map(|(_, agent)| sockets.of_service(&agent.resource).0);
        let open: BTreeSet<_> = open.map(|at| at.port()).collect();

        let mut services = Vec::new();
        for (index, agent) in runner.agents() {
            // The preflight check reports files that cannot be read in time.
            let files = ServerFiles::of(agent, &AbsentDependencies::default())
                .await
                .ok()
                .flatten();
            let mut service = ServiceProfile {
                index,
                name: agent.public_name().to_owned(),
                port_count: sockets.port_count(&agent.resource),
                passes_check: passes_check(runner, index, agent, afresh).await,
                backends: files
                    .as_ref()
                    .map(|files| unmanaged_backends(runner, files, &open))
                    .unwrap_or_default(),
                files: files.map(|files| files.digests),
                ..ServiceProfile::default()
            };
            if let Some(server) = &agent.web {
                service.learn_answers(runner, agent, server, afresh).await;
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
        runner: &'a GroupRunner,
    ) -> Vec<(&'a ServiceProfile, &'a ServiceAgent)> {
        let pairs = self
            .services
            .iter()
            .filter_map(|service| Some((service, runner.agent(service.index)?)));
        pairs
            .filter(|(service, agent)| agent.public_name() == service.name)
            .collect()
    }
}

impl ServiceProfile {
    async fn learn_answers(
        &mut self,
        runner: &GroupRunner,
        agent: &ServiceAgent,
        server: &WebServer,
        afresh: bool,
    ) {
        let ports = server.discover(runner, self.index, afresh).await;
        self.closed_ports.clone_from(&ports.closed);
        if !agent.takes_requests() {
            return;
        }

        let addresses = runner.addresses();
        let limit = agent.check_timing().deadline;
        let for_clients = ports.requests(&addresses, true);
        let on_loopback = if agent.is_warm() {
            ports.requests(&addresses, false)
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

/// The answers for each port's further host names. They are kept for a while, because a busy server
/// seems to reload all the time, and requesting every site each time would add to its load.
#[derive(Debug, Clone)]
pub(super) struct OtherSites {
    answers: Vec<Observation>,
    at: Instant,
}

impl OtherSites {
    const LIFETIME: Duration = Duration::from_secs(50);

    /// Repeats each port's request for its other host names, one at a time.
    async fn request(
        first_answers: &[Observation],
        ports: &ServerPorts,
        limit: Duration,
    ) -> OtherSites {
        let mut sites = OtherSites {
            answers: Vec::new(),
            at: Instant::now(),
        };
        for first in first_answers {
            let Some(port) = ports.http.get(&first.request.at.port()) else {
                continue;
            };
            for host in &port.other_hosts {
                let request = ClientRequest {
                    host: Some(host.clone()),
                    ..first.request.clone()
                };
                let observation = Observation::of(request, limit).await;
                // A server that hangs must not delay the move that would repair it.
                if observation.answer == Answer::Silent {
                    return sites;
                }
                sites.answers.push(observation);
            }
        }
        sites
    }

    /// A server error is never reused, or a single one would count as two in a row.
    fn can_be_reused(&self, ports: &ServerPorts) -> bool {
        self.at.elapsed() < Self::LIFETIME
            && self.answers.iter().all(|seen| {
                !seen.is_server_error() && ports.http.contains_key(&seen.request.at.port())
            })
    }
}

/// Returns the backends that must already run on a node that takes the group. `group_ports` belong
/// to its own services.
fn unmanaged_backends(
    runner: &GroupRunner,
    files: &ServerFiles,
    group_ports: &BTreeSet<u16>,
) -> BTreeSet<LocalBackend> {
    // Any other service of the group may start a backend, for example in a container.
    if runner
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
    runner: &GroupRunner,
    index: usize,
    agent: &ServiceAgent,
    afresh: bool,
) -> bool {
    let Some(check) = runner
        .configured_check(agent)
        .filter(|_| agent.is_monitored())
    else {
        return false;
    };
    if !afresh {
        return runner.memory().passed_check.contains(&index);
    }
    run_check(
        &check,
        agent.check_timing().deadline,
        &runner.process_lock(agent),
    )
    .await
    .is_none()
}
