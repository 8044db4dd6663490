//! Runs Heartbeat resource scripts (`resource.d`) and LSB init scripts, and tracks how reliable
//! their `status` is. See status_output.rs for parsing its output.

mod contract;
mod driver_status;
mod status_output;

pub use driver_status::{DriverAnswer, KnownRole};

use crate::process::environment::ScriptEnvironment;
use crate::process::{CallError, FinishedProcess, ProcessLock, ProgramCall, describe_exit};
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus, judge,
};
use crate::task::Locked;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use systole_host::machine::processes::{OrphanProcesses, process_snapshot};
use systole_host::machine::scripts::{calls_systemctl, lacks_status_action};
use systole_replication::script::{exit, variable};
use tokio::time::Instant;

/// How long a daemon may take to exit after finding an error in its configuration.
const EARLY_EXIT_WINDOW: Duration = Duration::from_secs(2);
/// The polling interval while waiting to see whether a daemon exits right after its start.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many consecutive starts count as failed if they leave no process and `status` reports
/// "stopped": one start and its retry. By then the peer has tried to start the service too.
const EMPTY_STARTS_MAX: u32 = 2;
/// The exit code of `status` that the LSB defines as "unknown".
const STATUS_UNKNOWN: i32 = exit::UNKNOWN as i32;

/// A script with the arguments that precede the action.
#[derive(Debug)]
pub struct ResourceScript {
    pub path: PathBuf,
    pub arguments: Vec<String>,
    pub environment: Arc<ScriptEnvironment>,
    convention: StatusConvention,
    /// The last known role, for a replica script with protocol 2.
    pub role: Option<KnownRole>,
    /// For how long such a replica had been unable to commit, according to its last `status`.
    stalled_for: Locked<Option<Duration>>,
    /// Whether `status` has ever reported running or stopped.
    answers: AtomicBool,
    /// Whether the service was started here or reported running.
    runs: AtomicBool,
    /// Whether `status` has ever reported "stopped" through its exit code. Only then does exit code
    /// 0 prove "running".
    uses_exit_codes: AtomicBool,
    /// Whether the last status was inconclusive.
    inconclusive: AtomicBool,
    /// Whether calls to `status` are disabled.
    status_disabled: AtomicBool,
    /// The exit code of the last status if both its output and its code meant "stopped",
    /// otherwise 0.
    stopped_code: AtomicI32,
    /// The processes that the last start may have created.
    leftovers: Locked<Option<OrphanProcesses>>,
    /// The number of consecutive starts that left no process and were followed by "stopped".
    empty_starts: AtomicU32,
}

/// The convention by which a script's `status` is interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatusConvention {
    /// Heartbeat's convention: the output decides.
    ResourceD,
    /// For database scripts: the output decides, but exit code 4 means that the database hangs or
    /// cannot be queried. It may still be the primary.
    Replica,
    /// The Linux Standard Base: the exit code decides, or the output if the script does not use
    /// exit codes.
    Lsb,
}

impl ResourceScript {
    /// Creates a script whose `status` has not been tried yet.
    pub fn new(
        path: PathBuf,
        arguments: Vec<String>,
        environment: Arc<ScriptEnvironment>,
        convention: StatusConvention,
    ) -> ResourceScript {
        ResourceScript {
            path,
            arguments,
            environment,
            convention,
            role: None,
            stalled_for: Locked::default(),
            answers: AtomicBool::new(false),
            runs: AtomicBool::new(false),
            uses_exit_codes: AtomicBool::new(false),
            inconclusive: AtomicBool::new(false),
            status_disabled: AtomicBool::new(false),
            stopped_code: AtomicI32::new(0),
            leftovers: Locked::default(),
            empty_starts: AtomicU32::new(0),
        }
    }

