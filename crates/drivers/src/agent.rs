//! A common interface to all kinds of service: scripts, OCF agents, systemd units and the
//! built-in drivers. The executor handles ordering and retries.

pub mod async_fd;
pub mod capture;
mod compose;
pub mod environment;
mod names;
pub mod ocf;
pub mod orphans;
pub mod preflight;
pub mod process;
mod replicated;
pub mod script;
pub mod systemd;
mod timeouts;
mod web;

pub use systole_supervisor::groups::AgentStatus;

use crate::native::apache::ApacheDriver;
use crate::native::compose::ComposeProject;
use crate::native::route::RouteDriver;
use crate::replica::ReplicaHandle;
use crate::web::WebServer;
use environment::ScriptEnvironment;
use process::{CallError, FinishedProcess, ProcessLock, describe_exit};
use script::{ResourceScript, StatusConvention};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_config::service_options::{CheckSpec, ExpectedResponse, MonitorInterval};
use systole_config::{Resource, ResourceKind, ServiceOptions, redact_line};
use systole_host::machine::processes::LeftoverGroup;
use systole_types::RetryLimit;
pub use timeouts::ActionTimeouts;
use tokio::time::Instant;

pub use systole_io::executable::trusted;

/// The interval and timeout of a health check, and the grace period after a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckTiming {
    pub period: Duration,
    pub deadline: Duration,
    pub start_grace: Duration,
}

