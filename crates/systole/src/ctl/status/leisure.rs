//! The protection level without a wait for it: with the fastest beats a rehearsal takes seconds, on a busy machine a
//! minute, and the question to `status` is mostly another one. A process of its own derives it, the next `status` knows it.
//! Not here: deriving and keeping it (rehearse/level).

use crate::ctl::client::{Client, Explain, Look};
use crate::ctl::rehearse::level::{self, Reached};
use crate::paths::Paths;
use crate::protocol::{Fixed, ProtectionLevel};
use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};
use systole_core::Status;

/// So long `status` waits for a level that nobody has derived yet: enough with the times of the tutorial.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between two looks whether it is there.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// The level, if it is known or soon will be.
pub fn level(status: &Status, fixed: &[Fixed], paths: &Paths) -> Reached {
    let known = || level::known(status, fixed, paths);
    match known() {
        Reached::Pending => {}
        reached => return reached,
    }
    match start(paths).and_then(|child| ended(child, PATIENCE)) {
        // Still at it, or somebody else is.
        Ok(None | Some(false)) => known(),
        // Only root can keep it, as the daemon does that derives it for this question; the next `status` knows it.
        Ok(Some(true)) if !rustix::process::geteuid().is_root() => {
            let _ = Client::of(paths).ask(Explain { level: true });
            known()
        }
        // It is there; or it could not be kept, and has to be derived by whoever asks.
        Ok(Some(true)) | Err(_) => level::in_force(status, fixed, paths),
    }
}

/// Survives the one who asked, and takes no processor time from anything that has work to do.
fn start(paths: &Paths) -> std::io::Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("systole").arg("level").arg("--run-dir").arg(&paths.run_dir).arg("--state-dir").arg(&paths.state_dir);
    command.arg("--config-dir").arg(paths.config());
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()
}

/// Whether it has done its work; nothing while it is at it.
fn ended(mut child: Child, within: Duration) -> std::io::Result<Option<bool>> {
    let begun = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status.success()));
        }
        if begun.elapsed() >= within {
            return Ok(None);
        }
        std::thread::sleep(LOOK_AGAIN);
    }
}

/// `systole level`: derives the level of the running node and keeps it. Fails if somebody else is at it; succeeds at once
/// where it could not be kept.
pub fn run(paths: &Paths) -> ExitCode {
    let Ok(busy) = File::create(paths.run_dir.join("level.lock")) else { return ExitCode::SUCCESS };
    if flock(&busy, FlockOperation::NonBlockingLockExclusive).is_err() {
        return ExitCode::FAILURE;
    }
    // Without that somebody else has to wait for a processor, and a list of processes says "exe"; nothing worse.
    let _ = (rustix::process::nice(10), rustix::thread::set_name(c"systole level"));
    if let Ok(seen) = Client::of(paths).ask(Look) {
        let reached = level::in_force(&seen.status, &seen.found.by_kind().fixed, paths);
        if let Some(derived) = reached.derived() {
            let level = ProtectionLevel { number: derived.in_force(), text: reached.line() };
            // Who asked by `status` reads the file instead, and listens to nothing.
            let _ = serde_json::to_writer(std::io::stdout(), &level);
        }
    }
    ExitCode::SUCCESS
}