    /// Runs `status`, unless the script does not implement it. Such a script might perform its
    /// action instead.
    pub async fn status(&self, limits: &ActionTimeouts, process_lock: &ProcessLock) -> AgentStatus {
        if let Some(role) = &self.role {
            self.answers.store(true, Relaxed);
            let call = self
                .run(AgentAction::Status, &[], limits, process_lock)
                .await;
            *self.stalled_for.lock() = call.as_ref().ok().and_then(driver_status::stall);
            return role.interpret(DriverAnswer::of(&call));
        }
        if self.status_disabled.load(Relaxed) {
            return AgentStatus::Inconclusive;
        }
        match self.lacks_status(limits).await {
            Some(false) => {}
            Some(true) => return AgentStatus::Inconclusive,
            None => {
                return AgentStatus::Unknown(
                    "the status check failed: the script's file system is not responding"
                        .to_owned(),
                );
            }
        }
        let mut answer = self
            .run(AgentAction::Status, &[], limits, process_lock)
            .await;
        // Debian's init scripts redirect to systemd, which may not know the real state.
        if answer
            .as_ref()
            .is_ok_and(|finished| status_output::is_uninformative(&finished.output.text()))
        {
            answer = self
                .run(
                    AgentAction::Status,
                    &[("SYSTEMCTL_SKIP_REDIRECT", "1")],
                    limits,
                    process_lock,
                )
                .await;
        }
        let state = match answer {
            Ok(finished) => self.read(&finished),
            // Like Heartbeat, treat a missing script as having nothing to stop.
            Err(error) if error.is_absent() => AgentStatus::Absent(error.to_string()),
            Err(error) => AgentStatus::Unknown(format!("the status check failed: {error}")),
        };
        self.answers.fetch_or(
            matches!(state, AgentStatus::Running | AgentStatus::Stopped),
            Relaxed,
        );
        if state == AgentStatus::Running {
            self.runs.store(true, Relaxed);
            self.empty_starts.store(0, Relaxed);
        }
        self.inconclusive
            .store(state == AgentStatus::Inconclusive, Relaxed);
        state
    }

    /// Checks whether the script lacks `status`. Uses a blocking thread, and returns `None` if the
    /// file system hangs.
    async fn lacks_status(&self, limits: &ActionTimeouts) -> Option<bool> {
        let path = self.path.clone();
        let check = tokio::task::spawn_blocking(move || lacks_status_action(&path));
        tokio::time::timeout(limits.monitor, check)
            .await
            .ok()
            .map(Result::unwrap_or_default)
    }

    fn read(&self, finished: &FinishedProcess) -> AgentStatus {
        let Some(code) = finished.status.code() else {
            return AgentStatus::Unknown(format!(
                "the status check was killed by {}",
                describe_exit(finished.status)
            ));
        };
        if self.convention == StatusConvention::Replica && code == STATUS_UNKNOWN {
            self.stopped_code.store(0, Relaxed);
            return AgentStatus::Unknown(format!(
                "status is unknown{}",
                finished.output.error_suffix()
            ));
        }
        let text = finished.output.text();
        let running = status_output::runs(&text, self.convention);
        let transition = status_output::transition(&text);
        let clearly_stopped =
            running == Some(false) && transition.is_none() && matches!(code, 1..=3);
        self.stopped_code
            .store(if clearly_stopped { code } else { 0 }, Relaxed);
        if let Some(state) = transition {
            return AgentStatus::Partial(state.to_owned());
        }
        if self.convention == StatusConvention::Lsb {
            match code {
                // LSB exit code 3 means "not running". Codes 1 and 2 mean that the daemon is dead
                // but its pid or lock file remains.
                1..=3 => {
                    self.uses_exit_codes.store(true, Relaxed);
                    return AgentStatus::Stopped;
                }
                0 if self.uses_exit_codes.load(Relaxed) => return AgentStatus::Running,
                _ => {}
            }
        }
        match running {
            Some(true) => AgentStatus::Running,
            Some(false) => AgentStatus::Stopped,
            None if code == 0 => AgentStatus::Inconclusive,
            // A required program or setting is missing. Assume that the service is still running:
            // treating it as stopped could mount its disk on two nodes.
            None if matches!(code, 5 | 6) && self.runs.load(Relaxed) => {
                AgentStatus::Degraded(format!(
                    "the status check failed with {}{}",
                    describe_exit(finished.status),
                    finished.output.error_suffix()
                ))
            }
            None => AgentStatus::Stopped,
        }
    }

    /// Whether `status` has ever reported running or stopped.
    pub fn answers(&self) -> bool {
        self.answers.load(Relaxed)
    }

    /// Disables further calls to `status`.
    pub fn disable_status(&self) {
        self.status_disabled.store(true, Relaxed);
    }

    /// Starts or stops the service.
    ///
    /// # Errors
    /// Fails if the script exits with an error, cannot be run or times out.
    pub async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        // A start can only be verified if `status` has just clearly reported "stopped".
        let verifiable = action == AgentAction::Start && self.stopped_code.load(Relaxed) != 0;
        let before = if verifiable {
            process_snapshot()
        } else {
            BTreeSet::new()
        };

