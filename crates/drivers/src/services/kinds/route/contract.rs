//! A route or rule as a [`ServiceKind`].

use super::{RouteDriver, ip_program};
use crate::process::ProcessLock;
use crate::services::agent::preflight::PreflightError;
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::services::kinds::{KindTraits, ServiceKind, ServiceOwner, WatchTiming};
use std::time::Duration;

impl ServiceKind for RouteDriver {
    fn traits(&self) -> KindTraits {
        KindTraits {
            timeouts: ActionTimeouts::for_start_and_stop(ActionTimeouts::default().monitor),
            ..KindTraits::default()
        }
    }

    async fn status(&self, limits: &ActionTimeouts, lock: &ProcessLock) -> AgentStatus {
        match self.is_present(limits.monitor, lock).await {
            Ok(true) => AgentStatus::Running,
            Ok(false) => AgentStatus::Stopped,
            Err(error) => AgentStatus::Unknown(error.to_string()),
        }
    }

    /// Adds or deletes the entry. One that cannot be added does not take the addresses down:
    /// monitoring reports it, and keeps trying.
    async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        let mut done = ActionOutput::default();
        if action == AgentAction::Stop {
            self.delete(limits.stop, lock)
                .await
                .map_err(|error| error.to_string())?;
        } else if let Err(error) = self.add_if_missing(limits.start, lock).await {
            done.output = error.to_string();
        }
        Ok(done)
    }

    /// Checks that `ip` and the entry's interface exist.
    async fn preflight(&self, _limit: Duration) -> Result<(), PreflightError> {
        let program = ip_program();
        if !program.exists() {
            return Err(PreflightError::NoProgram(program));
        }
        let Some((_, device)) = self
            .spec
            .selectors
            .iter()
            .find(|(option, _)| option == "dev")
        else {
            return Ok(());
        };
        match crate::network::kernel::carrier(device) {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(PreflightError::NoDevice(device.into())),
            Err(error) => Err(PreflightError::Inconclusive(error.into())),
        }
    }

    async fn watch(&self, timing: WatchTiming, owner: &impl ServiceOwner) -> String {
        match self.keep_in_place(timing, owner).await {}
    }
}
