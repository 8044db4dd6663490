//! Runs the supervisor's procedure for a job, with the network's part of a switchover around it.

use super::adoption;
use super::group::GroupRunner;
use std::sync::Arc;
use systole_drivers::task::now;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::groups::{JobProcedure, Removal};
use systole_types::{GroupCondition, Job, JobKind, JobOutcome, NodeName};

impl GroupRunner {
    /// Runs a job, resumes monitoring if services remain, and reports the outcome.
    pub(super) async fn run_job(self: &Arc<Self>, job: Job) {
        while !self.supervisor().may_begin_job(self.handle) {
            self.shared.unblocked.notified().await;
        }
        self.watch_disk();
        // A withdrawal runs no agent, and a hung disk may keep those of the last job from exiting.
        if job.kind != JobKind::Withdraw {
            self.await_idle_agents().await;
        }

        if let Some(procedure) = JobProcedure::hand_back(self.handle, job.kind)
            && self
                .shared
                .run_dir
                .as_deref()
                .is_some_and(adoption::is_leaving)
        {
            let outcome = self.execute(procedure).await;
            return self.shared.done(job.id, job.group, outcome);
        }

        let procedure = self
            .shared
            .supervise(|supervisor| JobProcedure::new(supervisor, self.handle, &job, now()));
        self.forward_before(&job).await;
        // This future is large, and each function that passes it on would reserve space for a copy.
        let work = Box::pin(self.work(job.kind, job.with.as_ref(), procedure));
        let outcome = if job.voluntary {
            self.stop_voluntarily(work).await
        } else {
            work.await
        };
        self.end_forwarding_after(&job, &outcome).await;

        self.conclude(job.kind, &outcome);
        self.shared.done(job.id, job.group, outcome);
    }

    /// Waits for the processes that the job has cancelled. A repair that goes on must not hold it up.
    async fn await_idle_agents(&self) {
        if self.memory().duties.is_empty() {
            return self.process_locks.wait().await;
        }
        for (index, agent) in self.agents() {
            if !self.memory().duties.contains_key(&index) {
                self.process_lock(agent).wait().await;
            }
        }
    }

    /// Inspects the group for the first time.
    pub(super) async fn inspect(self: &Arc<Self>) -> GroupCondition {
        match self.execute(JobProcedure::inspection(self.handle)).await {
            JobOutcome::Found(condition) => condition,
            _ => GroupCondition::Partial,
        }
    }

    /// Stops this outdated definition.
    pub(super) async fn remove(self: &Arc<Self>) {
        self.process_locks.wait().await;
        self.execute(Removal::new(self.handle)).await;
    }

    /// Runs the procedure of a job, and keeps the clients' connections in a switchover `with` a peer.
    async fn work(
        self: &Arc<Self>,
        kind: JobKind,
        with: Option<&NodeName>,
        procedure: JobProcedure,
    ) -> JobOutcome {
        if kind == JobKind::Start
            && with.is_none()
            && let Some(other) = self.shared.network.probes.overtaken(&self.specs())
        {
            let text = format!(
                "{}: start cancelled because {other} is taking over {} at the same time. This prevents a \
                     duplicate address; check the heartbeat links with `systole status`",
                self.key, other.ip
            );
            self.log(LogLevel::Warn, text);
            return JobOutcome::Cancelled;
        }
        let Some(handover) = &self.handover else {
            return self.dispatch(kind, procedure).await;
        };
        let specs = self.specs();
        let warn = |text| self.log(LogLevel::Warn, format!("{}: {text}", self.key));
        match (kind, with) {
            (JobKind::Start, Some(from)) => handover.begin_forwarding(&specs, from, warn).await,
            (JobKind::Start, None) => handover.clear_for_failover(self.is_held()),
            (JobKind::Yield, Some(to)) => handover.begin_draining(&specs, to, warn).await,
            (JobKind::Yield | JobKind::Withdraw | JobKind::Stop, _) => handover.end(),
            (JobKind::Cool, _) => handover.drained(&specs).await,
            (JobKind::Warm | JobKind::Inspect | JobKind::Announce, _) => {}
        }
        let outcome = self.dispatch(kind, procedure).await;
        match (kind, &outcome) {
            (JobKind::Start, JobOutcome::Done) => handover.arrived(),
            (JobKind::Start, _) => handover.end(),
            _ => {}
        }
        outcome
    }

    async fn dispatch(self: &Arc<Self>, kind: JobKind, procedure: JobProcedure) -> JobOutcome {
        let outcome = self.execute(procedure).await;
        if kind == JobKind::Start && outcome == JobOutcome::Done {
            self.note_routes();
            self.start_announcing();
        }
        outcome
    }

    /// Stops the group after the heart process has exited. The addresses are removed early if their
    /// lease ends, because another node may take them then. Returns whether everything has
    /// verifiably stopped.
    pub async fn release(self: &Arc<Self>) -> bool {
        let left = self
            .shared
            .network
            .addresses
            .lock()
            .leases
            .safe_for(&self.specs());
        if !self.may_run() || left.is_zero() {
            self.drop_addresses();
        }
        if !self.may_run() {
            return true;
        }
        let stop = async {
            self.process_locks.wait().await;
            let procedure = JobProcedure::release(self.handle);
            self.work(JobKind::Stop, None, procedure).await
        };
        let mut stop = std::pin::pin!(stop);
        let outcome = tokio::select! {
            outcome = &mut stop => outcome,
            () = tokio::time::sleep(left) => {
                self.drop_addresses();
                stop.await
            }
        };
        if let JobOutcome::Stuck { why } = &outcome {
            self.log(LogLevel::Crit, format!("Resource STOP failure: {why}"));
        }
        outcome == JobOutcome::Done
    }
}
