//! Timeouts for the start, stop and status actions of a service.

use super::{ActionFailure, AgentAction, ServiceAgent};
use crate::services::kinds::delegate;
use std::time::Duration;

/// The start of a volume may have to check its whole file system, and the peer's would begin that again.
const VOLUME_START: Duration = Duration::from_secs(6 * 3600);

/// The timeout of each action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActionTimeouts {
    pub start: Duration,
    pub stop: Duration,
    pub monitor: Duration,
}

impl Default for ActionTimeouts {
    /// Returns the timeouts for a script. They are long because a database may need crash recovery.
    fn default() -> Self {
        let seconds = Duration::from_secs;
        ActionTimeouts {
            start: seconds(600),
            stop: seconds(600),
            monitor: seconds(20),
        }
    }
}

impl ActionTimeouts {
    pub(crate) fn with_overrides(
        self,
        start: Option<Duration>,
        stop: Option<Duration>,
        monitor: Option<Duration>,
    ) -> ActionTimeouts {
        let start = start.unwrap_or(self.start);
        let stop = stop.unwrap_or(self.stop);
        ActionTimeouts {
            start,
            stop,
            monitor: monitor.unwrap_or(self.monitor),
        }
    }

    /// Returns the defaults with another timeout for the start and the stop.
    pub(crate) fn for_start_and_stop(limit: Duration) -> ActionTimeouts {
        ActionTimeouts {
            start: limit,
            stop: limit,
            ..ActionTimeouts::default()
        }
    }
}

impl ServiceAgent {
    /// Returns the effective timeouts. In order of precedence: the service's settings, its OCF
    /// metadata, the settings for all services, and the defaults for its kind.
    pub(super) async fn limits(&self) -> ActionTimeouts {
        let given = self.limits.unwrap_or(self.traits().timeouts);
        let defaults = given.with_overrides(
            self.defaults.start,
            self.defaults.stop,
            self.defaults.timeout,
        );
        let stated = delegate!(self.kind, declared_timeouts(defaults).await);
        let of_volume = (!self.options.volume.is_empty()).then_some(VOLUME_START);
        stated.with_overrides(
            self.options.start.or(of_volume),
            self.options.stop,
            self.options.timeout,
        )
    }

    /// Returns the configured interval between health checks, if any.
    pub fn configured_period(&self) -> Option<Duration> {
        super::period(self.options.monitor.or(self.defaults.monitor))
    }

    /// Returns the configured start timeout, if any.
    pub fn configured_start_limit(&self) -> Option<Duration> {
        self.options.start.or(self.defaults.start)
    }

    /// Returns the start timeout that is configured for this very service, if any.
    pub fn own_start_limit(&self) -> Option<Duration> {
        self.options.start
    }

    /// Returns the effective start timeout.
    pub async fn start_limit(&self) -> Duration {
        self.limits().await.start
    }

    /// Adds advice on raising the timeout to the failure of an action that timed out.
    pub(super) async fn with_timeout_advice(
        &self,
        action: AgentAction,
        why: ActionFailure,
    ) -> ActionFailure {
        let name = self.resource.split("::").next().unwrap_or_default();
        let word = action.as_str();
        let more = action.limit(&self.limits().await).as_secs().max(1) * 2;
        ActionFailure::from(format!(
            "{why}. To raise the timeout, add this line below the group in haresources: #@ {name}: {word}={more}s"
        ))
    }
}
