//! Runs the user's `rc.d/status` script whenever a peer's state changes, as Heartbeat does. Calls
//! run one at a time in the background, with a bounded queue and a timeout.

pub mod group;
pub mod script;
#[cfg(test)]
mod tests;

use script::ScriptVerdict;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::process::{ProcessLock, ProgramCall, describe_exit};
use systole_drivers::reports::TaskReport;
use systole_io::executable::trusted;
use systole_protocol::FindingKind;
use systole_protocol::bridge::LogLevel;
use systole_types::{Event, NodeName, NodeState};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender, channel};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The only Heartbeat message type that runs a script. The others moved resources, which systoled
/// does itself.
pub const STATUS: &str = "status";

/// The queue length. Further events are dropped with a warning.
const QUEUE: usize = 64;
/// A script that takes longer is killed, with all that it started.
const DEADLINE: Duration = Duration::from_secs(60);
/// The interval between checks of the script's permissions.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The time to wait for a killed script to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// A node's state changed.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PeerStateChange {
    node: NodeName,
    state: NodeState,
    /// This node's state at the time when the peer's state changed.
    own: NodeState,
}

/// The queue of hook calls.
#[derive(Debug)]
pub struct Hooks {
    /// The queue of peer state changes for the hook script, or `None` after `close`.
    queue: Option<Sender<PeerStateChange>>,
    environment: watch::Sender<ScriptEnvironment>,
    own: NodeState,
    /// The last state of each peer, so that two events for one change run the script once.
    known: Vec<(NodeName, NodeState)>,
    reports: UnboundedSender<TaskReport>,
    process_lock: ProcessLock,
    worker: JoinHandle<()>,
}

impl Hooks {
    /// Starts the worker task.
    pub fn start(configuration: &Configuration, reports: UnboundedSender<TaskReport>) -> Hooks {
        Hooks::with(configuration, reports, DEADLINE)
    }

    fn with(
        configuration: &Configuration,
        reports: UnboundedSender<TaskReport>,
        deadline: Duration,
    ) -> Hooks {
        let (queue, changes) = channel(QUEUE);
        let process_lock = ProcessLock::default();
        let environment = watch::Sender::new(ScriptEnvironment::new(configuration));
        let runner = HookRunner {
            directory: configuration.directory.join("rc.d"),
            environment: environment.subscribe(),
            reports: reports.clone(),
            process_lock: process_lock.clone(),
            deadline,
            refused: String::new(),
        };
        let worker = tokio::spawn(runner.run(changes));
        Hooks {
            queue: Some(queue),
            environment,
            own: NodeState::Up,
            known: Vec::new(),
            reports,
            process_lock,
            worker,
        }
    }

    /// Takes over the environment of a reload, and checks the script's permissions again.
    pub fn configure(&self, configuration: &Configuration) {
        self.environment
            .send_replace(ScriptEnvironment::new(configuration));
    }

    /// Queues a call if the event changes a peer's state. Never blocks.
    pub fn handle_event(&mut self, event: &Event) {
        let (node, state) = match event {
            Event::LocalState { state } => {
                self.own = *state;
                return;
            }
            Event::PeerState { node, state } => (node, *state),
            Event::PeerDead { node, .. } | Event::PeerLeft { node } => (node, NodeState::Dead),
            _ => return,
        };
        match self.known.iter_mut().find(|(name, _)| name == node) {
            Some((_, known)) if *known == state => return,
            Some((_, known)) => *known = state,
            None => self.known.push((node.clone(), state)),
        }
        let Some(queue) = &self.queue else { return };
        if let Err(TrySendError::Full(lost)) = queue.try_send(PeerStateChange {
            node: node.clone(),
            state,
            own: self.own,
        }) {
            let text = format!(
                "The script rc.d/{STATUS} is too slow, and is {QUEUE} events behind; dropped the event that {} is \
                 {}. Make the script return sooner.",
                lost.node,
                lost.state.as_str()
            );
            let _ = self.reports.send(TaskReport::Log {
                level: LogLevel::Warn,
                text,
            });
        }
    }

