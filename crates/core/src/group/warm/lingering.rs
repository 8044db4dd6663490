//! Lingering services: web servers and proxies that keep running after an interruption has cost
//! their group its addresses (decision 51).
//!
//! A running server may be unable to start again, and without its addresses it does no harm. The
//! group counts as released, so a peer may take it over, and this node needs a `SafeToTake` to get
//! the addresses back.

use crate::cluster::Cluster;
use crate::group::StopReason;
use crate::peer::Peer;
use systole_types::message::beat::ClaimState;
use systole_types::settings::rules::Rules;

/// The explanation of lingering services, for the log and `status`.
pub(crate) const LINGERING: &str =
    "the services keep running without their addresses until a peer runs the group";

impl Cluster {
    /// Decides whether the release that follows leaves the group's services running.
    pub(crate) fn decide_lingering(&mut self, index: usize, reason: &StopReason) {
        let group = &self.groups[index];
        let rules = self.settings.rules;
        // The settings describe the edited group, but a service that the edit has removed may still run.
        let may_run_more =
            rules.include(Rules::LateEvidence) && group.may_differ_from_its_settings();
        let is_harmless = rules.include(Rules::NoHarm) && group.settings.stateless && !may_run_more;
        let has_started = group.claim_state() == ClaimState::Running || group.lingers;

        self.groups[index].lingers = is_harmless
            && has_started
            && reason.is_interruption()
            && self.why_lingering_ends(index).is_none();
    }

    /// Stops lingering services once they are of no more use.
    pub(crate) fn reconcile_lingering(&mut self, index: usize) {
        let group = &self.groups[index];
        let may_stop = self.incarnation.hands.up && !self.maintenance.covers(group.settings.id);
        if !group.lingers || !group.is_free() || !may_stop {
            return;
        }
        let Some(why) = self.why_lingering_ends(index) else {
            return;
        };

        let group = &mut self.groups[index];
        group.lingers = false;
        let step = group.stop(&why, self.clock.now);
        self.apply_step(index, step);
    }

    pub(crate) fn why_lingering_ends(&self, index: usize) -> Option<String> {
        if self.incarnation.is_leaving() {
            return Some(StopReason::Leaving.sentence(None));
        }
        if self.overrides.is_stopped(self.groups[index].settings.id) {
            return Some(StopReason::Stopped.sentence(None));
        }
        if let Some(legacy) = self.legacy_peer() {
            return Some(format!(
                "{legacy} runs legacy Heartbeat, which does not report whether its start succeeded"
            ));
        }

        // A web server waits for the peer's start, which may fail for the same reason for which it would
        // fail here. Other services linger only on a hung disk, and must not overlap for longer than needed.
        let settings = &self.groups[index].settings;
        let is_urgent = !settings.stateless && self.settings.rules.include(Rules::LateEvidence);
        let runs = |peer: &&Peer| {
            peer.is_in_state(settings.id, ClaimState::Running)
                || is_urgent && peer.is_in_state(settings.id, ClaimState::Starting)
        };
        let active = self.peers.values().find(runs)?;
        Some(format!(
            "{} has taken over, so the services are no longer needed on this node",
            active.name
        ))
    }
}
