//! The hands process, which runs the real supervisor. This module is its driver, as
//! `systole_drivers::executor` is in the daemon.
//!
//! | module | contents |
//! | --- | --- |
//! | `machine` | the effect of each action on the services and addresses of a haresources |
//! | `plain` | the same for a plan without one, whose groups have one address and one service |
//! | `tasks` | the procedures in progress, and the time that their actions take |
//! | `monitoring`, `monitors` | what is watched between two jobs, and what each monitor sees |
//! | `trouble` | the faults of single services and addresses |
//! | `reload` | a new haresources, for the running daemon or for the next |

mod machine;
mod monitoring;
mod monitors;
mod plain;
mod reload;
mod tasks;
mod trouble;

pub use machine::ServiceDefect;
pub use reload::{ChangeProgress, ReloadError};
pub(crate) use tasks::{LIMIT_NS, TaskId};
pub use trouble::DATABASE;

use crate::plan::SimHaresources;
use crate::world::SimWorld;
use machine::RunningService;
use std::collections::{BTreeMap, BTreeSet};
use systole_config::ServiceOptions;
use systole_supervisor::addresses::AddressSupervisor;
use systole_supervisor::groups::{
    Event, Execution, GroupHandle, JobProcedure, NodeConfiguration, Removal, SavedState, Supervisor,
};
use systole_supervisor::maintenance::Maintenance;
use systole_types::{
    GroupCondition, GroupId, Input, Job, JobKind, JobOutcome, MaintenanceRecord, Moment, NodeName,
    ReloadRefusal,
};
use tasks::{Task, Work};

/// The hands process of one node, with the files and services that outlive it.
#[derive(Debug, Clone)]
pub(crate) struct SimHands {
    /// The file on the disk. `None` if the plan has no resources.
    pub(crate) written: Option<SimHaresources>,
    /// The file with which the heart process runs.
    pub(crate) in_use: Option<SimHaresources>,
    /// The edited groups of a reload that waits for the core.
    edited: BTreeSet<GroupId>,
    /// The response to that reload, until the operator has read it.
    refusal: Option<ReloadRefusal>,
    supervisor: Supervisor,
    /// The state file in the run directory.
    saved: SavedState,
    /// A group has run here under maintenance since the machine booted.
    pub(crate) has_maintained: bool,
    /// The peers that the running daemon has reported as dead or shut down.
    pub(crate) lost_peers: BTreeSet<NodeName>,
    /// Those of a daemon that has crashed, and the time of the crash.
    pub(crate) lost_at_crash: Option<(BTreeSet<NodeName>, u64)>,
    tasks: BTreeMap<TaskId, Task>,
    last_task: TaskId,
    /// By their word in haresources.
    pub(crate) services: BTreeMap<String, RunningService>,
    /// The services that an administrator has stopped, or has restarted read-only.
    stopped_by_hand: BTreeSet<String>,
    kills_next_start: bool,
    address_upkeep: AddressSupervisor,
}

impl SimHands {
    pub(crate) fn new(me: &NodeName, haresources: Option<SimHaresources>) -> SimHands {
        let configuration = NodeConfiguration {
            me,
            groups: &[],
            service_defaults: &ServiceOptions::default(),
        };
        SimHands {
            written: haresources.clone(),
            in_use: haresources,
            edited: BTreeSet::new(),
            refusal: None,
            supervisor: Supervisor::new(configuration, SavedState::default(), Moment(0)),
            saved: SavedState::default(),
            has_maintained: false,
            lost_peers: BTreeSet::new(),
            lost_at_crash: None,
            tasks: BTreeMap::new(),
            last_task: TaskId::default(),
            services: BTreeMap::new(),
            stopped_by_hand: BTreeSet::new(),
            kills_next_start: false,
            address_upkeep: AddressSupervisor::default(),
        }
    }

    /// Forgets everything but the files on the disk.
    pub(crate) fn lose_power(&mut self) {
        self.tasks.clear();
        self.services.clear();
        self.stopped_by_hand.clear();
        self.has_maintained = false;
        self.lost_at_crash = None;
        self.saved = SavedState::default();
    }

    pub(crate) fn groups_that_may_run(&self) -> BTreeSet<GroupId> {
        let mut groups = self.supervisor.configured_groups();
        groups.retain(|group| self.supervisor.may_run(*group));
        groups
            .into_iter()
            .map(|group| self.supervisor.definition(group).id)
            .collect()
    }

    fn handle_of(&self, id: GroupId) -> Option<GroupHandle> {
        let mut handles = self.supervisor.configured_groups().into_iter();
        handles.find(|handle| self.supervisor.definition(*handle).id == id)
    }
}

fn of_node<'a>(me: &'a NodeName, haresources: &'a SimHaresources) -> NodeConfiguration<'a> {
    NodeConfiguration {
        me,
        groups: haresources.groups(),
        service_defaults: &haresources.configuration().service_defaults,
    }
}

impl SimWorld {
    /// Returns false if the groups are plain ones.
    pub(crate) fn has_haresources(&self) -> bool {
        self.plan.haresources.is_some()
    }

    /// Returns whether the node is switched on.
    pub fn has_power(&self, index: usize) -> bool {
        self.nodes[index].environment.powered
    }

    /// Returns whether all daemons are up, and only watch their services.
    pub fn are_hands_idle(&self) -> bool {
        let mut tasks = self.nodes.iter().flat_map(|node| node.hands.tasks.values());
        self.nodes.iter().all(|node| node.runs() && node.hands_up)
            && tasks.all(|task| {
                matches!(
                    task.work,
                    Work::Watch(..) | Work::EndCheck(_) | Work::DiskWatch(_)
                )
            })
    }

