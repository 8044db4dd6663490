//! Decides whether it is safe for this node to start a group.
//!
//! Every takeover needs a `SafeToTake`, and only this module can create one. See placement.rs for
//! where a group should run.

mod blocker;
mod evidence;
mod proof;

pub(crate) use blocker::StartBlocker;

use crate::cluster::{Cluster, RuleContext};
use crate::group::reachability::OutsideHostKind;
use crate::group::{ManagedGroup, placement};
use crate::peer::{self, Peer, PeerPresence, PeerProtocol};
use crate::{legacy, quorum, replica};
use std::time::Duration;
use systole_types::api::input::RejectReason;
use systole_types::api::network::{ArpProbeMode, ArpProbeProgress, ArpProbeResult};
use systole_types::message::beat::{Claim, ClaimState, Fitness};
use systole_types::names::{GroupId, LinkName, NodeName, Sequence};
use systole_types::settings::rules::Rules;
use systole_types::status::TimeoutReason;
use systole_types::time::Moment;
use systole_types::vote::QuorumRule;

/// Proof that a group may be started. It can only be created in this module, is not `Clone`, and is
/// consumed by the start.
#[derive(Debug)]
pub(crate) struct SafeToTake {
    group: GroupId,
    evidence: StartEvidence,
    /// The witness or node whose vote confirms that the silent peer is down.
    confirmed_by: Option<String>,
}

/// The evidence that a start is safe. Later variants are more informative; the greatest over all
/// peers is reported.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StartEvidence {
    /// Every peer has acknowledged this node's request to start the group, and none of them runs
    /// it.
    Free,
    /// A peer has released all its groups and announced its shutdown.
    Left { node: NodeName },
    /// The active node stopped the group and released it to this node.
    Released {
        by: NodeName,
        because: ReleaseReason,
    },
    /// A peer is not heard yet, but the address left by our previous daemon never expired and no
    /// other host has it.
    NeverGone { unheard: NodeName },
    /// A peer reports that it runs no group and reaches no other voter, so a vote replaces its
    /// consent.
    Isolated { node: NodeName },
    /// The peer is silent on all links, and this node is not the isolated one.
    TwoNodeRule { silent: NodeName, arp: ArpEvidence },
    /// A direct cable to the peer has lost its signal, and the peer answers no probe.
    PowerCut { dead: NodeName, cable: LinkName },
    /// The peer's heartbeats are rejected, and no host answers for the service addresses.
    Rejected { node: NodeName, why: RejectReason },
    /// The peer's heartbeats are rejected and no probe shows the addresses to be free, but an
    /// operator has ordered the takeover.
    Forced { node: NodeName, why: RejectReason },
}

/// The result of the ARP probes for the addresses of a silent peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ArpEvidence {
    /// No probe was sent, or the result is inconclusive.
    Nothing,
    /// A host answers, but the configuration says to take over anyway.
    Ignored,
    /// No host answers for the addresses.
    Silent,
}

/// The reason why a peer released a group, inferred from its last heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReleaseReason {
    Planned,
    Leaving,
    NoCarrier,
    Failed,
    FewerPings,
    CutOff,
    CheckFailed,
    NotLeader,
}

impl ReleaseReason {
    fn is_planned(self) -> bool {
        matches!(
            self,
            ReleaseReason::Planned | ReleaseReason::Leaving | ReleaseReason::FewerPings
        )
    }
}

/// The inputs of the safety check for one group.
struct SafetyCheck<'a> {
    cluster: &'a Cluster,
    group: &'a ManagedGroup,
    arp: ArpProbeProgress<'a>,
    /// The result of the negotiation for this group, if the peer is a live legacy Heartbeat.
    legacy_consent: Option<Result<StartEvidence, StartBlocker>>,
    /// The sequence number of our first heartbeat with the group's current state. Every peer must
    /// acknowledge it.
    announced_in: Option<Sequence>,
}

