//! IP addresses as requested from the kernel and as reported by it.

use super::encode;
use super::socket::word;
use rustix::io::Errno;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An address to add or to remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface index.
    pub index: u32,
    pub ip: IpAddr,
    /// Length of the network's prefix, 0 to 32 or 128.
    pub prefix: u8,
    /// IPv4 only: the name old tools show, at most 15 bytes, usually `eth0:0`.
    pub label: Option<String>,
    /// The broadcast address (IPv4 only).
    pub broadcast: Option<Ipv4Addr>,
}

/// An address that is assigned to an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedAddress {
    pub index: u32,
    pub ip: IpAddr,
    pub prefix: u8,
    pub label: Option<String>,
    pub broadcast: Option<Ipv4Addr>,
    /// Whether this is a secondary IPv4 address: another one in the same subnet was added first.
    pub secondary: bool,
    /// Whether this is an IPv6 privacy address, which the kernel replaces regularly.
    pub temporary: bool,
    /// Whether this IPv6 address is unusable, because duplicate address detection is pending or has
    /// failed.
    pub tentative: bool,
    /// Whether the kernel found a duplicate of this IPv6 address. It stays unused until it is added
    /// again.
    pub dad_failed: bool,
    /// Whether the address has `noprefixroute`: the program that added it manages the subnet route.
    pub routeless: bool,
    /// The remaining lifetime in seconds. `None` for a permanent address.
    pub valid_s: Option<u32>,
}

impl AssignedAddress {
    /// Converts to the form used for adding and removing.
    pub fn address(&self) -> InterfaceAddress {
        let &AssignedAddress {
            index,
            ip,
            prefix,
            broadcast,
            ..
        } = self;
        InterfaceAddress {
            index,
            ip,
            prefix,
            label: self.label.clone(),
            broadcast,
        }
    }

    /// True when `ip` lies in the network of this address. A host address has no network.
    pub fn network_contains(&self, ip: IpAddr) -> bool {
        let (own, other, bits) = match (self.ip, ip) {
            (IpAddr::V4(a), IpAddr::V4(b)) => {
                (u128::from(u32::from(a)), u128::from(u32::from(b)), 32)
            }
            (IpAddr::V6(a), IpAddr::V6(b)) => (u128::from(a), u128::from(b), 128),
            _ => return false,
        };
        let Some(host_bits @ 1..) = u32::checked_sub(bits, u32::from(self.prefix)) else {
            return false;
        };
        (own ^ other).checked_shr(host_bits).unwrap_or(0) == 0
    }
}

/// The result of adding an address or a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddOutcome {
    New,
    /// The entry already existed and is unchanged.
    Already,
}

/// The result of removing an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoveOutcome {
    Gone,
    /// The address or its interface did not exist.
    WasNotThere,
}

pub(super) fn added(result: Result<(), Errno>) -> io::Result<AddOutcome> {
    match result {
        Ok(()) => Ok(AddOutcome::New),
        Err(Errno::EXIST) => Ok(AddOutcome::Already),
        Err(e) => Err(e.into()),
    }
}

pub(super) fn removed(result: Result<(), Errno>) -> io::Result<RemoveOutcome> {
    match result {
        Ok(()) => Ok(RemoveOutcome::Gone),
        Err(Errno::ADDRNOTAVAIL | Errno::NODEV) => Ok(RemoveOutcome::WasNotThere),
        Err(e) => Err(e.into()),
    }
}

/// The kernel's lifetime value for a permanent address.
pub const FOREVER: u32 = u32::MAX;

/// struct ifaddrmsg: family, length of the prefix, flags, scope, index.
const HEADER: usize = 8;
pub(super) const IFA_ADDRESS: u16 = 1;
pub(super) const IFA_LOCAL: u16 = 2;
pub(super) const IFA_LABEL: u16 = 3;
pub(super) const IFA_BROADCAST: u16 = 4;
pub(super) const IFA_CACHEINFO: u16 = 6;
/// The netlink attribute with all flags of an address. The message header has only the lowest eight
/// bits.
const IFA_FLAGS: u16 = 8;
/// Marks a secondary IPv4 address. For IPv6 the same bit means "temporary".
const F_SECONDARY: u32 = 0x01;
pub(super) const F_NO_DAD: u8 = 0x02;
const F_DAD_FAILED: u32 = 0x08;
const F_TENTATIVE: u32 = 0x40;
const F_NO_PREFIX_ROUTE: u32 = 0x200;

