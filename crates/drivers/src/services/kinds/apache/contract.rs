//! Apache as a [`ServiceKind`].

use super::{ApacheDriver, main_process};
use crate::process::ProcessLock;
use crate::services::agent::preflight::{PreflightError, run_config_test};
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::kinds::{KindTraits, ServiceKind, ServiceOwner, WatchTiming};
use crate::services::web::{ConfigSource, ServerKind};
use std::path::PathBuf;
use std::time::Duration;

/// The timeout of a start or stop, equal to systemd's default for a service.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The stop timeout after a failure. It is short because a hung process ignores SIGTERM while clients
/// wait.
const FAILED_STOP: Duration = Duration::from_secs(3);

impl ServiceKind for ApacheDriver {
    fn traits(&self) -> KindTraits {
        KindTraits {
            timeouts: ActionTimeouts::for_start_and_stop(TIMEOUT),
            stop_after_failure: Some(FAILED_STOP),
            proves_its_start: true,
            ..KindTraits::default()
        }
    }

    async fn status(&self, _limits: &ActionTimeouts, _lock: &ProcessLock) -> AgentStatus {
        ApacheDriver::status(self).await
    }

    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        if action == AgentAction::Stop {
            self.stop(limits.stop).await
        } else {
            self.start(limits.start, lock).await
        }
    }

    async fn preflight(&self, limit: Duration) -> Result<(), PreflightError> {
        let mut call = self.layout().await?.call(limit)?;
        call.arguments.push("-t".into());
        run_config_test(call).await
    }

    /// Reads Apache's settings ahead of time, because that runs a shell, which would delay a
    /// failover.
    async fn prepare(&self) {
        let _ = self.layout().await;
    }

    async fn watch(&self, _timing: WatchTiming, _owner: &impl ServiceOwner) -> String {
        self.ended().await
    }

    /// Returns the main process, if Apache runs and its settings have been read.
    fn main_pid(&self) -> Option<i32> {
        let layout = self.layout.try_lock().ok()?.clone()?;
        Some(main_process(&layout).ok()??.pid.as_raw_pid())
    }

    async fn http_port(&self) -> Option<u16> {
        Some(self.layout().await.ok()?.listen()?.port())
    }

    async fn config_source(
        &self,
        _guessed: Option<ConfigSource>,
        _limit: Duration,
    ) -> Option<ConfigSource> {
        Some(ConfigSource {
            kind: ServerKind::Apache,
            files: self.configuration.iter().map(PathBuf::from).collect(),
        })
    }
}
