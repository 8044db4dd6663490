//! Repeats the active node's requests on a warm standby or on the target of a move, and finds
//! answers that are worse.

use super::health_check::{HealthCheckError, run_check};
use super::server;
use crate::probe::profile::with_agents;
use crate::services::agent::ServiceAgent;
use crate::services::group::GroupServices;
use crate::services::ports::{LISTENS_WITHIN, ListeningSockets, RefusalCause};
use crate::services::web::config::ServerKind;
use crate::services::web::observation::observe;
use std::time::Duration;
use systole_protocol::web::{
    Answer, CertificateFault, ClientRequest, GroupProfile, Observation, ServiceProfile,
};
use systole_supervisor::monitoring::has_stalled;
use systole_types::NodeName;
use systole_types::switchover::VERIFY_TIMEOUT;
use tokio::time::{Instant, sleep, timeout};

/// The time for which a started service may give wrong answers before the move is undone.
const WRONG_ANSWERS: Duration = Duration::from_secs(3);
/// The most that one attempt counts towards that time, so that a stalled machine gets further
/// attempts.
const ATTEMPT_MAX: Duration = Duration::from_millis(1500);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The time that a proxy may need to notice that its backend has started. This exceeds nginx's
/// `fail_timeout`.
const BACKEND_RECOVERY: Duration = Duration::from_secs(12);
/// The verification ends this long before the core would give up on it.
pub const REPORT_MARGIN: Duration = Duration::from_secs(10);
const TOO_MANY_REQUESTS: u16 = 429;

/// The way in which a response is worse than on the other node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Regression {
    #[error("{0}")]
    Answer(Answer),
    #[error("has a certificate that {0}")]
    Certificate(CertificateFault),
    #[error("has a certificate for other names")]
    WrongNames,
    #[error("has a self-signed certificate")]
    SelfSigned,
}

/// A service that works worse on this node than on `node`.
#[derive(Debug, thiserror::Error)]
pub enum Mismatch {
    #[error("{request} {regression}, although it {} on {node}", expectation(*.regression, *.expected))]
    Response {
        request: ClientRequest,
        regression: Regression,
        expected: Answer,
        node: NodeName,
    },
    #[error("{request} refuses connections, although it answered on {node}: {cause}")]
    Refused {
        request: ClientRequest,
        cause: RefusalCause,
        node: NodeName,
    },
    #[error("{error}, although this health check passed on {node}")]
    Check {
        error: Box<HealthCheckError>,
        node: NodeName,
    },
}

/// The reason for undoing a move.
#[derive(Debug, thiserror::Error)]
#[error("{service}: {mismatch}")]
pub struct VerifyError {
    pub service: String,
    pub mismatch: Box<Mismatch>,
}

fn expectation(regression: Regression, expected: Answer) -> String {
    match (regression, expected) {
        (Regression::Answer(_), Answer::Status(code)) => format!("answered {code}"),
        (Regression::Answer(_), _) => "answered".to_owned(),
        _ => "had a valid one".to_owned(),
    }
}

/// Returns how this result is worse than `before`. Nothing that was already broken counts.
pub(super) fn regression(seen: &Observation, before: &Observation) -> Option<Regression> {
    if let (Some(now), Some(before)) = (
        seen.certificate,
        before.certificate.filter(|it| it.fault.is_none()),
    ) {
        if let Some(fault) = now.fault {
            return Some(Regression::Certificate(fault));
        }
        // Each node may have a placeholder certificate of its own, which no client accepts
        // anyway.
        let was_trusted = before.covers_host && !before.is_self_signed;
        if was_trusted && !now.covers_host {
            return Some(Regression::WrongNames);
        }
        if was_trusted && now.is_self_signed {
            return Some(Regression::SelfSigned);
        }
    }

    let is_worse = match (before.answer, seen.answer) {
        // The repeated requests may have hit a rate limit themselves.
        (Answer::Refused | Answer::Unsent, _)
        | (_, Answer::Unsent | Answer::Status(TOO_MANY_REQUESTS)) => false,
        (Answer::Status(..400), Answer::Status(now)) => now >= 400,
        (Answer::Status(400..500), Answer::Status(now)) => now >= 500,
        (Answer::Status(..500), _) => true,
        (before, Answer::Refused) => before != Answer::Silent,
        (_, Answer::HandshakeFailed) => before.certificate.is_some(),
        _ => false,
    };
    is_worse.then_some(Regression::Answer(seen.answer))
}

