//! Finds the service ports that a standby's firewall drops. The active node probes them at the standby's own
//! address, where a closed port refuses and only a firewall is silent.
//!
//! The result is no fault, because a rule may admit the port only at the service address.

use super::Readiness;
use super::probing::ProbePath;
use crate::peer_messages::PeerMessage;
use std::collections::BTreeSet;
use systole_drivers::network::ClientProbe;
use systole_observer::address::PORTS_MAX;
use systole_protocol::RunEvidence;
use systole_protocol::{ProbeReply, ProbeRequest};
use systole_types::readiness::service::{ServiceResponse, ServiceTarget};
use systole_types::{GroupId, NodeName};

/// A port counts as dropped if this many probes in a row get no answer.
const ATTEMPTS: u32 = 2;
/// The most addresses of a group that are examined. One for each family is usually enough.
const ADDRESSES_MAX: usize = 2;

/// The examination of this standby's firewall for one group.
#[derive(Debug, Default)]
pub struct FirewallCheck {
    /// The ports that have answered at this node's own address.
    admitted: BTreeSet<String>,
}

impl FirewallCheck {
    /// Names the dropped ports. Once clients have reached the group here, only a change is news.
    pub async fn run(
        &mut self,
        readiness: &Readiness,
        group: GroupId,
        active: &NodeName,
    ) -> Vec<String> {
        let was_reached = readiness
            .observer()
            .has_run(group, &readiness.me, RunEvidence::Reached);

        let mut dropped = Vec::new();
        for request in readiness.firewall_requests(group, active) {
            let ip = request.ip;
            for target in self.silent_targets(readiness, active, request).await {
                let name = target.at(ip);
                if !was_reached || self.admitted.contains(&name) {
                    dropped.push(format!("the firewall (drops {name})"));
                }
            }
        }
        dropped
    }

    async fn silent_targets(
        &mut self,
        readiness: &Readiness,
        active: &NodeName,
        mut request: ProbeRequest,
    ) -> BTreeSet<ServiceTarget> {
        for _ in 0..ATTEMPTS {
            let results = readiness
                .ask_with(active, request.clone(), PeerMessage::FirewallRequest)
                .await;
            request.targets.clear();
            for (target, response) in results {
                match response {
                    ServiceResponse::Silent => _ = request.targets.insert(target),
                    ServiceResponse::Unsent => {}
                    _ => _ = self.admitted.insert(target.at(request.ip)),
                }
            }
            if request.targets.is_empty() {
                break;
            }
        }
        request.targets
    }
}

impl Readiness {
    /// Returns a request for each subnet in which this standby reaches the group's ports.
    fn firewall_requests(&self, group: GroupId, active: &NodeName) -> Vec<ProbeRequest> {
        let mut requests: Vec<ProbeRequest> = Vec::new();
        for address in self.observer().addresses_of(group) {
            let path = ProbePath::to(address, active, &self.service_addresses.lock());
            let Ok(ProbePath::Subnet(probe)) = path else {
                continue;
            };
            let mut targets = address.targets();
            targets.retain(|target| address.has_answered(*target));
            if targets.is_empty() || requests.iter().any(|it| it.ip == probe.source()) {
                continue;
            }
            requests.push(ProbeRequest {
                number: 0,
                address: address.id,
                ip: probe.source(),
                targets,
                requests: Vec::new(),
            });
        }
        requests.truncate(ADDRESSES_MAX);
        requests
    }

    /// Probes a standby's own address, at its request.
    pub fn serve_firewall_request(&self, from: NodeName, request: ProbeRequest) {
        let Some(turn) = self.requests.admit() else {
            return;
        };
        let probe = ClientProbe::routed(request.ip);
        let Some(probe) = probe.filter(|_| request.targets.len() <= PORTS_MAX + 1) else {
            return;
        };

        let peers = self.peers.clone();
        tokio::spawn(async move {
            let reply = ProbeReply {
                number: request.number,
                results: probe.knock(&request.targets).await,
            };
            peers.send_to(&from, &PeerMessage::ProbeReply(reply));
            drop(turn);
        });
    }
}
