//! The process that advances a volume's history, and describes this node's copy to the peer. Both can block on
//! the disk, which `fit` must not.

use super::error::{Result, VolumeError};
use super::state::{RunFile, Volume, VolumeName, uptime};
use super::{drbd, history, tunnel};
use crate::command;
use crate::error::IoContext;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;
use systole_replication::history::History;

/// The action of that process.
pub const VERB: &str = "history-service";
/// Its port inside the tunnel. Only root can listen on it.
pub const TCP_PORT: u16 = 695;
/// How often a primary advances the history. A rollback by less than twice this time can go unnoticed.
const MARK_PERIOD: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: u64 = 1024;
const NO_COPY: &str = "incomplete";

/// What a node tells its peer about its copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyDescription {
    pub is_primary: bool,
    /// `None` if the disk is missing, new, or half overwritten by a resync.
    pub history: Option<History>,
}

impl CopyDescription {
    /// Reads a whole line. A part of a history would pass for an older one.
    pub fn parse(text: &str) -> Option<CopyDescription> {
        let (is_primary, rest) = match text.split_once('\n')?.0.split_once(' ')? {
            ("primary", rest) => (true, rest),
            ("secondary", rest) => (false, rest),
            _ => return None,
        };
        let history = match rest {
            NO_COPY => None,
            _ => Some(History::parse(rest)?),
        };
        Some(CopyDescription {
            is_primary,
            history,
        })
    }
}

impl fmt::Display for CopyDescription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_primary {
            "primary"
        } else {
            "secondary"
        };
        match &self.history {
            Some(history) => writeln!(f, "{role} {history}"),
            None => writeln!(f, "{role} {NO_COPY}"),
        }
    }
}

/// The result of a request to the peer.
#[derive(Debug)]
pub enum PeerAnswer {
    Copy(CopyDescription),
    /// The peer has version 0.6, or has not started its process yet.
    NoService,
    /// The peer's kernel has accepted the request, but reading its disk takes too long.
    Stalled,
    Silent,
}

/// Requests the description of the peer's copy.
pub fn ask_peer(volume: &Volume) -> Result<PeerAnswer> {
    let address = (tunnel::addresses(volume).1, TCP_PORT).into();
    let stream = match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
        Ok(stream) => stream,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            return Ok(PeerAnswer::NoService);
        }
        Err(_) => return Ok(PeerAnswer::Silent),
    };

    let mut text = String::new();
    let received = stream
        .set_read_timeout(Some(ANSWER_TIMEOUT))
        .and_then(|()| stream.take(ANSWER_BYTES_MAX).read_to_string(&mut text));
    match received {
        Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(PeerAnswer::Stalled),
        Err(_) | Ok(0) => return Ok(PeerAnswer::Silent),
        Ok(_) => {}
    }
    let copy = CopyDescription::parse(&text).ok_or(VolumeError::ForeignListener(TCP_PORT))?;
    Ok(PeerAnswer::Copy(copy))
}

/// Starts the process, unless it runs. It inherits its socket, so the peer is not refused after this call.
pub fn ensure_running(volume: &Volume) -> Result<()> {
    let listener = match TcpListener::bind((tunnel::addresses(volume).0, TCP_PORT)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => return Ok(()),
        bound => bound.context("listen on", "the volume's tunnel")?,
    };
    let socket = OwnedFd::from(listener).into();
    Ok(command::in_background_with(
        &["volume", &volume.name.0, VERB],
        socket,
    )?)
}

/// Runs until the device is down, or an upgrade has replaced this program.
pub fn run(volume: &Volume) -> Result<()> {
    let socket = io::stdin().as_fd().try_clone_to_owned();
    let listener = TcpListener::from(socket.context("use", "the inherited socket")?);
    let name = volume.name.clone();
    let serve = move || {
        for mut stream in listener.incoming().flatten() {
            // Without an answer, the peer stays disconnected and reports that.
            if let Ok(copy) = Volume::open(&name).and_then(|volume| describe(&volume)) {
                let _ = stream.write_all(copy.to_string().as_bytes());
            }
        }
    };
    std::thread::Builder::new()
        .spawn(serve)
        .context("start", "a thread")?;

    while drbd::find(volume)?.is_some() && std::env::current_exe().is_ok_and(|it| it.exists()) {
        // A stop may have unmounted the file. `fit` reports a failure that lasts.
        let _ = write_mark(&volume.name);
        std::thread::sleep(MARK_PERIOD);
    }
    Ok(())
}

/// When the history began to wait for a write, in seconds since the boot.
#[derive(Debug, Serialize, Deserialize)]
struct PendingSince(u64);

impl RunFile for PendingSince {
    const NAME: &str = "pending-write";
}

fn write_mark(name: &VolumeName) -> Result<()> {
    if matches!(name.recall::<PendingSince>(), Ok(None)) {
        // A full /run must not stop the history.
        let _ = name.remember(&PendingSince(uptime()));
    }
    history::advance(&Volume::open(name)?)?;
    name.forget::<PendingSince>()
}

/// Returns for how long the history's write has been blocked or failing.
pub fn write_delay(name: &VolumeName) -> Result<Duration> {
    Ok(match name.recall()? {
        Some(PendingSince(since)) => Duration::from_secs(uptime().saturating_sub(since)),
        None => Duration::ZERO,
    })
}

fn describe(volume: &Volume) -> Result<CopyDescription> {
    let status = drbd::status(volume)?;
    let history = if status.disk.is_whole() {
        Some(history::read_below(volume)?)
    } else {
        None
    };
    Ok(CopyDescription {
        is_primary: status.is_primary,
        history,
    })
}

#[cfg(test)]
#[test]
fn only_a_whole_description_is_accepted() {
    for line in ["primary history a:1:25 b:2:0\n", "secondary incomplete\n"] {
        let parsed = CopyDescription::parse(line);
        assert_eq!(parsed.map(|it| it.to_string()).as_deref(), Some(line));
        for length in 0..line.len() {
            assert_eq!(CopyDescription::parse(&line[..length]), None);
        }
    }
}
