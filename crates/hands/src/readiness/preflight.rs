//! The checks by which this node finds out whether it could run each group.

use super::scheduler::{
    CheckRound, CheckSubject, CheckSummary, CheckTurn, GroupRole, PeriodicCheck,
};
use super::{Readiness, standby};
use crate::runner::GroupRunner;
use std::time::Duration;
use systole_drivers::reports::{CheckedPart, TaskReport};
use systole_drivers::services::kinds::compose::ProjectRole;
use systole_host::timer::FixedTimer;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::rounds::HEALTHY_ROUNDS;
use systole_types::GroupId;
use systole_types::readiness::SafeguardHealth;
use tokio::time::Instant;

const PREFLIGHT_PERIOD: FixedTimer = FixedTimer::new("preflight-period", Duration::from_secs(60));
/// A failed preflight check is repeated sooner, to confirm the fault or to show its repair.
const PREFLIGHT_RETRY: FixedTimer = FixedTimer::new("preflight-retry", Duration::from_secs(15));
/// Replaces `PREFLIGHT_RETRY` if the very first check fails, because the readiness is pending
/// meanwhile.
const PREFLIGHT_CONFIRM: FixedTimer = FixedTimer::new("preflight-confirm", Duration::from_secs(1));
/// The most configuration tests that run at the same time.
pub const CONFIG_TESTS: usize = 2;

/// The last runs of one group's checks.
#[derive(Debug, Default)]
pub struct PreflightCheck {
    /// The checks of addresses, stray services and ports.
    quick: Option<CheckRun>,
    services: Option<CheckRun>,
    /// Whether the last check of the services had no active node to compare containers with.
    lacks_comparison: bool,
    /// Whether every check has had a confirmed result for this definition of the group.
    is_checked: bool,
    /// Whether a reload has edited the group.
    is_edited: bool,
    /// Whether the last confirmed result is from before a stop by somebody else. A failed restart after such a
    /// stop bars this node only for seconds.
    is_outdated: bool,
}

#[derive(Debug, Clone, Copy)]
struct CheckRun {
    at: Instant,
    role: GroupRole,
    /// `Unknown` if a failure has not been confirmed yet.
    health: SafeguardHealth,
}

impl PeriodicCheck for PreflightCheck {
    /// Groups that wait for a slow configuration test must not hold up the quick checks of the others.
    const RUNNING_MAX: usize = usize::MAX;
    const STARTING_MAX: usize = 8;
    const YIELDS_TO_JOBS: bool = true;

    fn after_edit() -> PreflightCheck {
        PreflightCheck {
            is_edited: true,
            ..PreflightCheck::default()
        }
    }

    fn is_costly(runner: &GroupRunner) -> bool {
        runner.agents().next().is_some()
    }

    fn is_due(&mut self, readiness: &Readiness, subject: &CheckSubject, round: CheckRound) -> bool {
        let runner = &*subject.runner;
        let Some(role) = subject.role else {
            return false;
        };
        if role == GroupRole::Excluded {
            self.mark_checked(readiness, runner.id);
            return false;
        }
        self.is_outdated |= role == GroupRole::Standby && readiness.take_outside_stop(runner.id);

        // The claim does not show the jobs that inspect and apply an edit. Before their end a check
        // knows nothing of the services, and would resolve findings that are still true.
        let is_changing = self.is_edited && !self.is_checked && readiness.has_job(runner.id);
        if is_changing || round.is_early && self.services.is_some() {
            return false;
        }
        self.is_quick_check_due(round, runner) || self.are_services_due(role, runner)
    }

    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let (readiness, runner) = (&turn.readiness, &*turn.subject.runner);
        let Some(role) = turn.subject.role else {
            return Duration::ZERO;
        };
        if !self.is_checked {
            readiness.recheck_missing_mounts(runner).await;
        }
        if self.is_quick_check_due(turn.round, runner) {
            self.check_quickly(readiness, runner, role).await;
        }
        if self.are_services_due(role, runner) {
            self.check_services(readiness, runner, role).await;
        }

        // The status must not lack this check until the next round.
        if let (GroupRole::Standby, Some(run)) = (role, self.quick) {
            readiness
                .evidence
                .lock()
                .standby_checked
                .get_or_insert(run.at);
        }

        let is_confirmed =
            |run: Option<CheckRun>| run.is_some_and(|it| it.health != SafeguardHealth::Unknown);
        if !self.lacks_comparison && is_confirmed(self.quick) && is_confirmed(self.services) {
            self.mark_checked(readiness, runner.id);
        }
        Duration::ZERO
    }

    fn summary(&self) -> CheckSummary {
        CheckSummary {
            checked_at: self.quick.map(|run| run.at),
            unverified: None,
        }
    }
}

