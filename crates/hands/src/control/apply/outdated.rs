//! Ends a participant whose program an upgrade has replaced.
//!
//! A participant stays for 90 s after its last request, and a restart of the daemon does not end it.
//! It would judge the next change by the rules of its own version, and version 0.4 does not even
//! answer a request that it cannot parse.

use super::RESPONSE_TIMEOUT;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Signal, kill_process};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use systole_protocol::apply::{self, ApplyPhase, ApplyRequest, ApplyResponse, ApplyStep, LINE_MAX};

/// Returns the response to a `Begin` for which this node's participant has drawn `token`. If that
/// participant was outdated, the repeated request starts a current one.
pub fn confirm_begin(run_dir: &Path, token: u64) -> ApplyResponse {
    match end_if_outdated(run_dir, token) {
        Ok(true) => ApplyResponse::NotReady,
        // A participant that cannot be examined is still better than none.
        Ok(false) | Err(_) => ApplyResponse::Begun { token },
    }
}

fn end_if_outdated(run_dir: &Path, token: u64) -> io::Result<bool> {
    let mut stream = UnixStream::connect(apply::socket(run_dir))?;
    let pid = socket_peercred(&stream)?.pid;

    // The link of a replaced program names a file that does not exist.
    let program = std::fs::read_link(format!("/proc/{}/exe", pid.as_raw_nonzero()))?;
    if program.try_exists()? {
        return Ok(false);
    }

    // A late copy of a `Begin` must not end a participant that has something to roll back.
    let step = ApplyStep::Poll;
    let mut line = serde_json::to_vec(&ApplyRequest::Step { token, step })?;
    line.push(b'\n');
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(&line)?;
    line.clear();
    BufReader::new(stream.take(LINE_MAX as u64)).read_until(b'\n', &mut line)?;
    let response: ApplyResponse = serde_json::from_slice(&line)?;
    if response != ApplyResponse::Phase(ApplyPhase::Receiving) {
        return Ok(false);
    }

    kill_process(pid, Signal::KILL)?;
    Ok(true)
}
