//! Verifies a move from outside: the source and the witness must reach on the target what was reached on
//! the source. The rules are in `systole_types::readiness::verification`.

use super::Readiness;
use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use systole_drivers::probe::pages::WEB_REQUESTS_MAX;
use systole_drivers::services::ports::{ListeningSockets, RefusalCause, listens_within};
use systole_observer::address::symptom;
use systole_protocol::ProbeRequest;
use systole_protocol::bridge::LogLevel;
use systole_protocol::web::{Answer, ClientRequest};
use systole_protocol::{FindingKind, RunEvidence};
use systole_types::NodeName;
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};
use systole_types::readiness::verification::{
    LAN_ALLOWANCE, MoveVerification, ProbeAttempt, Prober, ROUTE_ALLOWANCE, ReachedTargets,
    UnreachedTarget, VerificationStep,
};
use systole_types::switchover::MoveId;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The most addresses of one group that are verified. The witness limits the rate of requests.
const ADDRESSES_MAX: usize = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(350);
/// The longest that a silent witness delays the preparation of a move, for each address.
const WITNESS_TIMEOUT: Duration = Duration::from_millis(1500);

/// What worked on the source of a move, as its target saw it.
#[derive(Debug, Clone)]
pub struct MoveBaseline {
    id: MoveId,
    source: NodeName,
    addresses: Vec<AddressBaseline>,
    /// The number of addresses beyond `ADDRESSES_MAX`.
    omitted: usize,
}

#[derive(Debug, Clone)]
struct AddressBaseline {
    /// The request for the address on the target.
    request: ProbeRequest,
    ip_on_source: Option<IpAddr>,
    reached: ReachedTargets,
    allowance: Duration,
}

/// The reason for undoing a move that clients could not follow.
#[derive(Debug, thiserror::Error)]
#[error("{at} {} when {prober} asks, although it answered on {before_on}: {cause}", symptom(*.response))]
pub struct ClientsNotServed {
    at: String,
    response: ServiceResponse,
    prober: NodeName,
    before_on: NodeName,
    cause: String,
}

impl Readiness {
    /// Probes the group on the source of a move, and keeps the results for [`Self::verify_clients`].
    pub async fn record_baseline(&self, runner: &GroupRunner, id: MoveId) {
        self.evidence.lock().baselines.remove(&runner.id);
        let Some((source, mut addresses)) = self.addresses_to_verify(runner) else {
            return;
        };

        let omitted = addresses.len().saturating_sub(ADDRESSES_MAX);
        addresses.truncate(ADDRESSES_MAX);

        for address in &mut addresses {
            if let Some(pages) = self.pages_for_witness(address).await {
                address.reached.by_witness.extend(pages);
            }
            if !self.observes(&source) {
                address.reached.by_peer.clear();
                continue;
            }
            let responses = self.probe_as_client(&source, &address.request).await;
            // A target that reaches nobody is the very node that clients would not reach.
            if !responses.is_cut_off() {
                address.reached.by_peer = open_ports(&responses.results);
            }
        }

        addresses.retain(|address| !address.reached.all().is_empty());
        let baseline = MoveBaseline {
            id,
            source,
            addresses,
            omitted,
        };
        self.evidence.lock().baselines.insert(runner.id, baseline);
    }

    /// Returns the pages that the witness gets from the source. Its regular probes request none.
    async fn pages_for_witness(
        &self,
        address: &AddressBaseline,
    ) -> Option<BTreeSet<ServiceTarget>> {
        let witness = self.witness.as_ref()?;
        let mut request = address.request.clone();
        request.ip = address.ip_on_source?;
        let ports = request
            .requests
            .iter()
            .map(|web| ServiceTarget::Port(web.at.port()));
        request.targets = ports
            .filter(|port| address.reached.by_witness.contains(port))
            .collect();
        if request.targets.is_empty() {
            return None;
        }
        let results = timeout(WITNESS_TIMEOUT, self.ask(witness, request)).await;
        Some(open_ports(&results.ok()?))
    }

