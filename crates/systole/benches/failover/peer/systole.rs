//! Runs Systole on one node of the comparison, and writes the configuration for both Systole and Heartbeat.

use super::{Product, alive, other, tail};
use crate::comparison::setup::{Peer, Profile, Setup};
use anyhow::Result;
use std::fmt::Write as _;
use std::time::SystemTime;
use systole_lab::{ADDRESS, CLIENT, NAMES, Node, Process, Status};

/// The Systole daemon on one node.
#[derive(Debug, Default)]
pub struct Systole {
    daemon: Option<Process>,
    /// Each start writes a log of its own.
    starts: u32,
    links: usize,
}

impl Product for Systole {
    fn prepare(&mut self, node: &Node, setup: &Setup) -> Result<()> {
        self.links = if setup.serial { 2 } else { 1 };
        if setup.quiet_week {
            quiet_week(node, setup.profile)?;
        }
        files(node, setup)
    }

    fn start(&mut self, node: &Node) -> Result<()> {
        self.starts += 1;
        self.daemon = Some(node.spawn(&format!("systoled-{}", self.starts), &["systoled", "--log", "human"])?);
        Ok(())
    }

    fn ready(&mut self, node: &Node) -> Result<bool> {
        alive(&mut self.daemon, "systoled")?;
        let status = Status::of(node)?;
        Ok(status.is_settled() && status.node(other(node)).links.len() >= self.links)
    }

    fn leave(&mut self, node: &Node) -> Result<()> {
        node.run(&["systole", "standby"])?.ok("systole standby").map(drop)
    }

    fn owns(&self, name: &str, line: &str) -> bool {
        name.starts_with("systole") || line.starts_with("systoled") || line.ends_with(" hands")
    }

    fn lost_power(&mut self) {
        self.daemon = None;
    }

    fn words(&self, _node: &Node) -> String {
        tail(self.daemon.as_ref())
    }

    fn logged(&self) -> u64 {
        self.daemon.as_ref().and_then(|daemon| daemon.log().metadata().ok()).map_or(0, |log| log.len())
    }
}

/// Writes the statistics of a week without incidents, which shorten the failure timeout.
fn quiet_week(node: &Node, profile: Profile) -> Result<()> {
    let day = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 86_400;
    let longest_ms = if profile == Profile::Tutorial { 2_030 } else { 230 };
    let line = |day| sealed(&format!("{} {day} {longest_ms} 86400", other(node)));
    node.write("/var/lib/heartbeat/silences", &(day - 6..=day).map(line).collect::<String>(), 0o600)
}

/// Appends the CRC that state files have on each line.
fn sealed(text: &str) -> String {
    let step = |sum: u32| if sum & 1 == 1 { (sum >> 1) ^ 0xedb8_8320 } else { sum >> 1 };
    let sum = text.bytes().fold(u32::MAX, |sum, byte| (0..8).fold(sum ^ u32::from(byte), |sum, _| step(sum)));
    format!("{text} {:08x}\n", !sum)
}

/// Writes ha.cf, haresources and authkeys for Systole or Heartbeat.
pub fn files(node: &Node, setup: &Setup) -> Result<()> {
    let serial = if setup.serial { "serial /dev/ttyS0\n" } else { "" };
    let failback = if setup.failback { "on" } else { "off" };
    let log = if setup.peer == Peer::Heartbeat { "logfile /var/log/ha-log\n" } else { "" };
    let names = NAMES.join(" ");
    let ping = match (setup.ping, setup.peer) {
        (false, _) => String::new(),
        // Heartbeat needs ipfail to act on ping nodes.
        (true, Peer::Heartbeat) => {
            format!("ping {CLIENT}\nrespawn hacluster /usr/libexec/heartbeat/ipfail\napiauth ipfail uid=hacluster\n")
        }
        (true, _) => format!("ping {CLIENT}\n"),
    };
    let text =
        format!("{}{log}udpport 694\nbcast eth0\n{serial}{ping}auto_failback {failback}\nnode {names}\n", times(setup));
    node.write("/etc/ha.d/ha.cf", &text, 0o644)?;
    let mut words = format!("{} IPaddr2::{ADDRESS}/24/eth0:0", NAMES[0]);
    for (number, address) in setup.crowd().into_iter().enumerate() {
        // Both products limit the length of a line.
        if number % 100 == 99 {
            words.push_str(" \\\n   ");
        }
        let _ = write!(words, " IPaddr2::{address}/{}/eth0", Setup::prefix(address));
    }
    words.push_str(" apache2\n");
    if setup.peer == Peer::SystoleWarm {
        words.push_str("#@ warm=yes\n");
    }
    node.write("/etc/ha.d/haresources", &words, 0o644)?;
    let method = if setup.peer.is_ours() { "sealed" } else { "sha1" };
    node.write("/etc/ha.d/authkeys", &format!("auth 1\n1 {method} {}\n", "c0ffee9876543210".repeat(4)), 0o600)
}

/// Returns the timer settings. At `fast`, Heartbeat gets the shortest deadtime at which it is stable under load.
fn times(setup: &Setup) -> &'static str {
    match (setup.profile, setup.peer) {
        _ if setup.fastest => "#@ profile fastest\nbaud 460800\n",
        (Profile::Tutorial, Peer::Systole | Peer::SystoleWarm) => "#@ profile tutorial\n",
        (Profile::Default, Peer::Systole | Peer::SystoleWarm) => "#@ profile default\n",
        // `#@ profile fast` requires two links, so spell out its timers.
        (Profile::Fast, Peer::Systole | Peer::SystoleWarm) if !setup.serial => {
            "keepalive 10ms\nwarntime 20ms\ndeadtime 30ms\ninitdead 30\n"
        }
        (Profile::Fast, Peer::Systole | Peer::SystoleWarm) => "#@ profile fast\nbaud 460800\n",
        (Profile::Tutorial, _) => "keepalive 2\nwarntime 6\ndeadtime 10\ninitdead 60\n",
        (Profile::Default, _) => "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 10\n",
        (Profile::Fast, _) => "keepalive 10ms\nwarntime 30ms\ndeadtime 50ms\ninitdead 4\n",
    }
}
