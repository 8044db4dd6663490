//! Connects the monitor of a Compose project to its group.

use crate::agent::ServiceAgent;
use crate::agent::process::ProcessLock;
use crate::executor::GroupRunner;
use crate::native::compose::ProjectOwner;
use crate::services::ServiceActivity;
use crate::work::InterruptionKind;
use std::time::Duration;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::containers::ProjectPolicy;

/// The least time that an application gets to answer again after a user's work.
const CHECK_GRACE_MIN: Duration = Duration::from_secs(10);

struct ProjectMember<'a> {
    runner: &'a GroupRunner,
    at: usize,
    agent: &'a ServiceAgent,
}

impl ProjectOwner for ProjectMember<'_> {
    fn process_lock(&self) -> &ProcessLock {
        &self.runner.process_lock
    }

    fn may_act(&self) -> bool {
        self.runner.may_act()
    }

    fn log_repair(&self, text: String) {
        let text = format!("{}: {text}", self.agent.label);
        self.runner.log(LogLevel::Warn, text);
    }

    fn report_problem(&self, problem: Option<String>) {
        let state = problem.map(ServiceActivity::Degraded);
        self.runner.report_state(self.at, self.agent, state);
    }

    fn report_outage(&self, kind: InterruptionKind, length: Duration) {
        self.runner.report_interruption(self.agent, kind, length);
    }
}

/// Returns the reason when the project has failed. Never returns for other services.
pub(super) async fn watch(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let Some(project) = agent.project() else {
        return std::future::pending().await;
    };
    let policy = ProjectPolicy {
        command_limit: agent.start_limit().await,
        check_grace: agent.check_timing().start_grace.max(CHECK_GRACE_MIN),
        restarts_unhealthy: project.restarts_unhealthy,
    };
    project
        .monitor(policy, &ProjectMember { runner, at, agent })
        .await
}
