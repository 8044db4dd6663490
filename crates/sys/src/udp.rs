//! Datagram media of the heartbeat: broadcast, multicast and unicast, bound to one interface (WIRE 10).
//! Not here: frames, authentication, which link a frame counts for.

mod batch;
mod caller;
mod open;
mod receive;
mod refusals;

pub use batch::Batch;
pub use caller::Caller;
pub use refusals::OpenPort;

use crate::wait;
use rustix::io::Errno;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsFd, BorrowedFd};

/// One datagram that arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Received {
    /// When the kernel took it in, on CLOCK_MONOTONIC ([`wait::monotonic_ns`]); not when we came to read it.
    pub at_ns: u64,
    pub from: SocketAddr,
}

/// A way to the peers through one interface. Two sockets, as Heartbeat has them: it sends from a port of its own and
/// receives on the common one.
///
/// An interface that disappears makes `send` fail (ENODEV, ENETDOWN, ENETUNREACH); the kernel tells a receiver
/// nothing. After such an error the link is to be opened anew, as an interface of the same name is another one. Opening one
/// may wait: for a lock of the kernel, and that for a driver.
#[derive(Debug)]
pub struct UdpLink {
    /// `None` for a unicast link that shares another one's socket.
    receiver: Option<receive::Receiver>,
    sender: socket2::Socket,
    to: SocketAddr,
    /// A unicast link to another machine: that may refuse.
    refusals: bool,
}