/// The default interval between health checks. OCF metadata can override it.
const PERIOD: Duration = Duration::from_secs(10);
/// The stop timeout for a failed service. It is short because a hung process ignores SIGTERM while
/// clients wait.
const FAILED_STOP: Duration = Duration::from_secs(3);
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

    fn limit(self, limits: &ActionTimeouts) -> Duration {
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
    kind: AgentKind,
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

#[derive(Debug)]
enum AgentKind {
    Script(ResourceScript),
    Ocf(ocf::OcfAgent),
    Systemd(systemd::SystemdUnit),
    Apache(Box<ApacheDriver>),
    Route(RouteDriver),
    Compose(Box<ComposeProject>),
}

impl ServiceAgent {
    /// Creates the agent for a resource. Returns `None` for addresses and `MailTo`.
    pub fn new(
        resource: &Resource,
        group: &str,
        environment: &Arc<ScriptEnvironment>,
        bus: &systemd::SystemdBus,
    ) -> Option<ServiceAgent> {
        let environment = Arc::clone(environment);
        let script = |path: &std::path::PathBuf, arguments: &[String], contract| {
            AgentKind::Script(ResourceScript::new(
                path.clone(),
                arguments.to_vec(),
                Arc::clone(&environment),
                contract,
            ))
        };
        let kind = match &resource.kind {
            ResourceKind::Address | ResourceKind::MailTo => return None,
            ResourceKind::ResourceD { path } if resource.replica_script.is_some() => {
                script(path, &resource.arguments, StatusConvention::Replica)
            }
            ResourceKind::ResourceD { path } => {
                script(path, &resource.arguments, StatusConvention::ResourceD)
            }
            ResourceKind::Lsb { path } => script(path, &[], StatusConvention::Lsb),
            ResourceKind::Systemd { unit } => {
                AgentKind::Systemd(systemd::SystemdUnit::new(unit, bus.clone()))
            }
            ResourceKind::Route(spec) => AgentKind::Route(RouteDriver::new(spec.clone())),
            ResourceKind::Apache => {
                AgentKind::Apache(Box::new(ApacheDriver::new(&resource.arguments)))
            }
            ResourceKind::Compose => {
                let directory = resource.arguments.first()?;
                AgentKind::Compose(Box::new(ComposeProject::new(directory.as_ref())))
            }
            ResourceKind::Ocf { provider, agent } => AgentKind::Ocf(ocf::OcfAgent::new(
                provider,
                agent,
                resource,
                group,
                environment,
            )),
        };
        Some(ServiceAgent {
            resource: resource.word.clone(),
            label: redact_line(&resource.word),
            kind,
            limits: None,
            options: resource.options.clone(),
            defaults: ServiceOptions::default(),
            replica: None,
            web: web::is_web_server(resource).then(WebServer::default),
            seen_stopped: AtomicBool::new(false),
        })
    }

    /// Applies the settings for all services (`defaults`), the group's failure limit, which also
    /// counts restarts by systemd, and optional replacements for the default timeouts.
    #[must_use]
    pub fn configured(
        mut self,
        defaults: &ServiceOptions,
        retries: RetryLimit,
        limits: Option<ActionTimeouts>,
    ) -> ServiceAgent {
        if let AgentKind::Systemd(unit) = &mut self.kind {
            unit.allow(retries);
        }
        ServiceAgent {
            defaults: defaults.clone(),
            limits,
            ..self
        }
    }

    /// Preloads OCF metadata or Apache's settings, so that a failover need not wait for them.
    pub async fn prepare(&self) {
        match &self.kind {
            AgentKind::Ocf(ocf) => ocf.prepare().await,
            AgentKind::Apache(apache) => apache.prepare().await,
            AgentKind::Script(_)
            | AgentKind::Systemd(_)
            | AgentKind::Compose(_)
            | AgentKind::Route(_) => {}
        }
    }

    /// Whether a standard (OCF) defines the meaning of the agent's status.
    pub fn status_is_exact(&self) -> bool {
        matches!(self.kind, AgentKind::Ocf(_))
    }

    /// Whether the status is meaningful. A script must have reported running or stopped at least
    /// once.
    pub fn has_usable_status(&self) -> bool {
        match &self.kind {
            AgentKind::Script(script) => script.answers(),
            AgentKind::Ocf(_)
            | AgentKind::Systemd(_)
            | AgentKind::Apache(_)
            | AgentKind::Compose(_)
            | AgentKind::Route(_) => true,
        }
    }

    /// Stops calling `status` on a script that does not implement it.
    pub fn disable_status(&self) {
        if let AgentKind::Script(script) = &self.kind {
            script.disable_status();
        }
    }

    /// Whether a successful start is trusted without a status check, as for Apache and systemd
    /// units. Such a check would fail for a oneshot unit, which is inactive after its start.
    pub fn proves_its_start(&self) -> bool {
        matches!(
            self.kind,
            AgentKind::Apache(_) | AgentKind::Compose(_) | AgentKind::Systemd(_)
        )
    }

    /// Whether a script's start succeeded but left nothing running. Always false if a custom health
    /// check replaces the script's status.
    pub async fn exited_after_start(&self, process_lock: &ProcessLock) -> bool {
        let counts =
            self.is_monitored() && matches!(self.options.check, None | Some(CheckSpec::Unit));
        match &self.kind {
            AgentKind::Script(script) if counts => {
                script
                    .exited_after_start(&self.limits().await, process_lock)
                    .await
            }
            _ => false,
        }
    }

    /// Returns the command line of an action, for the log.
    pub fn command(&self, action: AgentAction) -> String {
        match &self.kind {
            AgentKind::Script(script) => {
                let words = std::iter::once(script.path.display().to_string())
                    .chain(script.arguments.iter().map(|word| redact_line(word)));
                words
                    .chain([action.as_str().to_owned()])
                    .collect::<Vec<_>>()
                    .join(" ")
            }
            AgentKind::Ocf(_)
            | AgentKind::Systemd(_)
            | AgentKind::Apache(_)
            | AgentKind::Compose(_)
            | AgentKind::Route(_) => {
                format!("{} {}", self.label, action.as_str())
            }
        }
    }

    /// Waits until the main process or unit exits, and returns the reason. Never returns for
    /// scripts and OCF agents. A unit's state changes go to `on_state`.
    pub async fn wait_for_exit(&self, on_state: systemd::StateCallback<'_>) -> String {
        match &self.kind {
            AgentKind::Apache(apache) => apache.ended().await,
            AgentKind::Systemd(unit) => {
                unit.wait_for_exit(self.status_limit().await, on_state)
                    .await
            }
            AgentKind::Script(_)
            | AgentKind::Ocf(_)
            | AgentKind::Compose(_)
            | AgentKind::Route(_) => std::future::pending().await,
        }
    }

    /// Returns whether the service has exited since `time`, although systemd restarts it.
    pub fn has_crashed_since(&self, time: tokio::time::Instant) -> bool {
        matches!(&self.kind, AgentKind::Systemd(unit) if unit.has_crashed_since(time))
    }

    /// Returns the driver, if the resource is a route or rule.
    pub fn route(&self) -> Option<&RouteDriver> {
        match &self.kind {
            AgentKind::Route(route) => Some(route),
            _ => None,
        }
    }

    /// Waits briefly for the result if someone else is stopping or restarting the service. Only
    /// systemd can tell that from a failure.
    pub async fn await_outside_job(
        &self,
        on_state: systemd::StateCallback<'_>,
    ) -> Option<systemd::OutsideJob> {
        match &self.kind {
            AgentKind::Systemd(unit) => unit.await_outside_job(on_state).await,
            _ => None,
        }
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
        if !matches!(self.options.check, None | Some(CheckSpec::Unit)) {
            return None;
        }
        let stated = match &self.kind {
            AgentKind::Apache(_)
            | AgentKind::Systemd(_)
            | AgentKind::Compose(_)
            | AgentKind::Route(_) => return None,
            AgentKind::Script(_) => None,
            AgentKind::Ocf(ocf) => ocf.interval().await,
        };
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
        let deadline = self
            .options
            .timeout
            .or(self.defaults.timeout)
            .unwrap_or(CHECK_TIMEOUT);
        CheckTiming {
            period: period(monitor).unwrap_or(PERIOD),
            deadline,
            start_grace: self.options.start.unwrap_or(START_GRACE),
        }
    }

    /// Returns the shorter stop timeout that applies after a failure, if Systole can kill the
    /// service itself.
    pub fn stop_timeout_after_failure(&self) -> Option<Duration> {
        matches!(self.kind, AgentKind::Apache(_)).then_some(FAILED_STOP)
    }

    /// Returns the total timeout for all stop attempts.
    pub async fn stop_limit(&self) -> Duration {
        self.limits().await.stop
    }

    /// Queries the service's state. If the service has replicated data, also reports the state to
    /// the local replica's driver.
    pub async fn status(&self, process_lock: &ProcessLock) -> AgentStatus {
        let limits = self.limits().await;
        let state = match &self.kind {
            AgentKind::Script(script) => script.status(&limits, process_lock).await,
            AgentKind::Ocf(ocf) => ocf.status(&limits, process_lock).await,
            AgentKind::Systemd(unit) => unit.status(&limits).await,
            AgentKind::Apache(apache) => apache.status().await,
            AgentKind::Route(route) => route.status(limits.monitor, process_lock).await,
            AgentKind::Compose(project) => project.status().await,
        };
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

    /// Whether the service's `status` action is known to be able to report "stopped". A script must
    /// have done so once.
    pub fn was_seen_stopped(&self) -> bool {
        !matches!(self.kind, AgentKind::Script(_)) || self.seen_stopped.load(Relaxed)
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
        let done = match &self.kind {
            AgentKind::Script(script) => script.act(action, &limits, process_lock).await,
            AgentKind::Ocf(ocf) => ocf.act(action, &limits, process_lock).await,
            AgentKind::Systemd(unit) => unit.act(action, &limits).await,
            AgentKind::Route(route) => route.act(action, action.limit(&limits), process_lock).await,
            AgentKind::Compose(project) => project.act(action, &limits, process_lock).await,
            AgentKind::Apache(apache) if action == AgentAction::Stop => {
                apache.stop(limits.stop).await
            }
            AgentKind::Apache(apache) => apache.start(limits.start, process_lock).await,
        };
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
fn judge(action: AgentAction, finished: FinishedProcess) -> Result<ActionOutput, ActionFailure> {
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
