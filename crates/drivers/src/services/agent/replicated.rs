//! What a service with replicated data does in addition to the actions of every agent.

use super::{ActionFailure, ActionOutput, ActionTimeouts, ServiceAgent};
use crate::process::ProcessLock;
use crate::services::kinds::script::KnownRole;
use crate::services::replica::ReplicaHandle;
use std::path::Path;
use std::time::Duration;
use systole_types::GroupId;

impl ServiceAgent {
    /// Connects the agent to its replica. `run_dir` keeps the replica's role over a restart of the
    /// daemon.
    pub fn attach_replica(&mut self, replica: ReplicaHandle, run_dir: Option<&Path>) {
        if let Some(script) = self.kind.script_mut()
            && replica.script.has_protocol_2
        {
            let name = format!("primary-{:08x}", GroupId::of_key(&self.resource).0);
            script.role = Some(KnownRole::restore(
                run_dir.map(|directory| directory.join(name)),
            ));
        }
        self.replica = Some(replica);
    }

    /// Records that the group runs here, so that a driver that cannot answer counts as the
    /// primary's.
    pub fn assume_primary(&self) {
        if let Some(script) = self.kind.script()
            && let Some(role) = &script.role
        {
            role.set(true);
        }
    }

    /// Whether the script's `stop` can wait for the peer in a switchover.
    pub fn can_hand_over(&self) -> bool {
        self.replica
            .as_ref()
            .is_some_and(|replica| replica.script.prepares)
    }

    /// Makes one attempt to stop the service, and fails unless the peer has applied everything
    /// within `wait`.
    pub async fn hand_over(
        &self,
        wait: Duration,
        within: Duration,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        let (Some(script), Some(replica)) = (self.kind.script(), &self.replica) else {
            return self.stop(within, process_lock).await;
        };

        let _busy = replica.hold().await;
        let limits = ActionTimeouts {
            stop: within + wait,
            ..self.limits().await
        };
        let result = script
            .hand_over(&replica.script.environment, wait, &limits, process_lock)
            .await;
        replica.set_primary(false);
        result
    }
}
