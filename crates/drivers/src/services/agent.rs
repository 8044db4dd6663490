//! What all kinds of service share: their settings and timeouts, and the running of programs.
//! [`ServiceAgent`] applies that to one of the [`super::kinds`]. The executor handles retries.

mod names;
pub mod preflight;
mod replicated;
mod timeouts;
mod web;

pub use systole_supervisor::groups::AgentStatus;

use super::kinds::compose::ComposeProject;
use super::kinds::systemd::SystemdBus;
use super::kinds::{
    AnyKind, KindSettings, KindTraits, ServiceOwner, StatusPolling, WatchTiming, delegate,
};
use super::replica::ReplicaHandle;
use super::web::WebServer;
use crate::process::environment::ScriptEnvironment;
use crate::process::{self, CallError, FinishedProcess, ProcessLock, describe_exit};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_config::service_options::{CheckSpec, ExpectedResponse, MonitorInterval};
use systole_config::{Resource, ServiceOptions, redact_line};
use systole_host::machine::processes::LeftoverGroup;
use systole_supervisor::monitoring::OutsideJob;
pub use timeouts::ActionTimeouts;
use tokio::time::Instant;

/// The interval and timeout of a health check, and the grace period after a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckTiming {
    pub period: Duration,
    pub deadline: Duration,
    /// The user has chosen the deadline.
    pub is_deadline_strict: bool,
    pub start_grace: Duration,
}

/// The default interval between health checks. OCF metadata can override it.
const PERIOD: Duration = Duration::from_secs(10);
/// The default timeout of a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The default grace period in which a started service must pass its first health check.
const START_GRACE: Duration = Duration::from_secs(10);

/// Why a start or a stop failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct ActionFailure {
    /// The message, to be printed after the resource's name.
    pub why: String,
    /// Whether the action was killed from outside, for example by the OOM killer. That is not the
    /// service's fault.
    pub killed: bool,
}

impl From<String> for ActionFailure {
    fn from(why: String) -> ActionFailure {
        ActionFailure { why, killed: false }
    }
}

impl ActionFailure {
    /// Describes an action that could not be run to completion.
    pub fn of(action: AgentAction, why: &CallError) -> ActionFailure {
        let killed = matches!(why, CallError::Ended { status, .. } if process::was_killed(*status));
        ActionFailure {
            why: format!("{} failed: {why}", action.as_str()),
            killed,
        }
    }
}

/// An action that an agent performs on its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentAction {
    Start,
    Stop,
    Status,
}

impl AgentAction {
    /// Returns the action as a script argument.
    pub fn as_str(self) -> &'static str {
        match self {
            AgentAction::Start => "start",
            AgentAction::Stop => "stop",
            AgentAction::Status => "status",
        }
    }

    pub(crate) fn limit(self, limits: &ActionTimeouts) -> Duration {
        match self {
            AgentAction::Start => limits.start,
            AgentAction::Stop => limits.stop,
            AgentAction::Status => limits.monitor,
        }
    }
}

/// The result of a successful action: output for the debug log, and a process group to kill if a
/// later stop fails.
#[derive(Debug, Default)]
pub struct ActionOutput {
    pub output: String,
    pub leftover: Option<LeftoverGroup>,
}

/// A resource and how to run it.
#[derive(Debug)]
pub struct ServiceAgent {
    /// The resource as written in haresources. It may contain a password.
    pub resource: String,
    /// The resource with its passwords hidden, for messages.
    pub label: String,
    kind: AnyKind,
    /// Timeouts that replace the defaults for this kind of agent.
    limits: Option<ActionTimeouts>,
    /// The settings for this service, which take precedence.
    options: ServiceOptions,
    /// The settings for all services.
    defaults: ServiceOptions,
    /// The local replica, if the service's data is replicated.
    pub replica: Option<ReplicaHandle>,
    /// The learned ports, if the service is a web server or proxy.
    pub web: Option<WebServer>,
    seen_stopped: AtomicBool,
}

impl ServiceAgent {
    /// Creates the agent for a resource. Returns `None` for addresses and `MailTo`.
    pub fn new(
        resource: &Resource,
        group: &str,
        environment: &Arc<ScriptEnvironment>,
        bus: &SystemdBus,
    ) -> Option<ServiceAgent> {
        Some(ServiceAgent {
            resource: resource.word.clone(),
            label: redact_line(&resource.word),
            kind: AnyKind::new(resource, group, environment, bus)?,
            limits: None,
            options: resource.options.clone(),
            defaults: ServiceOptions::default(),
            replica: None,
            web: web::is_web_server(resource).then(WebServer::default),
            seen_stopped: AtomicBool::new(false),
        })
    }

