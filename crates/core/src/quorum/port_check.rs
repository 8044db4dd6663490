//! Finds out whether this node still reaches the clients' network after its peer has gone silent
//! there (decision 51).
//!
//! A primary waits for the result before it asks for the write grant, which would make the
//! standby's replica stale. See yielding.rs for what a node does that is cut off.

use super::QuorumState;
use super::yielding::YieldState;
use crate::cluster::RuleContext;
use crate::group::ManagedGroup;
use crate::node::{ALL_PROBED_AFTER, service_links};
use crate::peer::{Peer, PeerPresence};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::network::ExternalHost;
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;
use systole_types::vote::QuorumRule;

/// The time left to a late heartbeat, and to the probes of a failover, which need the same ARP
/// budget.
pub(super) const HOST_CHECK_FIRST: Duration = Duration::from_millis(500);
/// The time after which the router has been probed despite the ARP rate limit. Until then it counts
/// as answering.
pub(super) const ROUTER_PROBED_AFTER: Duration = Duration::from_millis(1200);
/// The time after which every neighbour has been probed at least twice.
const CUT_OFF_AFTER: Duration = Duration::from_millis(3500);

/// The check that runs from the first missing heartbeat on a service network until the next one
/// arrives there.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct PortCheck {
    pub(super) since: Moment,
    /// The time at which a primary asks for the write grant without a result, so that commits
    /// resume within deadtime. It waits longer only while it expects an offer.
    grant_at: Moment,
    /// The send time of the latest request that the witness has answered.
    #[serde(default)]
    answered: Option<Moment>,
    /// The witness's longest response time during this check.
    #[serde(default)]
    pub(super) round_trip: Duration,
    /// This node held a group when the check began.
    pub(super) was_active: bool,
    probing_since: Option<Moment>,
    pub(super) state: PortState,
    pub(super) yielding: YieldState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PortState {
    Unknown,
    /// A neighbour has missed a probe, and none is known to have answered one.
    Suspect,
    CutOff,
    /// A neighbour has answered.
    Works,
    /// No neighbour is known, so there is nothing to find out.
    NoNeighbours,
}

impl PortCheck {
    fn is_open(&self) -> bool {
        !matches!(self.state, PortState::Works | PortState::NoNeighbours)
    }

    fn measure_witness(&mut self, answered: Option<Moment>, now: Moment) {
        if let Some(sent_at) = answered
            && answered != self.answered
        {
            self.answered = answered;
            self.round_trip = self.round_trip.max(now.since(sent_at));
        }
    }

    /// The time after which the host's state is the result of a probe. The active node trusts the
    /// router's first result, because commits wait for it, and a mistake only keeps the groups
    /// where they are.
    fn probed_after(&self, host: &ExternalHost) -> Duration {
        match (host.router, self.was_active) {
            (true, true) => Duration::ZERO,
            (true, false) => ROUTER_PROBED_AFTER,
            (false, _) => ALL_PROBED_AFTER,
        }
    }

    fn evaluate(&self, cx: RuleContext<'_>, peer: &Peer) -> PortState {
        if peer.host_check_was_answered() {
            return PortState::Works;
        }
        if peer.host_probe.lacks_neighbour {
            return PortState::NoNeighbours;
        }
        let (Some(since), Some(hosts)) = (self.probing_since, cx.network.probed_neighbours())
        else {
            return PortState::Unknown;
        };
        if hosts.is_empty() {
            return PortState::NoNeighbours;
        }

        let has_carrier = service_links(cx).any(|link| cx.network.works(link));
        let mut answering = hosts.iter().filter(|host| has_carrier && host.answers);
        if answering.any(|host| cx.clock.due(since + self.probed_after(host))) {
            PortState::Works
        } else if cx.clock.due(since + CUT_OFF_AFTER) {
            PortState::CutOff
        } else if !has_carrier || hosts.iter().any(|host| !host.answers) {
            PortState::Suspect
        } else {
            PortState::Unknown
        }
    }
}

