//! Shares how a group answers on its active node (its *profile*), and holds standbys and moves to
//! it (decision 50).
//!
//! See `systole_drivers::services::web` for the requests themselves.

mod exchange;
mod findings;

mod periodic;

pub use exchange::ProfileExchange;

use super::Readiness;
use super::fresh::TargetNotReady;
use crate::runner::GroupRunner;
use std::sync::Arc;
use systole_drivers::probe::compare;
use systole_drivers::probe::compare::VerifyError;
use systole_drivers::probe::profile::{has_profile, learn_profile};
use systole_protocol::web::GroupProfile;
use systole_protocol::{FindingKey, FindingKind};

impl Readiness {
    /// Returns the keys of the findings that the group's profiles can lead to.
    pub(super) fn profile_subjects(&self, runner: &GroupRunner) -> Vec<FindingKey> {
        if has_profile(&runner.services()) {
            findings::subjects(runner)
        } else {
            Vec::new()
        }
    }

    /// Makes the requests afresh on the source of a move, and sends the profile to the peers.
    pub async fn share_profile_afresh(&self, runner: &GroupRunner) {
        if has_profile(&runner.services()) {
            self.learn_profile(runner, true).await;
            self.profiles.send_until_received(runner.id).await;
        }
    }

    /// Sends the source's requests to the warm services on the target of a move.
    pub async fn check_warm_afresh(&self, runner: &GroupRunner) -> Result<(), TargetNotReady> {
        let Some(received) = self.observer().received_profile(runner.id) else {
            return Ok(());
        };
        let results = findings::of_warm_services(runner, &received).await;
        self.refusal_by(runner, results)
    }

    /// Waits until the group works here no worse than on the source of the move.
    pub async fn verify_requests(&self, runner: &GroupRunner) -> Result<(), VerifyError> {
        let Some(received) = self.observer().received_profile(runner.id) else {
            return Ok(());
        };
        let mut profile = GroupProfile::clone(&received.profile);
        for service in &mut profile.services {
            let Some(agent) = runner.agent(service.index) else {
                continue;
            };
            if self
                .observer()
                .accepts(runner.service_key(FindingKind::Certificate, agent))
            {
                service
                    .answers
                    .iter_mut()
                    .for_each(|answer| answer.certificate = None);
            }
        }
        compare::verify(&runner.services(), &profile, &received.from).await
    }

    /// Learns the profile of a group that runs here. Returns `None` if a job has interfered.
    async fn learn_profile(&self, runner: &GroupRunner, afresh: bool) -> Option<Arc<GroupProfile>> {
        let profile = Arc::new(learn_profile(&runner.services(), afresh).await);
        // The answers of a stopping service must not become the standard for its successor.
        if !afresh && !is_serving(runner) {
            return None;
        }

        self.observer().record_profile(runner.id, &profile);
        self.profiles.set_own(runner.id, &profile);
        Some(profile)
    }
}

pub(super) fn is_serving(runner: &GroupRunner) -> bool {
    runner.is_held() && runner.is_monitoring()
}
