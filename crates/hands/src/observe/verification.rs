//! Verifies a move from outside: the source and the witness must reach on the target what was reached on
//! the source. The rules are in `systole_types::readiness::verification`.

use super::Readiness;
use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use systole_drivers::services::ports::{ListeningSockets, RefusalCause};
use systole_observer::address::symptom;
use systole_observer::moves::{ADDRESSES_MAX, AddressBaseline};
use systole_protocol::bridge::LogLevel;
use systole_protocol::{ProbeRequest, RunEvidence};
use systole_types::NodeName;
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};
use systole_types::readiness::verification::{
    MoveVerification, ProbeAttempt, Prober, UnreachedTarget, VerificationStep,
};
use systole_types::switchover::MoveId;
use tokio::time::{Instant, sleep, timeout, timeout_at};

const RETRY_PAUSE: Duration = Duration::from_millis(350);
/// The longest that a silent witness delays the preparation of a move, for each address.
const WITNESS_TIMEOUT: Duration = Duration::from_millis(1500);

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
        let Some(mut baseline) = self.observer().begin_baseline(runner.id, id) else {
            return;
        };
        let source = &baseline.source;
        for address in &mut baseline.addresses {
            if let Some(pages) = self.pages_for_witness(address).await {
                address.reached.by_witness.extend(pages);
            }
            if !self.observes(source) {
                address.reached.by_peer.clear();
                continue;
            }
            let responses = self.probe_as_client(source, &address.request).await;
            // A target that reaches nobody is the very node that clients would not reach.
            if !responses.is_cut_off() {
                address.reached.by_peer = open_ports(&responses.results);
            }
        }

        self.observer().record_baseline(runner.id, baseline);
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

    /// Waits until other machines reach the group, which has just moved here. A port that is still
    /// within its start time at `deadline` is left to the periodic probe.
    pub async fn verify_clients(
        &self,
        runner: &GroupRunner,
        id: MoveId,
        deadline: Instant,
    ) -> Result<(), ClientsNotServed> {
        let Some((baseline, start_time)) = self.observer().baseline(runner.id, id) else {
            return Ok(());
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
