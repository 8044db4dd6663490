//! Probes a group during maintenance, so that the operator sees a closed port before ending it.
//!
//! The result is only a note. The regular probe pauses meanwhile, because it would learn temporary ports, and
//! its failures lead to notifications and repairs.

use super::scheduler::{CheckSummary, CheckTurn, PeriodicCheck};
use super::{ROUND, Readiness};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_observer::address::symptom;
use systole_protocol::ProbeRequest;
use systole_types::readiness::service::{ServiceResponse, ServiceResults};
use systole_types::{GroupId, NodeName};

/// The standby probes for both nodes, and must stay below `ufw limit` (six connections in 30 s).
const PERIOD_ROUNDS: u32 = 8;

/// The note about the first port of a group that did not answer.
#[derive(Debug, Default)]
pub struct MaintenanceProbe(Option<String>);

impl PeriodicCheck for MaintenanceProbe {
    const RUNNING_MAX: usize = 2;

    fn first_pause() -> Duration {
        ROUND.get() * PERIOD_ROUNDS
    }

    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let label = &turn.subject.runner.label;
        let failure = first_failure(turn).await;
        self.0 =
            failure.map(|why| format!("that clients reach {label} during maintenance ({why})"));
        ROUND.get() * PERIOD_ROUNDS
    }

    fn summary(&self) -> CheckSummary {
        CheckSummary {
            unverified: self.0.clone(),
            checked_at: None,
        }
    }
}

async fn first_failure(turn: &CheckTurn) -> Option<String> {
    let active = turn.subject.active.as_ref()?;
    for request in requests(&turn.readiness, turn.subject.runner.id, active) {
        let results = probe(&turn.readiness, active, &request).await;
        for target in &request.targets {
            let result = results.iter().find(|(probed, _)| probed == target);
            let response = result.map_or(ServiceResponse::Unsent, |(_, response)| *response);
            if response != ServiceResponse::Open {
                return Some(format!("{} {}", target.at(request.ip), symptom(response)));
            }
        }
    }
    None
}

/// Returns a request for each address of the group, with the ports that have answered a standby.
fn requests(readiness: &Readiness, group: GroupId, active: &NodeName) -> Vec<ProbeRequest> {
    let mut requests = Vec::new();
    for address in readiness.observer().addresses_of(group) {
        let proven: BTreeSet<_> = address.proven.targets().collect();
        let targets = &proven & &address.targets();
        let Some(ip) = address.ip_on(active).filter(|_| !targets.is_empty()) else {
            continue;
        };
        requests.push(ProbeRequest {
            number: 0,
            address: address.id,
            ip,
            targets,
            requests: Vec::new(),
        });
    }
    requests
}

async fn probe(readiness: &Readiness, active: &NodeName, request: &ProbeRequest) -> ServiceResults {
    if *active != readiness.me {
        return readiness.probe_as_client(active, request).await.results;
    }
    let mut peers = readiness.peers.nodes.iter();
    let Some(peer) = peers.find(|peer| readiness.observes(peer)) else {
        return ServiceResults::new();
    };
    readiness.ask(peer, request.clone()).await
}