impl<'a> SafetyCheck<'a> {
    fn of(cluster: &'a Cluster, index: usize, announced_in: Option<Sequence>) -> SafetyCheck<'a> {
        let arp = cluster.arp_result(index);
        let agreed = legacy::check_legacy_consent(cluster, index);
        SafetyCheck {
            cluster,
            group: &cluster.groups[index],
            arp,
            legacy_consent: agreed,
            announced_in,
        }
    }
}

/// Checks whether this node may start a group that it wants. The start must be safe with respect to
/// every peer.
///
/// # Errors
/// Returns the first obstacle found. Peers are checked in the order of their names.
pub(crate) fn examine(cluster: &Cluster, index: usize) -> Result<SafeToTake, StartBlocker> {
    let safe = examine_nodes(cluster, index)?;
    // Check fencing and the permission to write alone last, so neither is requested for a start
    // that is blocked anyway.
    match (&safe.evidence, cluster.groups[index].replica.is_some()) {
        (_, true) => replica::check_write_grant(cluster, index)?,
        (
            StartEvidence::TwoNodeRule { silent, .. }
            | StartEvidence::PowerCut { dead: silent, .. },
            _,
        ) => peer::is_fenced(cluster, silent)?,
        (StartEvidence::Rejected { node, .. }, _) => peer::is_fenced(cluster, node)?,
        // An order to take over does not say that the peer is off. Only `takeover --now` does.
        (StartEvidence::Forced { node, .. }, _)
            if cluster.settings.rules.include(Rules::LateEvidence) =>
        {
            peer::is_fenced(cluster, node)?
        }
        _ => {}
    }
    Ok(safe)
}

fn examine_nodes(cluster: &Cluster, index: usize) -> Result<SafeToTake, StartBlocker> {
    let check = SafetyCheck::of(cluster, index, cluster.groups[index].want_sequence());
    if let Some(evidence) = check.released_past_a_silent_node() {
        return check.leased(evidence, None);
    }
    let mut evidence = StartEvidence::Free;
    for peer in cluster
        .peers
        .values()
        .filter(|peer| !cluster.quorum.is_newcomer(cluster.context(), peer))
    {
        evidence = evidence.max(check.examine(peer)?);
    }
    check.conclude(evidence)
}

/// Checks whether this node may keep a group that the previous daemon left running.
///
/// Each reachable peer must have acknowledged our claim, and must not run the group. An unreachable
/// peer cannot have taken over while our address was up, provided that it sends ARP probes first.
/// `waited` means that every live peer has had time to send a heartbeat.
///
/// # Errors
/// Returns the first obstacle found. Peers are checked in the order of their names.
pub(crate) fn examine_leftover(
    cluster: &Cluster,
    index: usize,
    waited: bool,
) -> Result<SafeToTake, StartBlocker> {
    let check = SafetyCheck::of(
        cluster,
        index,
        cluster.groups[index]
            .leftover()
            .and_then(|leftover| leftover.announced_in),
    );
    let id = check.group.settings.id;
    let mut evidence = StartEvidence::Free;
    for peer in cluster
        .peers
        .values()
        .filter(|peer| !cluster.quorum.is_newcomer(cluster.context(), peer))
    {
        let unheard = || peer.name.clone();
        let found = match (peer.presence, check.arp) {
            (PeerPresence::NeverSeen, _) if !waited || peer.is_blocked(id) => {
                return Err(StartBlocker::NoHeartbeatYet { node: unheard() });
            }
            (PeerPresence::NeverSeen, ArpProbeProgress::Finished(ArpProbeResult::Silent)) => {
                StartEvidence::NeverGone { unheard: unheard() }
            }
            (
                PeerPresence::NeverSeen,
                ArpProbeProgress::Finished(ArpProbeResult::Answered {
                    address,
                    by,
                    serves,
                }),
            ) => {
                let address = address.clone();
                let by = by.clone();
                let serves = *serves;
                return Err(StartBlocker::AddressAlive {
                    silent: unheard(),
                    unread: None,
                    address,
                    by,
                    serves,
                });
            }
            (PeerPresence::NeverSeen, _) => {
                return Err(StartBlocker::NoHeartbeatYet { node: unheard() });
            }
            _ => match check.examine(peer)? {
                // The peer's release belongs to an earlier start, so do not report it as the
                // reason.
                StartEvidence::Released { .. } => StartEvidence::Free,
                found => found,
            },
        };
        evidence = evidence.max(found);
    }
    check.conclude(evidence)
}

impl SafetyCheck<'_> {
    /// Adds the requirements of a quorum, if one is in force: a vote against each missing peer, and
    /// a lease.
    fn conclude(&self, evidence: StartEvidence) -> Result<SafeToTake, StartBlocker> {
        let cluster = self.cluster;
        let mut confirmed_by = None;
        for peer in cluster
            .peers
            .values()
            .filter(|peer| cluster.quorum.gone_since(cluster.context(), peer).is_some())
        {
            confirmed_by = cluster.quorum.vote_on(cluster.context(), peer)?;
        }
        self.leased(evidence, confirmed_by)
    }

