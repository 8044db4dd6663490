//! Opens links in the background, and reopens them after a failure or a change of their interface.

use super::background::{BackgroundWork, WakeEvent};
use super::resolve::{self, ResolverFallback};
use super::serial_line::SerialTransport;
use super::{LinkError, LinkSet, LinkSlot, LinkStateChange, LinkTransport};
use std::io;
use std::net::{IpAddr, SocketAddrV4, SocketAddrV6};
use systole_config::LinkConfig;
use systole_sys::serial::SerialLink;
use systole_sys::udp::UdpLink;
use systole_sys::wait;

/// The retry interval for a failed link.
const RETRY_NS: u64 = 2_000_000_000;
/// The interval for resolving a peer's host name again.
const LOOK_AGAIN_NS: u64 = 60_000_000_000;

impl LinkSet {
    /// Starts opening the closed links that are due, and collects those that have finished.
    pub fn open_due(&mut self, now_ns: u64) -> Vec<LinkStateChange> {
        (0..self.slots.len()).filter_map(|index| self.open(index, now_ns)).collect()
    }

    fn open(&mut self, index: usize, now_ns: u64) -> Option<LinkStateChange> {
        let slot = self.slots.get_mut(index)?;
        if let Some(again) = slot.again.as_ref().and_then(BackgroundWork::take) {
            slot.again = None;
            if let (LinkTransport::Udp(before), Ok(LinkTransport::Udp(now))) = (&slot.line, again)
                && before.peer() != now.peer()
            {
                slot.line = LinkTransport::Closed;
                let line = self.share_receiver(index, LinkTransport::Udp(now));
                self.slots[index].line = line;
            }
        }
        let slot = self.slots.get_mut(index)?;
        if let LinkTransport::Udp(line) = &slot.line
            && slot.again.is_none()
            && slot.look_at_ns <= now_ns
        {
            slot.look_at_ns = now_ns + LOOK_AGAIN_NS;
            slot.again = begin_resolving(&slot.medium, line.peer(), &self.fallback, &self.bell);
        }
        match &slot.line {
            LinkTransport::Closed if slot.retry_at_ns <= now_ns => {
                slot.retry_at_ns = now_ns + RETRY_NS;
                match begin_opening(&slot.medium, &self.services, &self.fallback, &self.bell) {
                    Ok(opening) => slot.line = LinkTransport::Opening(opening),
                    Err(why) => return Some(self.failed(index, why.to_string())),
                }
                None
            }
            LinkTransport::Opening(opening) => match opening.take()? {
                Ok(line) => {
                    slot.line = LinkTransport::Closed;
                    let line = self.share_receiver(index, line);
                    // Test with a send, because a socket also opens on a network that is down. A flapping link would
                    // prevent failover for ever, since the core starts nothing just after a reconnection.
                    if let LinkTransport::Udp(link) = &line
                        && self.slots[index].fault.is_some()
                        && let Err(error) = link.send(&self.last_sent)
                    {
                        return Some(self.failed(index, error.to_string()));
                    }
                    let slot = self.slots.get_mut(index)?;
                    slot.line = line;
                    slot.fault = None;
                    Some(self.change(index))
                }
                Err(why) => Some(self.failed(index, why.to_string())),
            },
            _ => None,
        }
    }

    /// Makes unicast links on the same interface and port share one receiving socket, because the kernel would spread
    /// the datagrams over two.
    fn share_receiver(&self, index: usize, line: LinkTransport) -> LinkTransport {
        let place = |slot: &LinkSlot| match &slot.medium {
            LinkConfig::Ucast { device, port, .. } => Some((device.clone(), *port, false)),
            LinkConfig::Ucast6 { device, port, .. } => Some((device.clone(), *port, true)),
            _ => None,
        };
        let own = self.slots.get(index).and_then(place);
        let receives = |slot: &LinkSlot| matches!(&slot.line, LinkTransport::Udp(link) if link.receives());
        let shared = own.is_some() && self.slots.iter().any(|slot| receives(slot) && place(slot) == own);
        match line {
            LinkTransport::Udp(link) if shared => LinkTransport::Udp(link.sending_only()),
            line => line,
        }
    }

    /// Retries the closed links of an interface immediately, after it has appeared.
    pub fn device_appeared(&mut self, device: &str) {
        let waiting = |s: &&mut LinkSlot| s.medium.device() == Some(device) && matches!(s.line, LinkTransport::Closed);
        self.slots.iter_mut().filter(waiting).for_each(|slot| slot.retry_at_ns = 0);
    }

    /// Reopens the links of an interface whose addresses have changed, because its broadcast address may be new.
    pub fn device_readdressed(&mut self, device: &str) {
        self.device_appeared(device);
        let broadcasts = |s: &&mut LinkSlot| matches!(&s.medium, LinkConfig::Bcast { device: at, .. } if at == device);
        for slot in self.slots.iter_mut().filter(broadcasts).filter(|s| matches!(s.line, LinkTransport::Udp(_))) {
            slot.again = begin_opening(&slot.medium, &self.services, &self.fallback, &self.bell).ok();
        }
    }

