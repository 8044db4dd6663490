//! Detects address conflicts: other hosts that claim a held address. It listens for their ARP
//! frames, probes once a minute, and defends the address with an announcement.

mod claims;
mod reachability;

use super::addresses::HeldAddresses;
use super::error::NetworkError;
use super::kernel;
use super::snapshot::{AddressSegment, NetworkSnapshot};
use super::sockets::ReadReadiness;
use super::wire::arp_socket::{ArpSocket, ProbeSent};
use super::wire::rate_limit::ProbePriority;
use crate::network::service_addresses::ServiceAddresses;
use crate::reports::TaskReport;
use crate::task::{Locked, Task};
use crate::tick;
use claims::ConflictTracker;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::task::Poll;
use std::time::{Duration, Instant};
use systole_observer::findings::FindingSource;
use systole_protocol::{FindingDetail, FindingKind};

/// The interval in seconds for rereading the interfaces, which may change even while the service
/// addresses stay the same.
const REFRESH_S: u32 = 10;
/// The interval for probing all addresses, which finds conflicting hosts that send nothing by
/// themselves.
const PROBE_ALL_INTERVAL: Duration = Duration::from_secs(60);
/// The shorter interval for checking whether a known conflict persists.
const PROBE_CLAIMED_INTERVAL: Duration = Duration::from_secs(10);

