//! The checks of a Compose project that depend on this node's role.

use super::runner::GroupRunner;
use super::standby::{CheckOutcome, CheckResult};
use crate::agent::ServiceAgent;
use crate::native::compose::{ComposeError, ComposeProject, ProjectRole};
use crate::task::now;
use systole_protocol::FindingKind;
use systole_protocol::bridge::LogLevel;

impl GroupRunner {
    /// Iterates over the group's Compose projects.
    pub fn projects(&self) -> impl Iterator<Item = &ComposeProject> {
        self.agents().filter_map(|(_, agent)| agent.project())
    }

    /// Takes containers over from the engine when a start finds them running.
    pub(super) async fn adopt_containers(&self, agent: &ServiceAgent) {
        if let Some(project) = agent.project()
            && let Err(error) = project.remove_restart_policies().await
        {
            self.log(
                LogLevel::Warn,
                format!("{} may still start at boot: {error}", agent.label),
            );
        }
    }

    /// Checks the restart policies, and prepares a standby's containers. A project that is not
    /// `usable` already has a finding of the preflight check.
    pub(super) async fn check_containers(
        &self,
        at: usize,
        project: &ComposeProject,
        usable: bool,
    ) -> CheckResult {
        project.begin_check();
        let name = project.directory.display();
        let outcome = match self.prepare_containers(at, project, usable).await {
            Err(error @ ComposeError::NoReport) => CheckOutcome::Inconclusive(format!(
                "the images of {name} cannot be compared: {error}"
            )),
            Err(error) if usable => CheckOutcome::Failed(format!(
                "the containers of {name} are not ready for a failover: {error}"
            )),
            _ => CheckOutcome::Passed,
        };
        CheckResult {
            about: FindingKind::Containers.of(name),
            outcome,
        }
    }

    async fn prepare_containers(
        &self,
        at: usize,
        project: &ComposeProject,
        usable: bool,
    ) -> Result<(), ComposeError> {
        if !self.manages_services() {
            return Ok(());
        }
        project.remove_restart_policies().await?;
        let may_stop_strays = self.supervisor().may_stop_strays(self.handle, now());
        if project.role() != ProjectRole::Standby || !may_stop_strays {
            return Ok(());
        }

        if project.stop_strays().await? {
            let text = format!(
                "Stopped the containers of {}, because this node is the standby. Run `docker compose up` only \
                 on the active node",
                project.directory.display()
            );
            self.log(LogLevel::Warn, text);
        }
        if usable {
            project.match_active(&self.absent_dependencies(at)).await?;
        }
        Ok(())
    }

    /// Checks that each volume of the projects that run here has a treatment.
    pub async fn check_volumes(&self) -> Vec<CheckResult> {
        let mut results = Vec::new();
        for (at, agent) in self.agents() {
            let Some(project) = agent.project() else {
                continue;
            };

            let name = project.directory.display();
            let outcome = match self.untreated_volumes(at, project).await {
                Ok(problems) if problems.is_empty() => CheckOutcome::Passed,
                Ok(problems) => CheckOutcome::Failed(format!(
                    "a failover would lose data: {}. Or declare it with `#@ compose: disposable=NAME` or \
                     `shared=NAME`",
                    problems.join(". ")
                )),
                // The monitor reports these, and the last result stands.
                Err(ComposeError::NoContainers(_) | ComposeError::Unreachable(_)) => continue,
                Err(error) => CheckOutcome::Warning(format!(
                    "the volumes of {name} cannot be checked: {error}"
                )),
            };
            results.push(CheckResult {
                about: FindingKind::Volumes.of(name),
                outcome,
            });
        }
        results
    }

    async fn untreated_volumes(
        &self,
        at: usize,
        project: &ComposeProject,
    ) -> Result<Vec<String>, ComposeError> {
        let mut problems = Vec::new();
        if !self.is_held() {
            return Ok(problems);
        }

        let mut policy = project.policy.clone();
        // The group's disks move with it.
        policy.shared.extend(self.absent_dependencies(at).names);
        for volume in project.volumes().await? {
            if let Err(why) = policy.treatment(&volume) {
                problems.push(format!("{} {why}", volume.name));
            }
        }
        Ok(problems)
    }
}
