//! The locks and the socket that the command and the participant of one node share.

use anyhow::Context;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use systole_host::paths::Paths;
use systole_host::timer::FixedTimer;
use systole_protocol::apply::{self, LINE_MAX};

/// A participant rolls back after this long without a request. It exceeds the time for which a
/// reload cuts a node off.
pub const LEASE: FixedTimer = FixedTimer::new("apply-lease", Duration::from_secs(90));
/// The pause between two looks at something that is in progress.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Takes a lock in the private directory. Returns `None` if another process holds it.
pub fn lock(paths: &Paths, name: &str) -> anyhow::Result<Option<File>> {
    let directory = apply::directory(&paths.run_dir);
    let path = directory.join(name);
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory)
        .and_then(|()| File::create(&path));
    let file = created.with_context(|| format!("cannot create {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("cannot lock {}", path.display()))
        }
    }
}

/// Writes a message as one line of JSON.
pub fn send(mut stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line)
}

/// Reads one line of JSON.
pub fn receive<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<T> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    let mut line = Vec::new();
    BufReader::new(stream.take(LINE_MAX as u64)).read_until(b'\n', &mut line)?;
    Ok(serde_json::from_slice(&line)?)
}

/// Draws an unpredictable number.
pub fn random_number() -> anyhow::Result<u64> {
    Ok(u64::from_le_bytes(
        systole_host::machine::random().context("cannot read /dev/urandom")?,
    ))
}
