//! Runs the health check of a service periodically, and carries out what the supervisor decides.

use super::log_transient;
use crate::runner::GroupRunner;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::time::Duration;
use systole_drivers::probe::health_check::{HealthCheckError, ServiceHealthCheck, run_check};
use systole_drivers::probe::server;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::activity::{ActivityGuard, ServiceActivity};
use systole_drivers::services::agent::{AgentStatus, ServiceAgent};
use systole_drivers::services::web;
use systole_drivers::task::Stopwatch;
use systole_host::machine::listening;
use systole_observer::unanswered::MonitorReport;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_protocol::{Finding, FindingKey, FindingKind};
use systole_supervisor::groups::{CheckExcuse, CheckReport, CheckResponse};
use systole_supervisor::monitoring::{CheckMonitor, FailedCheck, SHORT_PAUSE};
use tokio::time::{Instant, sleep, timeout};

/// The initial backoff, and then the time limit, for polling a started service until its first
/// response.
const SOON: Duration = Duration::from_millis(1);
const FIRST_RESPONSE_LIMIT: Duration = Duration::from_secs(60);

/// Runs the configured health check, or the default one for a web server, until the service fails.
pub(super) async fn poll(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let timing = agent.check_timing();
    let clock = Stopwatch::start();
    let mut poller = CheckPoller {
        runner,
        at,
        agent,
        clock,
        monitor: CheckMonitor::new(clock.now(), timing.period, timing.start_grace),
        note: UncheckedNote {
            runner,
            agent,
            shown: None,
        },
        excused: None,
        is_still_failing: false,
    };

    loop {
        if !std::mem::take(&mut poller.is_still_failing) {
            runner.report_monitoring(MonitorReport::Answered { member: at });
        }
        sleep(poller.monitor.take_pause()).await;
        agent.await_warm_up().await;

        if let Some(failure) = poller.check().await {
            return failure;
        }
    }
}

struct FailedAttempt {
    why: HealthCheckError,
    is_repetition: bool,
    /// See [`CheckReport::context_switches`].
    context_switches: Option<(Option<u64>, Option<u64>)>,
}

/// The periodic check of one service. Its methods return the reason if the service has failed.
struct CheckPoller<'a> {
    runner: &'a GroupRunner,
    at: usize,
    agent: &'a ServiceAgent,
    clock: Stopwatch,
    monitor: CheckMonitor,
    note: UncheckedNote<'a>,
    /// Shows the service as degraded while its failing check is excused.
    excused: Option<(CheckExcuse, ActivityGuard<'a>)>,
    /// The last check has failed, and was excused.
    is_still_failing: bool,
}

