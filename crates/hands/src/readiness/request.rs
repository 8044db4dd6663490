//! Shares how a group answers on its active node (its *profile*), and holds standbys and moves to
//! it (decision 50).
//!
//! See `systole_drivers::services::web` for the requests themselves.

mod exchange;
mod findings;
mod good_sites;
mod periodic;

pub use exchange::ProfileExchange;
pub use periodic::ProfileCheck;

use super::Readiness;
use super::fresh::TargetNotReady;
use crate::peer_messages::TextPart;
use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_drivers::probe::compare;
use systole_drivers::probe::compare::VerifyError;
use systole_drivers::probe::profile::{has_profile, learn_profile};
use systole_protocol::web::GroupProfile;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::{GroupId, NodeName};

impl Readiness {
    /// Returns the keys of the findings that the group's profiles can lead to.
    pub(super) fn profile_subjects(&self, runner: &GroupRunner) -> Vec<FindingKey> {
        if self.profiles.has_group(runner.id) {
            findings::subjects(runner)
        } else {
            Vec::new()
        }
    }

    /// Handles a part of a peer's profile.
    pub fn receive_profile(&self, from: &NodeName, part: TextPart) {
        let group = part.group;
        if let Some(profile) = self.profiles.receive(from, part) {
            self.forget_closed_ports(group, &profile);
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
        let Some(received) = self.profiles.received(runner.id) else {
            return Ok(());
        };
        let results = findings::of_warm_services(runner, &received).await;
        self.refusal(
            runner
                .standby()
                .record_confirmed(results, Some(&runner.key)),
        )
    }

    /// Waits until the group works here no worse than on the source of the move.
    pub async fn verify_requests(&self, runner: &GroupRunner) -> Result<(), VerifyError> {
        let Some(received) = self.profiles.received(runner.id) else {
            return Ok(());
        };
        let mut profile = GroupProfile::clone(&received.profile);
        for service in &mut profile.services {
            let Some(agent) = runner.agent(service.index) else {
                continue;
            };
            if self
                .found
                .borrow()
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

        self.forget_closed_ports(runner.id, &profile);
        self.profiles.set_own(runner.id, &profile);
        Some(profile)
    }

    fn forget_closed_ports(&self, group: GroupId, profile: &GroupProfile) {
        let closed: BTreeSet<_> = profile
            .services
            .iter()
            .flat_map(|service| &service.closed_ports)
            .copied()
            .collect();
        self.observer().set_closed_ports(group, &closed);
    }
}

pub(super) fn is_serving(runner: &GroupRunner) -> bool {
    runner.is_held() && runner.is_monitoring()
}
