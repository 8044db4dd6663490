//! The ARP probe before a failover, which checks whether any host still has the group's addresses.

mod questions;
pub mod service;

pub use questions::Holder;

use super::error::{AddressProbeError, NetworkError};
use super::kernel;
use super::wire::pace::Needed;
use super::wire::{Mac, spell};
use crate::hands::task::{Locked, Task};
use crate::hands::tick;
use questions::{Questions, TURNS};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use systole_config::address::AddressSpec;
use systole_core::Wire;

/// A host that has passed the proxy ARP test is not tested again for this long.
const TRUSTED: Duration = Duration::from_secs(60);
/// The number of ticks for which to keep listening after an unanswered probe; the start follows within them. With a
/// clock timeout, a stall would close the sockets just when they are needed most.
const VIGIL: usize = 3;
/// A live service accepts or refuses a connection within this fraction of the probe's duration.
const SOON: u32 = 6;

/// The result of probing a group's addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Probed {
    Silent,
    Held(Holder),
    /// The probe is inconclusive.
    Useless(AddressProbeError),
}

impl Probed {
    /// Converts the result for the core. `serves` is whether the service responded at the address.
    pub fn for_core(self, serves: Option<bool>) -> Wire {
        match self {
            Probed::Silent => Wire::Silent,
            Probed::Useless(error) => Wire::Useless { why: error.to_string() },
            Probed::Held(Holder { ip, mac }) => Wire::Answered { address: ip.to_string(), by: spell(mac), serves },
        }
    }
}

/// The sockets of an unanswered probe, and the task that closes them. Another node may be about to take the same
/// addresses and may have missed our requests. So both listen until their start begins, and the later one yields.
type Vigil = (Vec<Questions>, Task);

/// Runs ARP probes. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Probes {
    services: Arc<BTreeSet<IpAddr>>,
    trusted: Locked<BTreeMap<Mac, Instant>>,
    /// The sockets that are still listening, by the first address of their group.
    vigils: Locked<BTreeMap<IpAddr, Vigil>>,
}

impl Probes {
    /// Creates a prober that never uses `services` as decoys or source addresses.
    pub fn new(services: Arc<BTreeSet<IpAddr>>) -> Probes {
        Probes { services, ..Probes::default() }
    }

    /// Probes up to three times within `span`. A reply adds one round to test for proxy ARP, which never delays a
    /// failover.
    pub async fn probe(&self, specs: &[AddressSpec], span: Duration) -> Probed {
        let probed = async {
            let mut all = self.open(specs)?;
            let probed = self.take_turns(&mut all, span).await?;
            if let (Probed::Silent, Some(first)) = (&probed, specs.first()) {
                self.keep_vigil(first.ip, all);
            }
            Ok(probed)
        };
        probed.await.unwrap_or_else(Probed::Useless)
    }

    /// Probes the addresses and, if a host replies, calls `service` to check whether it serves clients.
    ///
    /// The service is also silent if its address has just expired, so the probe is then repeated. As in the core, two
    /// unanswered probes override an earlier reply.
    pub async fn probe_with_service<F: Future<Output = bool>>(
        &self,
        specs: &[AddressSpec],
        span: Duration,
        service: impl FnOnce(IpAddr) -> F,
    ) -> Wire {
        let probed = self.probe(specs, span).await;
        let Probed::Held(Holder { ip, .. }) = probed else { return probed.for_core(None) };
        let mut service = pin!(service(ip));
        if let Ok(serves) = tokio::time::timeout(span / SOON, &mut service).await {
            return probed.for_core(Some(serves));
        }
        let (serves, again) = tokio::join!(service, self.probe(specs, span));
        let gone = !serves && again == Probed::Silent && self.probe(specs, span).await == Probed::Silent;
        if gone { Wire::Silent } else { probed.for_core(Some(serves)) }
    }

    /// Returns a host that has taken one of the addresses since their probe, or is probing with higher priority.
    pub fn overtaken(&self, specs: &[AddressSpec]) -> Option<Holder> {
        let (mut all, _) = self.vigils.lock().remove(&specs.first()?.ip)?;
        all.iter_mut().find_map(|questions| questions.listen().ok().and(questions.holder))
    }

    fn keep_vigil(&self, first: IpAddr, all: Vec<Questions>) {
        let vigils = self.vigils.clone();
        let end = Task::spawn(async move {
            for _ in 0..VIGIL {
                tick::next().await;
            }
            vigils.lock().remove(&first);
        });
        self.vigils.lock().insert(first, (all, end));
    }

    fn open(&self, specs: &[AddressSpec]) -> Result<Vec<Questions>, NetworkError> {
        let snapshot = kernel::recent()?;
        let segments = snapshot.segments(&snapshot.place_all(specs)?)?;
        segments.into_iter().map(|segment| Questions::open(&snapshot, segment, &self.services)).collect()
    }

    async fn take_turns(&self, all: &mut [Questions], span: Duration) -> Result<Probed, AddressProbeError> {
        let needed: Vec<Needed> = all.iter().filter_map(Questions::needed).collect();
        Needed::gather(&needed).await;
        for turn in 0..=TURNS {
            let answered = all.iter().any(|questions| questions.holder.is_some());
            if turn == TURNS && !answered {
                break;
            }
            all.iter_mut().try_for_each(|questions| questions.ask(turn))?;
            tokio::time::sleep(span / TURNS).await;
            all.iter_mut().try_for_each(Questions::listen)?;
            let mut trusted = self.trusted.lock();
            trusted.retain(|_, since| since.elapsed() < TRUSTED);
            if let Some(holder) = all.iter().filter_map(|one| one.holder).find(|one| trusted.contains_key(&one.mac)) {
                return Ok(Probed::Held(holder));
            }
            if answered && let Some(verdict) = all.iter().find_map(|questions| questions.verdict(turn == TURNS)) {
                let holder = verdict?;
                trusted.insert(holder.mac, Instant::now());
                return Ok(Probed::Held(holder));
            }
        }
        if all.iter().any(|questions| !questions.any_sent) {
            return Err(AddressProbeError::InterfaceBusy);
        }
        match all.iter().map(Questions::unheard_witness).collect::<Option<Vec<_>>>().as_deref() {
            Some([host, ..]) => Err(AddressProbeError::ArpFiltered(*host)),
            _ => Ok(Probed::Silent),
        }
    }
}

#[cfg(test)]
mod tests;
