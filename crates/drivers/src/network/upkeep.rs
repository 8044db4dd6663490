//! Subscribes to the kernel's interface and address events, and repairs what other programs have
//! changed. The heart process monitors the carrier separately for failover.

pub mod audit;
pub mod placement;
pub mod repair;
pub mod routes;

use super::addresses::HeldAddresses;
use super::kernel;
use super::sockets::ReadReadiness;
use super::wire::Mac;
use super::wire::announcers::REPEATS;
use crate::reports::TaskReport;
use crate::task::{Locked, Task};
use placement::InterfaceTracker;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;
use systole_protocol::FindingKind;
use systole_protocol::bridge::LogLevel;
use systole_sys::netlink::{KernelEvent, Netlink, NetlinkWatch};

const REOPEN: Duration = Duration::from_secs(1);

/// Handles kernel events until the task is dropped, and resubscribes after errors.
pub async fn follow_events(addresses: Locked<HeldAddresses>, placement: Locked<InterfaceTracker>) {
    let reporter = addresses.lock().reporter.clone();
    loop {
        let Err(error) = follow(&addresses, &placement).await;
        reporter.log(
            LogLevel::Error,
            format!(
                "cannot monitor interfaces and addresses: {error}. Systole keeps retrying; restart it if this persists"
            ),
        );
        let text = format!(
            "cannot detect changes to interfaces and addresses: {error}. Systole keeps retrying; restart it if \
             this persists"
        );
        reporter.send(TaskReport::problem(FindingKind::KernelEvents, Some(text)));
        tokio::time::sleep(REOPEN).await;
    }
}

async fn follow(
    addresses: &Locked<HeldAddresses>,
    placement: &Locked<InterfaceTracker>,
) -> std::io::Result<Infallible> {
    let mut events = NetlinkWatch::open()?;
    let arrivals = ReadReadiness::at(&events)?;
    addresses
        .lock()
        .reporter
        .send(TaskReport::problem(FindingKind::KernelEvents, None));

    let mut carriers = BTreeMap::new();
    let mut macs = BTreeMap::new();
    let mut bursts = BTreeMap::new();
    // Begin as if events had been lost, because anything may have changed before the event socket
    // was opened.
    let mut batch = vec![KernelEvent::Overrun];

    loop {
        let mut summary = EventSummary::default();
        let moves = batch.iter().any(|event| placement.lock().depends_on(event));
        if batch.iter().any(may_change_link) {
            summary
                .regained
                .extend(changed_hardware_addresses(&mut macs));
        }
        for event in batch.drain(..) {
            summary.add(event, &mut addresses.lock(), &mut carriers);
        }

        repair_after(&summary, addresses);
        for index in summary.regained {
            bursts.insert(index, Task::spawn(burst(addresses.clone(), index)));
        }
        if moves {
            placement.lock().update();
        }

        arrivals.next().await?;
        while let Some(event) = events.next()? {
            batch.push(event);
        }
    }
}

fn may_change_link(event: &KernelEvent) -> bool {
    matches!(
        event,
        KernelEvent::LinkChanged { .. } | KernelEvent::Overrun
    )
}

fn repair_after(summary: &EventSummary, addresses: &Locked<HeldAddresses>) {
    if *summary != EventSummary::default() {
        kernel::changed();
    }
    if summary.overrun || !summary.removed.is_empty() || !summary.regained.is_empty() {
        repair::missing(addresses, &summary.removed);
    }
    if summary.duplicate {
        repair::duplicates(&mut addresses.lock());
    }
    if summary.secondary {
        repair::order(&mut addresses.lock());
    }
}

/// Returns the interfaces whose MAC address has changed, as after a bond's failover. Neighbours
/// still send to the old MAC address.
fn changed_hardware_addresses(known: &mut BTreeMap<u32, Mac>) -> Vec<u32> {
    let Ok(interfaces) = kernel::netlink(Netlink::interfaces) else {
        return Vec::new();
    };
    let before = std::mem::replace(
        known,
        interfaces
            .iter()
            .filter_map(|i| Some((i.index, i.mac?)))
            .collect(),
    );
    let changed = before
        .into_iter()
        .filter(|(index, old)| known.get(index).is_some_and(|new| new != old));
    changed.map(|(index, _)| index).collect()
}

/// The summary of a batch of kernel events.
#[derive(Default, PartialEq)]
struct EventSummary {
    overrun: bool,
    /// A held address has failed duplicate detection.
    duplicate: bool,
    /// One of the node's own addresses was added as a secondary, possibly behind a service address.
    secondary: bool,
    /// Held addresses that this program did not remove itself.
    removed: BTreeSet<IpAddr>,
    /// Interfaces whose carrier is back, or whose hardware address is new. Their IPv6 addresses and
    /// the neighbours' caches need repair.
    regained: BTreeSet<u32>,
}

impl EventSummary {
    fn add(
        &mut self,
        event: KernelEvent,
        addresses: &mut HeldAddresses,
        carriers: &mut BTreeMap<u32, bool>,
    ) {
        let mut regained = |index, carrier| {
            (carriers.insert(index, carrier) == Some(false) && carrier).then_some(index)
        };
        match event {
            KernelEvent::AddressGone(on) => {
                let removed_externally =
                    !addresses.writer.has_removed(on.ip) && addresses.held.contains_key(&on.ip);
                self.removed.extend(removed_externally.then_some(on.ip));
            }
            KernelEvent::AddressAdded(on) if addresses.held.contains_key(&on.ip) => {
                self.duplicate |= on.dad_failed
            }
            KernelEvent::AddressAdded(on) => self.secondary |= on.secondary,
            KernelEvent::LinkChanged { index, carrier, .. } => {
                self.regained.extend(regained(index, carrier))
            }
            KernelEvent::LinkGone { index, .. } => drop(carriers.remove(&index)),
            KernelEvent::RouteChanged => {}
            KernelEvent::Overrun => {
                self.overrun = true;
                addresses.writer.removals.clear();
                let interfaces = kernel::netlink(Netlink::interfaces).unwrap_or_default();
                self.regained.extend(
                    interfaces
                        .iter()
                        .filter_map(|i| regained(i.index, i.carrier)),
                );
            }
        }
    }
}

/// Announces an interface's held addresses three times, because a switch port may not forward at
/// first.
async fn burst(addresses: Locked<HeldAddresses>, index: u32) {
    let [first, second, _] = REPEATS;
    for pause in [Duration::ZERO, first, second] {
        tokio::time::sleep(pause).await;
        let mut addresses = addresses.lock();
        let specs: Vec<_> = addresses.specs().cloned().collect();
        let announced = addresses.announce_on(&specs, |on| on == index);
        addresses.reporter.warn_of(announced);
    }
}
