//! Finds the service ports that a standby's firewall drops. The active node probes them at the standby's own
//! address, where a closed port refuses and only a firewall is silent.
//!
//! The result is no fault, because a rule may admit the port only at the service address.

use super::Readiness;
use super::probing::ProbePath;
use crate::peer_messages::PeerMessage;
use systole_drivers::network::ClientProbe;
use systole_observer::address::PORTS_MAX;
use systole_observer::schedule::CheckId;
use systole_protocol::{ProbeReply, ProbeRequest};
use systole_types::readiness::service::{ServiceResponse, ServiceResults};
use systole_types::{GroupId, NodeName};

/// A port counts as dropped if this many probes in a row get no answer.
const ATTEMPTS: u32 = 2;
/// The most addresses of a group that are examined. One for each family is usually enough.
const ADDRESSES_MAX: usize = 2;

impl Readiness {
    /// Names the ports that this standby's firewall drops.
    pub(super) async fn check_firewall(&self, id: CheckId, active: &NodeName) -> Vec<String> {
        let mut dropped = Vec::new();
        for request in self.firewall_requests(id.group, active) {
            let ip = request.ip;
            let results = self.knock_here(active, request).await;
            dropped.extend(self.observer().record_firewall(id, ip, results));
        }
        dropped
    }

    /// Has the active node probe this one, and repeat that for the silent ports.
    async fn knock_here(&self, active: &NodeName, mut request: ProbeRequest) -> ServiceResults {
        let mut all = ServiceResults::new();
        for _ in 0..ATTEMPTS {
            all.retain(|(_, response)| *response != ServiceResponse::Silent);
            all.extend(
                self.ask_with(active, request.clone(), PeerMessage::FirewallRequest)
                    .await,
            );
            request
                .targets
                .retain(|target| all.contains(&(*target, ServiceResponse::Silent)));
            if request.targets.is_empty() {
                break;
            }
        }
        all
    }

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
