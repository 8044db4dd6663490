//! The heart process: sends and receives heartbeats and runs the core, at real-time priority.
//!
//! [`run`] does all slow start-up work before the priority is raised. Resources, mail and logs
//! belong to the hands process.
//!
//! - `event_loop` feeds all input to the core and executes its output.
//! - `hands` supervises the hands process, and `recorder` sends it the core's inputs and outputs.
//! - `identity` loads the node's UUID and generation.
//! - `interfaces`, `pings` and `load` observe carriers, ping nodes and the load average.
//! - `rejects` logs rejected frames, and `watchdog` feeds the watchdog device.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness
// captures.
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
use systole_host::machine::{heart_lock, new_session_id};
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
    pub fallback_reason: Option<String>,
}

/// Runs the node until shutdown. Returns 0 after a clean exit, and 1 if it cannot start.
pub fn run(options: HeartOptions) -> ExitCode {
    match initialise(options) {
        Ok(mut heart) => heart.run(),
        Err(why) => {
            eprintln!("systoled: {why:#}");
            ExitCode::from(1)
        }
    }
}

fn initialise(options: HeartOptions) -> anyhow::Result<event_loop::Heart> {
    let lock = heart_lock::take(&options.paths.run_dir)?;
    let (identity, warnings) = identity::load(&options.paths.state_dir)
        .context("cannot generate a node UUID from /dev/urandom")?;
    let session_id = new_session_id();
    let save_error = accepted::save(&options.paths.state_dir, &options.accepted).err();
    let listened = [
        Signal::Terminate,
        Signal::Interrupt,
        Signal::HangUp,
        Signal::User1,
        Signal::User2,
        Signal::Child,
    ];
    let signals = SignalPipe::open(&listened).context("cannot install signal handlers")?;
    let begin = StartupMessage {
        configuration: options.configuration.clone(),
        state_dir: options.paths.state_dir,
        run_dir: options.paths.run_dir,
        config_dir: options.paths.config_dir,
        identity: (identity.uuid, identity.generation),
        log: options.log,
        heart_pid: std::process::id(),
        restarted: false,
        record: options.record,
        accepted: save_error.is_none(),
        findings: Vec::new(),
    };
    let mut hands = hands::HandsProcess::new(begin);
    hands.start(systole_sys::wait::monotonic_ns());
    hands.log(
        LogLevel::Info,
        format!(
            "Configuration validated. Starting systole {}",
            systole_protocol::VERSION
        ),
    );
    hands.log(
        LogLevel::Info,
        format!("Heartbeat generation: {}", identity.generation.0),
    );
    if let Some(reason) = options.fallback_reason {
        hands.report_finding(Finding::new(FindingKind::Configuration, reason));
    }
    for text in warnings
        .into_iter()
        .chain(save_error.map(|error| error.to_string()))
    {
        hands.log(LogLevel::Warn, text);
    }
    if let Some(weakness) = options
        .configuration
        .protection
        .as_ref()
        .and_then(|protection| protection.crc_warning())
    {
        hands.log(
            LogLevel::Warn,
            format!("Heartbeats can be forged: {weakness}."),
        );
    }
    if options.configuration.core.nodes.len() > 3 {
        let text = "the cluster has more than three nodes, so there is no failover from an unreachable node; list at \
             most three in ha.cf";
        hands.report_finding(Finding::new(FindingKind::NodeCount, text));
    }
    for failure in become_realtime(&options.configuration) {
        let text = failure.to_string();
        let about = match failure {
            RealtimeError::Memory(_) => FindingKind::LockedMemory,
            RealtimeError::Fifo(..) | RealtimeError::Group => FindingKind::Realtime,
            _ => {
                hands.log(LogLevel::Warn, text);
                continue;
            }
        };
        // Report this as a remark, not a fault: heartbeats may be late under load, but nothing has
        // failed yet.
        hands.report_finding(Finding {
            remark: true,
            ..Finding::new(about, text)
        });
    }
    let core = &options.configuration.core;
    let voters: Vec<_> = core
        .nodes
        .iter()
        .cloned()
        .chain(WitnessEndpoint::of(&options.configuration).map(|endpoint| endpoint.name))
        .collect();
    let session = WireSession::new(options.keys, &core.me, &voters, session_id);
    event_loop::Heart::new(
        options.configuration,
        session,
        identity,
        hands,
        signals,
        lock,
    )
}

/// Applies the real-time settings and returns the failures. The node also runs without them, with
/// less precise timing.
fn become_realtime(configuration: &Configuration) -> Vec<RealtimeError> {
    let mut steps: Vec<Result<(), RealtimeError>> =
        vec![realtime::undumpable(), realtime::oom_score_adj(-900)];
    if configuration.realtime.enabled {
        steps.push(realtime::timer_slack_1ns());
        steps.push(realtime::lock_memory());
        steps.push(realtime::become_fifo(configuration.realtime.priority));
    }
    steps.into_iter().filter_map(Result::err).collect()
}