impl PreflightCheck {
    fn is_quick_check_due(&self, round: CheckRound, runner: &GroupRunner) -> bool {
        // Respect a long `monitor=` interval on the standby too: the service's `status` action
        // may be expensive.
        let periods = runner
            .agents()
            .filter_map(|(_, agent)| agent.configured_period());
        let period = periods.fold(round.length * HEALTHY_ROUNDS, Duration::max);
        self.quick
            .is_none_or(|run| run.health != SafeguardHealth::Healthy || run.at.elapsed() >= period)
    }

    fn are_services_due(&self, role: GroupRole, runner: &GroupRunner) -> bool {
        let Some(run) = self.services else {
            return true;
        };
        if runner.projects().any(|project| project.is_check_due()) {
            return true;
        }
        let period = match run.health {
            _ if self.is_outdated => PREFLIGHT_CONFIRM,
            // The check before a switchover may have failed since.
            SafeguardHealth::Healthy if runner.suspects_service() => PREFLIGHT_RETRY,
            SafeguardHealth::Healthy => PREFLIGHT_PERIOD,
            // The message describes the previous role.
            SafeguardHealth::Failed if run.role != role => return true,
            SafeguardHealth::Unknown if !self.is_checked => PREFLIGHT_CONFIRM,
            SafeguardHealth::Failed | SafeguardHealth::Unknown => PREFLIGHT_RETRY,
        };
        run.at.elapsed() >= period.get()
    }

    async fn check_quickly(
        &mut self,
        readiness: &Readiness,
        runner: &GroupRunner,
        role: GroupRole,
    ) {
        let mut results = self.standby_results(readiness, runner, role).await;
        results.push(runner.check_addresses());
        let mut run = record(runner, role, results);
        if run.health == SafeguardHealth::Healthy && has_standby_fault(runner) {
            run.health = SafeguardHealth::Failed;
        }
        self.quick = Some(run);
    }

    async fn standby_results(
        &self,
        readiness: &Readiness,
        runner: &GroupRunner,
        role: GroupRole,
    ) -> Vec<CheckResult> {
        let ports = readiness.proven_ports(runner.id);
        match role {
            GroupRole::Active => standby::subjects(runner)
                .map(|about| CheckResult {
                    about,
                    outcome: CheckOutcome::Passed,
                })
                .into(),
            // The inspection has just found the services stopped.
            GroupRole::Standby if self.services.is_none() => {
                vec![standby::check_ports(runner, ports).await]
            }
            GroupRole::Standby => standby::check(runner, ports).await,
            GroupRole::Maintained if has_standby_fault(runner) => {
                let mut results = standby::check(runner, ports).await;
                results.retain(|result| result.outcome == CheckOutcome::Passed);
                results
            }
            GroupRole::Maintained | GroupRole::Excluded => Vec::new(),
        }
    }

    async fn check_services(
        &mut self,
        readiness: &Readiness,
        runner: &GroupRunner,
        role: GroupRole,
    ) {
        let _permit = if Self::is_costly(runner) {
            readiness.config_tests.acquire().await.ok()
        } else {
            None
        };
        let lacks_comparison = role == GroupRole::Standby
            && runner
                .projects()
                .any(|project| project.role() != ProjectRole::Standby);

        let run = record(runner, role, runner.check_services().await);
        self.services = Some(run);
        self.lacks_comparison = lacks_comparison;
        self.is_outdated &= run.health == SafeguardHealth::Unknown;
    }

    fn mark_checked(&mut self, readiness: &Readiness, group: GroupId) {
        if !std::mem::replace(&mut self.is_checked, true) {
            let _ = readiness
                .reports
                .send(TaskReport::Checked(CheckedPart::Group(group)));
        }
    }
}

fn has_standby_fault(runner: &GroupRunner) -> bool {
    standby::subjects(runner)
        .iter()
        .any(|about| runner.standby().suspects(about))
}

fn record(runner: &GroupRunner, role: GroupRole, results: Vec<CheckResult>) -> CheckRun {
    CheckRun {
        health: runner.standby().record_all(results, Some(&runner.key)),
        at: Instant::now(),
        role,
    }
}

/// The checks of the machine itself. Any one group serves as their subject.
#[derive(Debug, Default)]
pub struct MachineCheck {
    has_run: bool,
}

impl PeriodicCheck for MachineCheck {
    const RUNNING_MAX: usize = 1;

    fn is_due(&mut self, _: &Readiness, _: &CheckSubject, round: CheckRound) -> bool {
        !round.is_early || !self.has_run
    }

    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let (readiness, any_runner) = (&turn.readiness, &turn.subject.runner);
        self.has_run = true;
        let (_, disk_space) = tokio::join!(readiness.node.boot(), readiness.node.disk_space());
        readiness.await_peer_routes().await;
        let mut results = readiness.check_default_routes(any_runner);
        results.push(disk_space);

        if any_runner.standby().record_all(results, None) != SafeguardHealth::Unknown {
            let _ = readiness
                .reports
                .send(TaskReport::Checked(CheckedPart::Node));
        }
        Duration::ZERO
    }
}