    fn leased(
        &self,
        evidence: StartEvidence,
        confirmed_by: Option<String>,
    ) -> Result<SafeToTake, StartBlocker> {
        let safe = SafeToTake {
            group: self.group.settings.id,
            evidence,
            confirmed_by,
        };
        if self.cluster.quorum.may_start(self.cluster.context()) {
            Ok(safe)
        } else {
            Err(StartBlocker::AwaitingVote)
        }
    }

    /// Allows a switchover between two of three nodes while the third is dead. That is safe because
    /// the third would need a vote from one of the two to start the group.
    fn released_past_a_silent_node(&self) -> Option<StartEvidence> {
        let cluster = self.cluster;
        let mut peers = self.cluster.peers.values();
        let silent = peers
            .clone()
            .find(|peer| matches!(peer.presence, PeerPresence::Dead(_)))?;
        let releaser = peers.find(|peer| peer.is_alive())?;
        if cluster.rule() != QuorumRule::Majority {
            return None;
        }
        let evidence = self.examine(releaser).ok()?;
        let StartEvidence::Released { because, .. } = evidence else {
            return None;
        };
        if self.may_still_have_addresses(silent, because) && !self.group.is_ordered_here() {
            return None;
        }

        let is_safe = quorum::misses_too(cluster.context(), releaser, silent)
            && !silent.is_blocked(self.group.settings.id);
        is_safe.then_some(evidence)
    }

    /// Returns whether the dead peer may still have the addresses of a released group. The releasing
    /// node may be cut off from that peer, so a group that has failed there waits for new probes.
    fn may_still_have_addresses(&self, dead: &Peer, because: ReleaseReason) -> bool {
        if !self.cluster.settings.rules.include(Rules::LateEvidence) {
            return false;
        }

        match self.arp_evidence(dead) {
            Ok(_) => false,
            Err(StartBlocker::AddressAlive { .. }) => true,
            Err(_) => because == ReleaseReason::Failed,
        }
    }

    fn examine(&self, peer: &Peer) -> Result<StartEvidence, StartBlocker> {
        let cluster = self.cluster;
        let name = || peer.name.clone();
        // A failed stop blocks the group even after that peer goes silent, as its resources may
        // still run. Only an operator can override that.
        if peer.is_blocked(self.group.settings.id)
            && (peer.is_alive() || !self.group.is_ordered_here())
            && !self.outlasts_failed_stop(peer)
        {
            return Err(StartBlocker::Blocked {
                on: name(),
                alive: peer.is_alive(),
            });
        }

        match peer.presence {
            PeerPresence::NeverSeen => Err(StartBlocker::NoHeartbeatYet { node: name() }),
            PeerPresence::Alive { .. } => {
                match cluster.quorum.isolated_since(cluster.context(), peer) {
                    Some(_) => self.check_isolated_peer(peer),
                    None => self.check_live_peer(peer),
                }
            }
            PeerPresence::Left | PeerPresence::Dead(_) => self.check_absent_peer(peer),
        }
    }

    /// Checks that no host answers for the addresses. A peer that hears nobody acknowledges nothing, so
    /// its report of holding no group may be a replay.
    fn check_isolated_peer(&self, peer: &Peer) -> Result<StartEvidence, StartBlocker> {
        if self.cluster.probes_for_isolated_peer(self.group, peer) {
            self.arp_evidence(peer)?;
        }
        Ok(StartEvidence::Isolated {
            node: peer.name.clone(),
        })
    }

