//! Builds the nftables rules for a switchover and installs them with `nft`.
//!
//! All rules are in a dedicated table, which is removed as a whole. If the daemon dies first, the
//! rules that could do harm stop matching, because their set elements time out.

use super::error::HandoverError;
use super::flows::TcpFlow;
use crate::network::snapshot::AddressSegment;
use crate::network::wire::{Mac, format_mac};
use crate::process::environment::PATH;
use crate::process::{ProcessLock, ProgramCall};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_sys::netlink::Interface;

/// The timeout of `nft --check`, which may have to load kernel modules.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long packets of the other node's connections are forwarded to it.
pub const FORWARD_FOR: Duration = Duration::from_secs(60);
/// The longest time for which the old active node answers ARP until another node takes the address.
pub const ANSWER_ARP_FOR: Duration = Duration::from_secs(10);
/// New connections that can be recorded during a move. Each takes about 100 bytes.
const FLOWS_MAX: u32 = 262_144;
/// The timeout for `nft`, which normally takes milliseconds.
const LIMIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The size of one argument, below the kernel's limit of 128 KiB.
const ARGUMENT: usize = 100_000;
/// The maximum number of nftables set elements in one command line.
const ELEMENTS: usize = 1_000;

/// An interface with the IPv4 or the IPv6 service addresses that move in a switchover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandoverInterface {
    pub interface: Interface,
    /// The other node's hardware address, if that node may have connections.
    pub peer_mac: Option<Mac>,
    pub ips: Vec<IpAddr>,
}

impl HandoverInterface {
    /// Creates one entry for each Ethernet segment.
    pub fn all(segments: Vec<AddressSegment>) -> Result<Vec<HandoverInterface>, HandoverError> {
        let side =
            |AddressSegment { interface, ips, .. }| match interface.name.contains(['"', '\\']) {
                true => Err(HandoverError::InterfaceName(interface.name)),
                false => Ok(HandoverInterface {
                    interface,
                    peer_mac: None,
                    ips,
                }),
            };
        segments
            .into_iter()
            .filter(|segment| segment.interface.is_ethernet())
            .map(side)
            .collect()
    }

    fn ips(&self) -> String {
        listed(self.ips.iter().map(IpAddr::to_string))
    }

    /// Whether the addresses are IPv6.
    pub fn is_v6(&self) -> bool {
        self.ips.iter().any(IpAddr::is_ipv6)
    }

    /// Whether both have the same interface and address family.
    pub fn is_like(&self, other: &HandoverInterface) -> bool {
        (self.interface.index, self.is_v6()) == (other.interface.index, other.is_v6())
    }
}

/// The nftables keywords and our set names for an address family.
struct NftFamily {
    ip: &'static str,
    kind: &'static str,
    tcp: &'static str,
    ours: &'static str,
    sends: &'static str,
}

const V4: NftFamily = NftFamily {
    ip: "ip",
    kind: "ipv4_addr",
    tcp: "ip protocol tcp",
    ours: "ours",
    sends: "sends",
};
const V6: NftFamily = NftFamily {
    ip: "ip6",
    kind: "ipv6_addr",
    tcp: "ip6 nexthdr tcp",
    ours: "ours6",
    sends: "sends6",
};

fn family(v6: bool) -> NftFamily {
    if v6 { V6 } else { V4 }
}

fn listed(all: impl Iterator<Item = String>) -> String {
    all.collect::<Vec<_>>().join(", ")
}

/// Returns rules that create the table and record each new connection. They match only frames for
/// this host, because a switch may flood the port with others.
pub fn recording(table: &str, sides: &[HandoverInterface]) -> String {
    let mut text = empty(table);
    for (at, side) in sides.iter().enumerate() {
        let device = &side.interface.name;
        let ips = side.ips();
        let NftFamily { ip, kind, ours, .. } = family(side.is_v6());
        let _ = write!(
            text,
            "add set netdev {table} {ours} {{ type {kind} . inet_service . {kind} . inet_service; \
             size {FLOWS_MAX}; flags dynamic; }}\n\
             add chain netdev {table} record{at} {{ type filter hook ingress device \"{device}\" priority -310; }}\n\
             add rule netdev {table} record{at} meta pkttype host {ip} daddr {{ {ips} }} tcp flags & (syn | ack) == syn \
             add @{ours} {{ {ip} saddr . tcp sport . {ip} daddr . tcp dport }}\n"
        );
    }
    text
}

/// Returns rules that forward packets of unknown connections to the peer. `flows` are the local
/// connections that predate the recording. Packets from the peer are never sent back, which
/// prevents loops.
pub fn forwarding(table: &str, sides: &[HandoverInterface], flows: &[TcpFlow]) -> String {
    let mut text = known_flows(table, flows);

    for (at, side) in sides.iter().enumerate() {
        let Some(other) = side.peer_mac else { continue };
        let device = &side.interface.name;
        let own = format_mac(side.interface.mac.unwrap_or_default());
        let other = format_mac(other);
        let NftFamily {
            ip,
            kind,
            tcp,
            ours,
            sends,
        } = family(side.is_v6());

        let _ = write!(
            text,
            "add set netdev {table} {sends} {{ type {kind}; flags timeout; }}\n\
             add element netdev {table} {sends} {{ {} }}\n\
             add chain netdev {table} send{at} {{ type filter hook ingress device \"{device}\" priority -300; }}\n\
             add rule netdev {table} send{at} meta pkttype host {ip} daddr @{sends} {tcp} ether saddr != {other} \
             tcp flags & (syn | ack) != syn {ip} saddr . tcp sport . {ip} daddr . tcp dport != @{ours} \
             ether saddr set {own} ether daddr set {other} fwd to \"{device}\"\n",
            expiring_addresses(side, FORWARD_FOR)
        );
    }
    text
}

