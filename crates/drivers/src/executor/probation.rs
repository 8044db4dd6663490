//! Keeps a bad edit from failing a working group (decision 52).
//!
//! Until an added resource or a changed `check=` has worked on this node, its failure is a finding.
//! It restarts and moves nothing.

mod record;

pub use record::{Probation, ProbationStage, Probations};
pub(super) use record::{read, unproven, write};

use super::member::GroupMember;
use super::runner::GroupRunner;
use super::stop::StopCause;
use crate::agent::{AgentStatus, ServiceAgent};
use crate::monitor::{self, ServiceOutage};
use crate::network::kernel;
use crate::work::TaskReport;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use systole_config::{AddressSpec, Resource};
use systole_protocol::bridge::LogLevel;
use systole_protocol::text::clean;
use systole_protocol::{Finding, FindingKind};
use systole_types::{Job, JobKind};
use tokio::time::{Instant, sleep};

/// How long a new service must stay up.
const PROBATION: Duration = Duration::from_secs(10);
/// How long a standby distrusts a change, in case the active node fails before it has tested it.
const STANDBY_PROBATION: Duration = Duration::from_secs(120);
/// A change that works sooner is not worth a finding.
const QUICK_CHANGE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REASON_MAX: usize = 500;

impl GroupRunner {
    /// Sets the probation of a new runner. A check that never runs cannot be awaited.
    pub(super) fn begin_probation(&self, mut probation: Probation) {
        for (_, agent) in self.agents().filter(|(_, agent)| !agent.is_monitored()) {
            probation.checks.remove(&agent.resource);
        }
        self.memory().probation = probation;
    }

    /// Ends, repeats or continues the probation before a job.
    pub(super) fn prepare_probation(self: &Arc<Self>, job: &Job) {
        if job.kind != JobKind::Start || self.memory().probation.is_over() {
            return;
        }
        let is_held = self.is_held();
        if is_held && !job.restart {
            // The group counts as running while a new service takes its time to start.
            if self.has_pending_change() && self.memory().failed.is_none() {
                self.start_monitoring();
            }
            return;
        }

        // If the change has worked on the peer, a failure here is a fault of this node.
        let is_proven_elsewhere =
            !is_held && (job.with.is_some() || self.shared.started.elapsed() > STANDBY_PROBATION);
        self.update_probation(|probation| {
            if probation.resource_failure().is_some() {
                probation.stage = ProbationStage::Pending;
            } else if is_proven_elsewhere && !probation.has_failed() {
                *probation = Probation::default();
            }
        });
    }

    /// Returns whether a change that needs no interruption awaits a start job.
    pub(super) fn has_pending_change(&self) -> bool {
        self.memory().probation.stage == ProbationStage::Pending
    }

    pub(super) fn has_failed_change(&self) -> bool {
        self.memory().probation.resource_failure().is_some()
    }

    /// Returns whether the member is a new service that may fail without its group.
    pub(super) fn is_addition(&self, index: usize) -> bool {
        self.agent(index)
            .is_some_and(|agent| self.memory().probation.is_addition(&agent.resource))
    }

    /// Returns whether the member is a new service that has failed, or has not been started yet.
    pub fn is_left_out(&self, index: usize) -> bool {
        self.is_addition(index) && (self.has_pending_change() || self.has_failed_change())
    }

    /// Returns those of the addresses that the group needs in order to count as running.
    pub(super) fn required_addresses(&self, specs: &[AddressSpec]) -> Vec<AddressSpec> {
        let mut required = specs.to_vec();
        if self.has_pending_change() || self.has_failed_change() {
            for added in self
                .memory()
                .probation
                .added
                .iter()
                .filter_map(Resource::address)
            {
                required.retain(|spec| spec.ip != added.ip);
            }
        }
        required
    }

    /// Returns whether the group serves as before, although this member has failed to start.
    pub(super) fn serves_without(&self, index: usize) -> bool {
        let Some(GroupMember::Addresses { specs, .. }) = self.members.get(index) else {
            return self.is_addition(index);
        };
        let required = self.required_addresses(specs);
        required.len() < specs.len()
            && kernel::present(&required).is_ok_and(|present| present == required)
    }

    /// Records that a start job has applied the change.
    pub(super) fn record_change_applied(&self) {
        if self.has_pending_change() {
            self.update_probation(|probation| probation.stage = ProbationStage::Watching);
        }
    }

    /// Records the first failure of the change.
    pub(super) fn reject_change(&self, why: &str) {
        if !self.has_failed_change() {
            self.update_probation(|probation| {
                probation.stage = ProbationStage::Failed(clean(why, REASON_MAX));
            });
        }
    }

    /// Stops the new services that Systole has started, if the change has failed.
    pub(super) async fn stop_rejected_services(&self) {
        if !self.has_failed_change() || !self.is_held() || !self.may_act() {
            return;
        }
        for (index, member) in self.members.iter().enumerate().rev() {
            if !self.is_addition(index) || !self.memory().started.contains(&index) {
                continue;
            }
            let cause = StopCause::From(index);
            if let Err(stuck) = self.stop_member(index, member, false, cause).await {
                self.log(LogLevel::Error, stuck.to_string());
            }
        }
    }

    /// Records a failure of the service's `check=`. Returns false if the check has passed before,
    /// so that the service has failed.
    pub fn excuse_check(&self, agent: &ServiceAgent, why: &dyn std::fmt::Display) -> bool {
        let Some(known) = self.memory().probation.checks.get(&agent.resource).cloned() else {
            return false;
        };
        if !self.is_held() {
            return false;
        }

        // The check may need a resource that has yet to start.
        if known.is_none() && !self.has_pending_change() {
            let failure = clean(&format!("{}: {why}", agent.public_name()), REASON_MAX);
            self.update_probation(|probation| {
                probation
                    .checks
                    .insert(agent.resource.clone(), Some(failure));
            });
        }
        true
    }