    /// Checks that a peer that has shut down or is dead does not run the group.
    fn check_absent_peer(&self, peer: &Peer) -> Result<StartEvidence, StartBlocker> {
        let cluster = self.cluster;
        let name = || peer.name.clone();

        // The peer may have come back while this node was stalled. Wait one deadtime for its
        // heartbeats.
        if cluster
            .clock
            .stalls
            .just_woken(cluster.deadtime(), &cluster.clock)
        {
            return Err(StartBlocker::NoHeartbeatSinceStall { of: name() });
        }
        let left = peer.presence == PeerPresence::Left;
        let needs_lease =
            !cluster.quorum.may_fail_over(cluster.context()) && !peer.is_declared_off(self.group);
        // In a pair, trust only a recent shutdown notice: the peer may since have restarted
        // unnoticed and taken the group.
        if left && (!cluster.settings.is_pair() || peer.is_shutdown_recent(cluster.context())) {
            return Ok(StartEvidence::Left { node: name() });
        }
        if needs_lease {
            return Err(StartBlocker::NeedsLease { silent: name() });
        }
        if peer.has_recent_held_message(cluster.context()) {
            return Err(StartBlocker::NotConfirmed { by: name() });
        }

        self.check_own_network(peer)?;
        let evidence = self.check_arp_probe(peer)?;
        if left && peer.rejection(cluster.context()).is_none() {
            return Ok(StartEvidence::Left { node: name() });
        }
        Ok(evidence)
    }

    /// Checks that this node would have received the silent peer's heartbeats, had it sent any.
    fn check_own_network(&self, peer: &Peer) -> Result<(), StartBlocker> {
        let cx = self.cluster.context();
        let network = &self.cluster.network;
        let silent = peer.name.clone();

        // Silence proves nothing unless one of our links has been up for a full deadtime: the peer
        // may have returned while this node was cut off. A host probe that shows the peer to be
        // down makes that wait unnecessary.
        let is_shown_down = peer.is_shown_down(network);
        let min_uptime = if is_shown_down {
            Duration::ZERO
        } else {
            cx.deadtime()
        };
        let stable_at = network.connected_since.map(|since| since + min_uptime);
        if !stable_at.is_some_and(|at| cx.clock.due(at)) {
            return Err(StartBlocker::Isolated { silent });
        }

        if network.port_blocked_until(cx, peer).is_some() && !self.group.is_ordered_here() {
            return Err(StartBlocker::PortBlocked { silent });
        }

        let min_silence = if peer.is_down() {
            cx.deadtime()
        } else {
            Duration::ZERO
        };
        let heartbeat_due = network.awaited_since + cx.max_heartbeat_gap();
        let deadline = peer.contact.silence.reaches(min_silence).max(heartbeat_due);
        if !is_shown_down && !cx.clock.due(deadline) {
            return Err(StartBlocker::JustReconnected { silent });
        }
        Ok(())
    }

    fn obeys_arp_probe(&self) -> bool {
        self.group.settings.probe == ArpProbeMode::On
    }

    /// Returns what the ARP probes have shown, unless they are pending or forbid the start.
    fn arp_evidence(&self, peer: &Peer) -> Result<ArpEvidence, StartBlocker> {
        let arp = match self.arp {
            // A node without quorum sends no ARP probe, so report the missing vote as the obstacle.
            ArpProbeProgress::Pending
                if self.cluster.quorum.lacks_quorum(self.cluster.context()) =>
            {
                return Err(self
                    .cluster
                    .quorum
                    .vote_refused(self.cluster.context())
                    .unwrap_or(StartBlocker::AwaitingArpProbe));
            }
            ArpProbeProgress::Pending => return Err(StartBlocker::AwaitingArpProbe),
            ArpProbeProgress::Finished(ArpProbeResult::Answered {
                address,
                by,
                serves,
            }) if self.obeys_arp_probe() => {
                let address = address.clone();
                let by = by.clone();
                let serves = *serves;
                return Err(StartBlocker::AddressAlive {
                    silent: peer.name.clone(),
                    unread: peer.rejection(self.cluster.context()),
                    address,
                    by,
                    serves,
                });
            }
            ArpProbeProgress::Finished(ArpProbeResult::Answered { .. }) => ArpEvidence::Ignored,
            ArpProbeProgress::Finished(ArpProbeResult::Silent) => ArpEvidence::Silent,
            ArpProbeProgress::Finished(ArpProbeResult::Useless { .. })
            | ArpProbeProgress::Disabled => ArpEvidence::Nothing,
        };
        Ok(arp)
    }