    /// Applies the settings of the group, those for all services (`defaults`), and optional
    /// replacements for the default timeouts.
    pub fn configure(
        &mut self,
        settings: &KindSettings<'_>,
        defaults: &ServiceOptions,
        limits: Option<ActionTimeouts>,
    ) {
        self.kind.configure(settings);
        self.defaults = defaults.clone();
        self.limits = limits;
    }

    fn traits(&self) -> KindTraits {
        delegate!(self.kind, traits())
    }

    /// Returns the Compose project, if the service is one.
    pub fn project(&self) -> Option<&ComposeProject> {
        self.kind.project()
    }

    /// Preloads what a start needs, so that a failover need not wait for it.
    pub async fn prepare(&self) {
        delegate!(self.kind, prepare().await);
    }

    /// Whether a standard (OCF) defines the meaning of the agent's status.
    pub fn status_is_exact(&self) -> bool {
        self.traits().polling == StatusPolling::Exact
    }

    /// Whether the status is meaningful. A script must have reported running or stopped at least
    /// once.
    pub fn has_usable_status(&self) -> bool {
        delegate!(self.kind, has_usable_status())
    }

    /// Returns for how long the service had made clients wait, if the last status has failed and said so.
    pub fn stalled_for(&self) -> Option<Duration> {
        delegate!(self.kind, stalled_for())
    }

    /// Stops calling `status` on a script that does not implement it.
    pub fn disable_status(&self) {
        delegate!(self.kind, disable_status());
    }

    /// Whether a successful start is trusted without a status check.
    pub fn proves_its_start(&self) -> bool {
        self.traits().proves_its_start
    }

    /// Whether a script's start succeeded but left nothing running. Always false if a custom health
    /// check replaces the script's status.
    pub async fn exited_after_start(&self, process_lock: &ProcessLock) -> bool {
        if !self.is_monitored() || self.has_custom_check() {
            return false;
        }
        let limits = self.limits().await;
        delegate!(self.kind, exited_after_start(&limits, process_lock).await)
    }

    /// Returns the command line of an action, for the log.
    pub fn command(&self, action: AgentAction) -> String {
        let command = delegate!(self.kind, command());
        format!(
            "{} {}",
            command.as_ref().unwrap_or(&self.label),
            action.as_str()
        )
    }

    /// Takes charge of a service that a start has found running.
    pub async fn adopt(&self, owner: &impl ServiceOwner) {
        delegate!(self.kind, adopt(owner).await);
    }

    /// Lets the kind observe the service, and returns the reason once that has failed.
    pub async fn watch(&self, owner: &impl ServiceOwner) -> String {
        let timing = WatchTiming {
            limits: self.limits().await,
            start_grace: self.check_timing().start_grace,
            period: self.configured_period(),
        };
        delegate!(self.kind, watch(timing, owner).await)
    }

    /// Returns whether the service has exited since `time`, although systemd restarts it.
    pub fn has_crashed_since(&self, time: Instant) -> bool {
        delegate!(self.kind, has_crashed_since(time))
    }

    /// Returns for how long the service has been running, no matter who started it, if that is known.
    pub async fn uptime(&self) -> Option<Duration> {
        delegate!(self.kind, uptime().await)
    }

    /// Waits briefly for the result if someone else is stopping or restarting the service.
    pub async fn await_outside_job(&self, owner: &impl ServiceOwner) -> Option<OutsideJob> {
        delegate!(self.kind, await_outside_job(owner).await)
    }

    /// Records that the health check has passed.
    pub fn check_passed(&self) {
        delegate!(self.kind, check_passed());
    }