/// Repeats the request on this node.
async fn repeat(seen: &Observation) -> Option<Regression> {
    // If the page did not work, only the connection and the certificate matter, so do not wait
    // long for it.
    let limit = if matches!(seen.answer, Answer::Status(..500)) {
        server::SLOW.get()
    } else {
        ATTEMPT_MAX
    };
    let begun = Instant::now();
    let mut result = observe(seen.request.clone(), limit).await;
    if result.answer == Answer::Silent && has_stalled(begun.elapsed(), limit) {
        result = observe(seen.request.clone(), limit).await;
    }
    regression(&result, seen)
}

fn mismatch(seen: &Observation, regression: Regression, node: &NodeName) -> Mismatch {
    Mismatch::Response {
        request: seen.request.clone(),
        regression,
        expected: seen.answer,
        node: node.clone(),
    }
}

/// Sends a warm service on a standby the requests that it has answered on the node `active`.
pub async fn check_warm(
    group: &GroupServices<'_>,
    service: &ServiceProfile,
    active: &NodeName,
) -> Option<Mismatch> {
    // Pages may depend on a service of the group that runs only on the active node.
    let has_backends = group.agents().all(|(_, agent)| agent.is_warm());
    for expected in &service.loopback_answers {
        if !expected.request.at.ip().is_loopback() {
            continue;
        }
        let mut expected = expected.clone();
        if !has_backends {
            expected.answer = Answer::NotHttp;
        }
        let mut regression = repeat(&expected).await;
        if let Some(Regression::Answer(Answer::Status(_))) = regression {
            // A load balancer may have chosen a backend that fails for the active node too.
            regression = repeat(&expected).await;
        }
        if let Some(regression) = regression {
            return Some(mismatch(&expected, regression, active));
        }
    }
    None
}

/// Waits until the group, which has just started here, works no worse than on `source`.
///
/// # Errors
/// Fails if a service keeps giving a worse answer after it has had its time to start.
pub async fn verify(
    group: &GroupServices<'_>,
    profile: &GroupProfile,
    source: &NodeName,
) -> Result<(), VerifyError> {
    let verification = Verification {
        group,
        profile,
        source,
        begun: Instant::now(),
    };
    // A service that is still within a long `start=` by then is left to its health check.
    timeout(VERIFY_TIMEOUT - REPORT_MARGIN, verification.run())
        .await
        .unwrap_or(Ok(()))
}

struct Verification<'a> {
    group: &'a GroupServices<'a>,
    profile: &'a GroupProfile,
    source: &'a NodeName,
    begun: Instant,
}