    /// Waits up to `within` for the queued calls, then kills the running script.
    pub async fn close(&mut self, within: Duration) {
        self.queue = None;
        if tokio::time::timeout(within, &mut self.worker)
            .await
            .is_err()
        {
            self.worker.abort();
            let _ = tokio::time::timeout(KILL_TIMEOUT, self.process_lock.wait()).await;
        }
    }
}

/// Runs one script after the other.
struct HookRunner {
    directory: PathBuf,
    environment: watch::Receiver<ScriptEnvironment>,
    reports: UnboundedSender<TaskReport>,
    process_lock: ProcessLock,
    deadline: Duration,
    /// Why the script was last refused, so that the reason is logged only once.
    refused: String,
}

impl HookRunner {
    async fn run(mut self, mut changes: Receiver<PeerStateChange>) {
        let directory = self.directory.clone();
        let unused = tokio::task::spawn_blocking(move || script::unused(&directory)).await;
        for name in unused.unwrap_or_default() {
            let text = format!(
                "{} is not run: {}",
                self.directory.join(&name).display(),
                script::why_unused(&name)
            );
            self.log(LogLevel::Info, text);
        }
        loop {
            self.check_permissions().await;
            tokio::select! {
                change = changes.recv() => match change {
                    Some(change) => self.run_script(&change).await,
                    None => return,
                },
                Ok(()) = self.environment.changed() => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Checks in advance that the script is safe to run as root.
    async fn check_permissions(&self) {
        let path = self.directory.join(STATUS);
        let about = FindingKind::Hook.of(path.display());
        let checked = tokio::task::spawn_blocking(move || trusted(&path)).await;
        let text = match checked {
            Ok(Err(error)) if error.kind() != ErrorKind::NotFound => Some(format!(
                "{about} is not run when the state of a node changes: {error}"
            )),
            _ => None,
        };
        // The channel closes when the process exits.
        let _ = self.reports.send(TaskReport::problem(about, text));
    }

    async fn run_script(&mut self, change: &PeerStateChange) {
        let path = self.directory.join(STATUS);
        let script_path = path.clone();
        // A hung disk must not block the event loop.
        let verdict = tokio::task::spawn_blocking(move || script::judge(&script_path)).await;
        match verdict {
            Ok(ScriptVerdict::Run) => self.refused.clear(),
            Ok(ScriptVerdict::Absent) | Err(_) => return,
            Ok(ScriptVerdict::Refused(why)) => {
                if self.refused != why {
                    self.log(
                        LogLevel::Warn,
                        format!("{} is not run: {why}", path.display()),
                    );
                    self.refused = why;
                }
                return;
            }
        }
        let state = change.state.as_str();
        self.log(
            LogLevel::Info,
            format!(
                "Running {} {STATUS} (node {} is {state})",
                path.display(),
                change.node
            ),
        );
        let variables = [
            ("HA_t", STATUS),
            ("HA_src", change.node.as_str()),
            ("HA_st", state),
            ("HA_OSTATUS", change.own.as_str()),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let call = ProgramCall {
            program: path.clone(),
            arguments: vec![STATUS.into()],
            environment: self.environment.borrow().with(variables).pairs().to_vec(),
            deadline: self.deadline,
            user: None,
        };
        match call.run(&self.process_lock).await {
            Ok(finished) if finished.status.success() => {
                let output = finished.output.last_lines();
                if !output.is_empty() {
                    self.log(LogLevel::Info, format!("{}: {output}", path.display()));
                }
            }
            Ok(finished) => {
                let exit = describe_exit(finished.status);
                self.log(
                    LogLevel::Warn,
                    format!(
                        "{} failed with {exit}{}",
                        path.display(),
                        finished.output.error_suffix()
                    ),
                );
            }
            Err(error) => self.log(LogLevel::Warn, error.to_string()),
        }
    }

    fn log(&self, level: LogLevel, text: String) {
        // The channel closes when the process exits.
        let _ = self.reports.send(TaskReport::Log { level, text });
    }
}
