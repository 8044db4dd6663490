//! Adopts or stops a leftover: a group that the previous daemon left running, with its service
//! addresses.
//!
//! The group is kept if no peer can have taken it over. It is stopped if that is still unknown when
//! the addresses expire (decision 17).

use crate::cluster::{Cluster, RuleContext};
use crate::group::placement;
use crate::group::reconcile::highest_epoch;
use crate::group::safety::{self, SafeToTake, StartBlocker};
use crate::peer::{PeerPresence, PeerProtocol};
use systole_types::message::beat::{Claim, ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;

/// What to do with a group that the previous daemon left running.
enum LeftoverAction {
    Keep(SafeToTake),
    /// A peer's heartbeat or a probe result is still missing.
    Wait,
    GiveUp(String),
}

impl Cluster {
    /// Adopts or stops a group that the previous daemon left running. Returns true if the group's
    /// state changed.
    pub(super) fn reconcile_leftover(&mut self, index: usize) -> bool {
        if self.groups[index].leftover().is_none()
            || self.clock.stalls.draining
            || !self.incarnation.hands.up
        {
            return false;
        }
        let now = self.clock.now;
        let step = match leftover_action(self, index) {
            LeftoverAction::Wait => return false,
            LeftoverAction::Keep(proof) => {
                let due = placement::failback_due(&self.groups[index], self);
                let highest = highest_epoch(self.context(), self.groups[index].settings.id);
                let in_maintenance = self.maintenance.covers(self.groups[index].settings.id);
                self.groups[index].keep(proof, highest, due, in_maintenance, now)
            }
            LeftoverAction::GiveUp(why) => self.groups[index].stop(&why, now),
        };
        self.apply_step(index, step);
        true
    }

    /// Returns whether this daemon only awaits its peers' first confirmation. Any other wait may be long, and
    /// the address of a failed group would keep a peer from taking over meanwhile.
    pub(super) fn expects_adoption(&self) -> bool {
        self.settings.rules.include(Rules::LateEvidence)
            && self.clock.now.since(self.incarnation.started) < self.deadtime()
            && self.peers.values().all(|peer| peer.is_alive())
    }

    /// Returns whether a group found running at startup needs ARP probes, because a peer has not
    /// reported on it.
    pub(super) fn leftover_needs_arp_probe(&self, index: usize) -> bool {
        let left = self
            .groups
            .get(index)
            .is_some_and(|g| g.claim_state() == ClaimState::Stopping && g.leftover().is_some());
        left && self.peers.values().any(|p| {
            p.presence == PeerPresence::NeverSeen || p.lacks_group(self.groups[index].settings.id)
        })
    }
}

fn leftover_action(cluster: &Cluster, index: usize) -> LeftoverAction {
    let group = &cluster.groups[index];
    let Some(leftover) = group.leftover() else {
        return LeftoverAction::Wait;
    };
    let id = group.settings.id;
    let active_peer = cluster
        .peers
        .values()
        .find(|p| p.claim(id).is_some_and(|claim| claim.state.runs()));
    let twin = cluster.peers.values().find(|p| {
        p.claim(id)
            .is_some_and(|claim| reports_leftover(cluster, claim))
            && p.incarnation.proof.given
            && !p.incarnation.lags
            && placement::has_priority(&group.settings, cluster, p)
    });
    if let Some(twin) = twin {
        return LeftoverAction::GiveUp(format!(
            "the group's resources were left over from before the daemon started, and it also runs on {}",
            twin.name
        ));
    }
    if cluster.maintenance.covers(id) && active_peer.is_none() {
        // No peer takes over during maintenance, so the group can wait instead of being stopped.
        let proof = safety::examine_leftover(cluster, index, has_waited(cluster.context()));
        return match proof {
            Ok(proof) if !cluster.clock.due(leftover.until) => LeftoverAction::Keep(proof),
            _ => LeftoverAction::Wait,
        };
    }
    let left = |why: &str| {
        LeftoverAction::GiveUp(format!(
            "the group's resources were left over from before the daemon started, and {why}"
        ))
    };
    match cluster.fitness(index) {
        Fitness::Fit if group.settings.rank(&cluster.settings.me).is_some() => {}
        Fitness::Fit => {
            return left("`#@ nodes=` in haresources does not allow the group on this node");
        }
        Fitness::NoCarrier => return left("the interface of its service address has no carrier"),
        Fitness::Failed | Fitness::Unable => return left("this node cannot run it now"),
    }
    // The legacy protocol cannot express the adoption of a running group.
    if let Some(legacy) = cluster
        .peers
        .values()
        .find(|p| p.incarnation.protocol == PeerProtocol::Heartbeat)
    {
        return left(&format!(
            "{} runs legacy Heartbeat, from which the group must be requested again",
            legacy.name
        ));
    }
    if let Some(active_peer) = active_peer {
        return left(&format!("{} has taken it over", active_peer.name));
    }
    match safety::examine_leftover(cluster, index, has_waited(cluster.context())) {
        Ok(proof) if !cluster.clock.due(leftover.until) => LeftoverAction::Keep(proof),
        Ok(_) => left("its service address has expired while no daemon renewed it"),
        Err(blocker) if cluster.clock.due(leftover.until) => left(&why_unknown(&blocker)),
        Err(_) if cluster.quorum.has_started_cut_off(cluster.context(), group) => {
            left("this node has no quorum, so its peer may take over")
        }
        Err(_) => LeftoverAction::Wait,
    }
}

/// Returns whether a peer has found the group running at startup too, as after a split brain. A peer
/// that has yet to inspect the group is `Unable`, and one that merely stops it has learned an epoch.
fn reports_leftover(cluster: &Cluster, claim: &Claim) -> bool {
    let has_just_started = claim.epoch == 0 || !cluster.settings.rules.include(Rules::LateEvidence);
    claim.state == ClaimState::Stopping && claim.fitness == Fitness::Fit && has_just_started
}

/// Returns whether every live peer has had time to send a heartbeat since this daemon started.
fn has_waited(cx: RuleContext<'_>) -> bool {
    cx.clock
        .due(cx.incarnation.started + cx.max_heartbeat_gap())
}

fn why_unknown(blocker: &StartBlocker) -> String {
    let of = |node: &NodeName| format!("{node} did not confirm in time that it has not taken over");
    match blocker {
        StartBlocker::NoHeartbeatYet { node } => {
            format!("{node} is unreachable and may have taken over")
        }
        StartBlocker::NotConfirmed { by }
        | StartBlocker::WantedBy { by }
        | StartBlocker::Held { by } => of(by),
        other => other.to_string(),
    }
}
