//! Local routes of ours: an address that is on no interface any more, and for which this machine still takes what arrives.
//! Not here: addresses (`address.rs`), ways to other machines (`way.rs`), when such a route is wanted.

use super::socket::{Body, word};
use super::{Netlink, address, encode};
use rustix::io::Errno;
use std::io;
use std::net::IpAddr;

pub(super) const NEW_ROUTE: u16 = 24;
pub(super) const DELETE_ROUTE: u16 = 25;
pub(super) const GET_ROUTE: u16 = 26;

pub(super) const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
pub(super) const TABLE_LOCAL: u8 = 255;
const SCOPE_HOST: u8 = 254;
/// IPv6 routes have no other.
const SCOPE_GLOBAL: u8 = 0;
const TYPE_LOCAL: u8 = 2;
/// By these numbers (RTA_PROTOCOL, free for anybody) ours are known from the kernel's and everybody else's. They are their metrics
/// too: behind the kernel's own, which is there while the address is, and two that do not get into each other's way.
const OURS: u8 = 115;
const BRIEF: u8 = 116;

pub(super) const RTA_DST: u16 = 1;
pub(super) const RTA_OIF: u16 = 4;
const RTA_PRIORITY: u16 = 6;
const RTA_EXPIRES: u16 = 23;

impl Netlink {
    /// From now on what arrives for `ip` is for this machine, also when no interface has that address any more; until
    /// the interface of that number goes down.
    ///
    /// # Errors
    /// As the kernel says; one that is there already is none.
    pub fn add_local_route(&mut self, ip: IpAddr, index: u32) -> io::Result<()> {
        let body =
            Body { kind: NEW_ROUTE, flags: encode::F_EXCLUSIVE | encode::F_CREATE, bytes: local(ip, index, OURS) };
        match self.change_one(body) {
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// # Errors
    /// As the kernel says; that there was none is no error.
    pub fn remove_local_route(&mut self, ip: IpAddr, index: u32) -> io::Result<()> {
        match self.change_one(Body { kind: DELETE_ROUTE, flags: 0, bytes: local(ip, index, OURS) }) {
            Ok(()) | Err(Errno::SRCH | Errno::NODEV) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// All of them, with the numbers of their interfaces.
    pub fn local_routes(&mut self) -> io::Result<Vec<(IpAddr, u32)>> {
        Ok([self.routes(AF_INET, decode)?, self.routes(AF_INET6, decode)?].concat())
    }

    pub(super) fn routes<T>(&mut self, family: u8, decode: impl Fn(&[u8]) -> Option<T>) -> io::Result<Vec<T>> {
        self.socket.dump(GET_ROUTE, &[family, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], NEW_ROUTE, decode)
    }
}

/// The kernel confirms a new IPv6 address, and some milliseconds later, in a work of its own, begins to take what arrives for
/// it. A client that heard of the address in between would knock in vain, and try again after a second. This route stands in
/// for that long, and ends by itself.
pub(super) fn until_the_kernels(ip: IpAddr, index: u32) -> Body {
    let mut bytes = local(ip, index, BRIEF);
    encode::attribute(&mut bytes, RTA_EXPIRES, &1_u32.to_ne_bytes());
    // The last one of that address may be over and still be there.
    Body { kind: NEW_ROUTE, flags: encode::F_REPLACE | encode::F_CREATE, bytes }
}

/// How struct rtmsg begins for a route of ours.
fn head(ip: IpAddr, whose: u8) -> [u8; 8] {
    match ip {
        IpAddr::V4(_) => [AF_INET, 32, 0, 0, TABLE_LOCAL, whose, SCOPE_HOST, TYPE_LOCAL],
        IpAddr::V6(_) => [AF_INET6, 128, 0, 0, TABLE_LOCAL, whose, SCOPE_GLOBAL, TYPE_LOCAL],
    }
}

/// struct rtmsg and its attributes.
fn local(ip: IpAddr, index: u32, whose: u8) -> Vec<u8> {
    let mut bytes = head(ip, whose).to_vec();
    bytes.extend([0; 4]);
    encode::attribute(&mut bytes, RTA_DST, &encode::octets(ip));
    encode::attribute(&mut bytes, RTA_OIF, &index.to_ne_bytes());
    encode::attribute(&mut bytes, RTA_PRIORITY, &u32::from(whose).to_ne_bytes());
    bytes
}

/// `None` for what is not ours.
fn decode(body: &[u8]) -> Option<(IpAddr, u32)> {
    let (header, rest) = body.split_first_chunk::<12>()?;
    let (mut ip, mut index) = (None, None);
    encode::attributes(rest, |kind, value| match kind {
        RTA_DST => ip = address::ip(value),
        RTA_OIF => index = Some(word(value, 0)),
        _ => {}
    });
    // The kernel sets flags of its own behind these.
    ip.filter(|ip| header.starts_with(&head(*ip, OURS))).zip(index)
}
