//! A common interface to the four kinds of service: scripts, OCF agents, systemd units and the built-in Apache driver.
//! The executor handles ordering and retries.

pub mod capture;
pub mod environment;
mod limits;
mod names;
pub mod ocf;
pub mod orphans;
pub mod process;
pub mod readiness;
pub mod script;
pub mod startable;
pub mod systemd;
mod trust;

use crate::hands::copy::Half;
use crate::hands::native::apache::Apache;
use crate::machine::family::Leftover;
use environment::Environment;
pub use limits::Limits;
use process::{CallError, Finished, Turn, exit_words};
use script::{Contract, Script};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_config::watching::{Check, Expect, Monitor, StopFail};
use systole_config::{Resource, ResourceKind, Watching};
use systole_core::Retries;
use tokio::time::Instant;

pub use trust::trusted;

/// Names that identify a service as a web server.
const WEB: [&str; 5] = ["apache", "httpd", "nginx", "lighttpd", "caddy"];

/// The interval and timeout of a health check, and the grace period after a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Patience {
    pub period: Duration,
    pub deadline: Duration,
    pub settling: Duration,
}

/// The default interval between health checks. OCF metadata can override it.
const PERIOD: Duration = Duration::from_secs(10);
/// The stop timeout for a failed service. It is short because a hung process ignores SIGTERM while clients wait.
const FAILED_STOP: Duration = Duration::from_secs(3);
/// The default timeout of a health check.
const PAGE_LIMIT: Duration = Duration::from_secs(5);
/// The default grace period in which a started service must pass its first health check.
const SETTLING: Duration = Duration::from_secs(10);

/// The result of a service's `status` action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    Running,
    /// The service is running, but reports a problem.
    Degraded(String),
    Stopped,
    /// The status reports neither running nor stopped.
    Mute,
    /// The service is starting, stopping, partly present or failed. Some of it may be running.
    Halfway(String),
    /// The status action failed or timed out, for the given reason.
    Unknown(String),
    /// The script or agent is missing or may not be run, for the given reason.
    Absent(String),
}

/// Why a start or a stop failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    /// The message, to be printed after the resource's name.
    pub why: String,
    /// Whether the action was killed from outside, for example by the OOM killer. That is not the service's fault.
    pub killed: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure { why, killed: false }
    }
}

impl Failure {
    /// Describes an action that could not be run to completion.
    pub fn of(action: Action, why: &CallError) -> Failure {
        let killed = matches!(why, CallError::Ended { status, .. } if process::was_killed(*status));
        Failure { why: format!("{} failed: {why}", action.word()), killed }
    }
}

/// An action that an agent performs on its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Start,
    Stop,
    Status,
}

impl Action {
    /// Returns the action as a script argument.
    pub fn word(self) -> &'static str {
        match self {
            Action::Start => "start",
            Action::Stop => "stop",
            Action::Status => "status",
        }
    }

    fn limit(self, limits: &Limits) -> Duration {
        match self {
            Action::Start => limits.start,
            Action::Stop => limits.stop,
            Action::Status => limits.monitor,
        }
    }
}

/// The result of a successful action: output for the debug log, and a process group to kill if a later stop fails.
#[derive(Debug, Default)]
pub struct Started {
    pub said: String,
    pub left: Option<Leftover>,
}

/// A resource and how to run it.
#[derive(Debug)]
pub struct Agent {
    /// The resource as written in haresources.
    pub word: String,
    kind: Kind,
    /// Timeouts that replace the defaults for this kind of agent.
    limits: Option<Limits>,
    /// The settings for this service, which take precedence.
    own: Watching,
    /// The settings for all services.
    usual: Watching,
    /// The local replica, if the service's data is replicated.
    pub copy: Option<Half>,
    seen_stopped: AtomicBool,
}

#[derive(Debug)]
enum Kind {
    Script(Script),
    Ocf(ocf::Ocf),
    Systemd(systemd::Unit),
    Apache(Box<Apache>),
}

impl Agent {
    /// Creates the agent for a resource. Returns `None` for addresses and `MailTo`.
    pub fn new(resource: &Resource, group: &str, environment: &Arc<Environment>, bus: &systemd::Bus) -> Option<Agent> {
        let environment = Arc::clone(environment);
        let script = |path: &std::path::PathBuf, arguments: &[String], contract| {
            Kind::Script(Script::new(path.clone(), arguments.to_vec(), Arc::clone(&environment), contract))
        };
        let kind = match &resource.kind {
            ResourceKind::Address | ResourceKind::MailTo => return None,
            ResourceKind::ResourceD { path } if resource.copy.is_some() => {
                script(path, &resource.arguments, Contract::Replica)
            }
            ResourceKind::ResourceD { path } => script(path, &resource.arguments, Contract::ResourceD),
            ResourceKind::Lsb { path } => script(path, &[], Contract::Lsb),
            ResourceKind::Systemd { unit } => Kind::Systemd(systemd::Unit::new(unit, bus.clone())),
            ResourceKind::Apache => Kind::Apache(Box::new(Apache::new(&resource.arguments))),
            ResourceKind::Ocf { provider, agent } => {
                Kind::Ocf(ocf::Ocf::new(provider, agent, resource, group, environment))
            }
        };
        Some(Agent {
            word: resource.word.clone(),
            kind,
            limits: None,
            own: resource.watching.clone(),
            usual: Watching::default(),
            copy: None,
            seen_stopped: AtomicBool::new(false),
        })
    }