impl UdpLink {
    /// `bcast device`: to the broadcast address of the interface; that of a network in which it has only `services`, which
    /// are here today and elsewhere tomorrow, if there is nothing else. Our own frames do not come back: each would wake
    /// its sender once more.
    pub fn bcast(device: &str, port: u16, services: &[IpAddr]) -> io::Result<UdpLink> {
        let to = SocketAddr::from((open::broadcast_address(device, services)?, port));
        let receiver = open::receiver(device, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), open::Share::Address)?;
        receiver.attach_filter(&receive::from_others())?;
        let sender = open::sender(device, to)?;
        sender.set_broadcast(true)?;
        open::never_route(&sender)?;
        Ok(UdpLink::new(receiver, sender, to))
    }

    /// `mcast device group port ttl loop`. With `loopback` our own frames come back.
    pub fn mcast(device: &str, group: Ipv4Addr, port: u16, ttl: u8, loopback: bool) -> io::Result<UdpLink> {
        let to = SocketAddr::from((group, port));
        let index = open::index(device)?;
        let receiver = open::receiver(device, to, open::Share::Address)?;
        open::join_v4(&receiver, group, index)?;
        let sender = open::sender(device, to)?;
        open::send_multicast_v4(&sender, index, ttl, loopback)?;
        Ok(UdpLink::new(receiver, sender, to))
    }

    /// `mcast6 device group port hops loop`.
    pub fn mcast6(device: &str, group: Ipv6Addr, port: u16, ttl: u8, loopback: bool) -> io::Result<UdpLink> {
        let index = open::index(device)?;
        let to = SocketAddr::V6(SocketAddrV6::new(group, port, 0, index));
        let receiver = open::receiver(device, to, open::Share::Address)?;
        receiver.join_multicast_v6(&group, index)?;
        let sender = open::sender(device, to)?;
        sender.set_multicast_if_v6(index)?;
        sender.set_multicast_hops_v6(u32::from(ttl))?;
        sender.set_multicast_loop_v6(loopback)?;
        Ok(UdpLink::new(receiver, sender, to))
    }

    /// `ucast device peer`: sends to `peer`, receives on `port` of the device from any sender.
    ///
    /// The kernel spreads datagrams over all sockets of a device and port, so only the first link there may have one;
    /// for each further peer use [`UdpLink::sending_only`].
    pub fn ucast(device: &str, peer: SocketAddrV4, port: u16) -> io::Result<UdpLink> {
        let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
        UdpLink::unicast(device, SocketAddr::V4(peer), any)
    }

    /// `ucast6 device peer`. A link-local peer needs no scope: the device is known.
    pub fn ucast6(device: &str, peer: SocketAddrV6, port: u16) -> io::Result<UdpLink> {
        let any = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        UdpLink::unicast(device, scoped(peer, open::index(device)?), any)
    }

    /// For a second peer on the device and port of a unicast link: from now on this one receives nothing, since the kernel
    /// would spread datagrams over both. What the peer says arrives at the other one; tell the links apart by
    /// [`Received::from`] and [`UdpLink::peer`].
    #[must_use]
    pub fn sending_only(self) -> UdpLink {
        UdpLink { receiver: None, ..self }
    }

    /// Leaves the IPv4 multicast group and joins it again, which tells the switches. It may wait, so it is done elsewhere.
    ///
    /// # Errors
    /// No more descriptors.
    pub fn joining_anew(&self) -> io::Result<impl FnOnce() -> io::Result<()> + Send + 'static> {
        let socket = socket2::Socket::from(self.as_fd().try_clone_to_owned()?);
        let (group, device) = (self.to.ip(), socket.device()?);
        Ok(move || {
            let IpAddr::V4(group) = group else { return Ok(()) };
            let name = device.map(|name| String::from_utf8_lossy(&name).into_owned()).unwrap_or_default();
            let index = open::index(&name)?;
            socket.leave_multicast_v4_n(&group, &socket2::InterfaceIndexOrAddress::Index(index))?;
            open::join_v4(&socket, group, index)
        })
    }

    /// The other side's address for a unicast link; the group's or the broadcast address for the others.
    pub fn peer(&self) -> IpAddr {
        self.to.ip()
    }

    /// False for a link made by [`UdpLink::sending_only`]: waiting for it is useless.
    pub fn receives(&self) -> bool {
        self.receiver.is_some()
    }

    /// Gives `each` the datagrams that wait, as many as the batch holds. True: it was full, so more may wait.
    pub fn receive(&mut self, batch: &mut Batch, each: impl FnMut(&[u8], Received)) -> io::Result<bool> {
        self.receiver.as_mut().map_or(Ok(false), |r| r.receive(batch, each))
    }

    /// Sends one datagram. `false` when the interface's queue is full, or a firewall of this machine keeps it: the datagram is
    /// lost, the link is not, and what others say still arrives.
    pub fn send(&self, bytes: &[u8]) -> io::Result<bool> {
        let sent = match self.sender.send_to(bytes, &self.to.into()) {
            // What the other machine has said of an earlier datagram comes in the place of this one.
            Err(_) if self.refusals => self.sender.send_to(bytes, &self.to.into()),
            sent => sent,
        };
        match sent {
            Ok(_) => Ok(true),
            Err(e) if would_block(&e) || e.raw_os_error() == Some(Errno::PERM.raw_os_error()) => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// Has the machine at the other end of a unicast link said since the last look that nobody there has the port open?
    pub fn was_refused(&self) -> bool {
        self.refusals && refusals::take(&self.sender)
    }

    fn new(receiver: socket2::Socket, sender: socket2::Socket, to: SocketAddr) -> UdpLink {
        let receiver = Some(receive::Receiver::new(receiver, wait::wall_ns(), wait::monotonic_ns()));
        UdpLink { receiver, sender, to, refusals: false }
    }

    fn unicast(device: &str, to: SocketAddr, any: SocketAddr) -> io::Result<UdpLink> {
        let receiver = open::receiver(device, any, open::Share::AddressAndPort)?;
        let sender = open::sender(device, to)?;
        let refusals = refusals::ask_for(&sender, to)?;
        Ok(UdpLink { refusals, ..UdpLink::new(receiver, sender, to) })
    }
}

impl AsFd for UdpLink {
    /// The receiving socket; for a link that does not receive its sending one, which is never readable.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.receiver.as_ref().map_or_else(|| self.sender.as_fd(), |r| r.as_fd())
    }
}

fn scoped(peer: SocketAddrV6, index: u32) -> SocketAddr {
    SocketAddr::V6(SocketAddrV6::new(*peer.ip(), peer.port(), 0, index))
}

fn would_block(e: &io::Error) -> bool {
    let full = [Errno::AGAIN, Errno::NOBUFS, Errno::INTR].map(|n| n.raw_os_error());
    e.raw_os_error().is_some_and(|n| full.contains(&n))
}

#[cfg(test)]
mod tests;