impl Verification<'_> {
    async fn run(&self) -> Result<(), VerifyError> {
        for (_, agent) in self.group.agents() {
            agent.await_warm_up().await;
        }

        let mut allowance = if self.has_backend_checks() {
            BACKEND_RECOVERY
        } else {
            WRONG_ANSWERS
        };
        loop {
            let attempt = Instant::now();
            let Some((agent, mismatch)) = self.attempt().await else {
                return Ok(());
            };
            let sockets = ListeningSockets::of_group(self.group).await;
            let is_silent = matches!(
                mismatch,
                Mismatch::Response {
                    regression: Regression::Answer(Answer::Silent),
                    ..
                }
            );

            if self.is_backend_starting(agent, &sockets) {
                allowance = BACKEND_RECOVERY;
            } else if !self.is_within_start_time(agent, &mismatch, &sockets) {
                allowance =
                    allowance.saturating_sub((attempt.elapsed() + RETRY_PAUSE).min(ATTEMPT_MAX));
                if allowance.is_zero() || is_silent {
                    let mismatch = Box::new(self.with_cause(mismatch, &sockets));
                    return Err(VerifyError {
                        service: agent.public_name().to_owned(),
                        mismatch,
                    });
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the first service that works worse. Backends come first, because they explain a
    /// proxy's answers.
    async fn attempt(&self) -> Option<(&ServiceAgent, Mismatch)> {
        let addresses = &self.group.addresses;
        let mut services = with_agents(self.profile, self.group);
        services.sort_by_key(|(_, agent)| agent.web.is_some());
        for (service, agent) in services {
            for expected in &service.answers {
                // Any other address belongs to the source itself.
                let ip = expected.request.at.ip();
                if (ip.is_loopback() || addresses.contains(&ip))
                    && let Some(regression) = repeat(expected).await
                {
                    return Some((agent, mismatch(expected, regression, self.source)));
                }
            }

            if service.passes_check
                && let Some(check) = self.group.configured_check(agent)
                && let Some(error) = run_check(
                    &check,
                    agent.check_timing().deadline,
                    &self.group.process_lock(agent),
                )
                .await
            {
                return Some((
                    agent,
                    Mismatch::Check {
                        error: Box::new(error),
                        node: self.source.clone(),
                    },
                ));
            }
        }
        None
    }

    /// Returns whether HAProxy was running before another service started, and so may have marked
    /// it as down.
    fn has_backend_checks(&self) -> bool {
        let mut proxies = self.group.agents().filter(|(_, agent)| {
            ServerKind::named(agent.public_name()) == Some(ServerKind::Haproxy)
        });
        proxies.any(|(position, proxy)| {
            self.group
                .agents()
                .any(|(index, other)| !other.is_warm() && (proxy.is_warm() || index > position))
        })
    }

    /// Returns whether another service has yet to open ports that it had on the source, and still
    /// has time to.
    fn is_backend_starting(&self, failing: &ServiceAgent, sockets: &ListeningSockets) -> bool {
        with_agents(self.profile, self.group)
            .into_iter()
            .any(|(service, agent)| {
                let was_started = !agent.is_warm()
                    && agent.replica.is_none()
                    && agent.resource != failing.resource;
                was_started
                    && sockets.port_count(&agent.resource) < service.port_count
                    && self.may_open_ports(agent)
            })
    }

    fn may_open_ports(&self, agent: &ServiceAgent) -> bool {
        self.begun.elapsed() < agent.configured_start_limit().unwrap_or(LISTENS_WITHIN)
    }

    fn is_within_start_time(
        &self,
        failing: &ServiceAgent,
        mismatch: &Mismatch,
        sockets: &ListeningSockets,
    ) -> bool {
        let elapsed = self.begun.elapsed();
        match mismatch {
            Mismatch::Check { .. } if failing.web.is_none() => {
                elapsed < failing.check_timing().start_grace
            }
            Mismatch::Response {
                regression: Regression::Answer(Answer::Refused),
                ..
            } => sockets.port_count(&failing.resource) == 0 && self.may_open_ports(failing),
            Mismatch::Check { .. }
            | Mismatch::Response {
                regression: Regression::Answer(_),
                ..
            } => {
                // A database is ready when its start returns, so its `start=` does not excuse a
                // wrong page.
                let services = self
                    .group
                    .agents()
                    .filter(|(_, agent)| agent.replica.is_none());
                services
                    .filter_map(|(_, agent)| agent.own_start_limit())
                    .any(|limit| elapsed < limit)
            }
            Mismatch::Response { .. } | Mismatch::Refused { .. } => false,
        }
    }

    fn with_cause(&self, mismatch: Mismatch, sockets: &ListeningSockets) -> Mismatch {
        match mismatch {
            Mismatch::Response {
                request,
                regression: Regression::Answer(Answer::Refused),
                node,
                ..
            } => Mismatch::Refused {
                cause: sockets.refusal_cause(self.group, request.at),
                request,
                node,
            },
            other => other,
        }
    }
}
