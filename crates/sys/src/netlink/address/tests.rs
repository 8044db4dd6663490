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
    let digits = hex.as_bytes().chunks_exact(2);
    digits.map(|two| u8::from_str_radix(std::str::from_utf8(two).unwrap(), 16).unwrap()).collect()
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
        tentative: false,
        dad_failed: false,
        routeless: false,
        valid_s: None,
    };
    assert_eq!(decode(&bytes(OWN)), Some(own.clone()));
    let ip = [10, 9, 0, 50].into();
    let label = Some("left:0".into());
    let service = AssignedAddress { ip, label, secondary: true, valid_s: Some(60), ..own.clone() };
    assert_eq!(decode(&bytes(SERVICE)), Some(service));
    let ip = "fd09::50".parse().unwrap();
    let prefix = 64;
    let six = AssignedAddress { ip, prefix, label: None, broadcast: None, routeless: true, valid_s: Some(60), ..own };
    assert_eq!(decode(&bytes(SIX)), Some(six));
}

#[test]
fn the_marks_of_duplicates_are_those_of_ipv6_alone() {
    for (flags, tentative, failed) in
        [(0x40_u32, true, false), (0x48, true, true), (0x08, true, true), (0x80, false, false)]
    {
        for (octets, six) in [(&[9; 16][..], true), (&[9; 4], false)] {
            let mut message = vec![0; 8];
            attribute(&mut message, IFA_LOCAL, octets);
            attribute(&mut message, IFA_FLAGS, &flags.to_ne_bytes());
            let found = decode(&message).unwrap();
            assert_eq!((found.tentative, found.dad_failed), (tentative && six, failed && six), "{flags:x}");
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
        let service =
            |ip: &str| InterfaceAddress { ip: ip.parse().unwrap(), prefix: 64, label: None, broadcast: None, index };
        // A service address must not become the default source address, although the kernel normally picks the newest
        // address.
        for (ip, lifetime_s) in [("fd09::50", None), ("fd09::51", Some(60))] {
            assert_eq!(netlink.add_addresses(&[service(ip)], lifetime_s).remove(0).unwrap(), AddOutcome::New);
            assert_eq!(source(), "fd09::1");
        }
        // An address added by another program stops being the default source address once Systole refreshes its
        // lifetime.
        ip("addr add fd09::52/64 dev left nodad valid_lft 60 preferred_lft 60");
        assert_eq!(source(), "fd09::52");
        netlink.refresh_addresses(&[service("fd09::52")], 60).remove(0).unwrap();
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
