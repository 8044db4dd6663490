//! The heart process: sends and receives heartbeats and runs the core, at real-time priority.
//!
//! [`run`] does all slow start-up work before the priority is raised. Resources, mail and logs belong to the hands
//! process.
//!
//! - `event_loop` feeds all input to the core and executes its output.
//! - `hands` supervises the hands process, and `recorder` sends it the core's inputs and outputs.
//! - `identity` loads the node's UUID and generation.
//! - `interfaces`, `pings` and `load` observe carriers, ping nodes and the load average.
//! - `rejects` logs rejected frames, and `watchdog` feeds the watchdog device.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness captures.
#[cfg(not(test))]
#[macro_use]
extern crate systole_host;

mod event_loop;
mod hands;
mod identity;
mod interfaces;
mod load;
mod pings;
mod recorder;
mod rejects;
mod watchdog;

use anyhow::Context;
use std::process::ExitCode;
use systole_config::{ConfigSources, Configuration, LogTarget};
use systole_host::links::witness::WitnessEndpoint;
use systole_host::machine::{new_session_id, running};
use systole_host::paths::Paths;
use systole_host::state::accepted;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::{Finding, FindingKind};
use systole_sys::realtime::{self, RealtimeError};
use systole_sys::signals::{Signal, SignalPipe};
use systole_wire::{KeyRing, WireSession};

/// The validated settings of the heart process.
#[derive(Debug)]
pub struct HeartOptions {
    pub configuration: Configuration,
    pub keys: KeyRing,
    pub paths: Paths,
    pub log: LogTarget,
    /// The directory for recording all inputs and outputs of the core.
    pub record: Option<std::path::PathBuf>,
    /// The files that the configuration was read from.
    pub accepted: ConfigSources,
    /// Set if the last valid configuration is used as a fallback: the reason and the fix.
    pub instead: Option<String>,
}

/// Runs the node until shutdown. Returns 0 after a clean exit, and 1 if it cannot start.
pub fn run(start: HeartOptions) -> ExitCode {
    match begin(start) {
        Ok(mut heart) => heart.run(),
        Err(why) => {
            eprintln!("systoled: {why:#}");
            ExitCode::from(1)
        }
    }
}

fn begin(start: HeartOptions) -> anyhow::Result<event_loop::Heart> {
    let lock = running::lock(&start.paths.run_dir)?;
    let (identity, warning) =
        identity::load(&start.paths.state_dir).context("cannot generate a node UUID from /dev/urandom")?;
    let life = new_session_id();
    let unkept = accepted::save(&start.paths.state_dir, &start.accepted).err();
    let listened = [Signal::Terminate, Signal::Interrupt, Signal::HangUp, Signal::User1, Signal::User2, Signal::Child];
    let signals = SignalPipe::open(&listened).context("cannot install signal handlers")?;
    let begin = StartupMessage {
        configuration: start.configuration.clone(),
        state_dir: start.paths.state_dir,
        run_dir: start.paths.run_dir,
        config_dir: start.paths.config_dir,
        life: (identity.uuid, identity.generation),
        log: start.log,
        heart_pid: std::process::id(),
        again: false,
        record: start.record,
        accepted: unkept.is_none(),
        found: Vec::new(),
    };
    let mut hands = hands::HandsProcess::new(begin);
    hands.start(systole_sys::wait::monotonic_ns());
    hands.log(LogLevel::Info, format!("Configuration validated. Starting systole {}", systole_protocol::VERSION));
    hands.log(LogLevel::Info, format!("Heartbeat generation: {}", identity.generation.0));
    if let Some(reason) = start.instead {
        hands.found(Finding::new(FindingKind::Configuration, reason));
    }
    for text in warning.into_iter().chain(unkept.map(|error| error.to_string())) {
        hands.log(LogLevel::Warn, text);
    }
    if let Some(open) = start.configuration.protection.as_ref().and_then(|protection| protection.crc_warning()) {
        hands.log(LogLevel::Warn, format!("Heartbeats can be forged: {open}."));
    }
    if start.configuration.core.nodes.len() > 3 {
        let text = "the cluster has more than three nodes, so there is no failover from an unreachable node; list at \
             most three in ha.cf";
        hands.found(Finding::new(FindingKind::NodeCount, text));
    }
    for lacks in become_realtime(&start.configuration) {
        let text = lacks.to_string();
        let about = match lacks {
            RealtimeError::Memory(_) => FindingKind::LockedMemory,
            RealtimeError::Fifo(..) | RealtimeError::Group => FindingKind::Realtime,
            _ => {
                hands.log(LogLevel::Warn, text);
                continue;
            }
        };
        // Only a remark: heartbeats may be late under load, but nothing has failed yet.
        hands.found(Finding { remark: true, ..Finding::new(about, text) });
    }
    let core = &start.configuration.core;
    let voters: Vec<_> =
        core.nodes.iter().cloned().chain(WitnessEndpoint::of(&start.configuration).map(|place| place.name)).collect();
    let session = WireSession::new(start.keys, &core.me, &voters, life);
    event_loop::Heart::new(start.configuration, session, identity, hands, signals, lock)
}

/// Applies the real-time settings and returns the failures. The node also runs without them, with less precise timing.
fn become_realtime(configuration: &Configuration) -> Vec<RealtimeError> {
    let mut steps: Vec<Result<(), RealtimeError>> = vec![realtime::undumpable(), realtime::oom_score_adj(-900)];
    realtime::release_startup_code();
    if configuration.realtime.enabled {
        steps.push(realtime::timer_slack_1ns());
        steps.push(realtime::lock_memory());
        steps.push(realtime::become_fifo(configuration.realtime.priority));
    }
    steps.into_iter().filter_map(Result::err).collect()
}
