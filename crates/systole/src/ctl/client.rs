//! The client of the control socket: one question, one answer.
//! Not here: what is asked, how the answer is shown.

use crate::paths::Paths;
use crate::protocol::{Compare, Explain, Question, Reply, Told, Want, Wish};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, socket_with};
use serde::Serialize;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use systole_core::Ask;

/// No answer is longer: the last decisions about a thousand groups with their stages, and some.
const ANSWER_MAX: u64 = 64 << 20;

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("no daemon answers at {}: systoled is not running on this machine ({error})\n  start it: systemctl start systoled, or: systoled", .socket.display())]
    NoDaemon { socket: PathBuf, error: io::Error },
    #[error("{} may only be used by root and the members of group haclient: run this with sudo", .socket.display())]
    Forbidden { socket: PathBuf },
    #[error("systoled runs, but does not answer within {} s: it is stopped, or the machine stands still", .after.as_secs())]
    Late { after: Duration },
    #[error("the daemon closed the connection before it answered; look into its log")]
    Closed,
    #[error("the answer is not understood ({0}); are systole and systoled of one version?")]
    Strange(String),
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
}

/// Asks the daemon of this machine and waits for the answer at most `within`.
///
/// # Errors
/// See [`ClientError`]; a refusal is an answer, not an error.
pub fn ask(paths: &Paths, ask: Ask, within: Duration) -> Result<Reply, ClientError> {
    ask_all(paths, ask, within).map(|told| told.reply)
}

/// As [`ask`], with what the daemon says beside its answer.
///
/// # Errors
/// As [`ask`].
pub fn ask_all(paths: &Paths, ask: Ask, within: Duration) -> Result<Told, ClientError> {
    told(paths, &Question { ask }, within)
}

/// Has the daemon ask the other nodes for their configurations.
///
/// # Errors
/// As [`ask`].
pub fn compare(paths: &Paths, within: Duration) -> Result<Told, ClientError> {
    told(paths, &Compare { compare: true }, within)
}

/// What hands itself has.
///
/// # Errors
/// As [`ask`].
pub fn want(paths: &Paths, want: Want, within: Duration) -> Result<Told, ClientError> {
    told(paths, &Wish { want }, within)
}

/// The status, and beside it the last decisions about each group.
///
/// # Errors
/// As [`ask`].
pub fn explain(paths: &Paths, level: bool, within: Duration) -> Result<Told, ClientError> {
    told(paths, &Explain { explain: true, level }, within)
}

/// Somebody is there who would be heard.
///
/// # Errors
/// As [`ask`].
pub fn reach(paths: &Paths, within: Duration) -> Result<(), ClientError> {
    connected(paths, within).map(drop)
}

/// Says one line and reads the answer to it.
fn told(paths: &Paths, question: &impl Serialize, within: Duration) -> Result<Told, ClientError> {
    let mut line = serde_json::to_vec(question).map_err(|error| ClientError::Strange(error.to_string()))?;
    let begun = Instant::now();
    let mut stream = connected(paths, within)?;
    line.push(b'\n');
    // A daemon that turns us away may close before it read this; its reason can still be read.
    let sent = stream.write_all(&line);
    match read_line(&stream, begun, within) {
        Err(ClientError::Closed) => sent.map_err(ClientError::Io).and(Err(ClientError::Closed)),
        Ok(line) => serde_json::from_slice(&line).map_err(|error| ClientError::Strange(error.to_string())),
        Err(error) => Err(error),
    }
}

fn connected(paths: &Paths, within: Duration) -> Result<UnixStream, ClientError> {
    let socket = paths.control();
    connect(&socket, within).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => ClientError::Late { after: within },
        io::ErrorKind::PermissionDenied => ClientError::Forbidden { socket },
        _ => {
            // A boot passes over a node without files in silence: here somebody asks.
            let error = paths.nothing_written().map_or(error, |why| io::Error::new(io::ErrorKind::NotFound, why));
            ClientError::NoDaemon { socket, error }
        }
    })
}

fn connect(socket: &Path, within: Duration) -> io::Result<UnixStream> {
    let stream = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    // The queue of a stopped daemon may be full, and waiting for a place in it has no end of its own.
    set_socket_timeout(&stream, Timeout::Send, Some(within))?;
    rustix::net::connect(&stream, &SocketAddrUnix::new(socket)?)?;
    Ok(stream.into())
}

fn read_line(stream: &UnixStream, begun: Instant, within: Duration) -> Result<Vec<u8>, ClientError> {
    let mut line = Vec::new();
    let mut reader = BufReader::new(stream).take(ANSWER_MAX);
    loop {
        let left = within.saturating_sub(begun.elapsed());
        if left.is_zero() {
            return Err(ClientError::Late { after: within });
        }
        stream.set_read_timeout(Some(left))?;
        match reader.read_until(b'\n', &mut line) {
            Ok(_) if line.last() == Some(&b'\n') => return Ok(line),
            Ok(_) if reader.limit() == 0 => {
                return Err(ClientError::Strange(format!("it is longer than {ANSWER_MAX} bytes")));
            }
            Ok(_) => return Err(ClientError::Closed),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Err(ClientError::Closed),
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_stopped_daemon_whose_queue_is_full_keeps_nobody_waiting() {
        let room = tempfile::tempdir().unwrap();
        let paths = Paths { config_dir: None, state_dir: "/nonexistent".into(), run_dir: room.path().into() };
        let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None).unwrap();
        rustix::net::bind(&socket, &SocketAddrUnix::new(paths.control()).unwrap()).unwrap();
        rustix::net::listen(&socket, 0).unwrap();
        // The first is taken into the queue, and read by nobody; the others find no place in it.
        for _ in 0..3 {
            let got = ask(&paths, Ask::Status, Duration::from_millis(50));
            assert!(matches!(got, Err(ClientError::Late { .. })), "{got:?}");
        }
    }
}
