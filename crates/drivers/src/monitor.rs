//! Monitors running services by exit events, health checks and periodic `status` calls. Each group
//! has one task, which ends at the first failure. The core decides how to recover.

mod compose;
mod health_check;
mod packages;
pub mod ports;
mod route;
mod selection;
mod server;
pub mod web;

pub use health_check::{HealthCheckError, ServiceHealthCheck, run_program};

use crate::agent::process::{KILL_TIMEOUT, ProcessLock};
use crate::agent::systemd::OutsideJob;
use crate::agent::{AgentStatus, CheckTiming, ServiceAgent};
use crate::executor::GroupRunner;
use crate::services::ServiceActivity;
use crate::work::{InterruptionKind, TaskReport};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use systole_host::rate_limit::ReportOnce;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_protocol::{Finding, FindingKey, FindingKind};
use systole_supervisor::groups::StatusEvidence;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The delay before the first check after a start, which shows whether the check suits the service.
const FIRST: Duration = Duration::from_secs(1);
/// The initial backoff, and then the time limit, for polling a started service until its first
/// response.
const SOON: Duration = Duration::from_millis(1);
const FIRST_RESPONSE_LIMIT: Duration = Duration::from_secs(60);
/// A timeout that fires this late means that this node stalled, not that the service hangs.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// The reason why an agent's status does not count as running.
#[derive(Debug, thiserror::Error)]
enum StatusFault {
    #[error("the status check reports that it is not running")]
    NotRunning,
    #[error("the status check reports that it is not running as the primary")]
    NotPrimary,
    #[error("the status check reports neither running nor stopped")]
    Inconclusive,
    #[error("the service has been {state} for {seconds} s, which Systole did not request")]
    StuckInTransition { state: String, seconds: u64 },
    #[error("{status}")]
    Failed { status: String },
}

/// The reason why a service no longer works, with its description.
#[derive(Debug)]
pub enum ServiceOutage {
    Failed(String),
    /// An administrator or a package upgrade has stopped the service.
    Stopped(String),
}

/// Waits until a member fails, and returns its index and the reason. A standby monitors only warm
/// members. Never returns if nothing is monitored.
pub async fn group(runner: &Arc<GroupRunner>) -> (usize, ServiceOutage) {
    let mut members = JoinSet::new();
    for at in runner.monitored_members() {
        let runner = Arc::clone(runner);
        members.spawn(async move {
            match runner.agent(at) {
                Some(agent) => (at, member(&runner, at, agent).await),
                None => std::future::pending().await,
            }
        });
    }
    loop {
        match members.join_next().await {
            Some(Ok(failed)) => return failed,
            // If one task panics, keep monitoring the other members.
            Some(Err(_)) => {}
            None => std::future::pending().await,
        }
    }
}

