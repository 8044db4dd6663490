//! Finds out whether systemd is still booting. Until it has finished, the application behind a web
//! server may be missing.

use std::path::Path;
use std::time::Duration;
use systole_drivers::process::{CallError, ExitFailure, ProcessLock, ProgramCall};
use systole_host::timer::FixedTimer;
use systole_protocol::time::{ms, span};
use systole_protocol::{Finding, FindingKind};
use systole_sys::wait::monotonic_ns;

/// A boot that takes longer is held up by a unit that may never start, and must not prevent
/// switchovers for ever.
const BOOT_LIMIT: FixedTimer = FixedTimer::new("boot-limit", Duration::from_secs(300));
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of this node's boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootState {
    Booting,
    Overdue,
    ShuttingDown,
    /// The boot has finished, or the node has no systemd.
    Finished,
}

/// The reason why the state of the boot is unknown.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Exit(#[from] ExitFailure),
    #[error("systemctl did not report the state of the system")]
    NoState,
}

/// Queries systemd. It uses systemctl, which also works on a node without a D-Bus daemon.
pub async fn state() -> Result<BootState, BootError> {
    if !Path::new("/run/systemd/system").is_dir() {
        return Ok(BootState::Finished);
    }
    let program = if Path::new("/usr/bin/systemctl").exists() {
        "/usr/bin/systemctl"
    } else {
        "/bin/systemctl"
    };
    let call = ProgramCall::plain(
        program.into(),
        ["show", "--property=SystemState,UserspaceTimestampMonotonic"],
        QUERY_TIMEOUT,
    );
    let finished = call.run(&ProcessLock::default()).await?;
    if !finished.status.success() {
        return Err(finished.failure(program).into());
    }

    let output = finished.output.text();
    let property = |name: &str| {
        output
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .ok_or(BootError::NoState)
    };
    match property("SystemState=")? {
        "initializing" | "starting" => {}
        "stopping" => return Ok(BootState::ShuttingDown),
        _ => return Ok(BootState::Finished),
    }
    let began_us = property("UserspaceTimestampMonotonic=")?
        .parse()
        .map_err(|_| BootError::NoState)?;
    let length =
        Duration::from_nanos(monotonic_ns()).saturating_sub(Duration::from_micros(began_us));
    Ok(if length < BOOT_LIMIT.get() {
        BootState::Booting
    } else {
        BootState::Overdue
    })
}

/// Returns the finding for the result of [`state`].
pub fn finding(state: &Result<BootState, BootError>) -> Option<Finding> {
    let text = match state {
        Ok(BootState::Finished | BootState::ShuttingDown) => return None,
        Ok(BootState::Booting) => {
            "this node is still booting; to see what it waits for, run: systemctl list-jobs".into()
        }
        Ok(BootState::Overdue) => format!(
            "this node has not finished booting after {}; to see what it waits for, run: systemctl list-jobs",
            span(ms(BOOT_LIMIT.get()))
        ),
        Err(error) => format!("cannot find out whether this node has finished booting: {error}"),
    };
    let not_ready = !matches!(state, Ok(BootState::Overdue));
    Some(Finding {
        not_ready,
        inconclusive: state.is_err(),
        ..Finding::new(FindingKind::Boot, text)
    })
}
