//! Before a group is taken from a silent owner: does any machine still have its addresses?
//! Not here: the questions on one segment (probe/questions.rs), when to probe and what follows (core).

mod questions;
pub mod service;

pub use questions::Holder;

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

/// A machine that has passed the test with decoys is not tested again for this long.
const TRUSTED: Duration = Duration::from_secs(60);
/// A start follows its silent probe within three ticks. By the clock, a stall would end the vigil just before the start that
/// needs it most.
const VIGIL: usize = 3;
/// A living service answers or refuses within this fraction of a probe.
const SOON: u32 = 6;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Probed {
    Silent,
    Held(Holder),
    /// Why the probe proves nothing.
    Useless(String),
}

impl Probed {
    /// `serves`: does the service answer through the held address?
    pub fn for_core(self, serves: Option<bool>) -> Wire {
        match self {
            Probed::Silent => Wire::Silent,
            Probed::Useless(why) => Wire::Useless { why },
            Probed::Held(Holder { ip, mac }) => Wire::Answered { address: ip.to_string(), by: spell(mac), serves },
        }
    }
}

/// The sockets of a silent probe, and the task that closes them. Another node may be about to take the same addresses, and may
/// have missed our questions. So both listen until their start begins, and the second one gives up.
type Vigil = (Vec<Questions>, Task);

#[derive(Debug, Clone, Default)]
pub struct Probes {
    services: Arc<BTreeSet<IpAddr>>,
    trusted: Locked<BTreeMap<Mac, Instant>>,
    /// By the first address of the group.
    vigils: Locked<BTreeMap<IpAddr, Vigil>>,
}

impl Probes {
    pub fn new(services: Arc<BTreeSet<IpAddr>>) -> Probes {
        Probes { services, ..Probes::default() }
    }

    /// Asks up to three times within `span`. An answer costs one more turn for the decoys, which delays no takeover.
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

    /// Also finds out, by `service`, whether the holder serves.
    ///
    /// An address that expires meanwhile has no service either. So the probe is repeated while the service is silent. Two silent
    /// probes after an answer count as silence, as they do in the core.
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

    /// The machine that has taken one of the addresses since their silent probe, or that goes before this one.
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

    fn open(&self, specs: &[AddressSpec]) -> Result<Vec<Questions>, String> {
        let snapshot = kernel::recent()?;
        let segments = snapshot.segments(&snapshot.place_all(specs)?)?;
        segments.into_iter().map(|segment| Questions::open(&snapshot, segment, &self.services)).collect()
    }

    async fn take_turns(&self, all: &mut [Questions], span: Duration) -> Result<Probed, String> {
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
            return Err("no question who has the address could be sent: the interface is busy".to_owned());
        }
        match all.iter().map(Questions::unheard_witness).collect::<Option<Vec<_>>>().as_deref() {
            Some([host, ..]) => Err(format!(
                "{host} answers pings but no question who has its address, so silence proves nothing: something between drops \
                 such questions"
            )),
            _ => Ok(Probed::Silent),
        }
    }
}

#[cfg(test)]
mod tests;