    /// Applies the settings for all services (`usual`), the group's failure limit, which also counts restarts by
    /// systemd, and optional replacements for the default timeouts.
    #[must_use]
    pub fn configured(mut self, usual: &Watching, retries: Retries, limits: Option<Limits>) -> Agent {
        if let Kind::Systemd(unit) = &mut self.kind {
            unit.allow(retries);
        }
        Agent { usual: usual.clone(), limits, ..self }
    }

    /// Preloads OCF metadata or Apache's settings, so that a failover need not wait for them.
    pub async fn prepare(&self) {
        match &self.kind {
            Kind::Ocf(ocf) => ocf.prepare().await,
            Kind::Apache(apache) => apache.prepare().await,
            Kind::Script(_) | Kind::Systemd(_) => {}
        }
    }

    /// Whether a standard (OCF) defines the meaning of the agent's status.
    pub fn status_is_exact(&self) -> bool {
        matches!(self.kind, Kind::Ocf(_))
    }

    /// Whether the status is meaningful. A script must have reported running or stopped at least once.
    pub fn answers(&self) -> bool {
        match &self.kind {
            Kind::Script(script) => script.answers(),
            Kind::Ocf(_) | Kind::Systemd(_) | Kind::Apache(_) => true,
        }
    }

    /// Stops calling `status` on a script that does not implement it.
    pub fn leave_alone(&self) {
        if let Kind::Script(script) = &self.kind {
            script.leave_alone();
        }
    }

    /// Whether a successful start needs no verification. A oneshot unit is inactive after a successful start.
    pub fn proves_its_start(&self) -> bool {
        matches!(self.kind, Kind::Apache(_) | Kind::Systemd(_))
    }

    /// Whether a script's start succeeded but left nothing running. Always false if a custom health check replaces the
    /// script's status.
    pub async fn came_to_nothing(&self, turn: &Turn) -> bool {
        let counts = self.is_watched() && matches!(self.own.check, None | Some(Check::Unit));
        match &self.kind {
            Kind::Script(script) if counts => script.came_to_nothing(&self.limits().await, turn).await,
            _ => false,
        }
    }

    /// Returns the command line of an action, for the log.
    pub fn command(&self, action: Action) -> String {
        match &self.kind {
            Kind::Script(script) => {
                let words = std::iter::once(script.path.display().to_string()).chain(script.arguments.iter().cloned());
                words.chain([action.word().to_owned()]).collect::<Vec<_>>().join(" ")
            }
            Kind::Ocf(_) | Kind::Systemd(_) | Kind::Apache(_) => format!("{} {}", self.word, action.word()),
        }
    }

    /// Waits until the main process or unit exits, and returns the reason. Never returns for scripts and OCF agents. A
    /// unit's state changes go to `tell`.
    pub async fn ended(&self, tell: systemd::Tell<'_>) -> String {
        match &self.kind {
            Kind::Apache(apache) => apache.ended().await,
            Kind::Systemd(unit) => unit.ended(self.status_limit().await, tell).await,
            Kind::Script(_) | Kind::Ocf(_) => std::future::pending().await,
        }
    }

    /// Whether the service also runs on the standby nodes.
    pub fn is_warm(&self) -> bool {
        self.own.warm == Some(true)
    }

    /// Whether the service is monitored, as it is unless `monitor off` is set.
    pub fn is_watched(&self) -> bool {
        self.own.monitor.or(self.usual.monitor) != Some(Monitor::Off)
    }

    /// Returns the interval for polling `status`, or `None` if exit events or a custom health check replace polling.
    pub async fn interval(&self) -> Option<Duration> {
        if !matches!(self.own.check, None | Some(Check::Unit)) {
            return None;
        }
        let stated = match &self.kind {
            Kind::Apache(_) | Kind::Systemd(_) => return None,
            Kind::Script(_) => None,
            Kind::Ocf(ocf) => ocf.interval().await,
        };
        Some(period(self.own.monitor).or(stated).or(period(self.usual.monitor)).unwrap_or(PERIOD))
    }

