//! The ARP probe before a failover, which checks whether any host still has the group's addresses.

mod batch;
mod segment;
pub mod service;

pub use segment::AddressResponder;

use super::error::{AddressProbeError, NetworkError};
use super::kernel;
use super::wire::rate_limit::FrameReservation;
use super::wire::{Mac, format_mac};
use crate::network::service_addresses::ServiceAddresses;
use crate::task::{Locked, Task};
use crate::tick;
use batch::ProbeBatches;
use segment::{ROUNDS, SegmentProbe};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::time::{Duration, Instant};
use systole_config::address::AddressSpec;
use systole_types::ArpProbeResult;

/// A host that has passed the proxy ARP test is not tested again for this long.
const TRUSTED: Duration = Duration::from_secs(60);
/// For how many ticks to keep listening after an unanswered ARP probe, which covers the time until
/// the group starts. Ticks are counted because a clock timeout would expire during a stall, when
/// listening matters most.
const LISTEN_TICKS: usize = 3;
/// A live service accepts or refuses a connection within this fraction of the probe's duration.
const SOON: u32 = 6;

/// The result of probing a group's addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AddressProbeResult {
    Silent,
    Held(AddressResponder),
    /// The probe is inconclusive.
    Inconclusive(AddressProbeError),
}

impl AddressProbeResult {
    /// Converts the result for the core. `serves` is whether the service responded at the address.
    pub fn for_core(self, serves: Option<bool>) -> ArpProbeResult {
        match self {
            AddressProbeResult::Silent => ArpProbeResult::Silent,
            AddressProbeResult::Inconclusive(error) => ArpProbeResult::Useless {
                why: error.to_string(),
            },
            AddressProbeResult::Held(AddressResponder { ip, mac }) => ArpProbeResult::Answered {
                address: ip.to_string(),
                by: format_mac(mac),
                serves,
            },
        }
    }
}

/// When the rounds of a probe end. The core has planned the probe to end just before the peer is
/// declared dead, so the delays of timers must not add up.
#[derive(Debug, Clone, Copy)]
struct RoundSchedule {
    begun: Instant,
    round: Duration,
}

impl RoundSchedule {
    fn begin(span: Duration) -> RoundSchedule {
        RoundSchedule {
            begun: tick::now(),
            round: span / ROUNDS,
        }
    }

    /// Returns the end of a round whose requests have just been sent. However late they were, the
    /// replies get half a round.
    fn end_of(self, round: u32) -> Instant {
        let planned = self.begun + self.round * (round + 1);
        planned.max(tick::now() + self.round / 2)
    }
}

/// The sockets of an unanswered ARP probe, and the task that closes them. Two nodes may probe for
/// the same addresses and miss each other's requests, so each keeps listening until it starts the
/// group, and the later node gives way.
type RaceListener = (Vec<SegmentProbe>, Task);

/// Runs ARP probes. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct AddressProber {
    services: ServiceAddresses,
    batches: ProbeBatches,
    trusted: Locked<BTreeMap<Mac, Instant>>,
    /// The sockets that are still listening, by the first address of their group.
    race_listeners: Locked<BTreeMap<IpAddr, RaceListener>>,
}

impl AddressProber {
    /// Creates a prober that never uses the addresses in `services` as a source, or as decoys in
    /// the test for proxy ARP.
    pub fn new(services: ServiceAddresses) -> AddressProber {
        AddressProber {
            services,
            ..AddressProber::default()
        }
    }

    /// Probes up to three times within `span`. A reply adds one round to test for proxy ARP, which
    /// never delays a failover.
    pub async fn probe(&self, specs: &[AddressSpec], span: Duration) -> AddressProbeResult {
        let schedule = RoundSchedule::begin(span);
        let probed = async {
            let mut all = self.open(specs)?;
            let needed: Vec<_> = all.iter().filter_map(SegmentProbe::needed).collect();
            if self.has_other_groups(specs) {
                FrameReservation::gather(&needed).await;
            }

            let probed = self.run_rounds(&mut all, schedule).await?;
            if let (AddressProbeResult::Silent, Some(first)) = (&probed, specs.first()) {
                self.keep_listening(first.ip, all);
            }
            Ok(probed)
        };
        probed
            .await
            .unwrap_or_else(AddressProbeResult::Inconclusive)
    }