async fn member(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> ServiceOutage {
    let on_state = |what| runner.report_state(at, agent, what);
    loop {
        let why = first_failure(runner, at, agent).await;
        let failed_at = Instant::now();
        let job = agent.await_outside_job(&on_state).await;
        if job.is_some() {
            runner.report_interruption(agent, InterruptionKind::Stop, failed_at.elapsed());
        }

        match job {
            Some(OutsideJob::Restarted) => {
                runner.log(
                    LogLevel::Info,
                    format!("{} was restarted outside Systole", agent.label),
                );
            }
            Some(OutsideJob::Stopped) => {
                // During maintenance no restart follows that would end the state "stopping".
                on_state(None);
                return ServiceOutage::Stopped(format!(
                    "{} was stopped outside Systole",
                    agent.label
                ));
            }
            None if packages::is_upgrading().await => {
                return ServiceOutage::Stopped(format!("{why}, during a package upgrade"));
            }
            None => return ServiceOutage::Failed(why),
        }
    }
}

async fn first_failure(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let warned = AtomicBool::new(false);
    let on_state = |what: Option<ServiceActivity>| {
        // A unit without a process is still monitored if it has a custom or a working HTTP check.
        let has_check = || agent.check().0.is_some() || runner.memory().passed_check.contains(&at);
        let what = what.filter(|what| *what != ServiceActivity::NotWatched || !has_check());
        if what == Some(ServiceActivity::NotWatched) && !warned.swap(true, Relaxed) {
            let why = "the unit has no process to monitor, so a failure would go unnoticed. Add a health check \
                 below its group in haresources, such as `#@ SERVICE: check=tcp://HOST:PORT`";
            runner.log(LogLevel::Warn, format!("{}: {why}", agent.label));
        }
        runner.report_state(at, agent, what);
    };
    let why = tokio::select! {
        why = agent.wait_for_exit(&on_state) => why,
        why = compose::watch(runner, at, agent) => why,
        why = poll_status(runner, at, agent) => why,
        why = poll_health_check(runner, at, agent) => why,
        never = route::restore(runner, at, agent) => match never {},
        never = record_first_response(runner, at, agent) => match never {},
    };
    format!("{}: {why}", agent.label)
}

/// Polls a started service to record the time of its first good response. Failures have no effect.
async fn record_first_response(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
) -> Infallible {
    let begun = Instant::now();
    let deadline = agent.check_timing().deadline;
    let mut pause = SOON;
    while begun.elapsed() < FIRST_RESPONSE_LIMIT {
        if let Some((check, _)) = runner.health_check(at, agent).await {
            // Spawning a process every few milliseconds would slow the starting service.
            if matches!(check, ServiceHealthCheck::Program { .. }) {
                pause = pause.max(FIRST);
            }
            if let Ok(Ok(())) = timeout(deadline, check.run(deadline, &runner.process_lock)).await {
                runner.record_passed(at, agent, &check);
                runner.reached(DecisionStage::answered(agent.label.clone()));
                break;
            }
        }
        sleep(pause).await;
        pause = (pause * 2).min(FIRST);
    }
    std::future::pending().await
}

/// Polls the agent's status until it fails. The group's lock prevents overlapping calls.
async fn poll_status(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let Some(period) = agent.interval().await else {
        return std::future::pending().await;
    };
    let mut pause = FIRST.min(period);
    let mut transition_start = None;
    // An ordinary script must report "running" once before its "stopped" counts as a failure. OCF
    // agents and replica scripts need not, because their status is always implemented.
    if !agent.status_is_exact()
        && agent.replica.is_none()
        && runner.status_evidence(at) != StatusEvidence::CurrentRun
    {
        if let Err(why) = wait_until_running(runner, at, agent, period, &mut transition_start).await
        {
            return why.to_string();
        }
        pause = period;
    }
    loop {
        match &agent.replica {
            Some(replica) => _ = timeout(pause, replica.verb_failed()).await,
            None => sleep(pause).await,
        }
        pause = period;
        let Some(why) = check_status(runner, at, agent, &mut transition_start).await else {
            runner.record_running(at);
            continue;
        };
        // Confirm the failure immediately, because it may be transient.
        if let Some(again) = check_status(runner, at, agent, &mut transition_start).await {
            return again.to_string();
        }
        runner.log(
            LogLevel::Warn,
            format!(
                "{}: {why}. A second check passed, so no action is needed unless this recurs",
                agent.label
            ),
        );
    }
}

/// Waits until a script reports running. Before that, "stopped" proves nothing, because its
/// `status` may be missing or lag. A script that has reported running after an earlier start must
/// do so within its start timeout.
async fn wait_until_running(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
    period: Duration,
    transition_start: &mut Option<Instant>,
) -> Result<(), StatusFault> {
    let begun = Instant::now();
    let mut unwatched = ReportOnce::default();
    let start_limit = agent.start_limit().await;
    let limit = (runner.status_evidence(at) != StatusEvidence::Never).then_some(start_limit);
    sleep(FIRST.min(period)).await;
    while let Some(why) = check_status(runner, at, agent, transition_start).await {
        runner.report_state(
            at,
            agent,
            Some(if limit.is_some() {
                ServiceActivity::Degraded(why.to_string())
            } else {
                ServiceActivity::NotWatched
            }),
        );
        if limit.is_none() && unwatched.begins() {
            runner.log(
                LogLevel::Warn,
                format!(
                    "{}: {why}. The service is not monitored until its status reports running. Check the `status` \
                     action of its script",
                    agent.label
                ),
            );
        }
        // Calling an unimplemented `status` may have side effects.
        if !agent.has_usable_status() {
            agent.disable_status();
            return std::future::pending().await;
        }
        if limit.is_some_and(|limit| begun.elapsed() >= limit)
            || agent.exited_after_start(&runner.process_lock).await
        {
            return Err(why);
        }
        sleep(period).await;
    }
    runner.record_running(at);
    Ok(())
}

/// Checks the status once. Returns `None` if the service runs, this node stalled, or a transition
/// is still within its timeout. `transition_start` tracks when that transition began.
async fn check_status(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
    transition_start: &mut Option<Instant>,
) -> Option<StatusFault> {
    let from = Instant::now();
    let limit = agent.status_limit().await;
    let state = agent.status(&runner.process_lock).await;
    // A partial state is tolerated for a while as starting or stopping. For an OCF agent it always
    // means a failure.
    if let AgentStatus::Partial(state) = &state
        && !agent.status_is_exact()
    {
        let since = transition_start.get_or_insert(from).elapsed();
        runner.report_state(
            at,
            agent,
            Some(ServiceActivity::InTransition(state.clone())),
        );
        let why = || StatusFault::StuckInTransition {
            state: state.clone(),
            seconds: since.as_secs(),
        };
        return (since >= limit).then(why);
    }
    *transition_start = None;
    match state {
        AgentStatus::Running => runner.report_state(at, agent, None),
        AgentStatus::Degraded(why) => {
            runner.report_state(at, agent, Some(ServiceActivity::Degraded(why)))
        }
        AgentStatus::Unknown(_) if from.elapsed() > limit + KILL_TIMEOUT + STALL_THRESHOLD => {}
        AgentStatus::Stopped if agent.replica.is_some() => {
            return Some(StatusFault::NotPrimary);
        }
        AgentStatus::Stopped => return Some(StatusFault::NotRunning),
        AgentStatus::Inconclusive => return Some(StatusFault::Inconclusive),
        AgentStatus::Unknown(why) | AgentStatus::Partial(why) | AgentStatus::Absent(why) => {
            return Some(StatusFault::Failed { status: why });
        }
    }
    None
}

/// Runs the configured health check, or the default one for a web server, until it fails. The
/// default check may not suit the service, so it counts only after it has passed once on this node.
async fn poll_health_check(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let CheckTiming {
        period,
        deadline,
        start_grace: settling,
    } = agent.check_timing();
    let begun = Instant::now();

    let mut unwatched = ReportOnce::default();
    let mut note = UncheckedNote {
        runner,
        agent,
        shown: None,
    };
    let mut has_passed = false;
    let mut excused = None;
    let mut pause = FIRST.min(period);
    let web_server = default_web_server(agent);

    loop {
        sleep(pause).await;
        pause = period;

        // A web server gets its check once it listens on a port that speaks HTTP.
        let Some((check, counts)) = runner.health_check(at, agent).await else {
            let Some(web_server) = web_server else {
                continue;
            };
            if let Some(why) = server::suspension(web_server, deadline).await {
                return why.to_string();
            }
            if begun.elapsed() >= settling {
                note.show(
                    &"it has no port that is known to speak HTTP and that this node can reach",
                );
            }
            continue;
        };

        let fault = check_once(runner, at, agent, &check).await;
        let Some(why) = fault else {
            runner.record_passed(at, agent, &check);
            note.clear();
            excused = None;
            if let Some(project) = agent.project() {
                project.check_passed();
            }
            has_passed = true;
            continue;
        };

        // A reload may have closed the port during the check.
        let current = runner.health_check(at, agent).await;
        if current.is_none_or(|(current, _)| current != check) {
            continue;
        }

        if !counts {
            if let Some(web_server) = web_server
                && let Some(why) = server::suspension(web_server, deadline).await
            {
                return why.to_string();
            }
            if begun.elapsed() >= settling {
                note.show(&why);
            }
            if unwatched.begins() {
                let text = format!(
                    "{}: {why}. HTTP monitoring starts after the first response. If the server listens elsewhere, \
                     set `check=` for it in haresources",
                    agent.label
                );
                runner.log(LogLevel::Warn, text);
            }
            continue;
        }

        // Give a started service its grace period before failing it.
        if !has_passed && begun.elapsed() < settling {
            pause = FIRST.min(period);
            continue;
        }

        if runner.excuse_check(at, agent, &why) {
            continue;
        }

        if let Some(project) = agent.project()
            && project.excuses_check(runner.may_act()).await
        {
            if excused.is_none() {
                let text = format!(
                    "{why}. Nothing is restarted while you work on the containers, or one is in its start period"
                );
                excused = Some(runner.under_way(at, agent, ServiceActivity::Degraded(text)));
            }
            continue;
        }

        if let Some(failure) = confirm_failure(runner, agent, &check, why).await {
            return failure;
        }
    }
}

/// Returns the agent's web server, unless a configured check replaces the default one.
fn default_web_server(agent: &ServiceAgent) -> Option<&web::WebServer> {
    agent.web.as_ref().filter(|_| agent.check().0.is_none())
}

async fn check_once(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
    check: &ServiceHealthCheck,
) -> Option<HealthCheckError> {
    let deadline = agent.check_timing().deadline;
    let (ServiceHealthCheck::Server { requests }, Some(web_server)) =
        (check, default_web_server(agent))
    else {
        return run_check(check, deadline, &runner.process_lock).await;
    };

    tokio::select! {
        fault = server::failure(web_server, check, requests, deadline) => fault,
        never = show_silence(runner, at, agent, check) => match never {},
    }
}

/// Repeats a failed check, and describes the failure if it persists.
async fn confirm_failure(
    runner: &GroupRunner,
    agent: &ServiceAgent,
    check: &ServiceHealthCheck,
    why: HealthCheckError,
) -> Option<String> {
    // The default check of a web server has retried already.
    if matches!(check, ServiceHealthCheck::Server { .. }) {
        return Some(why.to_string());
    }

    let deadline = agent.check_timing().deadline;
    if let Some(again) = run_check(check, deadline, &runner.process_lock).await {
        return Some(format!("{again} (2 checks in a row)"));
    }

    let text = format!(
        "{}: {why}. A second check passed, so no action is needed unless this recurs",
        agent.label
    );
    runner.log(LogLevel::Warn, text);
    None
}

/// The note in `status` that a web server gets no requests. Dropping this removes it.
struct UncheckedNote<'a> {
    runner: &'a GroupRunner,
    agent: &'a ServiceAgent,
    shown: Option<FindingKey>,
}