impl CheckPoller<'_> {
    async fn check(&mut self) -> Option<String> {
        let (runner, at, agent) = (self.runner, self.at, self.agent);

        // A web server gets its check once it listens on a port that speaks HTTP.
        let Some((check, is_trusted)) = runner.health_check(at, agent).await else {
            default_web_server(agent)?;
            let why = "it has no port that is known to speak HTTP and that this node can reach";
            return self.check_without_request(why).await;
        };

        let began = Instant::now();
        let Some(why) = check_once(runner, at, agent, &check).await else {
            self.record_pass(&check);
            return None;
        };

        // A reload may have closed the port during the check.
        let (current, _) = runner.health_check(at, agent).await?;
        if current != check {
            return None;
        }

        if self.monitor.has_passed() {
            runner.report_unanswered(at, began.elapsed());
        }

        let mut attempt = FailedAttempt {
            why,
            is_repetition: false,
            context_switches: None,
        };
        loop {
            let explanation = agent.excuse_for_check(runner.may_act()).await;
            let has_retried =
                attempt.is_repetition || matches!(check, ServiceHealthCheck::Server { .. });
            let why = &attempt.why;
            let report = CheckReport {
                check: FailedCheck {
                    is_trusted,
                    has_retried,
                    uptime: agent.uptime().await,
                },
                why: &format!("{}: {why}", agent.public_name()),
                is_user_at_work: explanation.is_some(),
                context_switches: attempt.context_switches,
                is_running: attempt.is_repetition
                    && runner.has_reason_against_restart(at)
                    && self.is_running(why).await,
            };

            match runner.check_failed(at, &mut self.monitor, report, self.clock.now()) {
                CheckResponse::Unsuitable { is_first } => {
                    let failure = self.check_without_request(&why.to_string()).await;
                    if failure.is_none() && is_first {
                        self.log_unsuitable(why);
                    }
                    return failure;
                }
                CheckResponse::Wait => return None,
                CheckResponse::Excused(excuse) => {
                    self.show_excused(why, excuse, explanation);
                    return None;
                }
                CheckResponse::Repeat => attempt = self.repeat(&check, why).await?,
                CheckResponse::Failed if attempt.is_repetition => {
                    return Some(format!("{why} (2 checks in a row)"));
                }
                CheckResponse::Failed => return Some(why.to_string()),
            }
        }
    }

    /// Returns whether the service runs, although its check has failed.
    async fn is_running(&self, why: &HealthCheckError) -> bool {
        match why {
            HealthCheckError::WrongStatus { .. }
            | HealthCheckError::ServerError { .. }
            | HealthCheckError::TextMissing { .. } => true,
            // A unit may stay active after the container that it has started is gone.
            HealthCheckError::NoProcess { .. } => false,
            HealthCheckError::Io { error, .. } if error.kind() == ErrorKind::ConnectionRefused => {
                false
            }
            _ => {
                let lock = self.runner.process_lock(self.agent);
                self.agent.has_usable_status()
                    && self.agent.status(&lock).await == AgentStatus::Running
            }
        }
    }

    fn record_pass(&mut self, check: &ServiceHealthCheck) {
        self.runner.record_passed(self.at, self.agent, check);
        self.note.clear();
        self.excused = None;
        self.agent.check_passed();
        self.monitor.passed(self.clock.now());
    }

    /// Looks whether the processes of a web server are frozen, and notes `why` no request works.
    async fn check_without_request(&mut self, why: &str) -> Option<String> {
        let deadline = self.agent.check_timing().deadline;
        if let Some(web_server) = default_web_server(self.agent)
            && let Some(frozen) = server::suspension(web_server, deadline).await
        {
            return Some(frozen.to_string());
        }

        if self.monitor.is_grace_over(self.clock.now()) {
            self.note.show(&why);
        }
        None
    }

    fn log_unsuitable(&self, why: &HealthCheckError) {
        let text = format!(
            "{}: {why}. HTTP monitoring starts after the first response. If the server listens elsewhere, \
             set `check=` for it in haresources",
            self.agent.label
        );
        self.runner.log(LogLevel::Warn, text);
    }

    /// `explanation` is what the service's kind says of a user's work.
    fn show_excused(
        &mut self,
        why: &HealthCheckError,
        excuse: CheckExcuse,
        explanation: Option<&str>,
    ) {
        self.is_still_failing = true;
        self.excused.take_if(|(shown, _)| *shown != excuse);
        if self.excused.is_some() {
            return;
        }

        let sentence = match excuse {
            CheckExcuse::Restarted => "It has not passed since its restart",
            CheckExcuse::UserAtWork => explanation.unwrap_or_default(),
            CheckExcuse::Busy => "It may only be busy, so it is not restarted yet",
            CheckExcuse::OtherMemberIsDown => {
                "It is not restarted while another service of its group is down"
            }
            CheckExcuse::RestartDidNotHelp => {
                "It has not passed since its restart, so it is not restarted again"
            }
        };
        let state = ServiceActivity::Degraded(format!("{why}. {sentence}"));
        self.excused = Some((excuse, self.runner.under_way(self.at, self.agent, state)));
    }

    /// Runs a check again that has failed with `why`. Returns `None` if it passes.
    async fn repeat(
        &self,
        check: &ServiceHealthCheck,
        why: &HealthCheckError,
    ) -> Option<FailedAttempt> {
        let timing = self.agent.check_timing();
        let listener = match (check, why) {
            (ServiceHealthCheck::Page { url, .. }, HealthCheckError::Timeout { .. })
                if !timing.is_deadline_strict =>
            {
                listening::address_on_port(url.port)
            }
            _ => None,
        };
        let before = listener.and_then(listening::context_switches);

        let Some(again) = run_check(
            check,
            timing.deadline,
            &self.runner.process_lock(self.agent),
        )
        .await
        else {
            log_transient(self.runner, self.agent, why);
            return None;
        };

        let listener = listener.filter(|_| matches!(again, HealthCheckError::Timeout { .. }));
        Some(FailedAttempt {
            why: again,
            is_repetition: true,
            context_switches: listener.map(|at| (before, listening::context_switches(at))),
        })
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
        return run_check(check, deadline, &runner.process_lock(agent)).await;
    };

    tokio::select! {
        fault = server::failure(web_server, check, requests, deadline) => fault,
        never = show_silence(runner, at, agent, check) => match never {},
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
    let (began, slow) = (Instant::now(), server::SLOW.get());
    sleep(slow).await;
    let why = format!(
        "no answer from {check} for more than {} s; check the web server's load and log",
        slow.as_secs()
    );
    let has_answered = runner.history.lock().passed_check.contains(&at);
    if has_answered {
        runner.report_unanswered(at, began.elapsed());
    }
    let _shown = has_answered.then(|| runner.under_way(at, agent, ServiceActivity::Degraded(why)));
    std::future::pending().await
}

/// Polls a started service to record the time of its first good response. Failures have no effect.
pub(super) async fn record_first_response(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
) -> Infallible {
    let begun = Instant::now();
    let deadline = agent.check_timing().deadline;
    let mut pause = SOON;
    while begun.elapsed() < FIRST_RESPONSE_LIMIT {
        let alone = match &agent.web {
            Some(server) => Some(server.warm_up.begin().await),
            None => None,
        };
        if let Some((check, _)) = runner.health_check(at, agent).await {
            // Spawning a process every few milliseconds would slow the starting service.
            if matches!(check, ServiceHealthCheck::Program { .. }) {
                pause = pause.max(SHORT_PAUSE);
            }
            if let Ok(Ok(())) =
                timeout(deadline, check.run(deadline, &runner.process_lock(agent))).await
            {
                runner.record_passed(at, agent, &check);
                runner.reached(DecisionStage::answered(agent.label.clone()));
                break;
            }
        }
        drop(alone);

        sleep(pause).await;
        pause = (pause * 2).min(SHORT_PAUSE);
    }
    std::future::pending().await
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
            let finding = Finding {
                group,
                remark: true,
                ..Finding::new(about.clone(), text)
            };
            self.runner
                .report(TaskReport::finding(about, Some(finding)));
        }
    }

    fn clear(&mut self) {
        if let Some(about) = self.shown.take() {
            self.runner.report(TaskReport::finding(about, None));
        }
    }
}

impl Drop for UncheckedNote<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}
