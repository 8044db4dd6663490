//! Measures round trip and loss to a peer, because the default timers are made for a steady LAN.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};
use systole_config::{Configuration, InterfaceFact, LinkConfig};
use systole_host::config_files::own_addresses::is_link_local;
use systole_host::links::witness::WitnessEndpoint;
use systole_sys::icmp::EchoSocket;

/// The lines of ha.cf for any other network. It can fail for seconds while clients reach both nodes.
pub const DISTANT_TIMERS: [&str; 4] = [
    "keepalive 500ms",
    "warntime 3",
    "deadtime 10",
    "initdead 30",
];
const DISTANT_DEADTIME: Duration = Duration::from_secs(10);

/// A shared subnet whose best round trip takes longer is a tunnel between two locations.
const LAN_ROUND_TRIP: Duration = Duration::from_millis(5);
const PROBES: u16 = 20;
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
const POLL: Duration = Duration::from_micros(200);
/// A peer that answers none of this many probes is off, or filters them.
const SILENT_PROBES: u16 = 3;
/// A firewall's rate limit looks like loss, so loss counts only if it recurs in probes this far apart.
const SLOW_PAUSE: Duration = Duration::from_millis(1100);
const SLOW_PROBES: u16 = 8;
/// Heartbeat's port, on which nothing listens for TCP.
const CLOSED_PORT: u16 = 694;

/// What is known of the network between this node and a peer.
#[derive(Debug)]
struct PeerPath {
    peer: IpAddr,
    is_routed: bool,
    probes: ProbeSummary,
}

#[derive(Debug, Default)]
struct ProbeSummary {
    /// Only the best round trip counts, because a busy machine delays some answers.
    best: Option<Duration>,
    sent: u16,
    lost: u16,
}

impl PeerPath {
    /// Probes the peer. That takes about ten seconds if probes are lost, and otherwise twenty round trips.
    fn measure(peer: IpAddr, interfaces: &[InterfaceFact]) -> PeerPath {
        let probes = probe_peer(peer).unwrap_or_else(|error| {
            eprintln!("warning: cannot measure the round trip to {peer}: {error}");
            ProbeSummary::default()
        });
        PeerPath {
            peer,
            is_routed: !interfaces.iter().any(|interface| interface.holds(peer)),
            probes,
        }
    }

    /// Returns why the default timers do not suit this path.
    fn needs_long_timers(&self) -> Option<&'static str> {
        if self.is_routed {
            return Some("the peer is behind a router");
        }
        if self.probes.best? > LAN_ROUND_TRIP {
            return Some("the round trip is longer than in a LAN");
        }
        (self.probes.lost > 0).then_some("the network loses packets")
    }
}

impl fmt::Display for PeerPath {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ProbeSummary { best, sent, lost } = self.probes;
        write!(formatter, "Network to {}: ", self.peer)?;
        let Some(best) = best else {
            return write!(formatter, "not measured, because no probe is answered");
        };
        match best.as_millis() {
            0 => write!(formatter, "round trip below 1 ms")?,
            time => write!(formatter, "round trip {time} ms")?,
        }
        write!(formatter, ", {lost} of {sent} probes lost")
    }
}

/// Measures and prints the path to each peer. Returns why the default timers do not suit one of them.
pub fn survey(peers: &[IpAddr], interfaces: &[InterfaceFact]) -> Option<&'static str> {
    let mut reason = None;
    for peer in peers {
        let path = PeerPath::measure(*peer, interfaces);
        eprintln!("{path}");
        reason = reason.or(path.needs_long_timers());
    }
    reason
}

/// Warns if the timers of a cluster do not suit the network. A joining node cannot choose others, because
/// all nodes need the same. `heard_from` is the source address of a peer's heartbeat.
pub fn check_timers(
    configuration: &Configuration,
    heard_from: Option<IpAddr>,
    interfaces: &[InterfaceFact],
) {
    let peers = match heard_from {
        Some(peer) if !is_link_local(peer) => vec![peer],
        _ => unicast_peers(configuration, interfaces),
    };
    let deadtime = configuration.core.timing.deadtime();
    if let Some(reason) = survey(&peers, interfaces)
        && deadtime < DISTANT_DEADTIME
    {
        eprintln!(
            "warning: {reason}, so a deadtime of {} s can cause needless failovers. After the setup, put these \
             timers into ha.cf, and run `systole apply`:\n  {}",
            deadtime.as_secs_f32(),
            DISTANT_TIMERS.join("\n  ")
        );
    }
}