    /// Returns the active node, and the group's addresses with the ports that have answered before.
    fn addresses_to_verify(
        &self,
        runner: &GroupRunner,
    ) -> Option<(NodeName, Vec<AddressBaseline>)> {
        let web_requests = self.web_requests(runner);
        let mut source = None;
        let mut addresses = Vec::new();
        for address in self.observer().addresses_of(runner.id) {
            let targets = address.targets();
            let is_accepted = address.route.as_ref().is_some_and(|route| {
                self.found
                    .borrow()
                    .accepts(FindingKind::PublicProbe.of(&route.subject))
            });
            let Some(ip) = address.ip_on(&self.me) else {
                continue;
            };
            if targets.is_empty() || is_accepted {
                continue;
            }

            source = self.peer_that_runs(address.run.as_ref().map(|run| &run.active));
            addresses.push(AddressBaseline {
                ip_on_source: source.as_ref().and_then(|node| address.ip_on(node)),
                reached: ReachedTargets {
                    by_peer: address.proven_ports().map(ServiceTarget::Port).collect(),
                    by_witness: address.witnessed().clone(),
                },
                request: ProbeRequest {
                    number: 0,
                    address: address.id,
                    ip,
                    targets,
                    requests: web_requests.clone(),
                },
                allowance: match address.route {
                    Some(_) => ROUTE_ALLOWANCE,
                    None => LAN_ALLOWANCE,
                },
            });
        }
        Some((source?, addresses))
    }

    /// In a pair the source is the only peer, even if the last round has seen the group elsewhere.
    fn peer_that_runs(&self, last_active: Option<&NodeName>) -> Option<NodeName> {
        match &self.peers.nodes[..] {
            [only] => Some(only.clone()),
            peers => peers
                .iter()
                .find(|peer| Some(*peer) == last_active)
                .cloned(),
        }
    }

    /// Returns a request that works on the source for each of the first web ports.
    fn web_requests(&self, runner: &GroupRunner) -> Vec<ClientRequest> {
        let Some(received) = self.profiles.received(runner.id) else {
            return Vec::new();
        };
        let mut requests: Vec<ClientRequest> = Vec::new();
        for seen in received.profile.services.iter().flat_map(|it| &it.answers) {
            let request = &seen.request;
            let is_new = requests.iter().all(|it| it.at.port() != request.at.port());
            if is_new
                && matches!(seen.answer, Answer::Status(..400))
                && !request.transport.proxy_protocol
            {
                requests.push(request.clone());
            }
        }
        requests.truncate(WEB_REQUESTS_MAX);
        requests
    }

    /// Waits until other machines reach the group, which has just moved here. A port that is still
    /// within its start time at `deadline` is left to the periodic probe.
    pub async fn verify_clients(
        &self,
        runner: &GroupRunner,
        id: MoveId,
        deadline: Instant,
    ) -> Result<(), ClientsNotServed> {
        // The baseline is kept, because a reload makes this step begin again. A forced move has none.
        let baseline = self.evidence.lock().baselines.get(&runner.id).cloned();
        let Some(baseline) = baseline.filter(|baseline| baseline.id == id) else {
            return Ok(());
        };
        let start_time = match self.groups.lock().get(&runner.id) {
            Some(group) if !group.starts_programs => Duration::ZERO,
            _ => listens_within(&runner.services()),
        };
        let verifier = Verifier {
            readiness: self,
            runner,
            source: &baseline.source,
            began: Instant::now(),
            start_time,
        };
        let mut is_proven = !baseline.addresses.is_empty();
        for address in &baseline.addresses {
            let verified = timeout_at(deadline, verifier.verify(address)).await;
            is_proven &= verified.unwrap_or(Ok(false))?;
        }

        if baseline.omitted > 0 {
            let text = format!(
                "The verification of the move of {} covers {ADDRESSES_MAX} of its {} addresses. The regular \
                 service probe tests the others.",
                runner.label,
                ADDRESSES_MAX + baseline.omitted
            );
            runner.log(LogLevel::Info, text);
        } else if is_proven {
            self.observer()
                .record_run(runner.id, &self.me, RunEvidence::Reached);
        }
        Ok(())
    }
}

fn open_ports(results: &ServiceResults) -> BTreeSet<ServiceTarget> {
    let mut open = BTreeSet::new();
    for (target, response) in results {
        if *response == ServiceResponse::Open && target.port().is_some() {
            open.insert(*target);
        }
    }
    open
}