/// Returns the commands that record `flows` as this node's connections.
fn known_flows(table: &str, flows: &[TcpFlow]) -> String {
    let (six, four): (Vec<&TcpFlow>, Vec<&TcpFlow>) =
        flows.iter().partition(|flow| flow.here.is_ipv6());

    let mut text = String::new();
    for (flows, NftFamily { ours, .. }) in [(four, V4), (six, V6)] {
        for chunk in flows.chunks(ELEMENTS) {
            let elements = listed(chunk.iter().copied().map(flow_element));
            let _ = writeln!(text, "add element netdev {table} {ours} {{ {elements} }}");
        }
    }
    text
}

fn flow_element(TcpFlow { client, here, .. }: &TcpFlow) -> String {
    format!(
        "{} . {} . {} . {}",
        client.ip(),
        client.port(),
        here.ip(),
        here.port()
    )
}

fn expiring_addresses(side: &HandoverInterface, lifetime: Duration) -> String {
    let seconds = lifetime.as_secs();
    listed(side.ips.iter().map(|ip| format!("{ip} timeout {seconds}s")))
}

/// Returns rules that let the old active node answer ARP until another node announces the
/// addresses, so that no client waits. See draining.rs for IPv6.
pub fn answering(table: &str, sides: &[HandoverInterface]) -> String {
    let mut text = format!(
        "add set netdev {table} answers {{ type ipv4_addr; flags timeout; }}\n\
         add set netdev {table} taken {{ type ipv4_addr; size 65536; flags dynamic; }}\n"
    );
    for (at, side) in sides.iter().enumerate().filter(|(_, side)| !side.is_v6()) {
        let device = &side.interface.name;
        let ips = side.ips();
        let own = format_mac(side.interface.mac.unwrap_or_default());
        let lasting = expiring_addresses(side, ANSWER_ARP_FOR);

        let _ = write!(
            text,
            "add element netdev {table} answers {{ {lasting} }}\n\
             add chain netdev {table} answer{at} {{ type filter hook ingress device \"{device}\" priority -305; }}\n\
             add rule netdev {table} answer{at} arp saddr ip {{ {ips} }} ether saddr != {own} \
             add @taken {{ arp saddr ip }} accept\n\
             add rule netdev {table} answer{at} arp daddr ip {{ {ips} }} arp daddr ip @taken drop\n\
             add rule netdev {table} answer{at} arp daddr ip {{ {ips} }} arp daddr ip != @answers drop\n"
        );
    }
    text
}

/// Returns the command that creates an empty table.
pub fn empty(table: &str) -> String {
    format!("add table netdev {table}\n")
}

/// Returns commands that remove a table even if it is missing, as after a firewall's flush.
pub fn without(table: &str) -> String {
    format!("add table netdev {table}\ndelete table netdev {table}\n")
}

/// Finds `nft` in the standard directories.
pub fn program() -> Result<PathBuf, HandoverError> {
    let found = PATH
        .split(':')
        .map(|directory| Path::new(directory).join("nft"))
        .find(|path| path.exists());
    found.ok_or(HandoverError::NftMissing)
}

/// Checks that the kernel would accept the rules, without installing them.
pub fn possible() -> Result<(), HandoverError> {
    let program = program()?;
    if !rustix::process::geteuid().is_root() {
        return Err(HandoverError::NeedsRoot);
    }
    let interface = Interface {
        name: "lo".to_owned(),
        mac: Some([2, 0, 0, 0, 0, 1]),
        ..Interface::default()
    };
    let side = |ip| HandoverInterface {
        peer_mac: interface.mac,
        interface: interface.clone(),
        ips: vec![ip],
    };
    let sides = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()].map(side);
    let table = "systole_check";
    let text = [
        recording(table, &sides),
        forwarding(table, &sides, &[]),
        answering(table, &sides),
    ]
    .concat();

    let mut nft = std::process::Command::new(program);
    let done = systole_io::process::run(nft.args(["--check", &text]), CHECK_TIMEOUT)?;
    if done.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&done.stderr);
    Err(HandoverError::RulesRejected {
        output: stderr.lines().next().unwrap_or_default().to_owned(),
    })
}

/// Installs the rules atomically. Returns as soon as `done` sees them in the kernel, because `nft`
/// exits only after an RCU grace period. `process_lock` stays locked until it has exited.
pub async fn set(
    text: &str,
    process_lock: &ProcessLock,
    done: impl Fn() -> bool,
) -> Result<(), HandoverError> {
    let mut run =
        std::pin::pin!(ProgramCall::plain(program()?, arguments(text), LIMIT).run(process_lock));
    let ended = loop {
        tokio::select! {
            ended = &mut run => break ended,
            () = tokio::time::sleep(POLL_INTERVAL) => if done() { return Ok(()) },
        }
    };
    match ended {
        Ok(done) if done.status.success() => Ok(()),
        Ok(done) => Err(done.failure("nft").into()),
        Err(error) => Err(error.into()),
    }
}

/// Splits the rules into arguments, which `nft` concatenates.
fn arguments(text: &str) -> Vec<String> {
    let mut all = vec![String::new()];
    for line in text.split_inclusive('\n') {
        match all.last_mut() {
            Some(last) if last.len() + line.len() <= ARGUMENT => last.push_str(line),
            _ => all.push(line.to_owned()),
        }
    }
    all
}
