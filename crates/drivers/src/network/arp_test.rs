//! The packets of the test for a network that answers ARP from a cache.

use super::kernel;
use super::snapshot::{AddressSegment, NetworkSnapshot};
use super::sockets::PacketSocket;
use super::wire::arp_socket::{ArpSocket, ProbeSent};
use super::wire::format_mac;
use super::wire::rate_limit::ProbePriority;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::address::AddressSpec;
use systole_sys::probe::NeighbourSocket;
use tokio::time::sleep;

const ARP_TIMEOUT: Duration = Duration::from_millis(100);
/// The limit on listening sockets. One is opened per source address that a peer names, so their
/// number must be bounded.
const LISTENERS_MAX: usize = 64;

/// The sockets on which the active node listens, by interface index and a standby's source address.
#[derive(Debug, Default)]
pub struct RequestListeners(BTreeMap<(u32, IpAddr), PacketSocket<NeighbourSocket>>);

impl RequestListeners {
    /// Returns whether a request for `target` has come from `sender`. There is no answer unless this node has
    /// `target` and was already listening.
    pub fn has_seen(&mut self, sender: IpAddr, target: IpAddr) -> Option<bool> {
        let snapshot = kernel::recent().ok()?;
        let interface = snapshot
            .with_ip(target)
            .find_map(|on| snapshot.interface(on.index))?;
        let key = (interface.index, sender);
        if let Some(socket) = self.0.get(&key)
            && let Ok(requests) = socket.broadcast_requests(sender)
        {
            return Some(requests.contains(&target));
        }

        if self.0.len() >= LISTENERS_MAX {
            self.0.clear();
        }
        if let Ok(socket) = NeighbourSocket::on(interface, sender.is_ipv6())
            && socket.filter_requests_from(sender).is_ok()
        {
            self.0.insert(key, PacketSocket::new(socket));
        }
        None
    }
}

/// A standby's request that somebody has answered.
#[derive(Debug)]
pub struct AnsweredRequest {
    pub sender: IpAddr,
    /// The hardware address in the reply.
    pub answered_by: String,
}

/// Sends one request for `target`, from an address that is none of the `services`.
pub async fn request(
    snapshot: &NetworkSnapshot,
    segment: AddressSegment,
    target: IpAddr,
    services: &[AddressSpec],
) -> Option<AnsweredRequest> {
    let is_service = |ip: &IpAddr| services.iter().any(|spec| spec.ip == *ip);
    let mut socket = ArpSocket::open(snapshot, segment, is_service).ok()?;
    let sender = socket.source?;
    socket.receive_only(&[]).ok()?;
    if socket.request(target, ProbePriority::Low).ok()? != ProbeSent::Yes {
        return None;
    }

    sleep(ARP_TIMEOUT).await;
    let mut claims = socket.claims().into_iter();
    let reply = claims.find(|heard| heard.ip == target && heard.wants.is_none())?;
    Some(AnsweredRequest {
        sender,
        answered_by: format_mac(reply.mac),
    })
}
