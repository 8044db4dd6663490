//! A Compose project as a [`ServiceKind`].

use super::ComposeProject;
use super::volumes::VolumePolicy;
use crate::process::ProcessLock;
use crate::services::agent::preflight::PreflightError;
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::kinds::{KindSettings, KindTraits, ServiceKind, ServiceOwner, WatchTiming};
use std::time::Duration;
use systole_supervisor::containers::ProjectPolicy;

/// The least time that an application gets to answer again after a user's work.
const CHECK_GRACE_MIN: Duration = Duration::from_secs(10);

impl ServiceKind for ComposeProject {
    fn traits(&self) -> KindTraits {
        KindTraits {
            proves_its_start: true,
            // The images are compared with those that the files name.
            needs_files_on_standby: true,
            ..KindTraits::default()
        }
    }

    async fn status(&self, _limits: &ActionTimeouts, _lock: &ProcessLock) -> AgentStatus {
        ComposeProject::status(self).await
    }

    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        let result = match action {
            AgentAction::Stop => self.stop(limits.stop, lock).await,
            _ => self.start(limits.start, lock).await,
        };
        match result {
            Ok(()) => Ok(ActionOutput::default()),
            Err(error) => Err(format!("{} failed: {error}", action.as_str()).into()),
        }
    }

    async fn preflight(&self, _limit: Duration) -> Result<(), PreflightError> {
        Ok(ComposeProject::preflight(self).await?)
    }

    fn configure(&mut self, settings: &KindSettings<'_>) {
        self.policy = VolumePolicy::of(settings.resource, settings.group);
        self.restarts_unhealthy = settings.resource.options.restart_unhealthy == Some(true);
    }

    async fn adopt(&self, owner: &impl ServiceOwner) {
        if let Err(error) = self.remove_restart_policies().await {
            owner.warn(format!(
                "{} may still start at boot: {error}",
                owner.label()
            ));
        }
    }

    async fn watch(&self, timing: WatchTiming, owner: &impl ServiceOwner) -> String {
        let policy = ProjectPolicy {
            command_limit: timing.limits.start,
            check_grace: timing.start_grace.max(CHECK_GRACE_MIN),
            restarts_unhealthy: self.restarts_unhealthy,
        };
        self.monitor(policy, owner).await
    }

    fn check_passed(&self) {
        self.supervisor.lock().check_passed();
    }

    async fn excuse_for_check(&self, may_act: bool) -> Option<&'static str> {
        let excuse =
            "Nothing is restarted while you work on the containers, or one is in its start period";
        self.excuses_check(may_act).await.then_some(excuse)
    }
}