/// Decodes an address message. Returns `None` unless it is IPv4 or IPv6.
pub(super) fn decode(body: &[u8]) -> Option<AssignedAddress> {
    let (header, attributes) = body.split_first_chunk::<HEADER>()?;
    let mut local = None;
    let mut address = None;
    let mut label = None;
    let mut broadcast = None;
    let mut valid_s = None;
    let mut flags = u32::from(header[2]);
    encode::attributes(attributes, |kind, value| match kind {
        IFA_LOCAL => local = ip(value),
        // On a point-to-point link this is the remote address, so `IFA_LOCAL` takes precedence.
        IFA_ADDRESS => address = ip(value),
        IFA_LABEL => {
            label = Some(
                String::from_utf8_lossy(value.strip_suffix(&[0]).unwrap_or(value)).into_owned(),
            )
        }
        IFA_BROADCAST => broadcast = <[u8; 4]>::try_from(value).ok().map(Ipv4Addr::from),
        IFA_CACHEINFO if value.len() >= 8 => {
            valid_s = Some(word(value, 4)).filter(|s| *s != FOREVER)
        }
        IFA_FLAGS => flags |= word(value, 0),
        _ => {}
    });
    let ip = local.or(address)?;
    let has = |flag: u32| flags & flag != 0;
    Some(AssignedAddress {
        index: word(header, 4),
        ip,
        prefix: header[1],
        label,
        broadcast,
        secondary: ip.is_ipv4() && has(F_SECONDARY),
        temporary: ip.is_ipv6() && has(F_SECONDARY),
        tentative: ip.is_ipv6() && has(F_TENTATIVE | F_DAD_FAILED),
        dad_failed: ip.is_ipv6() && has(F_DAD_FAILED),
        routeless: has(F_NO_PREFIX_ROUTE),
        valid_s,
    })
}

/// Converts 4 or 16 bytes to an IP address.
pub(super) fn ip(octets: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(octets)
        .ok()
        .map(|octets| Ipv4Addr::from(octets).into());
    four.or_else(|| {
        <[u8; 16]>::try_from(octets)
            .ok()
            .map(|octets| Ipv6Addr::from(octets).into())
    })
}

#[cfg(test)]
mod tests {
    //! Tests of address decoding, with messages captured from a kernel.
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::netlink::Netlink;
    use crate::netlink::encode::{self, attribute};
    use crate::testing::{cable, in_private_network, ip};
    use proptest::prelude::*;

    const OWN: &str = "0218800003000000080001000a090001080002000a090001080004000a0900ff090003006c65667400000000080008008000000014000600\
                       ffffffffffffffff8eaf02008eaf0200";
    const SERVICE: &str = "0218010003000000080001000a090032080002000a090032080004000a0900ff0b0003006c6566743a300000\
                           0800080001000000140006003c0000003c0000008eaf02008eaf0200";
    const SIX: &str = "0a4022000300000014000100fd09000000000000000000000000005014000600000000003c00000090af020090af020008000800220200\
                       00";

