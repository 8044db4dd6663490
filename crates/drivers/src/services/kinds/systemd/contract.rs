//! A systemd unit as a [`ServiceKind`].

use super::SystemdUnit;
use crate::process::ProcessLock;
use crate::services::agent::preflight::PreflightError;
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::kinds::{KindSettings, KindTraits, ServiceKind, ServiceOwner, WatchTiming};
use crate::services::web::ConfigSource;
use std::time::Duration;
use systole_supervisor::monitoring::OutsideJob;
use tokio::time::Instant;

/// Effectively no timeout: systemd enforces the unit's own.
const ENFORCED_BY_SYSTEMD: Duration = Duration::from_secs(365 * 24 * 3600);

impl ServiceKind for SystemdUnit {
    fn traits(&self) -> KindTraits {
        KindTraits {
            timeouts: ActionTimeouts::for_start_and_stop(ENFORCED_BY_SYSTEMD),
            // A status check would fail for a oneshot unit, which is inactive after its start.
            proves_its_start: true,
            ..KindTraits::default()
        }
    }

    async fn status(&self, limits: &ActionTimeouts, _lock: &ProcessLock) -> AgentStatus {
        SystemdUnit::status(self, limits).await
    }

    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        _lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        SystemdUnit::act(self, action, limits).await
    }

    async fn preflight(&self, limit: Duration) -> Result<(), PreflightError> {
        SystemdUnit::preflight(self, limit).await
    }

    fn configure(&mut self, settings: &KindSettings<'_>) {
        self.allow(settings.retries);
    }

    fn unit(&self) -> Option<&str> {
        Some(&self.name)
    }

    async fn is_plainly_inactive(&self) -> bool {
        SystemdUnit::is_plainly_inactive(self).await
    }

    async fn watch(&self, timing: WatchTiming, owner: &impl ServiceOwner) -> String {
        let on_state = |state| owner.report_state(state);
        self.wait_for_exit(timing.limits.monitor, &on_state).await
    }

    async fn await_outside_job(&self, owner: &impl ServiceOwner) -> Option<OutsideJob> {
        SystemdUnit::await_outside_job(self, &|state| owner.report_state(state)).await
    }

    fn has_crashed_since(&self, time: Instant) -> bool {
        let time = self.clock.moment_of(time);
        self.crashes.lock().has_crashed_since(time)
    }

    async fn uptime(&self) -> Option<Duration> {
        SystemdUnit::uptime(self).await
    }

    async fn config_source(
        &self,
        _guessed: Option<ConfigSource>,
        limit: Duration,
    ) -> Option<ConfigSource> {
        SystemdUnit::config_source(self, limit).await
    }
}