struct Verifier<'a> {
    readiness: &'a Readiness,
    runner: &'a GroupRunner,
    source: &'a NodeName,
    began: Instant,
    /// The time that the group has to open its ports.
    start_time: Duration,
}

impl Verifier<'_> {
    /// Returns whether every target has answered, if the move stands.
    async fn verify(&self, address: &AddressBaseline) -> Result<bool, ClientsNotServed> {
        let ip = address.request.ip;
        let mut verification = MoveVerification::new(address.reached.clone(), address.allowance);
        loop {
            let mut attempt = self.attempt(address).await;
            let mut failures = [attempt.of_peer.clone(), attempt.of_witness.clone()].concat();
            failures.retain(|(_, response)| response.is_failure());
            let mut sockets = ListeningSockets::default();
            if !failures.is_empty() {
                sockets = ListeningSockets::of_group(&self.runner.services()).await;
            }
            for (target, response) in failures {
                if self.is_starting(ip, target, response, &sockets) {
                    attempt.starting.insert(target);
                }
            }

            match verification.judge(self.began.elapsed(), &attempt) {
                VerificationStep::Repeat => sleep(RETRY_PAUSE).await,
                VerificationStep::Keep => return Ok(verification.is_proven_by(&attempt)),
                VerificationStep::Undo(unreached) => {
                    return Err(self.describe(ip, unreached, &sockets));
                }
            }
        }
    }

    async fn attempt(&self, address: &AddressBaseline) -> ProbeAttempt {
        let AddressBaseline {
            request, reached, ..
        } = address;
        let witness = self.readiness.witness.as_ref();
        let (of_peer, of_witness) = tokio::join!(
            self.ask(Some(self.source), request, &reached.by_peer),
            self.ask(witness, request, &reached.by_witness)
        );
        ProbeAttempt {
            of_peer,
            of_witness,
            starting: BTreeSet::new(),
        }
    }

    /// Asks a prober for the targets that it has `reached` before the move.
    async fn ask(
        &self,
        prober: Option<&NodeName>,
        request: &ProbeRequest,
        reached: &BTreeSet<ServiceTarget>,
    ) -> ServiceResults {
        let Some(prober) = prober.filter(|_| !reached.is_empty()) else {
            return ServiceResults::new();
        };
        let mut request = request.clone();
        request.targets.clone_from(reached);
        request.requests.retain(|web| {
            let http = web.at.port();
            reached.contains(&ServiceTarget::Web { http })
        });
        self.readiness.ask(prober, request).await
    }

    /// Returns whether a service may yet open the port. A firewall that drops the probe is no such case.
    fn is_starting(
        &self,
        ip: IpAddr,
        target: ServiceTarget,
        response: ServiceResponse,
        sockets: &ListeningSockets,
    ) -> bool {
        let is_closed = match (target, response) {
            (ServiceTarget::Port(port), ServiceResponse::Refused) => {
                let at = SocketAddr::new(ip, port);
                sockets.refusal_cause(&self.runner.services(), at) == RefusalCause::NotListening
            }
            // Docker holds the port of a container that is still starting.
            (ServiceTarget::NameService { dns }, ServiceResponse::Silent) => {
                self.runner.projects().next().is_some()
                    || !sockets.has_udp_socket(SocketAddr::new(ip, dns))
            }
            _ => false,
        };
        is_closed && self.began.elapsed() < self.start_time
    }

    fn describe(
        &self,
        ip: IpAddr,
        unreached: UnreachedTarget,
        sockets: &ListeningSockets,
    ) -> ClientsNotServed {
        let UnreachedTarget {
            target,
            response,
            prober,
        } = unreached;
        let cause = match (target, response) {
            (ServiceTarget::Port(port), ServiceResponse::Refused) => sockets
                .refusal_cause(&self.runner.services(), SocketAddr::new(ip, port))
                .to_string(),
            (_, ServiceResponse::Silent) => "check the firewall and the routes".to_owned(),
            _ => "check the service's configuration".to_owned(),
        };
        let prober = match (prober, &self.readiness.witness) {
            (Prober::Witness, Some(witness)) => witness,
            _ => self.source,
        };
        ClientsNotServed {
            at: target.at(ip),
            response,
            prober: prober.clone(),
            before_on: self.source.clone(),
            cause,
        }
    }
}