    /// Replaces the node's supervisor by that of a new hands process.
    pub(crate) fn create_supervisor(&mut self, index: usize) {
        let now = self.moment(index);
        let node = &self.nodes[index];
        let configuration = match &node.hands.in_use {
            Some(haresources) => of_node(&node.name, haresources),
            None => NodeConfiguration {
                me: &node.name,
                groups: &self.plain_groups(index),
                service_defaults: &ServiceOptions::default(),
            },
        };
        let supervisor = Supervisor::new(configuration, node.hands.saved.clone(), now);
        self.nodes[index].hands.supervisor = supervisor;
    }

    /// Starts the supervisor of a new hands process, and returns what its first inspection finds.
    pub(crate) fn start_supervisor(&mut self, index: usize) -> Vec<(GroupId, GroupCondition)> {
        self.create_supervisor(index);
        // As in the daemon, the inspection already knows of the maintenance.
        if let Some(record) = self.stored_maintenance(index) {
            self.supervise_maintenance(index, &record);
        }
        self.supervisor(index).begin_inspection();

        let mut outcomes = Vec::new();
        for group in self.supervisor(index).configured_groups() {
            let outcome = self.run_at_once(index, group, JobProcedure::inspection(group));
            outcomes.push((group, outcome));
        }
        self.supervisor(index).end_inspection();

        let mut found = Vec::new();
        for (group, outcome) in outcomes {
            self.conclude_job(index, group, JobKind::Inspect, &outcome);
            if let JobOutcome::Found(condition) = outcome {
                found.push((self.supervisor(index).definition(group).id, condition));
            }
        }
        self.handle_supervisor_events(index);
        found
    }

    /// Cancels the group's job, and lets this one begin.
    pub(crate) fn supervise_job(&mut self, index: usize, slot: usize, job: Job) {
        let Some(group) = self.nodes[index].hands.handle_of(job.group) else {
            return;
        };
        if job.restart {
            self.excuse_restart(index, slot);
        }
        self.make_way_for(index, group, &job);
        self.cancel_tasks(index, |task| task.group == group && task.is_job());

        let resource = &mut self.nodes[index].resources[slot];
        if job.kind == JobKind::Start {
            resource.lifetime = None;
        }
        if self.has_haresources() {
            self.watch_disk(index, group);
            self.spawn(index, group, Work::Queued(job), 0);
        } else {
            let span = self.begin_plain_job(index, slot, job.kind);
            self.spawn_plain_job(index, group, job, span);
        }
    }

    /// Ends all procedures, because the hands process has ended or has lost its heart process.
    pub(crate) fn cancel_all_tasks(&mut self, index: usize) {
        self.cancel_tasks(index, |_| true);
        self.oracle.changes.end_removals(index);
    }

    /// Stops all groups after the heart process has died. Returns whether every stop has succeeded.
    pub(crate) fn release_all_groups(&mut self, index: usize) -> bool {
        let mut has_released = true;
        for group in self.supervisor(index).configured_groups() {
            let mut outcome = JobOutcome::Done;
            if self.supervisor(index).may_run(group) {
                outcome = self.run_at_once(index, group, JobProcedure::release(group));
            }
            has_released &= outcome == JobOutcome::Done;

            self.drop_addresses(index, group);
            if !self.has_haresources() {
                self.conclude_plain(index, self.slot_of(index, group), JobKind::Stop, &outcome);
            }
        }
        self.handle_supervisor_events(index);
        has_released
    }

    /// Passes a record whose times count from this moment to the supervisor.
    pub(crate) fn supervise_maintenance(&mut self, index: usize, record: &MaintenanceRecord) {
        let maintenance = Maintenance::new(record, self.moment(index));
        self.supervisor(index).set_maintenance(maintenance);
    }

    fn supervisor(&mut self, index: usize) -> &mut Supervisor {
        &mut self.nodes[index].hands.supervisor
    }

    fn moment(&self, index: usize) -> Moment {
        self.nodes[index].clock.shows(self.now)
    }

    /// Returns the index in the plan of a group, or of an outdated definition of one.
    fn slot_of(&self, index: usize, group: GroupHandle) -> usize {
        let key = &self.nodes[index].hands.supervisor.definition(group).key;
        let slot = self.plan.groups().iter().position(|it| it.key == *key);
        slot.unwrap_or_else(|| unreachable!("the plan lists the groups of every haresources"))
    }

    /// Sends an input to the core, once that has returned all its outputs.
    fn report_to_core(&mut self, index: usize, input: Input) {
        let incarnation = self.nodes[index].hands_incarnation;
        self.deferred_inputs.push((index, incarnation, input));
    }

    fn handle_supervisor_events(&mut self, index: usize) {
        if !self.has_haresources() {
            // Plain groups are never edited and share nothing, so no event concerns them.
            while self.supervisor(index).poll_event().is_some() {}
            return;
        }

        while let Some(event) = self.supervisor(index).poll_event() {
            match event {
                Event::Log(_, text)
                | Event::ChangeProblem {
                    problem: Some(text),
                    ..
                } => self.log_resources(index, &text),
                Event::Save(_) => {
                    let hands = &mut self.nodes[index].hands;
                    hands.saved = hands.supervisor.saved_state();
                }
                Event::Remove(group) => {
                    let removal = Execution::new(Removal::new(group));
                    self.spawn(index, group, Work::Removal(removal), 0);
                }
                Event::Removed(group) => self.report_to_core(index, Input::GroupRemoved { group }),
                Event::TellCore(input) => self.report_to_core(index, *input),
                Event::Unlocked(_) | Event::Unblocked => self.wake_waiting_tasks(index),
                Event::ChangeProblem { .. } | Event::TakeOver { .. } => {}
            }
        }
        self.update_conditions(index);
    }
}
