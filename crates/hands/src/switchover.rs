//! Runs the steps of a voluntary move. The core decides when (core/src/group/switchover/), and
//! enforces the timeouts.
//!
//! A step starts and stops nothing, and is cancelled by dropping it.

use crate::observe::{ClientsNotServed, Readiness, TargetNotReady};
use crate::routes::RouteMoveError;
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use systole_drivers::probe::compare::{REPORT_MARGIN, VerifyError};
use systole_drivers::reports::TaskReport;
use systole_drivers::services::kinds::compose::ComposeError;
use systole_drivers::services::replica::PrepareError;
use systole_drivers::task::Task;
use systole_types::switchover::{MoveStep, MoveTask, StepReport, VERIFY_TIMEOUT};
use systole_types::{GroupId, Input};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// The steps that are running, at most one for each group.
#[derive(Debug)]
pub struct MoveSteps {
    runners: Vec<Arc<GroupRunner>>,
    readiness: Readiness,
    reports: UnboundedSender<TaskReport>,
    running: BTreeMap<GroupId, Task>,
}

impl MoveSteps {
    /// Creates the registry for these groups.
    pub fn new(
        runners: &[Arc<GroupRunner>],
        readiness: Readiness,
        reports: UnboundedSender<TaskReport>,
    ) -> Self {
        MoveSteps {
            runners: runners.to_vec(),
            readiness,
            reports,
            running: BTreeMap::new(),
        }
    }

    /// Takes over the runners of a reload, and cancels the steps of those that it has retired.
    pub fn configure(&mut self, runners: &[Arc<GroupRunner>]) {
        for old in &self.runners {
            if self.running.contains_key(&old.id)
                && !runners.iter().any(|new| Arc::ptr_eq(new, old))
            {
                self.running.remove(&old.id);
            }
        }
        self.runners = runners.to_vec();
    }

    /// Cancels the group's running step, and starts `task` if there is one.
    pub fn replace(&mut self, group: GroupId, task: Option<MoveTask>) {
        self.running.remove(&group);
        let Some(task) = task else { return };
        let Some(runner) = self
            .runners
            .iter()
            .find(|runner| runner.id == group)
            .cloned()
        else {
            return;
        };

        let context = StepContext {
            task,
            runner,
            readiness: self.readiness.clone(),
            reports: self.reports.clone(),
        };
        self.running.insert(group, Task::spawn(context.run()));
    }
}

/// The cause of a failed step. The core puts "on NODE, " before its message.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    NotReady(#[from] TargetNotReady),
    #[error(transparent)]
    Data(#[from] PrepareError),
    #[error(transparent)]
    Request(#[from] VerifyError),
    #[error(transparent)]
    Containers(#[from] ComposeError),
    #[error(transparent)]
    Route(#[from] RouteMoveError),
    #[error(transparent)]
    Clients(#[from] ClientsNotServed),
}

/// One step of one group.
struct StepContext {
    task: MoveTask,
    runner: Arc<GroupRunner>,
    readiness: Readiness,
    reports: UnboundedSender<TaskReport>,
}

impl StepContext {
    async fn run(self) {
        let result = match self.task.step {
            MoveStep::PrepareSource => self.prepare_source().await,
            MoveStep::PrepareTarget => self.prepare_target().await,
            MoveStep::Verify => self.verify().await,
        };
        self.report(match result {
            Ok(()) => StepReport::Passed,
            Err(error) => StepReport::Failed(error.to_string()),
        });
    }

    /// Runs on the active node, before the target prepares.
    async fn prepare_source(&self) -> Result<(), StepError> {
        if let Some(replicas) = self.runner.replicas() {
            replicas.prepare_source().await?;
        }
        self.readiness.share_containers_afresh(&self.runner).await?;
        self.readiness.check_volumes_afresh(&self.runner).await?;
        self.readiness.check_forwarding_afresh(&self.runner).await?;
        self.readiness.share_profile_afresh(&self.runner).await;
        Ok(())
    }

    /// Runs on the target, while the active node serves.
    async fn prepare_target(&self) -> Result<(), StepError> {
        self.catch_up().await?;

        // This must follow the data step, because mirrored files may include the services'
        // configuration.
        self.readiness
            .check_afresh(&self.runner, |text| self.report(StepReport::Progress(text)))
            .await?;
        self.readiness.check_mounts_afresh(&self.runner).await?;
        self.readiness.check_warm_afresh(&self.runner).await?;
        self.readiness
            .routes
            .prepare(self.runner.id, |text| {
                self.report(StepReport::Progress(text))
            })
            .await?;
        self.readiness
            .record_baseline(&self.runner, self.task.id)
            .await;

        // A new backlog may have built up during those checks.
        self.catch_up().await?;
        Ok(())
    }

    async fn catch_up(&self) -> Result<(), PrepareError> {
        let Some(replicas) = self.runner.replicas() else {
            return Ok(());
        };
        replicas
            .catch_up(|text| self.report(StepReport::Progress(text)))
            .await
    }

    /// Runs on the target, once the group has started there.
    async fn verify(&self) -> Result<(), StepError> {
        let deadline = Instant::now() + VERIFY_TIMEOUT - REPORT_MARGIN;
        for project in self.runner.projects() {
            project.verify_move().await?;
        }
        self.readiness.verify_requests(&self.runner).await?;
        self.readiness.routes.await_arrival(self.runner.id).await?;
        self.readiness
            .verify_clients(&self.runner, self.task.id, deadline)
            .await?;
        Ok(())
    }

    /// Sends the progress or the result to the core.
    fn report(&self, report: StepReport) {
        let input = Input::MoveStepped {
            group: self.runner.id,
            task: self.task,
            report,
        };
        let _ = self.reports.send(TaskReport::Input(input));
    }
}
