//! The host probe for fast failure detection: continuously pings a peer on each shared network, or
//! uses ARP. The core sets the timing and interprets the results.

use super::discovery::NeighbourDiscovery;
use crate::network::kernel;
use crate::network::wire::arp_socket::{ArpSocket, ProbeSent};
use crate::network::wire::rate_limit::ProbePriority;
use crate::task::Locked;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use systole_protocol::bridge::ToHeart;
use systole_sys::icmp::EchoSocket;
use systole_types::{
    HostProbeProtocol, HostProbeSchedule, Input, LinkName, NetworkResponse, NodeName,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// After this many unanswered rounds the sockets are opened again: an interface or an address may
/// have changed.
const REOPEN: u32 = 50;
/// Once in this many rounds, check whether a third host is available as a reference.
const NEIGHBOURS_EVERY: u16 = 25;
/// The most echo replies that are read in one round, so that a flood cannot block the process.
const BURST: usize = 64;

/// The peer's host on one segment.
struct HostProbeTarget {
    arp_socket: ArpSocket,
    /// The ICMP socket, or `None` for IPv6.
    echo: Option<EchoSocket>,
    /// The addresses that replied to the last ping. The next ping tells the kernel that their ARP
    /// entries are still valid. Otherwise the kernel rechecks them twice a minute, and a lost ARP
    /// frame delays pings and unicast heartbeats by a second.
    echoed: Vec<Ipv4Addr>,
}

/// Where a peer is probed.
#[derive(Debug)]
pub struct ProbePaths {
    pub links: Vec<LinkName>,
    pub addresses: Vec<IpAddr>,
}

/// Probes the peer and reports each change to the heart process, until the task is dropped.
pub async fn run(
    discovery: Locked<NeighbourDiscovery>,
    node: NodeName,
    mut paths: watch::Receiver<ProbePaths>,
    pings_stopped: Arc<AtomicBool>,
    to_heart: UnboundedSender<ToHeart>,
) {
    let mut schedule = HostProbeSchedule::default();
    let mut unanswered = 0;
    let mut has_neighbour = true;
    let mut targets = open(&discovery.lock(), &paths.borrow_and_update());

    for sequence in (0..=u16::MAX).cycle() {
        if paths.has_changed().unwrap_or(false) {
            targets = open(&discovery.lock(), &paths.borrow_and_update());
        }
        let round_start = Instant::now();
        let ProbeRound {
            answer,
            all_sent,
            has_waited,
        } = probe(&mut targets, &schedule, sequence).await;
        if answer.is_none() && !all_sent {
            continue;
        }

        if let Some(echo) = schedule.note(answer) {
            let node = Some(node.clone());
            reply(&to_heart, NetworkResponse::HostProbe { echo, node });
        }
        if answer.is_some() && has_waited {
            schedule.note_late_reading();
        }
        pings_stopped.store(schedule.have_pings_stopped(), Ordering::Relaxed);

        if answer.is_some() && sequence.is_multiple_of(NEIGHBOURS_EVERY) {
            let mut segments = targets.iter().map(|target| &target.arp_socket.segment);
            let any = segments.any(|segment| discovery.lock().knows_third_machine(segment));
            if any != has_neighbour {
                has_neighbour = any;
                let node = node.clone();
                reply(&to_heart, NetworkResponse::Neighbours { node, any });
            }
        }

        unanswered = if answer.is_some() { 0 } else { unanswered + 1 };
        if unanswered == REOPEN {
            targets = open(&discovery.lock(), &paths.borrow_and_update());
            unanswered = 0;
        }
        sleep_until(round_start + schedule.pause()).await;
    }
}

struct ProbeRound {
    answer: Option<HostProbeProtocol>,
    /// Silence counts only if every probe was sent.
    all_sent: bool,
    has_waited: bool,
}

async fn probe(
    targets: &mut [HostProbeTarget],
    schedule: &HostProbeSchedule,
    sequence: u16,
) -> ProbeRound {
    let arp = schedule.wants_arp();
    let ping = schedule.wants_ping().then_some(sequence);
    let mut all_sent = true;
    for target in targets.iter_mut() {
        all_sent &= target.send_probe(ping, arp).is_ok();
    }

    let mut answer = best_answer(targets, arp);
    let has_waited = answer != Some(HostProbeProtocol::Icmp);
    if has_waited {
        sleep(schedule.timeout()).await;
        answer = answer.into_iter().chain(best_answer(targets, arp)).min();
    }
    ProbeRound {
        answer,
        all_sent,
        has_waited,
    }
}

fn best_answer(targets: &mut [HostProbeTarget], arp: bool) -> Option<HostProbeProtocol> {
    targets.iter_mut().filter_map(|one| one.answer(arp)).min()
}

fn reply(to_heart: &UnboundedSender<ToHeart>, response: NetworkResponse) {
    let _ = to_heart.send(ToHeart::Input(Input::Reply(response)));
}

fn open(discovery: &NeighbourDiscovery, paths: &ProbePaths) -> Vec<HostProbeTarget> {
    let ProbePaths { links, addresses } = paths;
    let snapshot = kernel::snapshot().unwrap_or_default();
    let target = |interface| {
        let (segment, source) = [false, true]
            .into_iter()
            .find_map(|v6| discovery.segment(&snapshot, interface, v6, addresses))?;
        let mut arp_socket =
            ArpSocket::open(&snapshot, segment, |ip| discovery.services.contains(ip)).ok()?;
        arp_socket.source = Some(source);
        let _ = arp_socket.receive_only(&[]);
        // Invert the pid, because other pings of this process use it as their id.
        let id = !(std::process::id() & 0xffff) as u16;
        let echo = if let IpAddr::V4(source) = source {
            EchoSocket::open_at(id, source).ok()
        } else {
            None
        };
        Some(HostProbeTarget {
            arp_socket,
            echo,
            echoed: Vec::new(),
        })
    };
    discovery
        .interfaces(&snapshot)
        .filter(|on| links.iter().any(|link| *link.0 == on.name))
        .filter_map(target)
        .collect()
}

/// The ARP rate limit suppressed the probe, so the round proves nothing.
struct RateLimited;

impl HostProbeTarget {
    /// Sends a ping with the sequence number `ping`, an ARP request, or both. A send error counts
    /// as no reply.
    fn send_probe(&mut self, ping: Option<u16>, arp: bool) -> Result<(), RateLimited> {
        if arp {
            // Discard queued replies to the kernel's own requests, which may be hours old.
            self.arp_socket.claims();
        }
        let mut sent = Ok(());
        for ip in &self.arp_socket.segment.ips {
            if let (IpAddr::V4(ip), Some(echo), Some(sequence)) = (ip, &mut self.echo, ping) {
                let send = if self.echoed.contains(ip) {
                    EchoSocket::send_again
                } else {
                    EchoSocket::send
                };
                let _ = send(echo, *ip, sequence, b"systole pulse");
            }
            if (arp || ip.is_ipv6())
                && self.arp_socket.request(*ip, ProbePriority::Normal) == Ok(ProbeSent::RateLimited)
            {
                sent = Err(RateLimited);
            }
        }
        self.echoed.clear();
        sent
    }

    fn answer(&mut self, arp: bool) -> Option<HostProbeProtocol> {
        let v6 = self.arp_socket.segment.first.is_ipv6();
        let claims = if arp || v6 {
            self.arp_socket.claims()
        } else {
            Vec::new()
        };
        let ips = &self.arp_socket.segment.ips;
        let claimed = claims
            .iter()
            .any(|claim| ips.contains(&claim.ip) && claim.wants.is_none());
        let senders = std::iter::from_fn(|| Some(self.echo.as_mut()?.receive().ok()??.from));
        self.echoed.extend(
            senders
                .take(BURST)
                .filter(|from| ips.contains(&IpAddr::V4(*from))),
        );
        if !self.echoed.is_empty() || claimed && v6 {
            Some(HostProbeProtocol::Icmp)
        } else {
            claimed.then_some(HostProbeProtocol::Arp)
        }
    }
}
