//! Runs a periodic check for each group in the background, and limits how many run at once.

use super::Readiness;
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::task::Task;
use systole_types::{GroupId, NodeName};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A check that is repeated for each group. Its value is what it remembers between runs.
pub trait PeriodicCheck: Default + Send + 'static {
    /// The most groups for which it runs at the same time.
    const RUNNING_MAX: usize;
    /// The most groups for which it begins in one round.
    const STARTING_MAX: usize = Self::RUNNING_MAX;
    /// It runs programs of the services. So any job for the group cancels it, and never waits for it.
    const YIELDS_TO_JOBS: bool = false;

    /// Returns the time before the first run.
    fn first_pause() -> Duration {
        Duration::ZERO
    }

    /// Returns the check of a group that a reload has edited.
    fn after_edit() -> Self {
        Self::default()
    }

    /// Returns whether a run for this group counts towards those limits.
    fn is_costly(_runner: &GroupRunner) -> bool {
        true
    }

    /// Returns whether there is anything to check. It is asked in each round once the pause is over.
    fn is_due(
        &mut self,
        _readiness: &Readiness,
        _subject: &CheckSubject,
        _round: CheckRound,
    ) -> bool {
        true
    }

    /// Runs once and reports its findings. Returns the least time until the next run. It may be
    /// cancelled at any point.
    fn run(&mut self, turn: &CheckTurn) -> impl Future<Output = Duration> + Send;

    /// Returns what the status shows of the last run, besides its findings. It ends with the check.
    fn summary(&self) -> CheckSummary {
        CheckSummary::default()
    }
}

/// What the status shows of a check.
#[derive(Debug, Default)]
pub struct CheckSummary {
    pub unverified: Option<String>,
    pub checked_at: Option<Instant>,
}

/// The part of this node in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupRole {
    Active,
    Standby,
    /// The group runs elsewhere or nowhere, and an operator may run its services here.
    Maintained,
    /// The group never runs on this node.
    Excluded,
}

/// A group to check. A check is cancelled, and begins afresh, when `runner` or `active` changes.
#[derive(Debug, Clone)]
pub struct CheckSubject {
    pub runner: Arc<GroupRunner>,
    /// The active node, for a check that depends on it.
    pub active: Option<NodeName>,
    /// How long the group has run on its active node.
    pub uptime: Duration,
    /// `None` during a start or a stop, when a check would find half of the resources missing.
    pub role: Option<GroupRole>,
}

impl CheckSubject {
    fn is_same(&self, other: &CheckSubject) -> bool {
        Arc::ptr_eq(&self.runner, &other.runner) && self.active == other.active
    }
}

/// An occasion to start checks.
#[derive(Debug, Clone, Copy)]
pub struct CheckRound {
    pub number: u64,
    pub length: Duration,
    /// It lies between two regular rounds, and is only for checks that have never run.
    pub is_early: bool,
}

/// The input of one run.
#[derive(Debug)]
pub struct CheckTurn {
    pub readiness: Readiness,
    pub subject: CheckSubject,
    /// The round in which it began.
    pub round: CheckRound,
}

/// The schedule of one check for all groups.
#[derive(Default)]
pub struct Scheduler<C>(BTreeMap<GroupId, ScheduledGroup<C>>);

struct ScheduledGroup<C> {
    subject: CheckSubject,
    /// Locked while the check runs.
    state: Arc<Mutex<ScheduledCheck<C>>>,
    task: Option<Task>,
    /// A copy that can be read while the check runs.
    summary: CheckSummary,
}

struct ScheduledCheck<C> {
    check: C,
    due: Instant,
}

impl<C: PeriodicCheck> Scheduler<C> {
    /// Ends the checks of the groups that a reload has removed, and renews those of the edited ones.
    pub fn configure(&mut self, runners: &BTreeMap<GroupId, Arc<GroupRunner>>) {
        for (id, mut group) in std::mem::take(&mut self.0) {
            let Some(runner) = runners.get(&id) else {
                continue;
            };
            if !Arc::ptr_eq(runner, &group.subject.runner) {
                group.subject.runner = Arc::clone(runner);
                group = ScheduledGroup::new(group.subject, C::after_edit());
            }
            self.0.insert(id, group);
        }
    }

    /// Returns all that the checks have left unverified.
    pub fn unverified(&self) -> impl Iterator<Item = String> {
        self.0
            .values()
            .filter_map(|group| group.summary.unverified.clone())
    }

    /// Returns the time of the oldest result, among the groups in which this node has this role.
    pub fn oldest_result(&self, role: GroupRole) -> Option<Instant> {
        let groups = self.0.values().filter(|it| it.subject.role == Some(role));
        groups.filter_map(|it| it.summary.checked_at).min()
    }

    /// Starts the checks that are due, the most overdue first, and cancels those of all other groups.
    pub fn round(&mut self, readiness: &Readiness, round: CheckRound, subjects: Vec<CheckSubject>) {
        self.follow(subjects);

        let mut free = C::RUNNING_MAX;
        let mut due = Vec::new();
        for group in self.0.values_mut() {
            let cost = usize::from(C::is_costly(&group.subject.runner));
            let Ok(mut state) = Arc::clone(&group.state).try_lock_owned() else {
                free = free.saturating_sub(cost);
                continue;
            };
            group.summary = state.check.summary();
            if state.due <= Instant::now() && state.check.is_due(readiness, &group.subject, round) {
                due.push((group, state, cost));
            }
        }

        free = free.min(C::STARTING_MAX);
        due.sort_by_key(|(_, state, _)| state.due);
        for (group, mut state, cost) in due {
            if cost > free {
                continue;
            }
            free -= cost;

            let turn = CheckTurn {
                readiness: readiness.clone(),
                subject: group.subject.clone(),
                round,
            };
            let task = Task::spawn(async move {
                let pause = state.check.run(&turn).await;
                state.due = Instant::now() + pause;
            });
            if C::YIELDS_TO_JOBS {
                group.subject.runner.memory().standby_check = Some(task);
            } else {
                group.task = Some(task);
            }
        }
    }

    fn follow(&mut self, subjects: Vec<CheckSubject>) {
        let mut before = std::mem::take(&mut self.0);
        for subject in subjects {
            let id = subject.runner.id;
            let group = match before.remove(&id) {
                Some(group) if group.subject.is_same(&subject) => {
                    ScheduledGroup { subject, ..group }
                }
                _ => ScheduledGroup::new(subject, C::default()),
            };
            self.0.insert(id, group);
        }
    }
}

impl<C: PeriodicCheck> ScheduledGroup<C> {
    fn new(subject: CheckSubject, check: C) -> ScheduledGroup<C> {
        let due = Instant::now() + C::first_pause();
        ScheduledGroup {
            subject,
            state: Arc::new(Mutex::new(ScheduledCheck { check, due })),
            task: None,
            summary: CheckSummary::default(),
        }
    }
}
