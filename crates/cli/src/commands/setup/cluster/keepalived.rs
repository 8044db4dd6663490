//! Ends a keepalived master without an interruption of its addresses.

use super::units::{KEEPALIVED, systemctl};
use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use std::process::Command;
use std::time::Duration;
use systole_host::machine::keepalived::blocking_tables;
use systole_host::machine::manager::query_systemd;
use systole_host::machine::processes::ProcessStat;
use systole_host::machine::units;
use systole_io::process;
use systole_sys::netlink::{InterfaceAddress, Netlink};

/// The daemon adopts only addresses that expire. If it does not start, the peer takes over then.
const LIFETIME_S: u32 = 30;
const NFT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the tables with which keepalived drops packets, each as `FAMILY NAME`. Returns `None` if
/// it may use rules that only its own orderly stop removes.
pub fn removable_filters() -> Option<Vec<String>> {
    let mut tables = Vec::new();
    for name in blocking_tables() {
        let name = name.ok()?;
        let listing =
            process::run(Command::new("nft").args(["list", "tables"]), NFT_TIMEOUT).ok()?;
        let before = tables.len();
        for line in String::from_utf8_lossy(&listing.stdout).lines() {
            if let ["table", family, found] = line.split_whitespace().collect::<Vec<_>>()[..]
                && found == name
            {
                tables.push(format!("{family} {name}"));
            }
        }
        if tables.len() == before {
            return None;
        }
    }
    Some(tables)
}

/// Deletes one of the [`removable_filters`].
pub fn remove_filter(table: &str) -> Result<()> {
    Ok(units::run("nft", &["delete", "table", table])?)
}

/// Kills keepalived, because an orderly stop would remove the addresses and run `notify_stop`.
pub fn end_and_keep(addresses: &[InterfaceAddress]) -> Result<()> {
    let processes = processes()?;
    // The unit may have `Restart=`.
    units::run("systemctl", &["mask", "--runtime", KEEPALIVED])?;
    let killed = kill(&processes).and_then(|()| systemctl("stop", KEEPALIVED));
    units::run("systemctl", &["unmask", "--runtime", KEEPALIVED])?;
    killed?;
    // This fails if systemd has already forgotten the unit.
    let _ = systemctl("reset-failed", KEEPALIVED);

    for result in Netlink::open()?.refresh_addresses(addresses, LIFETIME_S) {
        result.context("cannot hand a service address over to systoled")?;
    }
    Ok(())
}

/// Returns the main process and its children. Services that a notify script has started are in the
/// same control group, and must survive.
fn processes() -> Result<Vec<Pid>> {
    let answer = query_systemd(&["show", "--value", "--property=MainPID", KEEPALIVED])?;
    let main: i32 = answer
        .trim()
        .parse()
        .context("systemd does not report keepalived's process")?;
    if main <= 0 {
        return Ok(Vec::new());
    }

    let mut family = ProcessStat::all();
    family.retain(|process| process.pid == main || process.parent == main);
    Ok(family
        .iter()
        .filter_map(|process| Pid::from_raw(process.pid))
        .collect())
}

/// Freezes all processes first, because each would react to the death of another.
fn kill(processes: &[Pid]) -> Result<()> {
    for signal in [Signal::STOP, Signal::KILL] {
        for pid in processes.iter().rev() {
            match kill_process(*pid, signal) {
                Ok(()) | Err(rustix::io::Errno::SRCH) => {}
                Err(error) => return Err(error).context("cannot end keepalived"),
            }
        }
    }
    Ok(())
}
