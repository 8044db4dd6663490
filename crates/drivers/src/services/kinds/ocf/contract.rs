//! An OCF agent as a [`ServiceKind`].

use super::{INSTANCE, OcfAgent, instance};
use crate::process::ProcessLock;
use crate::services::agent::preflight::{PreflightError, check_executable, config_test_result};
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::kinds::{KindSettings, KindTraits, ServiceKind, StatusPolling};
use std::time::Duration;

impl ServiceKind for OcfAgent {
    fn traits(&self) -> KindTraits {
        KindTraits {
            polling: StatusPolling::Exact,
            ..KindTraits::default()
        }
    }

    async fn status(&self, limits: &ActionTimeouts, lock: &ProcessLock) -> AgentStatus {
        OcfAgent::status(self, limits, lock).await
    }

    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        OcfAgent::act(self, action, limits, lock).await
    }

    /// Runs `validate-all`, which checks the parameters and required tools. Exit code 3
    /// (unimplemented) passes.
    async fn preflight(&self, limit: Duration) -> Result<(), PreflightError> {
        check_executable(&self.path)?;
        self.arguments.clone()?;

        let lock = ProcessLock::default();
        let answer = self.run("validate-all", limit, Duration::ZERO, &lock).await;
        let command = format!("{} validate-all", self.path.display());
        config_test_result(&command, answer, |code| matches!(code, 0 | 3 | 7 | 8))
    }

    fn configure(&mut self, settings: &KindSettings<'_>) {
        let name = instance(
            &settings.group.key,
            &settings.resource.word,
            settings.instance_names,
        );
        self.environment = self.environment.with([(INSTANCE.to_owned(), name)]);
    }

    async fn prepare(&self) {
        self.stated().await;
    }

    async fn declared_timeouts(&self, defaults: ActionTimeouts) -> ActionTimeouts {
        self.limits(defaults).await
    }

    async fn declared_interval(&self) -> Option<Duration> {
        self.interval().await
    }
}