/// Detects and reports conflicts until the task is dropped.
pub async fn watch(
    addresses: Locked<HeldAddresses>,
    services: ServiceAddresses,
    ping_nodes: Vec<String>,
) {
    let claims = Locked::<ConflictTracker>::default();
    let _pings = Task::spawn(reachability::watch(
        addresses.clone(),
        claims.clone(),
        ping_nodes,
    ));
    let mut conflicts = ConflictDetector {
        services,
        ..ConflictDetector::default()
    };
    loop {
        conflicts.each_second(&addresses.lock(), &mut claims.lock());
        let mut tick = std::pin::pin!(tick::next());
        loop {
            let arrived = std::future::poll_fn(|context| {
                if conflicts
                    .listeners
                    .iter()
                    .any(|listener| listener.arrivals.poll(context).is_ready())
                {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            });
            tokio::select! {
                () = arrived => conflicts.listeners.iter_mut().for_each(|listener| listener.listen(&mut addresses.lock(), &mut claims.lock())),
                () = &mut tick => break,
            }
            // Yield, so that a flood of frames cannot starve other tasks.
            tokio::task::yield_now().await;
        }
    }
}

#[derive(Default)]
struct ConflictDetector {
    services: ServiceAddresses,
    listeners: Vec<ConflictListener>,
    /// The addresses for which the listeners were opened.
    held: Vec<IpAddr>,
    seconds: u32,
    /// Whether a failure to open a listener has been reported.
    failure_reported: bool,
    /// Whether the last report listed any conflict.
    any_reported: bool,
}

impl ConflictDetector {
    fn each_second(&mut self, addresses: &HeldAddresses, claims: &mut ConflictTracker) {
        let reporter = &addresses.reporter;
        let now = tick::now();
        self.seconds = self.seconds.wrapping_add(1);
        if !addresses.held.keys().eq(&self.held) || self.seconds.is_multiple_of(REFRESH_S) {
            self.held = addresses.held.keys().copied().collect();
            let text = self.update_listeners(addresses).err().map(|why| {
                format!(
                    "cannot detect address conflicts: {why}. Until that is fixed, another host could use a service \
                     address unnoticed"
                )
            });
            if text.is_some() || self.failure_reported {
                self.failure_reported = text.is_some();
                reporter.send(TaskReport::problem(FindingKind::ConflictDetection, text));
            }
        }
        claims.retain(|ip| addresses.held.contains_key(ip));
        self.listeners
            .iter_mut()
            .for_each(|listener| listener.send_probes(claims, now));
        claims
            .reconcile(now, kernel::interface_name)
            .into_iter()
            .for_each(|event| reporter.send(TaskReport::Event(event)));
        let conflicts = claims.conflicts(now);
        if std::mem::replace(&mut self.any_reported, !conflicts.is_empty()) || self.any_reported {
            reporter.send(TaskReport::Listed(
                FindingSource::AddressConflicts,
                conflicts
                    .into_iter()
                    .map(FindingDetail::AddressConflict)
                    .collect(),
            ));
        }
    }

    /// Opens a listener for each segment with held addresses. An error on one leaves the others
    /// open.
    fn update_listeners(&mut self, addresses: &HeldAddresses) -> Result<(), NetworkError> {
        let snapshot = if self.held.is_empty() {
            NetworkSnapshot::default()
        } else {
            kernel::snapshot()?
        };
        let segments = snapshot.segments(&snapshot.find_all(addresses.specs()))?;
        let is_service =
            |ip: &IpAddr| self.services.contains(ip) || addresses.held.contains_key(ip);
        let mut before = std::mem::take(&mut self.listeners);
        let mut fitted = Ok(());
        for segment in segments
            .iter()
            .filter(|segment| segment.interface.up && segment.interface.is_ethernet())
        {
            let mut same = before
                .extract_if(.., |listener| listener.fits(segment))
                .next();
            if let Some(listener) = &mut same {
                listener.arp_socket.update(&snapshot, is_service);
            }
            match same.map_or_else(
                || {
                    ArpSocket::open(&snapshot, segment.clone(), is_service)
                        .and_then(ConflictListener::new)
                },
                Ok,
            ) {
                Ok(listener) => self.listeners.push(listener),
                Err(error) => {
                    fitted = Err(NetworkError::packet_socket(&segment.interface.name, error))
                }
            }
        }
        fitted
    }
}

/// Listens on one network segment for other hosts that claim this node's service addresses.
struct ConflictListener {
    arrivals: ReadReadiness,
    arp_socket: ArpSocket,
    /// Addresses that are waiting to be probed.
    due: VecDeque<IpAddr>,
    asked_all: Option<Instant>,
    asked_claimed: Option<Instant>,
}

impl ConflictListener {
    fn new(arp_socket: ArpSocket) -> std::io::Result<ConflictListener> {
        arp_socket.receive_only(&[])?;
        Ok(ConflictListener {
            arrivals: arp_socket.arrivals()?,
            arp_socket,
            due: VecDeque::new(),
            asked_all: None,
            asked_claimed: None,
        })
    }

    fn fits(&self, AddressSegment { interface, ips, .. }: &AddressSegment) -> bool {
        let own = &self.arp_socket.segment;
        (own.interface.index, own.interface.mac, &own.ips) == (interface.index, interface.mac, ips)
    }

    fn listen(&mut self, addresses: &mut HeldAddresses, claims: &mut ConflictTracker) {
        let index = self.arp_socket.segment.interface.index;
        let now = tick::now();
        for heard in self.arp_socket.claims() {
            let is_ours =
                addresses.held.contains_key(&heard.ip) && addresses.leases.is_valid(heard.ip);
            if self.arp_socket.decoys.contains(&heard.ip) {
                claims.suspects.record(heard.mac, heard.ip, now);
            } else if is_ours && claims.record(heard.ip, heard.mac, index, now) {
                addresses.defend(heard.ip);
            }
        }
    }

    /// Sends the due probes, as far as the rate limit allows.
    fn send_probes(&mut self, claims: &ConflictTracker, now: Instant) {
        let ips = &self.arp_socket.segment.ips;
        let decoys = &self.arp_socket.decoys;
        let passed =
            |since: Option<Instant>, pause| since.is_none_or(|at| now.duration_since(at) >= pause);
        if self.due.is_empty() && passed(self.asked_all, PROBE_ALL_INTERVAL) {
            self.due = ips.iter().chain(decoys).copied().collect();
            self.asked_all = Some(now);
            self.asked_claimed = Some(now);
        }
        let claimed: Vec<IpAddr> = ips
            .iter()
            .copied()
            .filter(|ip| claims.is_claimed(*ip))
            .collect();
        if !claimed.is_empty() && passed(self.asked_claimed, PROBE_CLAIMED_INTERVAL) {
            self.due
                .retain(|ip| !claimed.contains(ip) && !decoys.contains(ip));
            claimed
                .iter()
                .chain(decoys)
                .rev()
                .for_each(|ip| self.due.push_front(*ip));
            self.asked_claimed = Some(now);
        }
        for ip in claimed.into_iter().filter(|ip| claims.is_unconfirmed(*ip)) {
            self.due.retain(|due| *due != ip);
            self.due.push_front(ip);
        }
        while self
            .due
            .pop_front_if(|ip| {
                self.arp_socket.request(*ip, ProbePriority::Normal) != Ok(ProbeSent::RateLimited)
            })
            .is_some()
        {}
    }
}

#[cfg(test)]
mod tests;
