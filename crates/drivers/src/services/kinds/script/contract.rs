//! A script as a [`ServiceKind`].

use super::ResourceScript;
use crate::process::ProcessLock;
use crate::services::agent::preflight::{
    PreflightError, check_executable, config_test_by_name, run_config_test,
};
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::kinds::{KindTraits, ServiceKind, StatusPolling};
use std::time::Duration;
use systole_config::redact_line;

impl ServiceKind for ResourceScript {
    fn traits(&self) -> KindTraits {
        KindTraits {
            polling: StatusPolling::Unproven,
            ..KindTraits::default()
        }
    }

    async fn status(&self, limits: &ActionTimeouts, lock: &ProcessLock) -> AgentStatus {
        ResourceScript::status(self, limits, lock).await
    }

    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        ResourceScript::act(self, action, limits, lock).await
    }

    async fn preflight(&self, limit: Duration) -> Result<(), PreflightError> {
        check_executable(&self.path)?;
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        match config_test_by_name(&name, limit) {
            Some(call) => run_config_test(call).await,
            None => Ok(()),
        }
    }

    fn command(&self) -> Option<String> {
        let mut words = vec![self.path.display().to_string()];
        words.extend(self.arguments.iter().map(|word| redact_line(word)));
        Some(words.join(" "))
    }

    async fn exited_after_start(&self, limits: &ActionTimeouts, lock: &ProcessLock) -> bool {
        ResourceScript::exited_after_start(self, limits, lock).await
    }

    fn has_usable_status(&self) -> bool {
        self.answers()
    }

    fn stalled_for(&self) -> Option<Duration> {
        *self.stalled_for.lock()
    }

    fn disable_status(&self) {
        ResourceScript::disable_status(self);
    }
}
