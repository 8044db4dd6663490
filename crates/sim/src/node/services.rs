//! Services that crash or hang, and their detection by the hands process: a crash at once, a hang
//! after two failed health checks.

use crate::clock::SECOND;
use crate::oracle::Invariant;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{GroupCondition, JobId, JobKind, JobOutcome};

/// The shortest and longest time in milliseconds until an HTTP health check detects a hang.
const HANG_DETECTION_MS: (u64, u64) = (10_000, 20_000);
/// The time within which the core must react to a reported failure.
const REACTION_NS: u64 = SECOND;

impl SimWorld {
    /// Makes the service of a group fail on a node, if it runs there.
    pub(crate) fn service_fails(&mut self, index: usize, group: usize) {
        let is_warm = self.is_warm(group);
        let resource = &mut self.nodes[index].resources[group];
        let held = resource.holds && resource.found == GroupCondition::Running && !resource.lied;
        let warm_standby = is_warm && !resource.holds && resource.runs;
        if !held && !warm_standby {
            return;
        }
        resource.runs = false;
        if held {
            resource.found = GroupCondition::Partial;
        }
        resource.failure_count += 1;
        resource.down = Some(resource.failure_count);
        self.trace(|w| {
            format!(
                "{}: the service of group {group} is down",
                w.nodes[index].name
            )
        });
        self.schedule_detection(index, group);
    }

    /// Schedules the detection of a failed service.
    pub(crate) fn schedule_detection(&mut self, index: usize, group: usize) {
        let resource = &self.nodes[index].resources[group];
        let Some(down) = resource.down else { return };
        let span = if resource.faults.service_hangs > 0 {
            self.duration(HANG_DETECTION_MS.0, HANG_DETECTION_MS.1)
        } else {
            self.duration(1, 20)
        };
        let hands_incarnation = self.nodes[index].hands_incarnation;
        self.push(
            self.now + span,
            ScheduledEvent::FailureDetected {
                node: index,
                hands_life: hands_incarnation,
                group,
                down,
            },
        );
    }

    /// Resumes monitoring after a restart of the hands process.
    pub(crate) fn resume_monitoring(&mut self, index: usize) {
        for group in 0..self.nodes[index].resources.len() {
            self.schedule_detection(index, group);
        }
    }

    /// Resumes monitoring after a job, which finds any service that died during it.
    pub(super) fn watch_plain_service(
        &mut self,
        index: usize,
        group: usize,
        job: JobId,
        outcome: &JobOutcome,
    ) {
        match outcome {
            JobOutcome::Done => self.service_runs(index, group, job),
            JobOutcome::Found(GroupCondition::Running | GroupCondition::Lasts { .. }) => {}
            _ => return,
        }
        self.schedule_detection(index, group);
    }

    /// Schedules the next failure after a successful start, while the fault is active.
    fn service_runs(&mut self, index: usize, group: usize, job: JobId) {
        let resource = &self.nodes[index].resources[group];
        let runs = resource.holds || self.is_warm(group) && resource.runs;
        if runs && resource.faults.service_dies + resource.faults.service_hangs > 0 {
            let span = self.duration(50, 3000);
            self.push(
                self.now + span,
                ScheduledEvent::Fails {
                    node: index,
                    group,
                    job,
                },
            );
        }
    }

    pub(crate) fn service_may_fail(&mut self, index: usize, group: usize, _job: JobId) {
        let faults = self.nodes[index].resources[group].faults;
        if faults.service_dies + faults.service_hangs > 0 {
            self.service_fails(index, group);
        }
    }

    pub(crate) fn report_service_failure(
        &mut self,
        index: usize,
        hands_incarnation: u64,
        group: usize,
        down: u64,
    ) {
        let node = &self.nodes[index];
        let resource = &node.resources[group];
        // The supervisor goes on monitoring during an inspection.
        let is_in_job = resource
            .job
            .is_some_and(|(_, kind)| kind != JobKind::Inspect);
        if !node.hands_up
            || node.hands_incarnation != hands_incarnation
            || resource.down != Some(down)
            || is_in_job
            || resource.found == GroupCondition::Stopped && !self.is_warm(group)
        {
            return;
        }
        let id = node.settings.groups[group].id;
        self.trace(|w| {
            format!(
                "{}: detects that the service of group {group} is down",
                w.nodes[index].name
            )
        });
        self.nodes[index].resources[group].reported_failure = Some(down);
        self.report_plain_failure(index, id);
        self.push(
            self.now + REACTION_NS,
            ScheduledEvent::ReactionDeadline {
                node: index,
                hands_life: hands_incarnation,
                group,
                down,
            },
        );
    }

    /// Checks L11: a service that was reported as failed is restarted or stopped at once.
    pub(crate) fn check_service(
        &mut self,
        index: usize,
        hands_incarnation: u64,
        group: usize,
        down: u64,
    ) {
        let node = &self.nodes[index];
        let resource = &node.resources[group];
        let excused = self.is_in_maintenance(index)
            || !node.hands_up
            || node.hands_incarnation != hands_incarnation
            || node.paused_until.is_some()
            || node.legacy;
        if !excused && resource.down == Some(down) && self.awaits_adoption(index, group) {
            let deadline = ScheduledEvent::ReactionDeadline {
                node: index,
                hands_life: hands_incarnation,
                group,
                down,
            };
            return self.push(self.now + REACTION_NS, deadline);
        }

        // A failed stop leaves the service as it is.
        let stuck = resource.faults.stop_fails > 0
            || resource.faults.hangs > 0
            || resource.faults.stop_lies;
        if !excused
            && !stuck
            && node.core.is_some()
            && resource.down == Some(down)
            && resource.job.is_none()
            && resource.found != GroupCondition::Stopped
        {
            let woke = node
                .away_at
                .is_some_and(|at| self.now - at < 2 * REACTION_NS);
            let what = format!(
                "{} does not react to the failed service of group {group}",
                node.name
            );
            if !woke && !self.is_stuck(index, group) {
                self.oracle.violate(Invariant::L11, self.now, what);
            }
        }
        self.oracle
            .applied
            .count_if(Invariant::L11, !excused && !stuck);
    }
}
