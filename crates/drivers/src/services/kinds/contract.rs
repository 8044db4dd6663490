//! The contract between a kind of service and the rest of the hands process.

use super::ocf::InstanceNames;
use crate::process::ProcessLock;
use crate::services::activity::ServiceActivity;
use crate::services::agent::preflight::PreflightError;
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::web::ConfigSource;
use std::time::Duration;
use systole_config::{Resource, ResourceGroup};
use systole_observer::incidents::InterruptionKind;
use systole_supervisor::monitoring::OutsideJob;
use systole_types::RetryLimit;
use tokio::time::Instant;

/// The driver of one service. It acts and observes; the supervisor decides.
///
/// A kind may assume that:
///
/// - the supervisor asks for at most one start or stop of the service at a time, but queries and the
///   preflight check can run beside that;
/// - the timeouts that it is given already include the user's settings;
/// - its caller retries, verifies and logs a start or stop, and runs `check=`.
///
/// A kind must:
///
/// - change what runs only in [`act`](Self::act), or after [`ServiceOwner::may_act`] has allowed it;
/// - keep to its timeouts, and run an action's programs under the lock that it is given, so that the
///   next job can wait for them;
/// - tolerate that any of its futures is dropped, because a new job cancels the old one;
/// - find a service that an earlier daemon or a user has started.
///
/// The first four methods are required. The defaults of the others suit a service about which only
/// its status is known.
pub(crate) trait ServiceKind {
    /// Returns the properties that all services of this kind share.
    fn traits(&self) -> KindTraits;

    /// Queries the service. A failed query is `Unknown` and never `Stopped`, because that lets the
    /// peer start the service.
    async fn status(&self, limits: &ActionTimeouts, lock: &ProcessLock) -> AgentStatus;

    /// Makes one attempt to start or stop the service, which may be in that state already.
    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure>;

    /// Checks whether a start would succeed. Takes no lock, so that a failover never waits for it.
    async fn preflight(&self, limit: Duration) -> Result<(), PreflightError>;

    // Settings.

    /// Takes over the settings that depend on the group, before any other call.
    fn configure(&mut self, _settings: &KindSettings<'_>) {}

    /// Preloads what a start needs, so that a failover need not wait for it.
    async fn prepare(&self) {}

    /// Returns the timeouts that the service itself declares, or else `defaults`.
    async fn declared_timeouts(&self, defaults: ActionTimeouts) -> ActionTimeouts {
        defaults
    }

    /// Returns the interval for polling the status, if the service itself declares one.
    async fn declared_interval(&self) -> Option<Duration> {
        None
    }

    /// Returns the command line that precedes an action, without secrets, if the log should show that
    /// instead of the resource.
    fn command(&self) -> Option<String> {
        None
    }

    /// Returns the name of the service in systemd, if it has one.
    fn unit(&self) -> Option<&str> {
        None
    }

    // Monitoring.

    /// Returns true if a query that costs much less than `status` shows that the service does not run.
    async fn is_plainly_inactive(&self) -> bool {
        false
    }

    /// Takes charge of a service that a start has found running.
    async fn adopt(&self, _owner: &impl ServiceOwner) {}

    /// Observes the running service, and returns the reason once it has failed.
    async fn watch(&self, _timing: WatchTiming, _owner: &impl ServiceOwner) -> String {
        std::future::pending().await
    }

    /// Waits briefly for the result if somebody else is stopping or restarting the service.
    async fn await_outside_job(&self, _owner: &impl ServiceOwner) -> Option<OutsideJob> {
        None
    }

    /// Returns whether the service has exited since `time`, although it may run again.
    fn has_crashed_since(&self, _time: Instant) -> bool {
        false
    }

    /// Returns for how long the service has been running, no matter who started it.
    async fn uptime(&self) -> Option<Duration> {
        None
    }

    /// Returns whether a successful start has left nothing running.
    async fn exited_after_start(&self, _limits: &ActionTimeouts, _lock: &ProcessLock) -> bool {
        false
    }

    /// Returns whether the status has shown itself to be meaningful.
    fn has_usable_status(&self) -> bool {
        true
    }

    /// Returns for how long the service had made clients wait, if the last status has failed and said so.
    fn stalled_for(&self) -> Option<Duration> {
        None
    }

    /// Stops querying a service whose status is not usable.
    fn disable_status(&self) {}

    /// Records that the health check has passed.
    fn check_passed(&self) {}

    /// Returns the sentence that explains why a failing health check does not count at the moment.
    async fn excuse_for_check(&self, _may_act: bool) -> Option<&'static str> {
        None
    }

    // Web servers.

    /// Returns the main process, if the driver itself has started or adopted it.
    fn main_pid(&self) -> Option<i32> {
        None
    }

    /// Returns a port on which the configuration makes the service speak plain HTTP.
    async fn http_port(&self) -> Option<u16> {
        None
    }

    /// Returns the configuration with which a web server would start. `guessed` is what the name and
    /// the arguments of the resource suggest.
    async fn config_source(
        &self,
        guessed: Option<ConfigSource>,
        _limit: Duration,
    ) -> Option<ConfigSource> {
        guessed
    }
}

/// The fixed properties of a kind.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct KindTraits {
    /// The timeouts that apply unless the service or the user sets others.
    pub timeouts: ActionTimeouts,
    /// A shorter stop timeout after a failure, for a kind that can kill its service.
    pub stop_after_failure: Option<Duration>,
    pub polling: StatusPolling,
    /// A successful start is trusted without a status check.
    pub proves_its_start: bool,
    /// The standby needs the service's files too, so no absent disk excuses a failed preflight check.
    pub needs_files_on_standby: bool,
}

/// Whether the monitor polls the status of a kind, and how far it trusts the answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum StatusPolling {
    /// [`ServiceKind::watch`] observes the service instead.
    #[default]
    Never,
    /// The status may be missing or wrong. It counts only after it has been seen to work.
    Unproven,
    /// A standard defines the meaning of the status.
    Exact,
}

/// What a kind of service learns about its place in the configuration.
#[derive(Debug, Clone, Copy)]
pub struct KindSettings<'a> {
    pub resource: &'a Resource,
    pub group: &'a ResourceGroup,
    /// The group's limit on failures.
    pub retries: RetryLimit,
    pub instance_names: InstanceNames,
}

/// The effective times of a service, for [`ServiceKind::watch`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchTiming {
    pub limits: ActionTimeouts,
    /// The time in which a started service must pass its first health check.
    pub start_grace: Duration,
    /// The interval between checks, if the user has set one.
    pub period: Option<Duration>,
}

/// The group to which a service belongs, as its kind sees it.
pub trait ServiceOwner: Sync {
    /// Returns the resource with its passwords hidden, for messages.
    fn label(&self) -> &str;
    fn process_lock(&self) -> &ProcessLock;

    /// Returns whether the service may be started, stopped or repaired without a job.
    fn may_act(&self) -> bool;
    /// Returns whether what somebody has started on this standby may be stopped. Implies `may_act`.
    fn may_stop_strays(&self) -> bool;
    /// Returns false while the service still runs as on a single server.
    fn is_managed(&self) -> bool;

    /// Logs a warning.
    fn warn(&self, text: String);
    /// Shows an unusual state in `status`, or clears it.
    fn report_state(&self, state: Option<ServiceActivity>);
    /// Reports a time in which clients were not served.
    fn report_outage(&self, kind: InterruptionKind, length: Duration);
}