    /// Returns the sentence that explains why a failing health check does not count at the moment.
    pub async fn excuse_for_check(&self, may_act: bool) -> Option<&'static str> {
        delegate!(self.kind, excuse_for_check(may_act).await)
    }

    fn has_custom_check(&self) -> bool {
        !matches!(self.options.check, None | Some(CheckSpec::Unit))
    }

    /// Whether the service also runs on the standby nodes.
    pub fn is_warm(&self) -> bool {
        self.options.warm == Some(true)
    }

    /// Whether the service is monitored, as it is unless `monitor off` is set.
    pub fn is_monitored(&self) -> bool {
        self.options.monitor.or(self.defaults.monitor) != Some(MonitorInterval::Off)
    }

    /// Returns the interval for polling `status`, or `None` if exit events or a custom health check
    /// replace polling.
    pub async fn interval(&self) -> Option<Duration> {
        if self.has_custom_check() || self.traits().polling == StatusPolling::Never {
            return None;
        }
        let stated = delegate!(self.kind, declared_interval().await);
        Some(
            period(self.options.monitor)
                .or(stated)
                .or(period(self.defaults.monitor))
                .unwrap_or(PERIOD),
        )
    }

    /// Returns the custom health check and its expected response, if configured.
    pub fn check(&self) -> (Option<&CheckSpec>, Option<&ExpectedResponse>) {
        (self.options.check.as_ref(), self.options.expect.as_ref())
    }

    /// Returns the timeout of the status action.
    pub async fn status_limit(&self) -> Duration {
        self.limits().await.monitor
    }

    /// Returns the timing of the service's health check.
    pub fn check_timing(&self) -> CheckTiming {
        let monitor = self.options.monitor.or(self.defaults.monitor);
        let timeout = self.options.timeout.or(self.defaults.timeout);
        CheckTiming {
            period: period(monitor).unwrap_or(PERIOD),
            deadline: timeout.unwrap_or(CHECK_TIMEOUT),
            is_deadline_strict: timeout.is_some(),
            start_grace: self.options.start.unwrap_or(START_GRACE),
        }
    }

    /// Returns the shorter stop timeout that applies after a failure, if Systole can kill the
    /// service itself.
    pub fn stop_timeout_after_failure(&self) -> Option<Duration> {
        self.traits().stop_after_failure
    }

    /// Waits while a web server that has just started renders its first page.
    pub async fn await_warm_up(&self) {
        if let Some(server) = &self.web {
            server.warm_up.wait().await;
        }
    }

    /// Returns the total timeout for all stop attempts.
    pub async fn stop_limit(&self) -> Duration {
        self.limits().await.stop
    }

    /// Queries the service's state. If the service has replicated data, also reports the state to
    /// the local replica's driver.
    pub async fn status(&self, process_lock: &ProcessLock) -> AgentStatus {
        let limits = self.limits().await;
        let state = delegate!(self.kind, status(&limits, process_lock).await);
        if let (
            Some(replica),
            AgentStatus::Running | AgentStatus::Degraded(_) | AgentStatus::Stopped,
        ) = (&self.replica, &state)
        {
            replica.set_primary(state != AgentStatus::Stopped);
        }
        self.seen_stopped
            .fetch_or(state == AgentStatus::Stopped, Relaxed);
        state
    }

    /// Returns true if a cheap query shows that the service does not run. Otherwise only
    /// [`status`](Self::status) can tell.
    pub async fn is_plainly_inactive(&self) -> bool {
        delegate!(self.kind, is_plainly_inactive().await)
    }

    /// Whether the service's `status` action is known to be able to report "stopped". A script must
    /// have done so once.
    pub fn was_seen_stopped(&self) -> bool {
        self.traits().polling != StatusPolling::Unproven || self.seen_stopped.load(Relaxed)
    }

    /// Starts the service.
    ///
    /// # Errors
    /// Fails if the agent reports failure, cannot be run or times out.
    pub async fn start(&self, process_lock: &ProcessLock) -> Result<ActionOutput, ActionFailure> {
        self.act(AgentAction::Start, self.limits().await, process_lock)
            .await
    }

    /// Makes one attempt to stop the service, with the timeout `within`.
    pub async fn stop(
        &self,
        within: Duration,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        self.act(
            AgentAction::Stop,
            ActionTimeouts {
                stop: within,
                ..self.limits().await
            },
            process_lock,
        )
        .await
    }

    async fn act(
        &self,
        action: AgentAction,
        limits: ActionTimeouts,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        let _busy = match &self.replica {
            Some(replica) => Some(replica.hold().await),
            None => None,
        };
        let begun = Instant::now();
        let done = delegate!(self.kind, act(action, &limits, process_lock).await);
        if let Some(replica) = &self.replica {
            replica.set_primary(action == AgentAction::Start && done.is_ok());
        }
        match done {
            Err(why) if begun.elapsed() >= action.limit(&limits) => {
                Err(self.with_timeout_advice(action, why).await)
            }
            done => done,
        }
    }
}

fn period(monitor: Option<MonitorInterval>) -> Option<Duration> {
    match monitor {
        Some(MonitorInterval::Every(period)) => Some(period),
        Some(MonitorInterval::Off) | None => None,
    }
}

/// Converts a finished start or stop process into a result. Only its exit code decides whether the
/// action succeeded.
pub(crate) fn judge(
    action: AgentAction,
    finished: FinishedProcess,
) -> Result<ActionOutput, ActionFailure> {
    if finished.status.success() {
        return Ok(ActionOutput {
            output: finished.output.last_lines(),
            leftover: finished.leftover,
        });
    }
    let words = describe_exit(finished.status);
    let why = format!(
        "{} failed with {words}{}",
        action.as_str(),
        finished.output.error_suffix()
    );
    Err(ActionFailure {
        why,
        killed: process::was_killed(finished.status),
    })
}