        if let (Some(role), AgentAction::Start) = (&self.role, action) {
            role.set(true);
        }
        let finished = self
            .run(action, &[], limits, process_lock)
            .await
            .map_err(|why| ActionFailure::of(action, &why))?;
        let done = judge(action, finished)?;
        if let (Some(role), AgentAction::Stop) = (&self.role, action) {
            role.set(false);
        }

        let leftovers =
            verifiable.then(|| OrphanProcesses::since(&before, |unit| self.may_have_started(unit)));
        *self.leftovers.lock() = leftovers;
        self.runs.store(action == AgentAction::Start, Relaxed);

        self.review_status_support(action, limits, process_lock)
            .await;
        Ok(done)
    }

    fn may_have_started(&self, unit: &str) -> bool {
        let is_own = self
            .path
            .file_stem()
            .is_some_and(|name| unit == format!("{}.service", name.display()));
        is_own || calls_systemctl(&self.path)
    }

    /// Decides after an action whether `status` may be called.
    async fn review_status_support(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        process_lock: &ProcessLock,
    ) {
        // Enable `status` again after a stop. Calling it is harmless once the dependent services
        // have stopped, and a "stopped" result may show that the script implements it after all.
        if action == AgentAction::Stop && self.inconclusive.load(Relaxed) {
            self.status_disabled.store(false, Relaxed);
        }

        // Some scripts ignore their argument. So try `status` before dependent services start, and
        // disable it if it is still inconclusive.
        if action == AgentAction::Start
            && !self.answers()
            && self.inconclusive.load(Relaxed)
            && self.status(limits, process_lock).await == AgentStatus::Inconclusive
        {
            self.disable_status();
        }
    }

    /// Stops a primary, and lets its script wait at most `wait` until the peer has applied
    /// everything.
    ///
    /// # Errors
    /// Fails if the stop fails, or if the data did not arrive.
    pub async fn hand_over(
        &self,
        replica_environment: &ScriptEnvironment,
        wait: Duration,
        limits: &ActionTimeouts,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        let seconds = wait.as_secs().to_string();
        let mut variables = vec![(variable::HAND_OVER, seconds.as_str())];
        // A primary that cannot be queried does not tell the script where its replica is.
        let pairs = replica_environment.pairs().iter();
        variables.extend(pairs.map(|(name, value)| (name.as_str(), value.as_str())));

        let call = self
            .run(AgentAction::Stop, &variables, limits, process_lock)
            .await;
        let finished = call.map_err(|why| ActionFailure::of(AgentAction::Stop, &why))?;

        if finished.status.code() == Some(exit::NOT_HANDED_OVER.into()) {
            return Err(finished.output.last_lines().into());
        }
        judge(AgentAction::Stop, finished)
    }

    /// Whether a successful start left nothing running: `status` clearly reports "stopped", and no
    /// process from the start is alive. A service that is slow to write its pid file or open its
    /// port still has a process.
    pub async fn exited_after_start(
        &self,
        limits: &ActionTimeouts,
        process_lock: &ProcessLock,
    ) -> bool {
        let end = Instant::now() + EARLY_EXIT_WINDOW;
        while self.leftovers.lock().is_some()
            && self.status(limits, process_lock).await == AgentStatus::Stopped
        {
            let code = self.stopped_code.load(Relaxed);
            if code == 0 {
                break;
            }
            let left = self
                .leftovers
                .lock()
                .as_mut()
                .map(|left| (left.any, left.live()));
            match left {
                Some((true, true)) if Instant::now() < end => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                None | Some((_, true)) => break,
                Some((true, false)) => return true,
                // Codes 1 and 2 mean that a daemon died. Code 3 may come from a script that starts
                // no daemon and always reports "stopped".
                Some((false, false)) => {
                    return code != 3 || self.empty_starts.fetch_add(1, Relaxed) < EMPTY_STARTS_MAX;
                }
            }
        }
        false
    }

    /// Runs `script ARG.. ACTION` with the additional environment variables `more`.
    async fn run(
        &self,
        action: AgentAction,
        more: &[(&str, &str)],
        limits: &ActionTimeouts,
        process_lock: &ProcessLock,
    ) -> Result<FinishedProcess, CallError> {
        let mut arguments: Vec<OsString> = self.arguments.iter().map(OsString::from).collect();
        arguments.push(action.as_str().into());
        let more = more
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let environment = self.environment.with(more).pairs().to_vec();
        ProgramCall {
            program: self.path.clone(),
            arguments,
            environment,
            deadline: action.limit(limits),
            user: None,
        }
        .run(process_lock)
        .await
    }
}
