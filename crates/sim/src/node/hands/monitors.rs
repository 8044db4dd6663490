//! Shows a service to the supervisor's monitors as its kind would: by a script's `status`, a unit's state, a
//! project's containers, and the answers to checks.

use super::machine::{RunningService, ServiceTrouble};
use crate::run::nanos;
use crate::world::SimWorld;
use std::time::Duration;
use systole_config::{Resource, ResourceKind};
use systole_supervisor::containers::{
    ContainerHealth, ExitCause, ObservedContainer, ProjectCondition, ProjectObservation,
    ProjectSupervisor, RunState, ServiceDefinition,
};
use systole_supervisor::groups::{
    AgentStatus, CheckReport, CheckResponse, MemberRef, StatusEvidence,
};
use systole_supervisor::monitoring::{
    CheckMonitor, CrashRecord, FailedCheck, ObservedTree, ObservedUnit, OutageCause,
    OutsideJobStep, OutsideJobWait, PendingRequest, SilenceVerdict, StatusMonitor, StatusPolicy,
    StatusReading, StatusStep, TransitionLimits, UnitActivity, UnitMonitor,
};
use systole_types::Moment;

/// Every period and timeout of the monitors.
const PERIOD: Duration = Duration::from_secs(1);

/// The result of one look at a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Healthy,
    Undecided,
    Down(OutageCause),
}

const FAILED: Verdict = Verdict::Down(OutageCause::Failure);

#[derive(Debug, Clone)]
enum KindMonitor {
    Script(StatusMonitor),
    Unit(UnitMonitor, CrashRecord),
    /// Somebody else has stopped the unit.
    OutsideJob(OutsideJobWait),
    Project(Box<ProjectSupervisor>),
}

/// The monitors of one member.
#[derive(Debug, Clone)]
pub(super) struct MemberMonitors {
    kind: KindMonitor,
    /// Only a web server is checked.
    check: Option<CheckMonitor>,
    request: Option<PendingRequest>,
}

impl MemberMonitors {
    fn new(service: &Resource, evidence: StatusEvidence, now: Moment) -> MemberMonitors {
        let kind = match service.kind {
            ResourceKind::Compose => KindMonitor::Project(Box::default()),
            ResourceKind::Systemd { .. } => unit_monitor(),
            _ => {
                let policy = StatusPolicy {
                    period: PERIOD,
                    start_timeout: PERIOD,
                    kill_timeout: PERIOD,
                    is_exact: false,
                    is_replica: service.replica_script.is_some(),
                };
                KindMonitor::Script(StatusMonitor::new(now, policy, evidence))
            }
        };
        MemberMonitors {
            kind,
            check: service
                .is_web_server()
                .then(|| CheckMonitor::new(now, PERIOD, PERIOD)),
            request: None,
        }
    }
}

fn unit_monitor() -> KindMonitor {
    let limits = TransitionLimits {
        deactivation: PERIOD,
        endless: PERIOD,
    };
    KindMonitor::Unit(UnitMonitor::new(limits), CrashRecord::default())
}

/// What follows a look at a service.
pub(super) enum WatchStep {
    /// Look again after this many nanoseconds, or else when something changes.
    Wait(Option<u64>),
    Report(OutageCause),
}

impl SimWorld {
    pub(super) fn watch_member(
        &mut self,
        index: usize,
        member: MemberRef,
        monitors: &mut Option<Box<MemberMonitors>>,
    ) -> WatchStep {
        let now = self.moment(index);
        let hands = &self.nodes[index].hands;
        let Some(service) = hands.service(member) else {
            return WatchStep::Wait(None);
        };
        let evidence = hands.supervisor.status_evidence(member);
        let monitors =
            monitors.get_or_insert_with(|| Box::new(MemberMonitors::new(service, evidence, now)));

        let mut verdict = self.observe_kind(index, member, &mut monitors.kind);
        if verdict == Verdict::Healthy {
            self.supervisor(index).record_running(member);
            verdict = self.run_check(index, member, monitors);
        }
        match verdict {
            Verdict::Healthy => WatchStep::Wait(None),
            Verdict::Undecided => WatchStep::Wait(Some(nanos(PERIOD))),
            Verdict::Down(cause) => WatchStep::Report(cause),
        }
    }

    fn observe_kind(&mut self, index: usize, member: MemberRef, kind: &mut KindMonitor) -> Verdict {
        let now = self.moment(index);
        let status = self.service_status(index, member);
        let hands = &self.nodes[index].hands;
        match kind {
            KindMonitor::Script(monitor) => poll_status(monitor, &status, now),
            KindMonitor::Project(project) => self.supervise_project(index, member, project),
            KindMonitor::Unit(monitor, crashes) => {
                if monitor.observe(now, &unit_tree(status), crashes).is_none() {
                    return Verdict::Healthy;
                }
                if !hands.stopped_by_hand.contains(hands.word_of(member)) {
                    return FAILED;
                }
                *kind = KindMonitor::OutsideJob(OutsideJobWait::new(now, PERIOD / 2));
                Verdict::Undecided
            }
            KindMonitor::OutsideJob(wait) => match wait.observe(now, &unit_tree(status)) {
                OutsideJobStep::Wait { .. } => Verdict::Undecided,
                OutsideJobStep::Failed => FAILED,
                OutsideJobStep::Ended(job) => match OutageCause::of(Some(job), false) {
                    OutageCause::Restarted => {
                        *kind = unit_monitor();
                        Verdict::Undecided
                    }
                    cause => Verdict::Down(cause),
                },
            },
        }
    }

