//! An executor for tests.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::{Executor, ExecutorOptions};
use std::time::Duration;
use systole_config::{Configuration, Resource};
use systole_drivers::reports::TaskReport;
use systole_drivers::services::agent::ActionTimeouts;
use systole_drivers::testing::{LONG, VirtualTime, configuration, found};
use systole_types::{GroupId, Input, Job, JobId, JobKind, JobOutcome, NodeName, Timing};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Returns executor options that replace the default timeouts of all agents.
pub fn with_limits(limits: ActionTimeouts) -> ExecutorOptions {
    ExecutorOptions {
        limits: Some(limits),
        ..ExecutorOptions::default()
    }
}

/// The lifetime of addresses under [`ExecutorFixture::one_of_two`]. It is long enough not to expire
/// by accident on a busy machine.
pub const LIFETIME_S: u32 = 58;

/// An executor, and what it reports.
#[derive(Debug)]
pub struct ExecutorFixture {
    pub executor: Executor,
    pub reports: UnboundedReceiver<TaskReport>,
    pub notes: Vec<String>,
    pub groups: Vec<GroupId>,
    jobs: u64,
}

impl ExecutorFixture {
    /// Creates the executor of a single node, with one group for each list of resources.
    pub fn new(groups: Vec<Vec<Resource>>, options: &ExecutorOptions) -> ExecutorFixture {
        ExecutorFixture::of(&configuration(groups), options)
    }

    /// Creates the executor of one node in a pair. With `expire`, its addresses last
    /// [`LIFETIME_S`].
    pub fn one_of_two(groups: Vec<Vec<Resource>>, expire: bool) -> ExecutorFixture {
        let mut configuration = configuration(groups);
        configuration
            .core
            .nodes
            .push(NodeName::new("beta").unwrap());
        configuration.expire = expire;
        configuration.core.timing = Timing::new(Duration::from_secs(1), LONG, LONG, LONG).unwrap();
        assert_eq!(
            configuration.address_lifetime_s(),
            expire.then_some(LIFETIME_S)
        );
        ExecutorFixture::of(&configuration, &ExecutorOptions::default())
    }

    /// Creates the executor for a custom configuration.
    pub fn of(configuration: &Configuration, options: &ExecutorOptions) -> ExecutorFixture {
        let (sender, reports) = unbounded_channel();
        let executor = Executor::with(configuration, sender, options);
        let groups = configuration.groups.iter().map(|g| g.id).collect();
        ExecutorFixture {
            executor,
            reports,
            notes: Vec::new(),
            groups,
            jobs: 0,
        }
    }

    /// Virtual time that passes only while no agent runs, for tests of retries and intervals.
    pub fn virtual_time(&self) -> VirtualTime {
        VirtualTime::between_processes(self.executor.process_locks())
    }

    /// Begins a job on the group with index `group`, without waiting for it.
    pub fn begin(&mut self, group: usize, kind: JobKind) -> JobId {
        self.begin_with(group, kind, None)
    }

    /// Begins a job, as part of a switchover if `with` names a peer.
    pub fn begin_with(&mut self, group: usize, kind: JobKind, with: Option<&str>) -> JobId {
        self.jobs += 1;
        let id = JobId(self.jobs);
        let with = with.map(|name| NodeName::new(name).unwrap());
        self.executor.run(Job {
            id,
            group: self.groups[group],
            kind,
            with,
            addresses_first: false,
            voluntary: false,
            restart: false,
            last_resort: false,
            may_promote: false,
        });
        id
    }

    /// Waits for the next job to finish, collecting other reports in `notes`.
    pub async fn next_done(&mut self) -> (JobId, JobOutcome) {
        loop {
            match self.reports.recv().await.unwrap() {
                TaskReport::Input(Input::JobDone { id, outcome, .. }) => return (id, outcome),
                other => self.take_note(other),
            }
        }
    }

    fn take_note(&mut self, report: TaskReport) {
        match report {
            TaskReport::Log { level, text } => self.notes.push(format!("{level:?} {text}")),
            TaskReport::Input(Input::ResourceFailed { why, .. }) => {
                self.notes.push(format!("Failed {why}"))
            }
            TaskReport::Input(Input::EndedAfterAll { .. }) => {
                self.notes.push("EndedAfterAll".to_owned())
            }
            TaskReport::Findings(_, all) => {
                for finding in all {
                    self.notes.push(format!("Found {}", finding.text));
                }
            }
            TaskReport::Listed(_, all) => {
                for finding in found(all).findings {
                    self.notes.push(format!("Services {}", finding.text));
                }
            }
            _ => {}
        }
    }

    /// Runs a job to completion.
    pub async fn work(&mut self, group: usize, kind: JobKind) -> JobOutcome {
        let id = self.begin(group, kind);
        let (done, outcome) = self.next_done().await;
        assert_eq!(done, id);
        outcome
    }

    /// Waits until the executor has sent a log line or report that contains `words`.
    pub async fn note(&mut self, words: &str) {
        while !self.notes.iter().any(|note| note.contains(words)) {
            match self.reports.recv().await.unwrap() {
                done @ TaskReport::Input(Input::JobDone { .. }) => {
                    panic!("waiting for {words:?}, got {done:?}")
                }
                other => self.take_note(other),
            }
        }
    }
}
