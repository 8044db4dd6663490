//! Follows the containers of each Compose project in every role, also during maintenance: removes
//! their restart policies, and tells the standbys what the active node runs.

use super::{Readiness, TargetNotReady};
use crate::peer_messages::PeerMessage;
use crate::runner::GroupRunner;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::services::kinds::compose::digest::{AppliedProject, ProjectDigest};
use systole_drivers::services::kinds::compose::{ComposeError, ComposeProject, ProjectRole};
use systole_drivers::task::Task;
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus};

/// An unchanged digest is repeated at this interval, because any message may be lost.
const REPEAT: Duration = Duration::from_secs(3);

/// Tells a group's projects which role this node has.
pub fn set_role(group: &GroupStatus, runner: &GroupRunner, status: &ClusterStatus) {
    let runs_elsewhere =
        !runner.is_held() && group.active_nodes.iter().any(|node| *node != status.node);
    let may_run_here = group.only_on.is_empty() || group.only_on.contains(&status.node);
    let role = match group.here {
        ClaimState::Running => ProjectRole::Active,
        _ if runs_elsewhere
            && may_run_here
            && !systole_observer::rounds::is_maintained(group, status) =>
        {
            ProjectRole::Standby
        }
        _ => ProjectRole::Idle,
    };
    runner.projects().for_each(|project| project.set_role(role));
}

impl Readiness {
    /// Starts a task for each project of the group.
    pub(super) fn follow_projects(&self, runner: &Arc<GroupRunner>) -> Vec<Task> {
        let mut tasks = Vec::new();
        for index in 0..runner.projects().count() {
            let readiness = self.clone();
            let runner = Arc::clone(runner);
            tasks.push(Task::spawn(async move {
                if let Some(project) = { runner.projects().nth(index) } {
                    readiness.follow_project(&runner, project).await;
                }
            }));
        }
        tasks
    }

    async fn follow_project(&self, runner: &GroupRunner, project: &ComposeProject) {
        let mut events = project.events();
        loop {
            let observed = if runner.manages_services() {
                project.observe_without_policies().await
            } else {
                project.observe().await
            };
            // The group's checks repeat this, and report its errors.
            if let Ok(report) = observed
                && project.role() == ProjectRole::Active
                && runner.is_held()
            {
                project.set_own(&report);
                self.peers
                    .send(&PeerMessage::AppliedProject(report.applied));
                self.peers.send(&PeerMessage::Containers(report.digest));
            }
            events.wait(REPEAT).await;
        }
    }

    /// Handles the digest of a project that runs on a peer.
    pub fn receive_containers(&self, digest: &ProjectDigest) {
        for runner in self.runners.lock().values() {
            for project in runner.projects() {
                project.set_active(digest);
            }
        }
    }

    /// Handles the fuller description of such a project.
    pub fn receive_applied_project(&self, applied: &AppliedProject) {
        for runner in self.runners.lock().values() {
            for project in runner.projects() {
                project.set_applied(applied);
            }
        }
    }

    /// Sends fresh digests from the source of a move. Fails if the engine could not stop the
    /// containers.
    pub async fn share_containers_afresh(&self, runner: &GroupRunner) -> Result<(), ComposeError> {
        for project in runner.projects() {
            if let Some(report) = project.observe_before_move().await? {
                self.peers
                    .send_twice(PeerMessage::AppliedProject(report.applied));
                self.peers
                    .send_twice(PeerMessage::Containers(report.digest));
            }
        }
        Ok(())
    }

    /// Refuses a move that would leave a volume behind.
    pub async fn check_volumes_afresh(&self, runner: &GroupRunner) -> Result<(), TargetNotReady> {
        let results = runner.check_volumes().await;
        self.refusal_by(runner, results)
    }
}
