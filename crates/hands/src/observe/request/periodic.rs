//! Makes the periodic requests on the active node, and compares a standby with their answers.

use super::{findings, is_serving};
use crate::observe::Readiness;
use crate::runner::GroupRunner;
use crate::shared_observer::ROUND;
use std::time::Duration;
use systole_drivers::probe::profile::reload_count;
use systole_drivers::services::web::observation::observe_all;
use systole_observer::schedule::CheckId;
use systole_observer::schedule::requests::ProfileStep;
use tokio::time::sleep;

const SPOT_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

impl Readiness {
    /// Runs in each round, so that it notices a reload of a web server.
    pub(in crate::observe) async fn check_requests(&self, id: CheckId, runner: &GroupRunner) {
        if !is_serving(runner) {
            return self.compare_profile(id, runner).await;
        }

        let reload_count = reload_count(&runner.services()).await;
        let step = self.observer().plan_requests(id, reload_count);
        let is_outdated = match step {
            None => return,
            Some(ProfileStep::Learn) => true,
            Some(ProfileStep::SpotCheck(requests)) => {
                let answers = observe_all(requests, SPOT_CHECK_TIMEOUT).await;
                self.observer().record_spot_check(runner.id, &answers)
            }
        };
        if !is_outdated || self.learn_and_confirm(id, runner).await.is_some() {
            self.profiles.send(runner.id).await;
        }
    }

    /// Makes the requests, and reports their findings. Returns `None` if a job has interfered.
    async fn learn_and_confirm(&self, id: CheckId, runner: &GroupRunner) -> Option<()> {
        loop {
            let profile = self.learn_profile(runner, false).await?;
            let results = findings::of_active_node(runner, &profile);
            self.observer().record_confirmed(Some(runner.id), results);

            let good_sites = self.observer().good_sites(runner.id);
            let errors = findings::server_errors(runner, &profile, &good_sites);
            if !self.observer().record_server_errors(id, errors) {
                return Some(());
            }
            sleep(ROUND.get() / 2).await;
        }
    }

    async fn compare_profile(&self, id: CheckId, runner: &GroupRunner) {
        let Some(due) = self
            .observer()
            .plan_profile_comparison(id, runner.is_held())
        else {
            return;
        };
        if due.has_backends {
            let results = findings::of_backends(runner, &due.received);
            self.observer().record_checks(Some(runner.id), results);
        }
        if !due.is_new {
            return;
        }

        let mut results = findings::of_warm_services(runner, &due.received).await;
        results.extend(findings::compare_files(runner, &due.received).await);
        if !runner.is_held() {
            self.observer().record_checks(Some(runner.id), results);
        }
    }
}
