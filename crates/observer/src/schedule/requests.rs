//! Decides when the active node learns and repeats a profile, and when a standby is compared with it.

use crate::Observer;
use crate::state::findings::CheckResult;
use crate::state::group::ReceivedProfile;
use crate::state::schedule::{CheckId, CheckState};
use systole_protocol::web::ClientRequest;
use systole_types::readiness::SafeguardHealth;

/// The rounds between two sets of requests. A warm standby is compared with each set, so its group
/// gets them more often.
const COLD_ROUNDS: u64 = 30;
const WARM_ROUNDS: u64 = 8;
/// The rounds between two transmissions of a profile, each after a spot check.
const REPEAT_ROUNDS: u64 = 4;

/// What the active node does before it sends its profile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProfileStep {
    Learn,
    /// It learns the profile only if one of these requests gets a server error. The health check cannot tell,
    /// because it may see only the redirect from port 80.
    SpotCheck(Vec<ClientRequest>),
}

/// What a standby compares with the active node's profile.
#[derive(Debug, Clone)]
pub struct ProfileComparison {
    pub received: ReceivedProfile,
    pub has_backends: bool,
    /// Answers and files are compared once with each profile. A backend that fails for both nodes then never
    /// makes two failures in a row.
    pub is_new: bool,
}

impl Observer {
    /// Plans a round on the active node. `reload_count` changes when a web server is reloaded. Returns `None` if
    /// nothing is due.
    pub fn plan_requests(&mut self, id: CheckId, reload_count: u64) -> Option<ProfileStep> {
        let CheckState::Requests(state) = self.schedule.state(id)? else {
            return None;
        };
        if std::mem::replace(&mut state.reload_count, reload_count) != reload_count {
            state.learn_at = 0;
        }
        let is_outdated = state.learn_at <= self.round;
        if !is_outdated && self.round < state.send_at && state.sent_to == self.facts.listeners {
            return None;
        }

        state.sent_to.clone_from(&self.facts.listeners);
        state.send_at = self.round + REPEAT_ROUNDS;

        let evidence = &mut self.groups.get_mut(&id.group)?.state.profile;
        if !evidence.client_requests.is_empty() {
            evidence.unanswered_since.get_or_insert(self.now);
        }
        if is_outdated {
            return Some(ProfileStep::Learn);
        }
        Some(ProfileStep::SpotCheck(evidence.spot_checks.clone()))
    }

    /// Records the server errors in a new profile. Returns whether to confirm them at once, because clients have
    /// just lost a site. One that has not worked since its start may only need more time.
    pub fn record_server_errors(&mut self, id: CheckId, results: Vec<CheckResult>) -> bool {
        let is_warm = self
            .groups
            .get(&id.group)
            .is_some_and(|it| it.traits.is_warm);
        let health = self.record_checks(Some(id.group), results);
        let Some(CheckState::Requests(state)) = self.schedule.state(id) else {
            return false;
        };

        let rounds = match health {
            SafeguardHealth::Healthy if is_warm => WARM_ROUNDS,
            SafeguardHealth::Healthy => COLD_ROUNDS,
            // Confirm a server error soon, and show its repair.
            SafeguardHealth::Unknown | SafeguardHealth::Failed => REPEAT_ROUNDS,
        };
        state.learn_at = self.round + rounds;
        let was_healthy =
            std::mem::replace(&mut state.was_healthy, health == SafeguardHealth::Healthy);
        was_healthy && health == SafeguardHealth::Unknown
    }

    /// Plans a round on a node that does not serve the group.
    pub fn plan_profile_comparison(
        &mut self,
        id: CheckId,
        is_held: bool,
    ) -> Option<ProfileComparison> {
        let received = self.received_profile(id.group);
        let CheckState::Requests(state) = self.schedule.state(id)? else {
            return None;
        };
        state.learn_at = 0;
        state.was_healthy = false;

        let received = received.filter(|_| !is_held)?;
        let has_backends = state.backends_at <= self.round;
        if has_backends {
            state.backends_at = self.round + REPEAT_ROUNDS;
        }
        let is_new = state.compared.replace(received.number) != Some(received.number);
        Some(ProfileComparison {
            received,
            has_backends,
            is_new,
        })
    }
}