fn unicast_peers(configuration: &Configuration, interfaces: &[InterfaceFact]) -> Vec<IpAddr> {
    let networks = interfaces.iter().flat_map(|interface| &interface.networks);
    let mut own: Vec<IpAddr> = networks.map(|(ip, _)| *ip).collect();
    // Behind NAT, this node's line has an address that is on no interface.
    for route in configuration.groups.iter().flat_map(|group| &group.route) {
        own.extend(route.addresses_of(&configuration.core.me));
    }
    let witness = WitnessEndpoint::of(configuration);

    let mut peers = Vec::new();
    for link in &configuration.links {
        if let LinkConfig::Ucast { host, .. } | LinkConfig::Ucast6 { host, .. } = link
            && witness.as_ref().is_none_or(|witness| witness.host != *host)
            && let Ok(ip) = host.parse()
            && !own.contains(&ip)
            && !is_link_local(ip)
        {
            peers.push(ip);
        }
    }
    peers
}

fn probe_peer(peer: IpAddr) -> io::Result<ProbeSummary> {
    let IpAddr::V4(ipv4) = peer else {
        return summarise(|pause| {
            sleep(pause);
            Ok(time_to_refuse(peer))
        });
    };
    let mut socket = EchoSocket::open(std::process::id() as u16)?;
    let mut sequence = 0;
    summarise(|pause| {
        sleep(pause);
        sequence += 1;
        ping(&mut socket, ipv4, sequence)
    })
}

/// `probe` waits for the given pause, and then returns one round trip, or `None` for a loss.
fn summarise(
    mut probe: impl FnMut(Duration) -> io::Result<Option<Duration>>,
) -> io::Result<ProbeSummary> {
    let mut quick = ProbeSummary::default();
    while quick.sent < PROBES && quick.lost < SILENT_PROBES {
        quick.record(probe(Duration::ZERO)?);
    }
    if quick.lost == 0 || quick.best.is_none() {
        return Ok(quick);
    }

    let mut slow = ProbeSummary {
        best: quick.best,
        ..ProbeSummary::default()
    };
    while slow.sent < SLOW_PROBES {
        slow.record(probe(SLOW_PAUSE)?);
    }
    Ok(slow)
}

impl ProbeSummary {
    fn record(&mut self, round_trip: Option<Duration>) {
        self.sent += 1;
        match round_trip {
            Some(time) => self.best = Some(self.best.map_or(time, |best| best.min(time))),
            None => self.lost += 1,
        }
    }
}

/// Stands in for a ping over IPv6, which `EchoSocket` does not speak.
fn time_to_refuse(peer: IpAddr) -> Option<Duration> {
    let sent = Instant::now();
    match TcpStream::connect_timeout(&SocketAddr::new(peer, CLOSED_PORT), PROBE_TIMEOUT) {
        Err(error) if error.kind() != ErrorKind::ConnectionRefused => None,
        _ => Some(sent.elapsed()),
    }
}

/// Returns the time for which the answer was seen to be missing. That leaves out most of the time in
/// which this process did not run.
fn ping(socket: &mut EchoSocket, peer: Ipv4Addr, sequence: u16) -> io::Result<Option<Duration>> {
    socket.send(peer, sequence, &[])?;
    let sent = Instant::now();
    let mut missing_for = Duration::ZERO;
    while missing_for < PROBE_TIMEOUT {
        let waited = sent.elapsed();
        match socket.receive()? {
            Some(reply) if reply.from == peer && reply.sequence == sequence => {
                return Ok(Some(missing_for));
            }
            _ => missing_for = waited,
        }
        sleep(POLL);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `answer` gets the number of a probe and the pause before it, and returns milliseconds.
    fn reason(answer: impl Fn(u16, Duration) -> Option<u64>) -> io::Result<&'static str> {
        let mut number = 0;
        let path = PeerPath {
            peer: Ipv4Addr::LOCALHOST.into(),
            is_routed: false,
            probes: summarise(|pause| {
                number += 1;
                Ok(answer(number, pause).map(Duration::from_millis))
            })?,
        };
        Ok(path.needs_long_timers().unwrap_or_default())
    }

    #[test]
    fn delay_and_loss_need_long_timers() -> io::Result<()> {
        assert!(reason(|_, _| Some(30))?.contains("round trip"));
        assert!(reason(|number, _| (number % 5 > 0).then_some(1))?.contains("loses"));
        Ok(())
    }

    #[test]
    fn firewall_or_busy_machine_keeps_the_default_timers() -> io::Result<()> {
        assert_eq!(reason(|_, _| None)?, "");
        assert_eq!(
            reason(|number, pause| (number <= 5 || pause.as_secs() > 0).then_some(1))?,
            ""
        );
        assert_eq!(
            reason(|number, _| Some(if number == 9 { 1 } else { 80 }))?,
            ""
        );
        Ok(())
    }
}