    /// Returns the custom health check and its expected response, if configured.
    pub fn check(&self) -> (Option<&Check>, Option<&Expect>) {
        (self.own.check.as_ref(), self.own.expect.as_ref())
    }

    /// Whether a failed stop is treated as a success.
    pub fn ignores_failed_stops(&self) -> bool {
        self.own.stop_fail.or(self.usual.stop_fail) == Some(StopFail::Ignore)
    }

    /// Returns the timeout of the status action.
    pub async fn status_limit(&self) -> Duration {
        self.limits().await.monitor
    }

    /// Returns the timing of the service's health check.
    pub fn patience(&self) -> Patience {
        let monitor = self.own.monitor.or(self.usual.monitor);
        let deadline = self.own.timeout.or(self.usual.timeout).unwrap_or(PAGE_LIMIT);
        Patience { period: period(monitor).unwrap_or(PERIOD), deadline, settling: self.own.start.unwrap_or(SETTLING) }
    }

    /// Returns a web server's bind address, if it has a specific one, and its port. They come from Apache's
    /// configuration, or are guessed from the service's name.
    pub async fn web(&self) -> Option<(Option<IpAddr>, u16)> {
        if let Kind::Apache(apache) = &self.kind {
            let address = apache.listen().await?;
            let any = address.ip().is_loopback();
            return Some(((!any).then_some(address.ip()), address.port()));
        }
        WEB.iter().any(|name| self.word.contains(name)).then_some((None, 80))
    }

    /// Returns the shorter stop timeout that applies after a failure, if Systole can kill the service itself.
    pub fn patience_with_the_failed(&self) -> Option<Duration> {
        matches!(self.kind, Kind::Apache(_)).then_some(FAILED_STOP)
    }

    /// Returns the total timeout for all stop attempts.
    pub async fn stop_limit(&self) -> Duration {
        self.limits().await.stop
    }

    /// Queries the service's state, and passes it on to its replica, if any.
    pub async fn status(&self, turn: &Turn) -> State {
        let limits = self.limits().await;
        let state = match &self.kind {
            Kind::Script(script) => script.status(&limits, turn).await,
            Kind::Ocf(ocf) => ocf.status(&limits, turn).await,
            Kind::Systemd(unit) => unit.status(&limits).await,
            Kind::Apache(apache) => apache.status().await,
        };
        if let (Some(copy), State::Running | State::Stopped) = (&self.copy, &state) {
            copy.writes(state == State::Running);
        }
        self.seen_stopped.fetch_or(state == State::Stopped, Relaxed);
        state
    }

    /// Whether its status is known to be able to report "stopped".
    pub fn was_seen_stopped(&self) -> bool {
        !matches!(self.kind, Kind::Script(_)) || self.seen_stopped.load(Relaxed)
    }

    /// Starts the service.
    ///
    /// # Errors
    /// Fails if the agent reports failure, cannot be run or times out.
    pub async fn start(&self, turn: &Turn) -> Result<Started, Failure> {
        self.act(Action::Start, self.limits().await, turn).await
    }

    /// Makes one attempt to stop the service, with the timeout `within`.
    pub async fn stop(&self, within: Duration, turn: &Turn) -> Result<Started, Failure> {
        self.act(Action::Stop, Limits { stop: within, ..self.limits().await }, turn).await
    }

    async fn act(&self, action: Action, limits: Limits, turn: &Turn) -> Result<Started, Failure> {
        let _busy = match &self.copy {
            Some(copy) => Some(copy.hold().await),
            None => None,
        };
        let begun = Instant::now();
        let done = match &self.kind {
            Kind::Script(script) => script.act(action, &limits, turn).await,
            Kind::Ocf(ocf) => ocf.act(action, &limits, turn).await,
            Kind::Systemd(unit) => unit.act(action, &limits).await,
            Kind::Apache(apache) if action == Action::Stop => apache.stop(limits.stop).await,
            Kind::Apache(apache) => apache.start(limits.start, turn).await,
        };
        self.copy.iter().for_each(|copy| copy.writes(action == Action::Start && done.is_ok()));
        match done {
            Err(why) if begun.elapsed() >= action.limit(&limits) => Err(self.late(action, why).await),
            done => done,
        }
    }
}

fn period(monitor: Option<Monitor>) -> Option<Duration> {
    match monitor {
        Some(Monitor::Every(period)) => Some(period),
        Some(Monitor::Off) | None => None,
    }
}

/// Start and stop are judged by the exit code alone.
fn judge(action: Action, finished: Finished) -> Result<Started, Failure> {
    if finished.status.success() {
        return Ok(Started { said: finished.output.last_lines(), left: finished.left });
    }
    let words = exit_words(finished.status);
    let why = format!("{} failed with {words}{}", action.word(), finished.output.said());
    Err(Failure { why, killed: process::was_killed(finished.status) })
}