impl UncheckedNote<'_> {
    fn show(&mut self, why: &dyn std::fmt::Display) {
        let name = self.agent.public_name();
        let about = self.runner.service_key(FindingKind::WebCheck, self.agent);
        let text = format!(
            "{name} is not checked by a request: {why}. To name a health check, add this line below its group in \
             haresources: #@ {name}: check=URL"
        );
        if self.shown.replace(about.clone()).is_none() {
            let group = Some(self.runner.key.clone());
            self.runner.report(TaskReport::Found(Finding {
                group,
                remark: true,
                ..Finding::new(about, text)
            }));
        }
    }

    fn clear(&mut self) {
        if let Some(about) = self.shown.take() {
            self.runner.report(TaskReport::Resolved(about));
        }
    }
}

impl Drop for UncheckedNote<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Shows a web server as degraded while a check is slow. It may only be busy, so it is not
/// restarted.
async fn show_silence(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
    check: &ServiceHealthCheck,
) -> Infallible {
    let slow = server::SLOW.get();
    sleep(slow).await;
    let why = format!(
        "no answer from {check} for more than {} s; check the web server's load and log",
        slow.as_secs()
    );
    let has_answered = runner.memory().passed_check.contains(&at);
    let _shown = has_answered.then(|| runner.under_way(at, agent, ServiceActivity::Degraded(why)));
    std::future::pending().await
}

/// Runs a health check once. Returns `None` if it passed or this node stalled.
pub async fn run_check(
    check: &ServiceHealthCheck,
    deadline: Duration,
    process_lock: &ProcessLock,
) -> Option<HealthCheckError> {
    if matches!(check, ServiceHealthCheck::Program { .. }) {
        // A program has its own timeout, which starts once it has the group's lock.
        return check.run(deadline, process_lock).await.err();
    }
    let from = Instant::now();
    match timeout(deadline, check.run(deadline, process_lock)).await {
        Ok(answer) => answer.err(),
        Err(_) if from.elapsed() > deadline + STALL_THRESHOLD => None,
        Err(_) => Some(HealthCheckError::Timeout {
            target: check.to_string(),
            after: deadline,
        }),
    }
}
