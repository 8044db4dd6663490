//! Telling the neighbours where an address lives now: gratuitous ARP and unsolicited neighbour advertisements.
//! Not here: adding the address (`netlink.rs`), when and how often to announce.

pub(crate) mod frames;

use crate::netlink::{Interface, Netlink};
use socket2::{Domain, SockAddr, Socket, Type};
use std::io;
use std::net::IpAddr;

pub(crate) const ETH_P_ARP: u16 = 0x0806;
pub(crate) const ETH_P_IPV6: u16 = 0x86dd;
/// Room for the announcements of some thousand addresses at once.
const SEND_BUFFER: usize = 4 << 20;

/// As what an IPv4 address is announced; some neighbours heed only one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Request,
    Reply,
}

/// Announces addresses on one interface with its hardware address, as read at opening: open it anew when that has
/// changed. Announcing never waits; dropping the announcer does, for some milliseconds (the kernel lets every
/// processor finish with the packet socket), so keep one for each interface.
#[derive(Debug)]
pub struct Announcer {
    socket: Socket,
    mac: [u8; 6],
    /// Whether this machine forwards IPv6 on the interface: a router that announces itself as none loses its hosts.
    router: bool,
    arp: SockAddr,
    ipv6: SockAddr,
}

impl Announcer {
    /// On the interface called `name`. Needs CAP_NET_RAW.
    pub fn open(name: &str) -> io::Result<Announcer> {
        Announcer::on(&Netlink::open()?.interface(name)?)
    }

    /// On an interface that was looked up already.
    pub fn on(interface: &Interface) -> io::Result<Announcer> {
        let (socket, mac) = packet_socket(interface, "tell", "announce addresses")?;
        // Beyond the ordinary limit only with CAP_NET_ADMIN; without it a burst is cut, and repeated by the caller.
        let _ = rustix::net::sockopt::set_socket_send_buffer_size_force(&socket, SEND_BUFFER);
        let router = is_router(&interface.name);
        let (arp, ipv6) = (link_address(interface.index, ETH_P_ARP)?, link_address(interface.index, ETH_P_IPV6)?);
        Ok(Announcer { socket, mac, router, arp, ipv6 })
    }

    /// One frame. IPv6 has one form only.
    pub fn announce_as(&self, ip: IpAddr, form: Form) -> io::Result<()> {
        let operation = if form == Form::Request { frames::ARP_REQUEST } else { frames::ARP_REPLY };
        let (frame, to) = match ip {
            IpAddr::V4(ip) => (frames::gratuitous_arp(self.mac, ip, operation), &self.arp),
            IpAddr::V6(ip) => (frames::advertisement(self.mac, ip, self.router), &self.ipv6),
        };
        self.socket.send_to(&frame, to).map(drop)
    }

    /// In every form that the address has.
    pub fn announce(&self, ip: IpAddr) -> io::Result<()> {
        self.announce_as(ip, Form::Request)?;
        if ip.is_ipv4() { self.announce_as(ip, Form::Reply) } else { Ok(()) }
    }

    /// The hardware address that is announced.
    pub fn mac(&self) -> [u8; 6] {
        self.mac
    }
}

/// A socket for whole frames, and the interface's hardware address. It hears nothing until it is bound. The verbs are for errors.
pub(crate) fn packet_socket(interface: &Interface, verb: &str, purpose: &str) -> io::Result<(Socket, [u8; 6])> {
    let name = &interface.name;
    let mac = interface.mac.filter(|_| interface.is_ethernet()).ok_or_else(|| {
        let text = format!("interface {name} has no neighbours to {verb}: it is no Ethernet");
        io::Error::new(io::ErrorKind::Unsupported, text)
    })?;
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None).map_err(|e| {
        let text = format!("cannot {purpose} on {name}: {e}; run as root or give the process CAP_NET_RAW");
        io::Error::new(e.kind(), text)
    })?;
    Ok((socket, mac))
}

/// Does this machine forward IPv6 on that interface?
pub(crate) fn is_router(name: &str) -> bool {
    let forwards = std::fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{name}/forwarding"));
    forwards.is_ok_and(|text| text.trim() == "1")
}

/// struct sockaddr_ll of an interface and protocol; the frames carry their own hardware addresses.
pub(crate) fn link_address(index: u32, protocol: u16) -> io::Result<SockAddr> {
    let index = i32::try_from(index).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
    // SAFETY: the storage is zeroed, larger than sockaddr_ll and aligned for every address type; what is written is a
    // complete sockaddr_ll, and the length says so.
    let (_, address) = unsafe {
        SockAddr::try_init(|storage, length| {
            let link = storage.cast::<libc::sockaddr_ll>();
            (*link).sll_family = libc::AF_PACKET as u16;
            (*link).sll_protocol = protocol.to_be();
            (*link).sll_ifindex = index;
            (*link).sll_halen = 6;
            *length = size_of::<libc::sockaddr_ll>() as libc::socklen_t;
            Ok(())
        })?
    };
    Ok(address)
}

#[cfg(test)]
mod tests;
