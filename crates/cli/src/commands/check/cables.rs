//! Checks whether the links can reveal a power failure of the peer: modem lines on serial ports,
//! and Wake-on-LAN on network interfaces. The checks do not disturb a running daemon. See
//! docs/network.md.

use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use systole_config::{Configuration, InterfaceFact, LinkConfig};
use systole_sys::ethtool;
use systole_sys::serial::{self, ModemSignals};

/// The current state of a serial port.
#[derive(Debug, Serialize)]
pub struct SerialPortState {
    tty: PathBuf,
    /// The modem control lines; `None` if the port has none or cannot be opened.
    dcd: Option<bool>,
    dsr: Option<bool>,
    cts: Option<bool>,
    fault: Option<String>,
    /// Other programs that have the port open.
    others: Vec<String>,
}

/// Inspects each serial link, in ha.cf order.
pub fn inspect_serial_ports(configuration: &Configuration) -> Vec<SerialPortState> {
    let serial = configuration
        .links
        .iter()
        .filter_map(|local_link| match local_link {
            LinkConfig::Serial { tty, .. } => Some(tty.clone()),
            _ => None,
        });
    let of = |tty: PathBuf| {
        let others = serial::users(&tty);
        SerialPortState {
            others,
            ..SerialPortState::of(serial::modem_signals(&tty), tty)
        }
    };
    serial.map(of).collect()
}

impl SerialPortState {
    fn of(result: Result<Option<ModemSignals>, impl ToString>, tty: PathBuf) -> SerialPortState {
        let (signals, fault) = match result {
            Ok(signals) => (signals, None),
            Err(fault) => (None, Some(fault.to_string())),
        };
        let dcd = signals.map(|s| s.dcd);
        let dsr = signals.map(|s| s.dsr);
        let cts = signals.map(|s| s.cts);
        SerialPortState {
            tty,
            dcd,
            dsr,
            cts,
            fault,
            others: Vec::new(),
        }
    }

    fn line(&self) -> String {
        let message = match (&self.fault, self.dcd, self.dsr, self.cts) {
            (Some(fault), ..) => fault.clone(),
            (None, Some(dcd), Some(dsr), Some(cts)) => {
                let word = |up| if up { "up" } else { "down" };
                let means = if dcd {
                    "the cable appears to signal the peer's power state. To confirm, power off the peer once, \
                     and check that DCD (carrier detect) goes down"
                } else {
                    "the peer is off or has not opened its serial port, or the cable lacks the carrier-detect \
                     (DCD) wire. DCD only speeds up the detection of a power failure"
                };
                format!("DCD {}, DSR {}, CTS {}: {means}", word(dcd), word(dsr), word(cts))
            }
            _ => "the port has no modem control lines, so it cannot signal a power failure of the peer. \
                 Heartbeats are not affected"
                .to_owned(),
        };
        let tty = self.tty.display();
        let other = self.others.first().map_or_else(String::new, |other| {
            let name = self.tty.file_name().unwrap_or_default().to_string_lossy();
            let fix = if other.contains("getty") {
                format!("systemctl disable --now serial-getty@{name}")
            } else {
                "stop that program".to_owned()
            };
            format!("  cable   {tty}: {other} is also reading this port, which corrupts heartbeats. Fix: {fix}\n")
        });
        format!("  cable   {tty}: {message}\n{other}")
    }
}

/// Returns the heartbeat interfaces whose link stays up after power-off because of Wake-on-LAN.
/// Skips interfaces with service addresses: they go through a switch, so the peer would not see the
/// carrier drop anyway.
pub fn wake_on_lan_interfaces(
    configuration: &Configuration,
    interfaces: &[InterfaceFact],
) -> Vec<String> {
    let resources = || {
        configuration
            .groups
            .iter()
            .flat_map(|group| &group.resources)
    };
    let serves = |interface: &InterfaceFact| {
        resources()
            .filter_map(|r| r.address())
            .any(|spec| interface.holds(spec.ip))
    };
    let links: BTreeSet<String> = configuration
        .links
        .iter()
        .map(|local_link| local_link.link().0.to_string())
        .collect();
    let candidates = interfaces
        .iter()
        .filter(|interface| links.contains(&interface.name) && !serves(interface));
    // Only root can query Wake-on-LAN, so other users get no result.
    candidates
        .filter(|interface| matches!(ethtool::has_wake_on_lan(&interface.name), Ok(Some(true))))
        .map(|interface| interface.name.clone())
        .collect()
}

fn wake_on_lan_line(interface: &String) -> String {
    format!(
        "  cable   {interface}: Wake-on-LAN keeps the link up while this node is off, so a directly connected peer \
         cannot see the power failure. Fix: ethtool -s {interface} wol d\n"
    )
}

/// Formats the serial ports and Wake-on-LAN interfaces as lines of the summary.
pub fn human(cables: &[SerialPortState], wake_on_lan: &[String]) -> String {
    let lines: String = cables
        .iter()
        .map(SerialPortState::line)
        .chain(wake_on_lan.iter().map(wake_on_lan_line))
        .collect();
    if lines.is_empty() {
        lines
    } else {
        lines + "\n"
    }
}

#[cfg(test)]
#[test]
fn port_state_is_described_in_one_line() {
    let line = |result| SerialPortState::of(result, "/dev/ttyS0".into()).line();
    let signals = |dcd| {
        Ok(Some(ModemSignals {
            dcd,
            dsr: dcd,
            cts: true,
        }))
    };
    assert!(line(signals(true)).contains("DCD up, DSR up, CTS up: the cable appears to signal"));
    assert!(line(signals(false)).contains("DCD down, DSR down, CTS up: the peer is off"));
    assert!(line(Ok(None)).contains("no modem control lines"));
    assert_eq!(
        line(Err("there is no such device")),
        "  cable   /dev/ttyS0: there is no such device\n"
    );
    let shared = SerialPortState {
        others: vec!["agetty".into()],
        ..SerialPortState::of(signals(true), "/dev/ttyS0".into())
    };
    assert!(
        shared
            .line()
            .ends_with("systemctl disable --now serial-getty@ttyS0\n")
    );
    assert!(human(&[], &["eth1".into()]).ends_with("ethtool -s eth1 wol d\n\n"));
}