    /// Probes the addresses and, if a host replies, calls `service` to check whether it serves
    /// clients.
    ///
    /// The service is also silent if its address has just expired, so the probe is then repeated.
    /// As in the core, two unanswered probes override an earlier reply.
    pub async fn probe_with_service<F: Future<Output = bool>>(
        &self,
        specs: &[AddressSpec],
        span: Duration,
        service: impl FnOnce(IpAddr) -> F,
    ) -> ArpProbeResult {
        let probed = self.probe(specs, span).await;
        let AddressProbeResult::Held(AddressResponder { ip, .. }) = probed else {
            return probed.for_core(None);
        };
        let mut service = pin!(service(ip));
        if let Ok(serves) = tokio::time::timeout(span / SOON, &mut service).await {
            return probed.for_core(Some(serves));
        }
        let (serves, again) = tokio::join!(service, self.probe(specs, span));
        let gone = !serves
            && again == AddressProbeResult::Silent
            && self.probe(specs, span).await == AddressProbeResult::Silent;
        if gone {
            ArpProbeResult::Silent
        } else {
            probed.for_core(Some(serves))
        }
    }

    /// Returns a host that has taken one of the addresses since their probe, or is probing with
    /// higher priority.
    pub fn overtaken(&self, specs: &[AddressSpec]) -> Option<AddressResponder> {
        let (mut all, _) = self.race_listeners.lock().remove(&specs.first()?.ip)?;
        all.iter_mut()
            .find_map(|probe| probe.listen().ok().and(probe.holder))
    }

    fn keep_listening(&self, first: IpAddr, all: Vec<SegmentProbe>) {
        let listeners = self.race_listeners.clone();
        let end = Task::spawn(async move {
            for _ in 0..LISTEN_TICKS {
                tick::next().await;
            }
            listeners.lock().remove(&first);
        });
        self.race_listeners.lock().insert(first, (all, end));
    }

    fn open(&self, specs: &[AddressSpec]) -> Result<Vec<SegmentProbe>, NetworkError> {
        let snapshot = kernel::recent()?;
        let segments = snapshot.segments(&snapshot.locate_all(specs)?)?;
        segments
            .into_iter()
            .map(|segment| {
                SegmentProbe::open(&snapshot, segment, &self.services.current(), &self.batches)
            })
            .collect()
    }

    /// Returns whether other groups may be probed at the same time, and share the rate limit.
    fn has_other_groups(&self, specs: &[AddressSpec]) -> bool {
        let own: BTreeSet<IpAddr> = specs.iter().map(|spec| spec.ip).collect();
        own != *self.services.current()
    }

    async fn run_rounds(
        &self,
        all: &mut [SegmentProbe],
        schedule: RoundSchedule,
    ) -> Result<AddressProbeResult, AddressProbeError> {
        for round in 0..=ROUNDS {
            let answered = all.iter().any(|probe| probe.holder.is_some());
            if round == ROUNDS && !answered {
                break;
            }

            for probe in all.iter_mut() {
                probe.send_round(round)?;
            }
            tokio::time::sleep_until(schedule.end_of(round).into()).await;
            for probe in all.iter_mut() {
                probe.listen()?;
            }

            let mut trusted = self.trusted.lock();
            trusted.retain(|_, since| since.elapsed() < TRUSTED);
            let mut responders = all.iter().filter_map(|probe| probe.holder);
            if let Some(responder) = responders.find(|one| trusted.contains_key(&one.mac)) {
                return Ok(AddressProbeResult::Held(responder));
            }

            if answered
                && let Some(verdict) = all.iter().find_map(|probe| probe.verdict(round == ROUNDS))
            {
                let responder = verdict?;
                trusted.insert(responder.mac, Instant::now());
                return Ok(AddressProbeResult::Held(responder));
            }
        }

        Self::judge_silence(all)
    }

    /// Silence proves nothing if a probe was not sent, or if all reference hosts are silent too.
    fn judge_silence(all: &[SegmentProbe]) -> Result<AddressProbeResult, AddressProbeError> {
        if all.iter().any(|probe| !probe.any_sent) {
            return Err(AddressProbeError::InterfaceBusy);
        }

        let silent_hosts: Option<Vec<_>> = all
            .iter()
            .map(SegmentProbe::silent_reference_host)
            .collect();
        match silent_hosts.as_deref() {
            Some([host, ..]) => Err(AddressProbeError::ArpFiltered(*host)),
            _ => Ok(AddressProbeResult::Silent),
        }
    }
}

#[cfg(test)]
mod tests;
