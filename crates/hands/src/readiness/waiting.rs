//! Reports a service that leaves its clients waiting. The kernel answers the probes for a hung process, but
//! the connections then stay in its queue. That shows for any protocol, and needs no request.

use super::scheduler::{CheckSummary, CheckTurn, PeriodicCheck};
use super::{ROUND, Readiness};
use crate::runner::GroupRunner;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::ports::ListeningSockets;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_protocol::{FindingKey, FindingKind};
use systole_sys::netlink::{WaitingConnection, waiting_connections};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// A busy server also has a queue, but no connection stays in it for this many checks and this long.
const THRESHOLDS: Thresholds = Thresholds { fall: 3, rise: 1 };
const GRACE: Duration = Duration::from_secs(3);
/// The pause on a node that does not run the group. A move begins the check afresh.
const STANDBY_PAUSE: Duration = Duration::from_secs(3600);

/// The connections of a group that were waiting at the last check.
#[derive(Debug, Default)]
pub struct WaitingCheck {
    began: Option<Instant>,
    waiting: BTreeMap<WaitingConnection, Evidence>,
    error: Option<io::Error>,
}

/// Returns the key of the finding.
pub fn subject(runner: &GroupRunner) -> FindingKey {
    FindingKind::ServiceProbe.of(format!("the ports of {}", runner.key))
}

/// Returns whether a hang of one of the group's services would otherwise be noticed late, or never.
pub fn applies_to(runner: &GroupRunner) -> bool {
    runner.agents().any(|(_, agent)| is_covered(agent))
}

/// The default check of a web server takes its time, because its failure causes a restart.
fn is_covered(agent: &ServiceAgent) -> bool {
    let has_own_check = agent.replica.is_some() || agent.check().0.is_some();
    !has_own_check && (agent.web.is_none() || agent.takes_requests())
}

impl PeriodicCheck for WaitingCheck {
    const RUNNING_MAX: usize = 8;

    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let (readiness, runner) = (&turn.readiness, &*turn.subject.runner);
        if turn.subject.active.as_ref() != Some(&readiness.me) {
            report(runner, CheckOutcome::Passed);
            return STANDBY_PAUSE;
        }

        let listed = list(ports_of(readiness, runner)).await;
        if let Some(lasting) = self.record(listed, Instant::now()) {
            report(runner, judge(readiness, runner, &lasting).await);
        }
        if self.waiting.is_empty() {
            // Skip one round.
            return ROUND.get() * 3 / 2;
        }
        Duration::ZERO
    }

    fn summary(&self) -> CheckSummary {
        let what =
            "that the services accept their connections, which needs the kernel module tcp_diag";
        CheckSummary {
            unverified: self.error.as_ref().map(|error| format!("{what}: {error}")),
            checked_at: None,
        }
    }
}

impl WaitingCheck {
    /// Returns the connections that have waited too long, or `None` if the kernel could not list them.
    fn record(
        &mut self,
        listed: io::Result<BTreeSet<WaitingConnection>>,
        now: Instant,
    ) -> Option<Vec<WaitingConnection>> {
        let waiting = match listed {
            Ok(waiting) => waiting,
            Err(error) => {
                self.error = Some(error);
                return None;
            }
        };
        self.error = None;
        self.waiting.retain(|known, _| waiting.contains(known));

        let elapsed = now.duration_since(*self.began.get_or_insert(now));
        let mut lasting = Vec::new();
        for connection in waiting {
            let evidence = self.waiting.entry(connection).or_default();
            let health = evidence.record_with_grace(Err(()), THRESHOLDS, GRACE, elapsed);
            if health == SafeguardHealth::Failed {
                lasting.push(connection);
            }
        }
        Some(lasting)
    }
}

async fn list(ports: BTreeSet<u16>) -> io::Result<BTreeSet<WaitingConnection>> {
    if ports.is_empty() {
        return Ok(BTreeSet::new());
    }
    spawn_blocking(move || waiting_connections(&ports)).await?
}

/// Names the first service that one of these connections waits for.
async fn judge(
    readiness: &Readiness,
    runner: &GroupRunner,
    lasting: &[WaitingConnection],
) -> CheckOutcome {
    if lasting.is_empty() {
        return CheckOutcome::Passed;
    }

    let sockets = ListeningSockets::of_group(&runner.services()).await;
    for (_, agent) in runner.agents().filter(|(_, agent)| is_covered(agent)) {
        let (listeners, _) = sockets.of_service(&agent.resource);
        let own: BTreeSet<u16> = listeners.iter().map(SocketAddr::port).collect();
        let Some(connection) = lasting.iter().find(|it| own.contains(&it.local.port())) else {
            continue;
        };
        let errors = runner.service_key(FindingKind::ServerError, agent);
        let advice = match agent.web {
            Some(_) if readiness.found.borrow().accepts(errors) => continue,
            Some(_) => "Check its load and its log",
            None => "To have it restarted then, give it a `check=`",
        };
        return CheckOutcome::Warning(format!(
            "clients may not reach {}: {} leaves connections to {} waiting, so it hangs or is overloaded. {advice}",
            runner.label,
            agent.public_name(),
            connection.local
        ));
    }
    CheckOutcome::Passed
}

fn report(runner: &GroupRunner, outcome: CheckOutcome) {
    let about = subject(runner);
    let results = vec![CheckResult { about, outcome }];
    runner
        .standby()
        .record_confirmed(results, Some(&runner.key));
}

fn ports_of(readiness: &Readiness, runner: &GroupRunner) -> BTreeSet<u16> {
    let mut ports = BTreeSet::new();
    for address in readiness.observer().addresses_of(runner.id) {
        ports.extend(
            address
                .targets()
                .into_iter()
                .filter_map(|target| target.port()),
        );
    }
    ports
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_port(port: u16) -> WaitingConnection {
        WaitingConnection {
            local: ([192, 0, 2, 1], 80).into(),
            remote: ([192, 0, 2, 9], port).into(),
        }
    }

    #[test]
    fn queue_that_moves_is_no_hang() {
        let mut check = WaitingCheck::default();
        let began = Instant::now();
        for (second, ports, expected) in [
            (0, [1, 2], None),
            (2, [2, 3], None),
            (4, [3, 4], None),
            (6, [3, 4], Some(3)),
        ] {
            let now = began + Duration::from_secs(second);
            let lasting = check.record(Ok(ports.map(from_port).into()), now);
            assert_eq!(lasting, Some(Vec::from_iter(expected.map(from_port))));
        }
    }

    #[test]
    fn queue_that_cannot_be_listed_is_not_verified() {
        let mut check = WaitingCheck::default();
        let error = io::ErrorKind::NotFound.into();
        assert_eq!(check.record(Err(error), Instant::now()), None);
        assert!(
            check
                .summary()
                .unverified
                .is_some_and(|it| it.contains("tcp_diag"))
        );

        check.record(Ok(BTreeSet::new()), Instant::now());
        assert_eq!(check.summary().unverified, None);
    }
}