    /// Checks the ARP probes. Missing heartbeats are not enough, because a live host may still have
    /// the service addresses.
    fn check_arp_probe(&self, peer: &Peer) -> Result<StartEvidence, StartBlocker> {
        let silent = peer.name.clone();
        let unread = peer.rejection(self.cluster.context());
        let arp = self.arp_evidence(peer)?;
        let down = peer.is_shown_down(&self.cluster.network);
        let lost_power = down && peer.is_dead_by(TimeoutReason::Powerless);
        let cut = if lost_power {
            peer.links.carrier_loss.as_ref()
        } else {
            None
        };
        if cut.is_none() && !self.group.is_ordered_here() {
            self.check_maintenance_addresses(peer, arp)?;
        }
        let needs_deadtime =
            unread.is_none() || self.cluster.settings.rules.include(Rules::LateEvidence);
        if down && needs_deadtime && self.waits_for_silence(peer) {
            return Err(StartBlocker::DataNeedsDeadtime { silent });
        }
        match unread {
            None => Ok(match cut {
                Some(cut) => StartEvidence::PowerCut {
                    dead: silent,
                    cable: cut.link.clone(),
                },
                None => StartEvidence::TwoNodeRule { silent, arp },
            }),
            Some(why) if arp == ArpEvidence::Silent => {
                Ok(StartEvidence::Rejected { node: silent, why })
            }
            Some(why) if self.group.is_ordered_here() => {
                Ok(StartEvidence::Forced { node: silent, why })
            }
            Some(why) => Err(StartBlocker::Rejected { node: silent, why }),
        }
    }

    /// Checks that maintenance does not keep the addresses up on a silent peer. They last until the
    /// end time that the peer last knew, even without its daemon.
    fn check_maintenance_addresses(
        &self,
        peer: &Peer,
        arp: ArpEvidence,
    ) -> Result<(), StartBlocker> {
        let cluster = self.cluster;
        let silent = || peer.name.clone();
        // If the peer followed the current maintenance record, that record's end applies instead of
        // an earlier record's.
        let knew = cluster.maintenance.is_current_on(peer);
        let known = self.group.others.addresses_kept_until;
        let stays = if knew {
            known.min(cluster.maintenance.until())
        } else {
            known
        };
        // A peer that shut down cleanly has removed its addresses.
        let left = peer.presence == PeerPresence::Left;
        if left || stays == Moment::default() || cluster.clock.due(stays + cluster.deadtime()) {
            return Ok(());
        }
        if cluster.clock.due(stays) {
            return Err(StartBlocker::JustMaintained { silent: silent() });
        }
        if knew || arp == ArpEvidence::Silent {
            Ok(())
        } else {
            Err(StartBlocker::MayHaveStayed { silent: silent() })
        }
    }

    /// Returns whether a group with data must still wait for deadtime. Two writers would corrupt a
    /// disk, so fast failure detection alone is not trusted.
    fn waits_for_silence(&self, peer: &Peer) -> bool {
        let cluster = self.cluster;
        self.group.settings.has_data
            && !cluster
                .clock
                .due(peer.contact.silence.reaches(cluster.deadtime()))
    }

