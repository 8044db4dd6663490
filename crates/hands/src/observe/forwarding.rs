//! Proves that a switchover by DNS could forward the clients that still have the old answer.
//!
//! In a *trial*, the active node forwards only specially marked probes to its peer, and the peer sends one
//! in each address family. Any answer, even a refusal, has passed the same rules as a client would.

use super::{Readiness, TargetNotReady};
use crate::runner::GroupRunner;
use systole_config::client_route::ClientRoute;
use systole_drivers::network::forwarding::{ForwardingError, knock};
use systole_protocol::ProbeRequest;
use systole_protocol::{Finding, IpFamily, RouteLocation};
use systole_types::NodeName;
use systole_types::readiness::service::{ServiceResponse, ServiceTarget};

/// A trial fails if this many probes in a row get no answer.
const ATTEMPTS: u32 = 3;

/// Whether a trial has had a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TrialResult {
    Passed,
    Unknown,
}

impl Readiness {
    /// Checks on the source that the group's clients could follow the move.
    pub async fn check_forwarding_afresh(
        &self,
        runner: &GroupRunner,
    ) -> Result<(), TargetNotReady> {
        // Clients that never came here need no forwarding.
        if self.routes.active_location(runner.id) == Some(RouteLocation::Elsewhere) {
            return Ok(());
        }
        self.observer().set_forwarded(runner.id, false);
        let finding = self.check_forwarding(runner).await;
        self.refusal(finding.map(|finding| Finding {
            not_ready: true,
            ..finding
        }))
    }

    /// Updates and returns the finding that a move from this node would lose clients. A trial that has passed
    /// lately is not repeated.
    pub(super) async fn check_forwarding(&self, runner: &GroupRunner) -> Option<Finding> {
        let result = match (
            runner.forwarded_route(),
            self.routes.active_location(runner.id),
        ) {
            (Some(route), Some(_)) => self.test_forwarding(runner, route).await,
            _ => Ok(()),
        };
        self.routes.report_forwarding(runner.id, result)
    }

    async fn test_forwarding(
        &self,
        runner: &GroupRunner,
        route: &ClientRoute,
    ) -> Result<(), ForwardingError> {
        let ports = runner.forwarded_ports().await;
        if ports.is_empty() {
            return Ok(());
        }
        let peers = self.routes.live_peers(runner.id);
        for peer in &peers {
            knock(route, peer, &ports).await?;
        }

        let _turn = self.trial_turn.acquire().await;
        if self.observer().has_forwarded(runner.id) {
            return Ok(());
        }
        if let [peer] = &peers[..]
            && self.run_trial(runner, route, &ports, peer).await? == TrialResult::Passed
        {
            self.observer().set_forwarded(runner.id, true);
            return Ok(());
        }
        runner.forwarder().check(route).await
    }

    async fn run_trial(
        &self,
        runner: &GroupRunner,
        route: &ClientRoute,
        ports: &[u16],
        peer: &NodeName,
    ) -> Result<TrialResult, ForwardingError> {
        let requests = self.trial_requests(runner, ports);
        if !self.observes(peer) || requests.iter().all(|it| it.targets.is_empty()) {
            return Ok(TrialResult::Unknown);
        }

        let forwarder = runner.forwarder();
        let result = match forwarder.begin_trial(runner.id, route, ports, peer).await {
            Ok(()) => self.probe_each_family(peer, requests).await,
            Err(error) => Err(error),
        };
        forwarder.end_trial(runner.id).await;
        result
    }

    /// Returns a request for each public address. It has only the ports that the peer is known to reach,
    /// because silence at any other says nothing about the forwarding.
    fn trial_requests(&self, runner: &GroupRunner, ports: &[u16]) -> Vec<ProbeRequest> {
        let mut requests = Vec::new();
        for address in self.observer().addresses_of(runner.id) {
            let ip = address.ip_on(&self.me);
            let Some(ip) = ip.filter(|_| address.id.public_of == Some(runner.id)) else {
                continue;
            };
            let reached = address.answering_ports().filter(|it| ports.contains(it));
            requests.push(ProbeRequest {
                number: 0,
                address: address.id,
                ip,
                targets: reached
                    .map(|forwarded| ServiceTarget::Forwarded { forwarded })
                    .collect(),
                requests: Vec::new(),
            });
        }
        requests
    }

    async fn probe_each_family(
        &self,
        peer: &NodeName,
        requests: Vec<ProbeRequest>,
    ) -> Result<TrialResult, ForwardingError> {
        let mut result = TrialResult::Passed;
        for request in requests {
            if self.probe_forwarded(peer, request).await? == TrialResult::Unknown {
                result = TrialResult::Unknown;
            }
        }
        Ok(result)
    }

    async fn probe_forwarded(
        &self,
        peer: &NodeName,
        mut request: ProbeRequest,
    ) -> Result<TrialResult, ForwardingError> {
        if request.targets.is_empty() {
            return Ok(TrialResult::Unknown);
        }
        for _ in 0..ATTEMPTS {
            let results = self.ask(peer, request.clone()).await;
            if results.is_empty() {
                return Ok(TrialResult::Unknown);
            }
            for (target, response) in results {
                match response {
                    ServiceResponse::Silent => {}
                    ServiceResponse::Unsent => return Ok(TrialResult::Unknown),
                    _ => _ = request.targets.remove(&target),
                }
            }
            if request.targets.is_empty() {
                return Ok(TrialResult::Passed);
            }
        }
        Err(ForwardingError::Firewall(IpFamily::of(&request.ip)))
    }
}
