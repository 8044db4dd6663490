//! Runs single probes: from this node, or by a request to a peer or the witness.

use super::Readiness;
use crate::peer_messages::PeerMessage;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::network::{CannotProbe, ClientProbe, ServiceProbe};
use systole_drivers::probe::pages::request_pages;
use systole_drivers::task::Locked;
use systole_observer::address::{PORTS_MAX, ServiceAddress};
use systole_observer::moves::WEB_REQUESTS_MAX;
use systole_protocol::{AddressKey, ProbeReply, ProbeRequest};
use systole_types::NodeName;
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

/// Covers the slowest probe, and the way there and back.
const REPLY_TIMEOUT: Duration = Duration::from_millis(2500);
/// An unanswered request is sent once more after this time.
const REPEAT_AFTER: Duration = Duration::from_millis(1200);
/// The most requests of peers that are served at the same time.
const SERVED_MAX: usize = 16;

/// The probe requests that this node has sent, and those that it serves.
#[derive(Debug, Clone)]
pub struct ProbeRequests {
    waiting: Locked<BTreeMap<(NodeName, u64), oneshot::Sender<ServiceResults>>>,
    serving: Arc<Semaphore>,
}

impl Default for ProbeRequests {
    fn default() -> ProbeRequests {
        ProbeRequests {
            waiting: Locked::default(),
            serving: Arc::new(Semaphore::new(SERVED_MAX)),
        }
    }
}

impl ProbeRequests {
    /// Returns the permit to serve a peer's request, unless too many are being served.
    pub(super) fn admit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.serving).try_acquire_owned().ok()
    }
}

/// The way from this node to an address on a peer.
#[derive(Debug)]
pub enum ProbePath {
    Subnet(ServiceProbe),
    Routed(ClientProbe<'static>),
}

/// The responses to one probe.
#[derive(Debug, Default)]
pub struct ProbeResponses {
    pub results: ServiceResults,
    /// A host that answers this node while the address does not.
    pub neighbour: Option<IpAddr>,
}

impl ProbeResponses {
    /// Returns whether this node reaches no host at all in the subnet, and so is probably at fault itself.
    pub fn is_cut_off(&self) -> bool {
        let is_silent = (ServiceTarget::Address, ServiceResponse::Silent);
        self.neighbour.is_none() && self.results.contains(&is_silent)
    }
}

impl ProbePath {
    /// Finds the way to an address whose group runs on `active`.
    pub fn to(
        address: &ServiceAddress,
        active: &NodeName,
        services: &Arc<BTreeSet<IpAddr>>,
    ) -> Result<ProbePath, CannotProbe> {
        if let Some(spec) = &address.spec {
            match ServiceProbe::of(spec, services) {
                Ok(probe) => return Ok(ProbePath::Subnet(probe)),
                Err(why) if address.route.is_none() => return Err(why),
                Err(_) => {}
            }
        }
        let probe = address.ip_on(active).and_then(ClientProbe::routed);
        probe.map(ProbePath::Routed).ok_or(CannotProbe::Unavailable)
    }

    /// Probes once. With `finds_neighbour`, a silent address is compared with other hosts.
    pub async fn run(
        &self,
        targets: &BTreeSet<ServiceTarget>,
        finds_neighbour: bool,
    ) -> ProbeResponses {
        let probe = match self {
            ProbePath::Subnet(probe) => probe,
            ProbePath::Routed(probe) => {
                let mut results = probe.run(targets).await;
                results.retain(|(_, response)| *response != ServiceResponse::Unsent);
                return ProbeResponses {
                    results,
                    neighbour: None,
                };
            }
        };

        let results = probe.run(targets).await;
        let mut neighbour = None;
        if finds_neighbour && !results.contains(&(ServiceTarget::Address, ServiceResponse::Open)) {
            neighbour = probe.answering_neighbour().await;
        }
        ProbeResponses { results, neighbour }
    }
}

impl Readiness {
    /// Asks a peer or the witness to probe. The results are empty if no reply arrives in time.
    pub(super) async fn ask(&self, prober: &NodeName, request: ProbeRequest) -> ServiceResults {
        self.ask_with(prober, request, PeerMessage::ProbeRequest)
            .await
    }

    /// Like `ask`, with this kind of message.
    pub(super) async fn ask_with(
        &self,
        prober: &NodeName,
        mut request: ProbeRequest,
        kind: fn(ProbeRequest) -> PeerMessage,
    ) -> ServiceResults {
        request.number = RandomState::new().hash_one(0_u8);
        let (sender, mut reply) = oneshot::channel();
        {
            let mut waiting = self.requests.waiting.lock();
            waiting.retain(|_, sender| !sender.is_closed());
            waiting.insert((prober.clone(), request.number), sender);
        }

        // One lost datagram must not let a move pass unverified.
        let message = kind(request);
        for limit in [REPEAT_AFTER, REPLY_TIMEOUT - REPEAT_AFTER] {
            self.peers.send_to(prober, &message);
            if let Ok(results) = timeout(limit, &mut reply).await {
                return results.unwrap_or_default();
            }
        }
        ServiceResults::new()
    }

    /// Handles the reply of a peer or the witness.
    pub fn receive_probe_reply(&self, from: NodeName, reply: ProbeReply) {
        if let Some(sender) = self.requests.waiting.lock().remove(&(from, reply.number)) {
            let _ = sender.send(reply.results);
        }
    }

    /// Probes a group that runs on `from`, at its request.
    pub fn serve_probe_request(&self, from: NodeName, request: ProbeRequest) {
        let Some(turn) = self.requests.admit() else {
            return;
        };
        if request.targets.len() > PORTS_MAX + WEB_REQUESTS_MAX + 1 {
            return;
        }

        let readiness = self.clone();
        tokio::spawn(async move {
            let responses = readiness.probe_as_client(&from, &request).await;
            let mut results = responses.results.clone();
            if responses.is_cut_off() || results.is_empty() {
                let targets = request.targets.iter();
                results = targets.map(|it| (*it, ServiceResponse::Unsent)).collect();
            }
            let number = request.number;
            let reply = PeerMessage::ProbeReply(ProbeReply { number, results });
            readiness.peers.send_to(&from, &reply);
            drop(turn);
        });
    }

    /// Probes the ports of a group that runs on `active`, and makes the requests to those that are open.
    pub(super) async fn probe_as_client(
        &self,
        active: &NodeName,
        request: &ProbeRequest,
    ) -> ProbeResponses {
        let Some((path, ip)) = self.path_to(request.address, active) else {
            return ProbeResponses::default();
        };
        let mut responses = path.run(&request.targets, true).await;
        request_pages(ip, &request.requests, &mut responses.results).await;
        responses
    }

    fn path_to(&self, key: AddressKey, active: &NodeName) -> Option<(ProbePath, IpAddr)> {
        let observer = self.observer();
        let address = observer.address(key)?;
        let path = ProbePath::to(address, active, &self.service_addresses.lock()).ok()?;
        Some((path, address.ip_on(active)?))
    }
}