    /// Checks that a live peer allows the start: it has released the group to us, or has
    /// acknowledged our request for it while not running it. The peer needs the same from us, so
    /// two nodes cannot start the group at once.
    fn check_live_peer(&self, peer: &Peer) -> Result<StartEvidence, StartBlocker> {
        let cluster = self.cluster;
        let name = || peer.name.clone();
        let id = self.group.settings.id;
        if peer.incarnation.beat.is_none() {
            return match (peer.incarnation.protocol, &self.legacy_consent) {
                (PeerProtocol::Heartbeat, Some(agreed)) => agreed.clone(),
                (PeerProtocol::Heartbeat, None) => Err(StartBlocker::LegacyPeer { node: name() }),
                _ => Err(StartBlocker::NotConfirmed { by: name() }),
            };
        }
        let claim = peer.claim(id);
        match claim.map(|c| c.state) {
            Some(ClaimState::Blocked) if self.outlasts_failed_stop(peer) => {}
            Some(state) if state.is_held() => return Err(StartBlocker::Held { by: name() }),
            Some(ClaimState::Want) if self.asks_for_leftover(peer) => {}
            Some(ClaimState::Want)
                if placement::has_priority(&self.group.settings, cluster, peer) =>
            {
                return Err(StartBlocker::WantedBy { by: name() });
            }
            _ => {}
        }
        // The peer seems to have restarted. Its new daemon is not verified yet, and may have found
        // the group running.
        if peer.has_pending_incarnation() {
            return Err(StartBlocker::NotConfirmed { by: name() });
        }
        // Messages from far ahead await confirmation, as after a freeze of this machine. The claim is older.
        if peer.candidate.is_some() && cluster.settings.rules.include(Rules::LateEvidence) {
            return Err(StartBlocker::NotConfirmed { by: name() });
        }
        // Our first message since this node was last paused or cut off. What a peer reports about
        // the group is out of date unless the peer acknowledges that message.
        let woke_at = cluster
            .clock
            .stalls
            .woke
            .map(|(_, first)| first)
            .max(cluster.quorum.rejoined());

        // A peer that misses our heartbeats may have declared us dead and started the group itself.
        let hears_us = !peer.incarnation.lags;
        if hears_us
            && peer.incarnation.proof.given
            && let Some(claim) = claim
            && self.is_new_release_to_us(claim)
        {
            // The peer may have taken the group back during our stall, and the heartbeat that
            // reported this may be lost.
            if woke_at.is_some_and(|at| !peer.has_acknowledged(cluster.context(), at)) {
                return Err(StartBlocker::NoHeartbeatSinceStall { of: name() });
            }
            let because = release_reason(peer, claim.fitness, self.group, cluster);
            return Ok(StartEvidence::Released {
                by: name(),
                because,
            });
        }
        // Require an acknowledgement from after a stall: a peer that declared us dead has forgotten
        // our request.
        let announced_in = self
            .announced_in
            .map(|at| woke_at.map_or(at, |woke| at.max(woke)));
        let is_confirmed =
            hears_us && announced_in.is_some_and(|at| peer.has_acknowledged(cluster.context(), at));
        if !is_confirmed {
            return Err(StartBlocker::NotConfirmed { by: name() });
        }

        if !peer.lacks_group(id) {
            return Ok(StartEvidence::Free);
        }
        if self.has_failed_since_consent(peer) {
            return Err(StartBlocker::NotConfirmed { by: name() });
        }
        self.examine_other_names(peer)
    }

    /// Returns whether the peer seems to have failed during the ARP probes that follow its consent. A group
    /// that started without a vote would have to stop at once.
    fn has_failed_since_consent(&self, peer: &Peer) -> bool {
        let cluster = self.cluster;
        cluster.settings.rules.include(Rules::LateEvidence)
            && cluster.rule() != QuorumRule::Pair
            && peer.first_sign(cluster.context(), &cluster.quorum) > peer.contact.last
    }

    /// Returns whether the peer asks this node to hand over a group that it has yet to adopt. That peer
    /// waits for the release, and does not compete for the group.
    fn asks_for_leftover(&self, peer: &Peer) -> bool {
        let settings = &self.cluster.settings;
        let claim = peer.claim(self.group.settings.id);
        settings.rules.include(Rules::LateEvidence)
            && self.group.leftover().is_some()
            && claim.is_some_and(|claim| claim.to.as_ref() == Some(&settings.me))
    }