    fn bytes(hex: &str) -> Vec<u8> {
        let digits = hex.as_bytes().as_chunks::<2>().0.iter();
        digits
            .map(|two| u8::from_str_radix(std::str::from_utf8(two).unwrap(), 16).unwrap())
            .collect()
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn messages_of_a_kernel_are_read() {
        let own = AssignedAddress {
            index: 3,
            ip: [10, 9, 0, 1].into(),
            prefix: 24,
            label: Some("left".into()),
            broadcast: Some([10, 9, 0, 255].into()),
            secondary: false,
            temporary: false,
            tentative: false,
            dad_failed: false,
            routeless: false,
            valid_s: None,
        };
        assert_eq!(decode(&bytes(OWN)), Some(own.clone()));
        let ip = [10, 9, 0, 50].into();
        let label = Some("left:0".into());
        let service = AssignedAddress {
            ip,
            label,
            secondary: true,
            valid_s: Some(60),
            ..own.clone()
        };
        assert_eq!(decode(&bytes(SERVICE)), Some(service));
        let ip = "fd09::50".parse().unwrap();
        let prefix = 64;
        let six = AssignedAddress {
            ip,
            prefix,
            label: None,
            broadcast: None,
            routeless: true,
            valid_s: Some(60),
            ..own
        };
        assert_eq!(decode(&bytes(SIX)), Some(six));
    }

    #[test]
    fn the_marks_of_duplicates_are_those_of_ipv6_alone() {
        for (flags, tentative, failed) in [
            (0x40_u32, true, false),
            (0x48, true, true),
            (0x08, true, true),
            (0x80, false, false),
        ] {
            for (octets, six) in [(&[9; 16][..], true), (&[9; 4], false)] {
                let mut message = vec![0; 8];
                attribute(&mut message, IFA_LOCAL, octets);
                attribute(&mut message, IFA_FLAGS, &flags.to_ne_bytes());
                let found = decode(&message).unwrap();
                assert_eq!(
                    (found.tentative, found.dad_failed),
                    (tentative && six, failed && six),
                    "{flags:x}"
                );
            }
        }
    }

    #[test]
    fn an_ipv6_service_address_is_no_source_of_what_leaves_this_machine() {
        in_private_network(|| {
            let _right = cable();
            let mut netlink = Netlink::open().unwrap();
            let index = netlink.interface("left").unwrap().index;
            let source = || {
                let socket = std::net::UdpSocket::bind(("::", 0)).unwrap();
                socket.connect(("fd09::2", 9)).unwrap();
                socket.local_addr().unwrap().ip().to_string()
            };
            let service = |ip: &str| InterfaceAddress {
                ip: ip.parse().unwrap(),
                prefix: 64,
                label: None,
                broadcast: None,
                index,
            };
            // A service address must not become the default source address, although the kernel
            // normally picks the newest address.
            for (ip, lifetime_s) in [("fd09::50", None), ("fd09::51", Some(60))] {
                assert_eq!(
                    netlink
                        .add_addresses(&[service(ip)], lifetime_s)
                        .remove(0)
                        .unwrap(),
                    AddOutcome::New
                );
                assert_eq!(source(), "fd09::1");
            }
            // An address added by another program stops being the default source address once
            // Systole refreshes its lifetime.
            ip("addr add fd09::52/64 dev left nodad valid_lft 60 preferred_lft 60");
            assert_eq!(source(), "fd09::52");
            netlink
                .refresh_addresses(&[service("fd09::52")], 60)
                .remove(0)
                .unwrap();
            assert_eq!(source(), "fd09::1");
        });
    }

    proptest! {
        #[test]
        fn what_is_asked_for_is_what_is_read(
            ip: IpAddr,
            index: u32,
            prefix: u8,
            label in proptest::option::of("[a-z]{1,9}:[0-9]"),
            broadcast: Option<Ipv4Addr>,
            lifetime_s: Option<u32>,
        ) {
            let only_v4 = ip.is_ipv4();
            let label = if only_v4 { label } else { None };
            let broadcast = if only_v4 { broadcast } else { None };
            let address = InterfaceAddress { index, ip, prefix, label, broadcast };
            let read = decode(&encode::add(&address, lifetime_s).bytes).unwrap();
            prop_assert_eq!(read.valid_s, lifetime_s.filter(|s| *s != FOREVER));
            let same = InterfaceAddress { index: read.index, ip: read.ip, prefix: read.prefix, label: read.label, broadcast: read.broadcast };
            prop_assert_eq!(&same, &address);
            prop_assert_eq!(decode(&encode::remove(&address).bytes).unwrap().ip, ip);
        }

        #[test]
        fn decoding_never_panics(bytes: Vec<u8>, of in 0..3_usize, cut in 0..90_usize, changed in 0..90_usize, to: u8) {
            let _ = decode(&bytes);
            let mut message = self::bytes([OWN, SERVICE, SIX][of]);
            if let Some(byte) = message.get_mut(changed) {
                *byte = to;
            }
            message.truncate(cut);
            let _ = decode(&message);
        }
    }
}
