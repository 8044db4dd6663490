//! Decides when the active node learns and repeats a profile, and when a standby is compared with
//! it.

use super::{findings, is_serving};
use crate::readiness::scheduler::{CheckTurn, PeriodicCheck};
use crate::readiness::{ROUND, Readiness};
use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use std::time::Duration;
use systole_drivers::probe::profile::reload_count;
use systole_drivers::services::web::observation::observe;
use systole_protocol::web::Observation;
use systole_types::NodeName;
use systole_types::readiness::SafeguardHealth;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The rounds between two sets of requests. A warm standby is compared with each set, so its group
/// gets them more often.
const COLD_ROUNDS: u64 = 30;
const WARM_ROUNDS: u64 = 8;
/// The rounds between two transmissions of a profile, each after a spot check.
const REPEAT_ROUNDS: u64 = 4;
const SPOT_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The requests to the web servers of one group, and the comparison of their answers.
#[derive(Debug, Default)]
pub struct ProfileCheck {
    /// The rounds in which the next requests and the next transmission are due.
    learn_at: u64,
    send_at: u64,
    generation: u64,
    /// Whether the last requests, in this run of the group, found no server error.
    was_healthy: bool,
    /// The peers that were listening at the last transmission.
    sent_to: BTreeSet<NodeName>,
    /// The round in which this standby next looks for the backends.
    backends_at: u64,
    /// The number of the peer's profile with which this standby was last compared.
    compared: Option<u64>,
}

impl PeriodicCheck for ProfileCheck {
    const RUNNING_MAX: usize = 8;

    /// Runs in each round, so that it notices a reload of a web server.
    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let runner = &*turn.subject.runner;
        if is_serving(runner) {
            self.learn_and_share(&turn.readiness, runner, turn.round.number)
                .await;
            return Duration::ZERO;
        }

        self.learn_at = 0;
        self.was_healthy = false;
        if !runner.is_held() {
            self.compare(&turn.readiness, runner, turn.round.number)
                .await;
        }
        Duration::ZERO
    }
}

impl ProfileCheck {
    async fn learn_and_share(&mut self, readiness: &Readiness, runner: &GroupRunner, round: u64) {
        let listeners = readiness.profiles.listeners();
        if self.sent_to != listeners {
            self.sent_to = listeners;
            self.send_at = 0;
        }

        let generation = reload_count(&runner.services()).await;
        let is_outdated = self.learn_at <= round
            || self.generation != generation
            || self.send_at <= round && has_new_server_error(readiness, runner).await;
        if is_outdated {
            let Some(rounds) = self.learn_and_confirm(readiness, runner).await else {
                return;
            };
            self.learn_at = round + rounds;
            self.send_at = 0;
            self.generation = generation;
        }

        if self.send_at <= round {
            self.send_at = round + REPEAT_ROUNDS;
            readiness.profiles.send(runner.id).await;
        }
    }

    /// Returns the rounds until the next requests, or `None` if a job has interfered.
    async fn learn_and_confirm(
        &mut self,
        readiness: &Readiness,
        runner: &GroupRunner,
    ) -> Option<u64> {
        let was_healthy = std::mem::take(&mut self.was_healthy);
        let mut health = learn(readiness, runner).await?;
        // Clients have just lost a site. One that has not worked since its start may only need more time.
        if was_healthy && health == SafeguardHealth::Unknown {
            sleep(ROUND.get() / 2).await;
            health = learn(readiness, runner).await?;
        }

        self.was_healthy = health == SafeguardHealth::Healthy;
        Some(match health {
            SafeguardHealth::Healthy if runner.is_warm() => WARM_ROUNDS,
            SafeguardHealth::Healthy => COLD_ROUNDS,
            // Confirm a server error soon, and show its repair.
            SafeguardHealth::Unknown | SafeguardHealth::Failed => REPEAT_ROUNDS,
        })
    }

    /// Compares once with each profile. A backend that fails for both nodes then never makes two
    /// failures in a row.
    async fn compare(&mut self, readiness: &Readiness, runner: &GroupRunner, round: u64) {
        let Some(received) = readiness.profiles.received(runner.id) else {
            return;
        };
        if self.backends_at <= round {
            self.backends_at = round + REPEAT_ROUNDS;
            runner
                .standby()
                .record_all(findings::of_backends(runner, &received), Some(&runner.key));
        }
        if self.compared.replace(received.number) == Some(received.number) {
            return;
        }

        let mut results = findings::of_warm_services(runner, &received).await;
        results.extend(findings::compare_files(runner, &received).await);
        if !runner.is_held() {
            runner.standby().record_all(results, Some(&runner.key));
        }
    }
}

/// Makes the requests, and reports their findings. Returns `None` if a job has interfered.
async fn learn(readiness: &Readiness, runner: &GroupRunner) -> Option<SafeguardHealth> {
    let profile = readiness.learn_profile(runner, false).await?;
    let standby = runner.standby();
    standby.record_confirmed(
        findings::of_active_node(runner, &profile),
        Some(&runner.key),
    );

    let good_sites = readiness.profiles.good_sites(runner.id);
    let errors = findings::server_errors(runner, &profile, &good_sites);
    Some(standby.record_all(errors, Some(&runner.key)))
}

/// The health check cannot tell, because it may see only the redirect from port 80.
async fn has_new_server_error(readiness: &Readiness, runner: &GroupRunner) -> bool {
    let mut running = JoinSet::new();
    for request in readiness.profiles.spot_checks(runner.id) {
        running.spawn(observe(request, SPOT_CHECK_TIMEOUT));
    }
    let answers = running.join_all().await;
    answers.iter().any(Observation::is_server_error)
}