    /// Returns whether this node keeps a leftover although a live peer has failed to stop the group. An active
    /// node would keep it too, and after a stop no node could start it again.
    fn outlasts_failed_stop(&self, peer: &Peer) -> bool {
        self.cluster.settings.rules.include(Rules::LateEvidence)
            && self.group.leftover().is_some()
            && peer.is_alive()
    }

    /// Returns whether the claim releases the group to this node, in a later epoch than this node's
    /// own last release.
    fn is_new_release_to_us(&self, claim: &Claim) -> bool {
        let own_release = self.group.epochs.released;
        claim.state == ClaimState::Idle
            && claim.to.as_ref() == Some(&self.cluster.settings.me)
            && own_release.is_none_or(|epoch| claim.epoch > epoch)
    }

    /// Checks that a peer whose heartbeats do not list this group does not run it under another
    /// name.
    fn examine_other_names(&self, peer: &Peer) -> Result<StartEvidence, StartBlocker> {
        let other = |answers| {
            Err(StartBlocker::OtherName {
                node: peer.name.clone(),
                answers,
            })
        };
        let unknown = |held| self.cluster.index_of(held).is_none();
        match self.arp {
            ArpProbeProgress::Pending => Err(StartBlocker::AwaitingArpProbe),
            ArpProbeProgress::Finished(ArpProbeResult::Answered { address, by, .. })
                if self.obeys_arp_probe() =>
            {
                other(Some((address.clone(), by.clone())))
            }
            ArpProbeProgress::Finished(
                ArpProbeResult::Silent | ArpProbeResult::Answered { .. },
            ) => Ok(StartEvidence::Free),
            ArpProbeProgress::Finished(ArpProbeResult::Useless { .. })
            | ArpProbeProgress::Disabled
                if !self.group.is_ordered_here() && peer.holds_any(unknown) =>
            {
                other(None)
            }
            ArpProbeProgress::Finished(ArpProbeResult::Useless { .. })
            | ArpProbeProgress::Disabled => Ok(StartEvidence::Free),
        }
    }
}

impl Peer {
    /// Returns why the peer's heartbeats are being rejected, if they are. Such a peer is presumed
    /// to be alive.
    fn rejection(&self, cx: RuleContext<'_>) -> Option<RejectReason> {
        self.ongoing_rejection(cx.deadtime(), cx.clock)
    }

    /// Returns whether an operator has declared this silent peer powered off, with
    /// `takeover --now`.
    pub(super) fn is_declared_off(&self, group: &ManagedGroup) -> bool {
        self.is_gone() && self.fencing.is_off() && group.is_ordered_here()
    }

    /// Returns whether the peer's shutdown notice is recent enough to be trusted without further
    /// evidence.
    pub(crate) fn is_shutdown_recent(&self, cx: RuleContext<'_>) -> bool {
        let lately = self
            .contact
            .last
            .is_some_and(|at| cx.clock.now.since(at) < cx.deadtime());
        lately && self.rejection(cx).is_none()
    }
}

fn release_reason(
    peer: &Peer,
    fitness: Fitness,
    group: &ManagedGroup,
    cluster: &Cluster,
) -> ReleaseReason {
    let lacked = cluster.hosts_lacked_by(peer, group);
    match fitness {
        _ if peer.is_leaving() => ReleaseReason::Leaving,
        Fitness::NoCarrier => ReleaseReason::NoCarrier,
        Fitness::Failed => ReleaseReason::Failed,
        _ if peer
            .check_report(group.settings.id)
            .is_some_and(|report| report.released) =>
        {
            ReleaseReason::CheckFailed
        }
        Fitness::Unable if group.settings.follows => ReleaseReason::NotLeader,
        Fitness::Unable => ReleaseReason::Planned,
        Fitness::Fit => match lacked.or(group.others.releaser_lacked) {
            None => ReleaseReason::Planned,
            Some(OutsideHostKind::Pings) => ReleaseReason::FewerPings,
            Some(OutsideHostKind::Router | OutsideHostKind::Neighbours) => ReleaseReason::CutOff,
        },
    }
}
