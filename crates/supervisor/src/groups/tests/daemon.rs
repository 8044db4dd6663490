//! One run of the daemon: its supervisor, and the procedures in progress.

use super::haresources;
use crate::groups::{
    Action, ChangeReview, DueFailure, Execution, GroupHandle, JobProcedure, MemberRepair,
    NodeConfiguration, Progress, Removal, ReplacedGroups, Reply, ResourceLock, SavedState,
    Supervisor,
};
use std::collections::{BTreeMap, BTreeSet};
use systole_config::{ResourceGroup, ServiceOptions};
use systole_types::{GroupCondition, GroupId, Job, JobOutcome, Moment};

#[derive(Debug)]
pub enum Work {
    FirstInspection(Execution<JobProcedure>),
    Job(Execution<JobProcedure>, Job),
    Review(Execution<ChangeReview>),
    Removal(Execution<Removal>),
    Repair(usize, Execution<MemberRepair>),
}

#[derive(Debug)]
pub enum WorkResult {
    Job(JobOutcome),
    Review(Option<DueFailure>),
    Removal,
    Repair,
}

/// A procedure, and the action that it waits for.
#[derive(Debug)]
pub struct Task {
    pub group: GroupHandle,
    pub work: Work,
    pub action: Option<Action>,
    /// The action cannot end before this time. `None` until the supervisor lifts a `Wait`.
    pub due: Option<Moment>,
    /// A start has failed, and is being undone.
    pub is_rolling_back: bool,
}

impl Task {
    pub fn new(group: GroupHandle, work: Work) -> Task {
        Task {
            group,
            work,
            action: None,
            due: Some(Moment(0)),
            is_rolling_back: false,
        }
    }

    pub fn name(&self) -> String {
        match &self.work {
            Work::FirstInspection(_) => "inspection".to_owned(),
            Work::Job(_, job) if job.restart => "Restart".to_owned(),
            Work::Job(_, job) => format!("{:?}", job.kind),
            Work::Review(_) => "review".to_owned(),
            Work::Repair(..) => "repair".to_owned(),
            Work::Removal(_) => "removal".to_owned(),
        }
    }

    pub fn advance(
        &mut self,
        supervisor: &mut Supervisor,
        reply: Option<Reply>,
        now: Moment,
    ) -> Progress<WorkResult> {
        match &mut self.work {
            Work::FirstInspection(job) | Work::Job(job, _) => job
                .advance(supervisor, reply, now)
                .map_continue(WorkResult::Job),
            Work::Review(review) => review
                .advance(supervisor, reply, now)
                .map_continue(WorkResult::Review),
            Work::Removal(removal) => removal
                .advance(supervisor, reply, now)
                .map_continue(|()| WorkResult::Removal),
            Work::Repair(_, repair) => repair
                .advance(supervisor, reply, now)
                .map_continue(|()| WorkResult::Repair),
        }
    }

    pub fn take_lock(&mut self) -> Option<ResourceLock> {
        match &mut self.work {
            Work::FirstInspection(job) | Work::Job(job, _) => job.take_lock(),
            Work::Review(review) => review.take_lock(),
            Work::Removal(removal) => removal.take_lock(),
            Work::Repair(_, repair) => repair.take_lock(),
        }
    }
}

/// What the core has learnt of a group from its jobs.
#[derive(Debug, Default)]
pub struct GroupView {
    /// The result of the last inspection, until the next job has ended.
    pub found: Option<GroupCondition>,
    /// The group was started or found running, and nothing has happened to it since.
    pub is_serving: bool,
    /// A service has failed or a restart was requested, and no start or stop has succeeded since.
    pub needs_restart: bool,
    pub has_failed_during_job: bool,
    pub is_monitored: bool,
    /// The one service that has failed in a serving group, until the job for that has ended.
    pub restarting: Option<String>,
    /// The running job stops all services, or continues one that did.
    pub restarts_all: bool,
}

#[derive(Debug)]
pub struct Daemon {
    pub supervisor: Supervisor,
    pub groups: BTreeMap<GroupHandle, GroupView>,
    pub tasks: Vec<Task>,
    /// The files in the run directory.
    pub saved: SavedState,
}

impl Daemon {
    pub fn start(groups: &[ResourceGroup], previous: &SavedState, now: Moment) -> Daemon {
        let configuration = NodeConfiguration {
            me: &haresources::me(),
            groups,
            service_defaults: &ServiceOptions::default(),
        };
        let mut supervisor = Supervisor::new(configuration, previous.clone(), now);
        let saved = supervisor.saved_state();
        supervisor.begin_inspection();

        let mut daemon = Daemon {
            supervisor,
            groups: BTreeMap::new(),
            tasks: Vec::new(),
            saved,
        };
        for group in daemon.supervisor.configured_groups() {
            let inspection = Execution::new(JobProcedure::inspection(group));
            let task = Task::new(group, Work::FirstInspection(inspection));
            daemon.tasks.push(task);
            daemon.groups.insert(group, GroupView::default());
        }
        daemon
    }

    /// Passes a configuration to the supervisor. The caller must cancel the retired procedures.
    pub fn configure(
        &mut self,
        groups: &[ResourceGroup],
        edited: &BTreeSet<GroupId>,
        now: Moment,
    ) -> ReplacedGroups {
        let configuration = NodeConfiguration {
            me: &haresources::me(),
            groups,
            service_defaults: &ServiceOptions::default(),
        };
        self.supervisor.configure(configuration, edited, now)
    }

    /// A failure that no job has dealt with still calls for a restart.
    pub fn inherit_failures(&mut self, previous: &Daemon) {
        for (old, before) in &previous.groups {
            let id = previous.supervisor.definition(*old).id;
            for (group, view) in &mut self.groups {
                if self.supervisor.definition(*group).id == id {
                    view.needs_restart = before.needs_restart;
                }
            }
        }
    }

    pub fn is_inspecting(&self) -> bool {
        let mut tasks = self.tasks.iter();
        tasks.any(|task| matches!(task.work, Work::FirstInspection(_)))
    }

    pub fn has_job(&self, group: GroupHandle) -> bool {
        let mut tasks = self.tasks.iter();
        tasks.any(|task| task.group == group && matches!(task.work, Work::Job(..)))
    }

    pub fn view(&mut self, group: GroupHandle) -> &mut GroupView {
        self.groups.get_mut(&group).unwrap()
    }
}