    /// Rejoins multicast groups when the carrier returns. A switch with IGMP snooping queries only every two minutes,
    /// and the kernel sends no report by itself.
    pub fn device_plugged(&mut self, device: &str) {
        let groups = |s: &&mut LinkSlot| matches!(&s.medium, LinkConfig::Mcast { device: at, .. } if at == device);
        for slot in self.slots.iter_mut().filter(groups) {
            if let LinkTransport::Udp(line) = &slot.line
                && let Ok(join) = line.rejoin_task()
            {
                // Joining may block on a kernel lock.
                let _ = BackgroundWork::begin(None, join);
            }
        }
    }

    /// Handles an I/O error. A serial link hangs up when the peer loses power, so it is reopened immediately and
    /// silently. If it fails again soon after, the normal retry interval applies.
    pub(super) fn broken(&mut self, index: usize, error: &io::Error) -> Option<LinkStateChange> {
        let slot = self.slots.get_mut(index)?;
        let now_ns = wait::monotonic_ns();
        if !matches!(slot.line, LinkTransport::Serial(_)) || slot.retry_at_ns > now_ns {
            return Some(self.failed(index, error.to_string()));
        }
        slot.retry_at_ns = now_ns + RETRY_NS;
        let LinkTransport::Serial(line) = std::mem::replace(&mut slot.line, LinkTransport::Closed) else { return None };
        let again = move || line.open_again().map(|line| LinkTransport::Serial(Box::new(line))).map_err(LinkError::Io);
        match BackgroundWork::begin(Some(&self.bell), again) {
            Ok(opening) => slot.line = LinkTransport::Opening(opening),
            Err(why) => return Some(self.failed(index, why.to_string())),
        }
        None
    }
}

/// Resolves the peer's host name in the background, and opens a new socket if its address has changed.
fn begin_resolving(
    medium: &LinkConfig,
    before: IpAddr,
    fallback: &ResolverFallback,
    bell: &WakeEvent,
) -> Option<BackgroundWork<LinkTransport>> {
    let (LinkConfig::Ucast { device, host, port } | LinkConfig::Ucast6 { device, host, port }) = medium.clone() else {
        return None;
    };
    if host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let fallback = fallback.clone();
    let look = move || match resolve::look_up(&host, before.is_ipv6(), &fallback)? {
        now if now == before => Err(LinkError::AddressUnchanged),
        now => ucast(&device, now, port).map(LinkTransport::Udp).map_err(LinkError::Io),
    };
    BackgroundWork::begin(Some(bell), look).ok()
}

fn begin_opening(
    medium: &LinkConfig,
    services: &[IpAddr],
    fallback: &ResolverFallback,
    bell: &WakeEvent,
) -> Result<BackgroundWork<LinkTransport>, LinkError> {
    let medium = medium.clone();
    let services = services.to_vec();
    let fallback = fallback.clone();
    BackgroundWork::begin(Some(bell), move || opened(medium, &services, &fallback))
}

/// Opens a link. May block on DNS or the kernel.
fn opened(medium: LinkConfig, services: &[IpAddr], fallback: &ResolverFallback) -> Result<LinkTransport, LinkError> {
    // The stored address comes first, as a silent name server takes many seconds. The name is looked up once the link is open.
    let address = |host: &str, v6| {
        let stored = if host.parse::<IpAddr>().is_ok() { None } else { fallback.address(host, v6) };
        stored.map_or_else(|| resolve::look_up(host, v6, fallback), Ok)
    };
    let link = match medium {
        LinkConfig::Bcast { device, port } => UdpLink::bcast(&device, port, services),
        LinkConfig::Mcast { device, group, port, ttl, loopback } => UdpLink::mcast(&device, group, port, ttl, loopback),
        LinkConfig::Mcast6 { device, group, port, hops, loopback } => {
            UdpLink::mcast6(&device, group, port, hops, loopback)
        }
        LinkConfig::Serial { tty, baud } => {
            let link = SerialLink::open(&tty, baud).map_err(LinkError::Io)?;
            return Ok(LinkTransport::Serial(Box::new(SerialTransport::new(link))));
        }
        LinkConfig::Ucast { device, host, port } => ucast(&device, address(&host, false)?, port),
        LinkConfig::Ucast6 { device, host, port } => ucast(&device, address(&host, true)?, port),
    };
    link.map(LinkTransport::Udp).map_err(LinkError::Io)
}

fn ucast(device: &str, peer: IpAddr, port: u16) -> io::Result<UdpLink> {
    match peer {
        IpAddr::V4(ip) => UdpLink::ucast(device, SocketAddrV4::new(ip, port), port),
        IpAddr::V6(ip) => UdpLink::ucast6(device, SocketAddrV6::new(ip, port, 0, 0), port),
    }
}