impl QuorumState {
    pub(crate) fn reconcile_port_check(&mut self, cx: RuleContext<'_>) {
        let Some(peer) = cx.partner().filter(|peer| self.could_yield_to(cx, peer)) else {
            self.port_check = None;
            return;
        };
        self.port_check
            .take_if(|check| has_contact_since(cx, peer, check.since));

        // A lost replica begins one check only: it may stay lost although heartbeats arrive.
        let lacks_replica = cx
            .groups
            .iter()
            .any(|group| group.depends_on_replica() && group.misses_replica());
        let has_lost_replica = lacks_replica && !self.lacks_replica;
        self.lacks_replica = lacks_replica;
        if self.port_check.is_none() {
            self.port_check = self.begin_port_check(cx, peer, has_lost_replica);
        }

        let is_requested = self.is_takeover_requested(cx);
        let Some(check) = self.port_check.as_mut().filter(|check| check.is_open()) else {
            return;
        };
        check.measure_witness(self.witness.answered, cx.clock.now);

        // A standby probes only on request, so that nothing competes with the ARP probes of a
        // failover.
        let commits_wait =
            cx.groups.iter().any(ManagedGroup::depends_on_replica) && !peer.holds_any(|_| true);
        let skips_delay = commits_wait || check.probing_since.is_some();
        let is_wanted = is_requested
            || (check.was_active && (skips_delay || cx.clock.due(check.since + HOST_CHECK_FIRST)));

        let probes = is_wanted && cx.incarnation.hands.up && !cx.clock.stalls.draining;
        check.probing_since = probes.then_some(check.probing_since.unwrap_or(cx.clock.now));
        check.state = check.evaluate(cx, peer);
    }

    fn could_yield_to(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        let is_supported = cx.settings.rules.include(Rules::NoHarm)
            && cx.settings.outside
            && peer.reports_readiness();
        let stays = peer.presence != PeerPresence::Left && !peer.is_leaving();
        // A peer whose heartbeats are rejected is not cut off from this node, and would not take over.
        let is_rejected = cx.settings.rules.include(Rules::OneWayLoss)
            && peer.is_rejected(cx.deadtime(), cx.clock.now);
        is_supported
            && stays
            && !is_rejected
            && self.rule(cx.settings) == QuorumRule::Majority
            && !self.overridden
    }

    fn begin_port_check(
        &self,
        cx: RuleContext<'_>,
        peer: &Peer,
        has_lost_replica: bool,
    ) -> Option<PortCheck> {
        let late = cx.settings.timing.suspicion_timeout();
        let silences =
            service_links(cx).filter_map(|link| Some(peer.links.states.get(link)?.silence));
        let late_at = silences.map(|silence| silence.reaches(late)).min()?;

        let failed_at = match peer.first_sign(cx, self) {
            Some(sign) if !has_contact_since(cx, peer, sign) => sign,
            _ if cx.clock.due(late_at) => late_at - late,
            _ if has_lost_replica => cx.clock.now,
            _ => return None,
        };
        Some(PortCheck {
            since: cx.clock.now,
            // The rest of deadtime is for noticing the failure, and for getting the grant.
            grant_at: failed_at + (cx.deadtime() * 4 / 5).saturating_sub(HOST_CHECK_FIRST),
            answered: self.witness.answered,
            round_trip: Duration::ZERO,
            was_active: cx.groups.iter().any(|group| group.hold().is_some()),
            probing_since: None,
            state: PortState::Unknown,
            yielding: YieldState::default(),
        })
    }

    pub(crate) fn probes_neighbours(&self) -> bool {
        self.port_check
            .is_some_and(|check| check.is_open() && check.probing_since.is_some())
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.port_check
            .is_some_and(|check| check.state == PortState::CutOff)
    }

    /// Whether a primary must not ask for the write grant yet, because the group may have to move
    /// to the peer.
    pub(crate) fn delays_grant(&self, cx: RuleContext<'_>, group: &ManagedGroup) -> bool {
        let (Some(check), Some(peer)) = (self.port_check, cx.partner()) else {
            return false;
        };
        if !check.was_active || !check.is_open() {
            return false;
        }

        // With a second link, the nodes compare their neighbours directly.
        let is_moving =
            cx.network.is_local_node_cut_off(peer, group) && peer.would_take(group.settings.id);
        is_moving || self.has_offer(cx) || !cx.clock.due(check.grant_at) || self.expects_offer(cx)
    }
}

/// Whether the peer's heartbeats have arrived on every service network after `since`.
fn has_contact_since(cx: RuleContext<'_>, peer: &Peer, since: Moment) -> bool {
    service_links(cx).all(|link| {
        peer.links
            .states
            .get(link)
            .is_some_and(|state| state.last > Some(since))
    })
}
