//! Starts and stops the gate, the process through which a replica talks to its primary.
//!
//! MariaDB syncs its relay log after each event, or never. The gate instead holds back whatever the
//! replica sends until that log is on disk, so one sync covers every commit that has arrived. There
//! is no way around it: without the gate, the primary gets no acknowledgement.

mod connection;
mod handshake;
mod logs;
pub mod process;
mod records;

use super::encryption::NodeLabel;
use super::error::{Error, Result};
use super::finding::MariaFinding;
use super::instance::{MariaInstance, RuntimeFlag, STORE, runtime_file};
use super::notice::Notice;
use super::observation::Upstream;
use super::server;
use super::session::MariaSession;
use super::settings::{GATED_SYNCS, RELAY_SYNC};
use crate::account::as_root;
use crate::error::{IoContext, SystemError};
use crate::identity::Process;
use crate::{command, files, tls};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

/// The name of the driver action that is the gate.
pub const JOB: &str = "gate";
/// Where the gate listens. Version 0.6 knows only the first, and some firewalls admit only the second.
const ADDRESSES: [Ipv4Addr; 2] = [Ipv4Addr::new(127, 0, 33, 7), Ipv4Addr::LOCALHOST];
/// The kernel answers at once on the loopback interface, unless a firewall drops the packet.
const TRIAL_TIMEOUT: Duration = Duration::from_millis(500);
/// Only root can listen on these, and no service is registered for them.
const PORTS: RangeInclusive<u16> = 1002..=1007;

/// What the gate is told at its start. The file outlasts it.
#[derive(Debug, Serialize, Deserialize)]
struct GateSettings {
    primary: SocketAddr,
    /// The path of the relay logs, without their number.
    relay_logs: PathBuf,
    /// Whether the gate verifies the primary. Otherwise it passes the replica's TLS through.
    verifies: bool,
}

impl GateSettings {
    fn path(instance: &MariaInstance) -> PathBuf {
        instance.store().sibling("gate")
    }

    fn read(instance: &MariaInstance) -> Result<GateSettings> {
        let path = GateSettings::path(instance);
        let text = files::read_text(&path)?;
        serde_json::from_str(&text).map_err(|_| SystemError::Damaged(path).into())
    }

    fn write(&self, instance: &MariaInstance) -> Result<()> {
        let path = GateSettings::path(instance);
        let json = serde_json::to_vec(self).context("write", &path)?;
        Ok(files::write(&path, json, 0o600)?)
    }
}

/// Returns the file with the key and certificate by which the replica recognises its gate.
pub fn certificate_file(instance: &MariaInstance) -> PathBuf {
    instance.directory.join(STORE).join("gate.pem")
}

fn failure_file() -> PathBuf {
    runtime_file("gate.error")
}

/// Replaces any running gate by one for this primary, and returns its address. With `verifies`, it
/// accepts only a primary that the saved anchor vouches for.
pub fn start(
    instance: &MariaInstance,
    replica: &mut MariaSession,
    primary: SocketAddr,
    verifies: bool,
) -> Result<SocketAddr> {
    stop(instance)?;
    let settings = GateSettings {
        primary,
        relay_logs: replica.value("@@relay_log_basename")?,
        verifies,
    };
    settings.write(instance)?;

    let (listener, address) = listen_where_admitted()?;
    if verifies {
        let certificate = tls::of_pair(&[], &[address.ip()])?;
        files::write(&certificate_file(instance), certificate, 0o600)?;
    }
    // The replica can connect as soon as this returns, because the gate inherits the socket.
    command::in_background_with(&["mariadb", JOB], OwnedFd::from(listener).into())?;
    Ok(address)
}

/// Returns whether a replica's `Master_Host` and `Master_Port` are those of a gate.
pub fn is_at(host: &str, port: u16) -> bool {
    host.parse().is_ok_and(|ip| ADDRESSES.contains(&ip)) && PORTS.contains(&port)
}

/// Listens on the first address that the server's account can connect to.
fn listen_where_admitted() -> Result<(TcpListener, SocketAddr)> {
    for ip in ADDRESSES {
        let listener = as_root(|| Ok(listen(ip)))??;
        let address = listener.local_addr().map_err(Error::NoGatePort)?;
        if TcpStream::connect_timeout(&address, TRIAL_TIMEOUT).is_ok() {
            // Otherwise the gate would pass the trial on, and the primary would count a failed login.
            listener.set_nonblocking(true).map_err(Error::NoGatePort)?;
            let _ = listener.accept();
            return Ok((listener, address));
        }
    }
    Err(Error::GateBlocked)
}

fn listen(ip: Ipv4Addr) -> Result<TcpListener> {
    for port in PORTS {
        match TcpListener::bind((ip, port)) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            result => return result.map_err(Error::NoGatePort),
        }
    }
    Err(Error::NoGatePort(ErrorKind::AddrInUse.into()))
}

/// Kills the gate, even a frozen one, and removes its files.
pub fn stop(instance: &MariaInstance) -> Result<()> {
    let ending = format!("\0mariadb\0{JOB}\0");
    let is_gate = |process: Process| {
        files::read_text(process.file("cmdline")).is_ok_and(|line| line.ends_with(&ending))
    };
    server::kill_all(&server::find_named(&["systole-replica"], is_gate)?)?;

    RuntimeFlag::GateSkipsSyncs.set(false)?;
    files::remove(&failure_file())?;
    files::remove(&certificate_file(instance))?;
    Ok(files::remove(&GateSettings::path(instance))?)
}

/// Returns when the gate was started, in nanoseconds since 1970.
pub fn start_nanoseconds(instance: &MariaInstance) -> Result<Option<u64>> {
    let Some(file) = files::metadata(GateSettings::path(instance))? else {
        return Ok(None);
    };
    let whole = file.mtime().wrapping_mul(1_000_000_000);
    Ok(Some(whole.wrapping_add(file.mtime_nsec()).cast_unsigned()))
}

/// Returns the address of this node's primary.
pub fn primary_host(instance: &MariaInstance, upstream: &Upstream) -> Result<String> {
    if !upstream.is_gated() {
        return Ok(upstream.host.clone());
    }
    Ok(GateSettings::read(instance)?.primary.ip().to_string())
}

/// Turns off the replica's own syncs. The caller knows that it connects through the gate.
///
/// A standalone primary asks for no acknowledgements, so the gate has no occasion to sync. A primary
/// therefore has the relay log synced before it calls the replica in sync. Version 0.4 does not.
pub fn take_over_syncs(replica: &mut MariaSession, primary: &mut MariaSession) -> Result<()> {
    if replica.variables([RELAY_SYNC])?.text(RELAY_SYNC) != "1" {
        return Ok(());
    }
    if NodeLabel::of(primary)?.is_none() && !Notice::HasLocalPassword.is_on(primary)? {
        return Ok(());
    }
    // A primary of version 0.5 may change the value at any moment, so it is not read back.
    replica.execute(&format!("SET GLOBAL {RELAY_SYNC} = {GATED_SYNCS}"))
}

/// Reports why the gate has last refused to work, unless it has worked since.
pub fn failure() -> Result<Option<MariaFinding>> {
    Ok(files::read_optional_text(failure_file())?.map(MariaFinding::GateFailed))
}
