//! Builds ARP and neighbour discovery frames (RFC 826, RFC 5227, RFC 4861, RFC 4862).

use std::net::{Ipv4Addr, Ipv6Addr};

pub(crate) const ARP_REQUEST: u8 = 1;
pub(crate) const ARP_REPLY: u8 = 2;

const BROADCAST: [u8; 6] = [0xff; 6];
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ALL_NODES_MAC: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];
pub(crate) const ICMPV6: u8 = 58;
pub(crate) const NEIGHBOUR_SOLICITATION: u8 = 135;
pub(crate) const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
const ROUTER: u8 = 0x80;
const SOLICITED: u8 = 0x40;
const OVERRIDE: u8 = 0x20;
const SOURCE_LINK_ADDRESS: u8 = 1;
const TARGET_LINK_ADDRESS: u8 = 2;

/// Builds a gratuitous ARP, in which sender and target address are both `ip`.
pub(crate) fn gratuitous_arp(mac: [u8; 6], ip: Ipv4Addr, operation: u8) -> Vec<u8> {
    let mut frame = Vec::with_capacity(42);
    arp_head(&mut frame, mac, operation);
    frame.extend(ip.octets());
    // A request leaves the target hardware address empty.
    frame.extend(if operation == ARP_REQUEST {
        [0; 6]
    } else {
        mac
    });
    frame.extend(ip.octets());
    frame
}

/// A marker in the otherwise unused target hardware address of an ARP request. It tells other
/// Systole nodes that the sender is about to take the address.
pub(crate) const TAKEOVER_MARKER: [u8; 6] = *b"\x02SYSTO";

/// Builds an ARP request for `ip`. It signals that the sender is about to take `ip` if `from` is
/// 0.0.0.0 (RFC 5227, 2.1.1) or `takes` is set.
pub(crate) fn arp_request(mac: [u8; 6], from: Ipv4Addr, ip: Ipv4Addr, takes: bool) -> Vec<u8> {
    let mut frame = Vec::with_capacity(42);
    arp_head(&mut frame, mac, ARP_REQUEST);
    frame.extend(from.octets());
    frame.extend(if takes && !from.is_unspecified() {
        TAKEOVER_MARKER
    } else {
        [0; 6]
    });
    frame.extend(ip.octets());
    frame
}

fn arp_head(frame: &mut Vec<u8>, mac: [u8; 6], operation: u8) {
    frame.extend(BROADCAST);
    frame.extend(mac);
    // Ethernet type; then hardware Ethernet, protocol IPv4, and the lengths of their addresses.
    frame.extend([0x08, 0x06, 0, 1, 0x08, 0x00, 6, 4, 0, operation]);
    frame.extend(mac);
}

/// Builds a neighbour solicitation for `ip`. With `::` as the source, the reply goes to all nodes
/// (RFC 4862, 5.4.2).
pub(crate) fn solicitation(mac: [u8; 6], from: Ipv6Addr, ip: Ipv6Addr) -> Vec<u8> {
    let mut icmp = vec![NEIGHBOUR_SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
    icmp.extend(ip.octets());
    if !from.is_unspecified() {
        icmp.extend([SOURCE_LINK_ADDRESS, 1]);
        icmp.extend(mac);
    }
    let [.., x, y, z] = ip.octets();
    ipv6(
        mac,
        [0x33, 0x33, 0xff, x, y, z],
        (from, solicited_node_address(ip)),
        icmp,
    )
}

/// The solicited-node multicast address of `ip` (RFC 4291, 2.7.1).
pub(crate) fn solicited_node_address(ip: Ipv6Addr) -> Ipv6Addr {
    let [.., x, y, z] = ip.octets();
    Ipv6Addr::new(
        0xff02,
        0,
        0,
        0,
        0,
        1,
        0xff00 | u16::from(x),
        u16::from_be_bytes([y, z]),
    )
}

pub(crate) fn advertisement(mac: [u8; 6], ip: Ipv6Addr, router: bool) -> Vec<u8> {
    advertise(
        mac,
        ip,
        OVERRIDE | router_flag(router),
        (ALL_NODES_MAC, ALL_NODES),
    )
}

/// Answers `asker`, a hardware and an IPv6 address, as a proxy for the owner of `ip`. The override
/// flag is not set, so a neighbour that knows the true owner keeps that entry (RFC 4861, 7.2.8).
pub(crate) fn answer(
    mac: [u8; 6],
    ip: Ipv6Addr,
    router: bool,
    asker: ([u8; 6], Ipv6Addr),
) -> Vec<u8> {
    if asker.1.is_unspecified() {
        return advertise(mac, ip, router_flag(router), (ALL_NODES_MAC, ALL_NODES));
    }
    advertise(mac, ip, SOLICITED | router_flag(router), asker)
}

fn router_flag(router: bool) -> u8 {
    if router { ROUTER } else { 0 }
}

fn advertise(mac: [u8; 6], ip: Ipv6Addr, flags: u8, (to_mac, to): ([u8; 6], Ipv6Addr)) -> Vec<u8> {
    let mut icmp = vec![NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0];
    icmp.extend(ip.octets());
    // The option's length counts in units of eight bytes.
    icmp.extend([TARGET_LINK_ADDRESS, 1]);
    icmp.extend(mac);
    ipv6(mac, to_mac, (ip, to), icmp)
}

fn ipv6(
    mac: [u8; 6],
    to_mac: [u8; 6],
    (from, to): (Ipv6Addr, Ipv6Addr),
    mut icmp: Vec<u8>,
) -> Vec<u8> {
    let sum = checksum(from, to, &icmp).to_be_bytes();
    icmp.splice(2..4, sum);
    let mut frame = Vec::with_capacity(86);
    frame.extend(to_mac);
    frame.extend(mac);
    // Ethernet type; then version 6, no class, no flow.
    frame.extend([0x86, 0xdd, 0x60, 0, 0, 0]);
    frame.extend((icmp.len() as u16).to_be_bytes());
    // Neighbour discovery requires hop limit 255, which proves that no router has forwarded the
    // packet.
    frame.extend([ICMPV6, 255]);
    frame.extend(from.octets());
    frame.extend(to.octets());
    frame.extend(icmp);
    frame
}

/// The ICMPv6 checksum, including the pseudo-header. The message must have an even length and a
/// zero checksum field.
fn checksum(from: Ipv6Addr, to: Ipv6Addr, icmp: &[u8]) -> u16 {
    let words = [&from.octets()[..], &to.octets()[..], icmp];
    let pairs = words.iter().flat_map(|part| part.as_chunks().0);
    let sum = pairs.fold(icmp.len() as u32 + u32::from(ICMPV6), |sum, pair| {
        sum + u32::from(u16::from_be_bytes(*pair))
    });
    let folded = (sum & 0xffff) + (sum >> 16);
    !((folded & 0xffff) + (folded >> 16)) as u16
}