    /// Lets the later failures of the service's `check=` count.
    pub fn trust_check(&self, agent: &ServiceAgent) {
        let is_unproven = self.memory().probation.checks.contains_key(&agent.resource);
        if is_unproven && self.is_held() && !self.has_pending_change() {
            self.update_probation(|probation| {
                probation.checks.remove(&agent.resource);
            });
        }
    }

    /// Waits for a failure that the core must handle, and returns the index of its member.
    pub(super) async fn next_group_failure(self: &Arc<Self>) -> (usize, ServiceOutage) {
        loop {
            let (index, outage) = tokio::select! {
                failure = monitor::group(self) => failure,
                Some(failure) = self.conclude_probation() => failure,
                never = self.report_unverified_change() => match never {},
            };
            match outage {
                ServiceOutage::Failed(why) if self.is_held() && self.is_addition(index) => {
                    self.reject_change(&why);
                }
                _ => return (index, outage),
            }
        }
    }

    /// Degrades the status until the new resources have started and the checks have a result. The
    /// group counts as running meanwhile, but the peer might be unable to start it.
    async fn report_unverified_change(&self) -> Infallible {
        let is_unverified = || {
            let awaits_check = self.memory().probation.awaits_check();
            self.is_held()
                && !self.has_failed_change()
                && (self.has_pending_change() || awaits_check)
        };
        if is_unverified() {
            sleep(QUICK_CHANGE).await;
        }

        let finding = is_unverified().then(|| UnverifiedChange::report(self));
        while is_unverified() {
            sleep(POLL_INTERVAL).await;
        }
        drop(finding);
        std::future::pending().await
    }

    /// Lets the added resources pass after their time, unless one of them has stopped.
    async fn conclude_probation(&self) -> Option<(usize, ServiceOutage)> {
        self.stop_rejected_services().await;
        let Probation { stage, added, .. } = self.memory().probation.clone();
        if stage != ProbationStage::Watching || !self.is_held() {
            return None;
        }

        let is_new = |agent: &ServiceAgent| added.iter().any(|new| new.word == agent.resource);
        let services: Vec<_> = self.agents().filter(|(_, agent)| is_new(agent)).collect();
        let begun = Instant::now();
        if !services.is_empty() {
            sleep(PROBATION).await;
        }
        while self.memory().probation.awaits_check() {
            sleep(POLL_INTERVAL).await;
        }

        for (index, agent) in services {
            if agent.has_crashed_since(begun) || self.has_stopped_since_poll(index, agent).await {
                let why = format!("{}: it exited soon after its start", agent.label);
                return Some((index, ServiceOutage::Failed(why)));
            }
        }

        self.update_probation(|probation| {
            probation.stage = ProbationStage::Passed;
            probation.added.clear();
            probation.is_contained = false;
        });
        None
    }

    /// Asks a script for its status, because its next regular poll may be far off.
    async fn has_stopped_since_poll(&self, index: usize, agent: &ServiceAgent) -> bool {
        let has_run = self.memory().reported_running.contains(&index);
        has_run
            && agent.is_monitored()
            && agent.replica.is_none()
            && agent.interval().await.is_some()
            && matches!(agent.status(&self.process_lock).await, AgentStatus::Stopped)
    }

    fn update_probation(&self, update: impl FnOnce(&mut Probation)) {
        let problem_before = self.problem_of_change();
        update(&mut self.memory().probation);

        let about = FindingKind::FailedChange.of(&self.key);
        match self.problem_of_change() {
            problem if problem == problem_before => {}
            Some(text) => self.report(TaskReport::Found(Finding {
                group: Some(self.key.clone()),
                ..Finding::new(about, text)
            })),
            None => self.report(TaskReport::Resolved(about)),
        }
        self.save_probation();
    }

    pub(super) fn save_probation(&self) {
        if let Some(file) = &self.shared.groups_file {
            file.record_probation(&self.key, &self.memory().probation);
        }
    }

    fn problem_of_change(&self) -> Option<String> {
        let label = &self.label;
        let probation = &self.memory().probation;
        if let Some(why) = probation.resource_failure() {
            return Some(format!(
                "a change of {label} has failed: {why}. The rest of the group keeps running, but a failover may \
                 not work. Fix the cause or undo the edit, then run: systole reload"
            ));
        }

        let why = probation.check_failure()?;
        Some(format!(
            "a `check=` of {label} has not passed since the last change: {why}. It restarts nothing until it has \
             passed once, but a failover may not work. Fix the service, or correct the check"
        ))
    }
}

/// The finding that a change has neither worked nor failed yet. Dropping this resolves it.
struct UnverifiedChange<'a>(&'a GroupRunner);

impl<'a> UnverifiedChange<'a> {
    fn report(runner: &'a GroupRunner) -> Self {
        let text = format!(
            "a change of {} is not verified yet, so a failover may not work: a resource has yet to start or \
             stop, or a `check=` to pass",
            runner.label
        );
        runner.report(TaskReport::Found(Finding {
            group: Some(runner.key.clone()),
            ..Finding::new(FindingKind::UnverifiedChange.of(&runner.key), text)
        }));
        UnverifiedChange(runner)
    }
}

impl Drop for UnverifiedChange<'_> {
    fn drop(&mut self) {
        let about = FindingKind::UnverifiedChange.of(&self.0.key);
        self.0.report(TaskReport::Resolved(about));
    }
}
