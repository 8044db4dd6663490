//! Finds the service ports that a standby's firewall drops. The active node probes them at the standby's own
//! address, where a closed port refuses and only a firewall is silent.
//!
//! See `systole_observer::firewall` for when that is a fault.

use super::Readiness;
use super::probing::ProbePath;
use crate::peer_messages::PeerMessage;
use crate::runner::GroupRunner;
use systole_drivers::network::ClientProbe;
use systole_observer::address::PORTS_MAX;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::firewall::DroppedPorts;
use systole_protocol::text::several;
use systole_protocol::{FindingKey, FindingKind, ProbeReply, ProbeRequest};
use systole_types::readiness::service::{ServiceResponse, ServiceResults};
use systole_types::{GroupId, NodeName};

/// A port counts as dropped if this many probes in a row get no answer.
const ATTEMPTS: u32 = 2;
/// The most addresses of a group that are examined. One for each family is usually enough.
const ADDRESSES_MAX: usize = 2;

/// Returns the key of the finding that the firewall has closed a port of the group.
pub(super) fn subject(runner: &GroupRunner) -> FindingKey {
    FindingKind::Firewall.of(&runner.key)
}

/// Returns the result for [`subject`].
pub(super) fn result(runner: &GroupRunner, dropped: &DroppedPorts) -> CheckResult {
    CheckResult {
        about: subject(runner),
        outcome: outcome(runner, dropped),
    }
}

fn outcome(runner: &GroupRunner, dropped: &DroppedPorts) -> CheckOutcome {
    if dropped.closed.is_empty() {
        return CheckOutcome::Passed;
    }
    CheckOutcome::Failed(format!(
        "this node's firewall has begun to drop {}, so clients may not reach {} here. Open the port. If it is open \
         only at the service address, switch over once to prove that",
        several(dropped.closed.iter().map(String::as_str)),
        runner.label
    ))
}

impl Readiness {
    /// Finds the ports that this standby's firewall drops. Returns `None` if the active node has not replied.
    pub(super) async fn check_firewall(
        &self,
        runner: &GroupRunner,
        active: &NodeName,
    ) -> Option<DroppedPorts> {
        let mut results = Vec::new();
        for request in self.firewall_requests(runner.id, active) {
            let ip = request.ip;
            let responses = self.knock_here(active, request).await;
            if responses.is_empty() {
                return None;
            }
            results.push((ip, responses));
        }

        Some(self.observer().record_firewall(runner.id, results))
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

    /// Returns a request for each own address from which this standby reaches the group's ports.
    fn firewall_requests(&self, group: GroupId, active: &NodeName) -> Vec<ProbeRequest> {
        let mut requests: Vec<ProbeRequest> = Vec::new();
        for address in self.observer().addresses_of(group) {
            let path = ProbePath::to(address, active, &self.service_addresses.lock());
            let own = match path {
                Ok(ProbePath::Subnet(probe)) => probe.source(),
                // The check of the forwarding covers a node's public address.
                Ok(ProbePath::Routed(probe)) if address.spec.is_some() => probe.source(),
                Ok(ProbePath::Routed(_)) | Err(_) => continue,
            };
            let mut targets = address.targets();
            targets.retain(|target| address.has_answered(*target));
            if targets.is_empty() || requests.iter().any(|it| it.ip == own) {
                continue;
            }
            requests.push(ProbeRequest {
                number: 0,
                address: address.id,
                ip: own,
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