    /// A project has a web server and a worker. One that has crashed as a whole needs a new start.
    fn supervise_project(
        &mut self,
        index: usize,
        member: MemberRef,
        project: &mut ProjectSupervisor,
    ) -> Verdict {
        let now = self.moment(index);
        let hands = &mut self.nodes[index].hands;
        let may_act = hands.supervisor.may_act(member.group, now);
        let word = hands.word_of(member).to_owned();
        let Some(service) = hands.services.get_mut(&word) else {
            return FAILED;
        };

        let containers = containers_of(service);
        let services = containers.each_ref().map(|container| ServiceDefinition {
            name: container.service.clone(),
            has_clients: container.has_web_port,
            is_long_running: true,
            restarts_on_failure: true,
        });
        let seen = ProjectObservation {
            services: &services,
            containers: &containers,
            command: None,
            may_act,
        };
        let decision = project.observe(now, &seen);
        if !decision.repairs.is_empty() && service.trouble == Some(ServiceTrouble::WorkerCrashed) {
            service.trouble = None;
        }
        project.repaired(now, &decision);

        match decision.condition {
            ProjectCondition::Failed => FAILED,
            _ if decision.faults.is_empty() => Verdict::Healthy,
            _ => Verdict::Undecided,
        }
    }

    fn run_check(
        &mut self,
        index: usize,
        member: MemberRef,
        monitors: &mut MemberMonitors,
    ) -> Verdict {
        let now = self.moment(index);
        let Some(check) = &mut monitors.check else {
            return Verdict::Healthy;
        };
        let hands = &self.nodes[index].hands;
        let service = hands.services.get(hands.word_of(member));
        if !self.has_hung_disk(index) && service.is_some_and(|it| it.trouble.is_none()) {
            monitors.request = None;
            check.passed(now);
            self.supervisor(index).check_passed(member);
            return Verdict::Healthy;
        }

        let request =
            monitors
                .request
                .get_or_insert(PendingRequest::new(now, PERIOD, Duration::MAX));
        if request.timed_out(now, PERIOD, Some(0)) == SilenceVerdict::Wait {
            return Verdict::Undecided;
        }
        let report = CheckReport {
            check: FailedCheck {
                is_trusted: true,
                has_retried: true,
                uptime: None,
            },
            why: "it does not answer",
            is_user_at_work: false,
            context_switches: None,
            is_running: false,
        };
        match self
            .supervisor(index)
            .check_failed(member, check, report, now)
        {
            CheckResponse::Failed => FAILED,
            _ => Verdict::Undecided,
        }
    }
}

fn poll_status(monitor: &mut StatusMonitor, status: &AgentStatus, now: Moment) -> Verdict {
    loop {
        let reading = StatusReading {
            status: status.clone(),
            began: now,
            timeout: PERIOD,
            is_usable: true,
        };
        match monitor.observe(now, reading).step {
            StatusStep::RecordRunning | StatusStep::Disable => return Verdict::Healthy,
            StatusStep::Fail(_) | StatusStep::FailIfExited(_) => return FAILED,
            StatusStep::Continue if monitor.pause().is_some() => return Verdict::Undecided,
            StatusStep::Continue => {}
        }
    }
}

fn unit_tree(status: AgentStatus) -> ObservedTree {
    let activity = match status {
        AgentStatus::Running => UnitActivity::Runs,
        _ => UnitActivity::Inactive,
    };
    let unit = ObservedUnit {
        name: String::new(),
        activity,
        transition: None,
        is_endless: false,
        has_job: false,
        is_oneshot: false,
        awaits_restart: false,
        has_bad_result: false,
        restarts: 0,
    };
    ObservedTree {
        unit,
        workers: Vec::new(),
        status,
    }
}

fn containers_of(project: &RunningService) -> [ObservedContainer; 2] {
    [
        ("web", ServiceTrouble::Unresponsive),
        ("worker", ServiceTrouble::WorkerCrashed),
    ]
    .map(|(name, trouble)| {
        let state = if project.trouble == Some(trouble) {
            RunState::Exited {
                code: 1,
                cause: ExitCause::Itself,
            }
        } else {
            RunState::Running(ContainerHealth::Healthy)
        };
        ObservedContainer {
            id: name.to_owned(),
            service: name.to_owned(),
            state,
            has_web_port: name == "web",
        }
    })
}
