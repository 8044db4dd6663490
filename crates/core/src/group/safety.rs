//! Decides whether it is safe for this node to start a group.
//!
//! Every takeover needs a `SafeToTake`, and only this module can create one. See placement.rs for where a group should
//! run.

mod doubt;
mod ground;
mod proof;

pub(crate) use doubt::Doubt;

use crate::beat::{ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::group::Group;
use crate::group::placement;
use crate::group::reaching::{Host, Outreach};
use crate::input::Refusal;
use crate::names::{GroupId, LinkName, NodeName, Sequence};
use crate::peer::{Dialect, Peer, Presence};
use crate::question::{Known, Probing, Wire};
use crate::status::Verdict;
use crate::time::Moment;
use crate::vote::Rule;
use std::time::Duration;

/// Proof that a group may be started. It can only be created in this module, is not `Clone`, and is consumed by the
/// start.
#[derive(Debug)]
pub(crate) struct SafeToTake {
    group: GroupId,
    ground: Ground,
    /// The witness or node whose vote confirms that the silent peer is down.
    seconded: Option<String>,
}

/// The evidence that a start is safe. Later variants are more informative; the greatest over all peers is reported.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ground {
    /// Every peer has acknowledged our `Want` claim and does not run the group.
    Free,
    /// A peer has released all its groups and announced its shutdown.
    Left { node: NodeName },
    /// The active node stopped the group and released it to this node.
    Released { by: NodeName, because: Because },
    /// A leftover group's address never expired and no other host has it, although a peer has sent no heartbeat yet.
    NeverGone { unheard: NodeName },
    /// A peer reports that it runs no group and reaches no other voter, so a vote replaces its consent.
    Isolated { node: NodeName },
    /// The peer is silent on all links, and this node is not the isolated one.
    TwoNodeRule { silent: NodeName, wire: Asked },
    /// A direct cable to the peer has lost its signal, and the peer answers no probe.
    PowerCut { dead: NodeName, cable: LinkName },
    /// The peer's heartbeats are rejected, and no host answers for the service addresses.
    Unread { node: NodeName, why: Refusal },
    /// The peer's heartbeats are rejected and no probe shows the addresses to be free, but an operator has ordered the
    /// takeover.
    Vouched { node: NodeName, why: Refusal },
}

/// The result of the ARP probes for the addresses of a silent peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Asked {
    /// No probe was sent, or the result is inconclusive.
    Nothing,
    /// A host answers, but the configuration says to take over anyway.
    Unheeded,
    /// No host answers for the addresses.
    Silent,
}

/// The reason why a peer released a group, inferred from its last heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Because {
    Planned,
    Leaving,
    NoCarrier,
    Failed,
    Unreached,
    CutOff,
    Led,
}

impl Because {
    fn is_planned(self) -> bool {
        matches!(self, Because::Planned | Because::Leaving | Because::Unreached)
    }
}

/// The inputs of the safety check for one group.
struct Case<'a> {
    cluster: &'a Cluster,
    group: &'a Group,
    wire: Known<'a>,
    /// The result of the negotiation for this group, if the peer is a live legacy Heartbeat.
    agreed: Option<Result<Ground, Doubt>>,
    /// The sequence number of our first heartbeat with the current claim. Every peer must have acknowledged it.
    said: Option<Sequence>,
}

impl<'a> Case<'a> {
    fn of(cluster: &'a Cluster, index: usize, said: Option<Sequence>) -> Case<'a> {
        let (wire, agreed) = (cluster.wire(index), cluster.ground_old(index));
        Case { cluster, group: &cluster.groups[index], wire, agreed, said }
    }
}

/// Checks whether this node may start a group that it wants. The start must be safe with respect to every peer.
///
/// # Errors
/// Returns the first obstacle found. Peers are checked in the order of their names.
pub(crate) fn examine(cluster: &Cluster, index: usize) -> Result<SafeToTake, Doubt> {
    let safe = examine_nodes(cluster, index)?;
    // Check the write grant and fencing last, so that neither is requested for a start that is blocked anyway.
    match (&safe.ground, cluster.groups[index].copy.is_some()) {
        (_, true) => cluster.right_to_start(index)?,
        (Ground::TwoNodeRule { silent, .. } | Ground::PowerCut { dead: silent, .. }, _) => cluster.is_fenced(silent)?,
        (Ground::Unread { node, .. }, _) => cluster.is_fenced(node)?,
        _ => {}
    }
    Ok(safe)
}

fn examine_nodes(cluster: &Cluster, index: usize) -> Result<SafeToTake, Doubt> {
    let case = Case::of(cluster, index, cluster.groups[index].wished_at());
    if let Some(ground) = case.released_past_a_silent_node() {
        return case.leased(ground, None);
    }
    let mut ground = Ground::Free;
    for peer in cluster.peers.values().filter(|peer| !cluster.is_newcomer(peer)) {
        ground = ground.max(case.examine(peer)?);
    }
    case.conclude(ground)
}

/// Checks whether this node may keep a group that the previous daemon left running.
///
/// Each reachable peer must have acknowledged our claim, and must not run the group. An unreachable peer cannot have
/// taken over while our address was up, provided that it sends ARP probes first. `waited` means that every live peer
/// has had time to send a heartbeat.
///
/// # Errors
/// Returns the first obstacle found. Peers are checked in the order of their names.
pub(crate) fn examine_leftover(cluster: &Cluster, index: usize, waited: bool) -> Result<SafeToTake, Doubt> {
    let case = Case::of(cluster, index, cluster.groups[index].leftover().and_then(|leftover| leftover.said));
    let id = case.group.settings.id;
    let mut ground = Ground::Free;
    for peer in cluster.peers.values().filter(|peer| !cluster.is_newcomer(peer)) {
        let unheard = || peer.name.clone();
        let found = match (peer.presence, case.wire) {
            (Presence::NeverHeard, _) if !waited || peer.is_blocked(id) => {
                return Err(Doubt::NotYetHeard { node: unheard() });
            }
            (Presence::NeverHeard, Known::Said(Wire::Silent)) => Ground::NeverGone { unheard: unheard() },
            (Presence::NeverHeard, Known::Said(Wire::Answered { address, by, serves })) => {
                let (address, by, serves) = (address.clone(), by.clone(), *serves);
                return Err(Doubt::AddressAlive { silent: unheard(), unread: None, address, by, serves });
            }
            (Presence::NeverHeard, _) => return Err(Doubt::NotYetHeard { node: unheard() }),
            _ => match case.examine(peer)? {
                // The peer's release belongs to an earlier start, so do not report it as the reason.
                Ground::Released { .. } => Ground::Free,
                found => found,
            },
        };
        ground = ground.max(found);
    }
    case.conclude(ground)
}

impl Case<'_> {
    /// Adds the requirements of a quorum, if one is in force: a vote against each missing peer, and a lease.
    fn conclude(&self, ground: Ground) -> Result<SafeToTake, Doubt> {
        let (cluster, mut seconded) = (self.cluster, None);
        for peer in cluster.peers.values().filter(|peer| cluster.gone_since(peer).is_some()) {
            seconded = cluster.vote_on(peer)?;
        }
        self.leased(ground, seconded)
    }

    fn leased(&self, ground: Ground, seconded: Option<String>) -> Result<SafeToTake, Doubt> {
        let safe = SafeToTake { group: self.group.settings.id, ground, seconded };
        if self.cluster.may_start() { Ok(safe) } else { Err(Doubt::AsksVoice) }
    }

    /// Allows a switchover between two of three nodes while the third is dead. That is safe because the third would
    /// need a vote from one of the two to start the group.
    fn released_past_a_silent_node(&self) -> Option<Ground> {
        let (cluster, mut peers) = (self.cluster, self.cluster.peers.values());
        let silent = peers.clone().find(|peer| matches!(peer.presence, Presence::Dead(_)))?;
        let giver = peers.find(|peer| peer.is_alive()).filter(|_| cluster.rule() == Rule::Majority)?;
        let ground = self.examine(giver).ok().filter(|ground| matches!(ground, Ground::Released { .. }));
        ground.filter(|_| cluster.misses_too(giver, silent) && !silent.is_blocked(self.group.settings.id))
    }

    fn examine(&self, peer: &Peer) -> Result<Ground, Doubt> {
        let (cluster, name) = (self.cluster, || peer.name.clone());
        // A failed stop blocks the group even after that peer goes silent, as its resources may still run. Only an
        // operator can override that.
        if peer.is_blocked(self.group.settings.id) && (peer.is_alive() || !self.group.is_ordered_here()) {
            return Err(Doubt::Blocked { on: name(), alive: peer.is_alive() });
        }
        match peer.presence {
            Presence::NeverHeard => return Err(Doubt::NotYetHeard { node: name() }),
            Presence::Alive { .. } if cluster.isolated_since(peer).is_some() => {
                return Ok(Ground::Isolated { node: name() });
            }
            Presence::Alive { .. } => return self.examine_living(peer),
            Presence::Left | Presence::Dead(_) => {}
        }
        // The peer may have come back while this node was stalled. Wait one deadtime for its heartbeats.
        if cluster.clock.stalls.just_woken(cluster.deadtime(), &cluster.clock) {
            return Err(Doubt::NotHeardSinceStall { of: name() });
        }
        let left = peer.presence == Presence::Left;
        let several = !cluster.judges_silence() && !cluster.is_declared_off(peer, self.group);
        // In a pair, trust only a recent shutdown notice: the peer may since have restarted unnoticed and taken the
        // group.
        if left && (!cluster.settings.is_pair() || cluster.counts_alone(peer)) {
            return Ok(Ground::Left { node: name() });
        }
        if several {
            return Err(Doubt::NeedsLease { silent: name() });
        }
        // Silence proves nothing unless one of our links has been up for a full deadtime: the peer may have returned
        // while this node was cut off. A host probe that shows the peer to be down makes that wait unnecessary.
        let tells = cluster.is_shown_down(peer);
        let long = if tells { Duration::ZERO } else { cluster.deadtime() };
        if !cluster.media.connected_since.is_some_and(|since| cluster.clock.due(since + long)) {
            return Err(Doubt::Isolated { silent: name() });
        }
        if cluster.port_blocked_until(peer).is_some() && !self.group.is_ordered_here() {
            return Err(Doubt::PortBlocked { silent: name() });
        }
        let whole = if peer.is_down() { cluster.deadtime() } else { Duration::ZERO };
        let waits = peer.heard.silence.reaches(whole).max(cluster.media.awaited_since + cluster.patience());
        if !tells && !cluster.clock.due(waits) {
            return Err(Doubt::JustReconnected { silent: name() });
        }
        let ground = self.examine_wire(peer)?;
        Ok(if left && cluster.unread(peer).is_none() { Ground::Left { node: name() } } else { ground })
    }

    fn heeds_wire(&self) -> bool {
        self.group.settings.probe == Probing::On
    }

    /// Checks the ARP probes. Missing heartbeats are not enough, because a live host may still have the service
    /// addresses.
    fn examine_wire(&self, peer: &Peer) -> Result<Ground, Doubt> {
        let (silent, unread) = (peer.name.clone(), self.cluster.unread(peer));
        let wire = match self.wire {
            // A node without quorum sends no probe, so the missing vote is what it waits for.
            Known::Asking if self.cluster.lacks_quorum() => {
                return Err(self.cluster.vote_refused().unwrap_or(Doubt::AsksWire));
            }
            Known::Asking => return Err(Doubt::AsksWire),
            Known::Said(Wire::Answered { address, by, serves }) if self.heeds_wire() => {
                let (address, by, serves) = (address.clone(), by.clone(), *serves);
                return Err(Doubt::AddressAlive { silent, unread, address, by, serves });
            }
            Known::Said(Wire::Answered { .. }) => Asked::Unheeded,
            Known::Said(Wire::Silent) => Asked::Silent,
            Known::Said(Wire::Useless { .. }) | Known::Unasked => Asked::Nothing,
        };
        let down = self.cluster.is_shown_down(peer);
        let cut = peer.links.cut.as_ref().filter(|_| down && peer.is_dead_by(Verdict::Powerless));
        if cut.is_none() && !self.group.is_ordered_here() {
            self.examine_stay(peer, wire)?;
        }
        match unread {
            None if down && self.waits_for_silence(peer) => Err(Doubt::TakenOnce { silent }),
            None => Ok(match cut {
                Some(cut) => Ground::PowerCut { dead: silent, cable: cut.link.clone() },
                None => Ground::TwoNodeRule { silent, wire },
            }),
            Some(why) if wire == Asked::Silent => Ok(Ground::Unread { node: silent, why }),
            Some(why) if self.group.is_ordered_here() => Ok(Ground::Vouched { node: silent, why }),
            Some(why) => Err(Doubt::Unread { node: silent, why }),
        }
    }

    /// Checks that maintenance does not keep the addresses up on a silent peer. They last until the end time that the
    /// peer last knew, even without its daemon.
    fn examine_stay(&self, peer: &Peer, wire: Asked) -> Result<(), Doubt> {
        let (cluster, silent) = (self.cluster, || peer.name.clone());
        // If the peer followed the current maintenance record, that record's end applies instead of an earlier
        // record's.
        let (knew, known) = (cluster.stays_no_longer(peer), self.group.others.stays);
        let stays = if knew { known.min(cluster.maintenance_until()) } else { known };
        // A peer that shut down cleanly has removed its addresses.
        let left = peer.presence == Presence::Left;
        if left || stays == Moment::default() || cluster.clock.due(stays + cluster.deadtime()) {
            return Ok(());
        }
        if cluster.clock.due(stays) {
            return Err(Doubt::JustMaintained { silent: silent() });
        }
        if knew || wire == Asked::Silent { Ok(()) } else { Err(Doubt::MayHaveStayed { silent: silent() }) }
    }

    /// Returns whether a group with data must still wait for deadtime. Two writers would corrupt a disk, so fast
    /// failure detection alone is not trusted.
    fn waits_for_silence(&self, peer: &Peer) -> bool {
        let cluster = self.cluster;
        self.group.settings.once && !cluster.clock.due(peer.heard.silence.reaches(cluster.deadtime()))
    }

    /// Checks a live peer. It must have released the group to us, or have acknowledged our `Want` while not running the
    /// group. The peer needs the same confirmation from us, so two nodes cannot start the group at once.
    fn examine_living(&self, peer: &Peer) -> Result<Ground, Doubt> {
        let (cluster, name, id) = (self.cluster, || peer.name.clone(), self.group.settings.id);
        if peer.life.beat.is_none() {
            return match (peer.life.dialect, &self.agreed) {
                (Dialect::Heartbeat, Some(agreed)) => agreed.clone(),
                (Dialect::Heartbeat, None) => Err(Doubt::SpeaksNoClaims { node: name() }),
                _ => Err(Doubt::NotConfirmed { by: name() }),
            };
        }
        let claim = peer.claim(id);
        match claim.map(|c| c.state) {
            Some(state) if state.is_held() => return Err(Doubt::Held { by: name() }),
            Some(ClaimState::Want) if placement::goes_first(&self.group.settings, cluster, peer) => {
                return Err(Doubt::WishedBy { by: name() });
            }
            _ => {}
        }
        // The peer seems to have restarted. Its new incarnation is not accepted yet, and may have found the group
        // running.
        if peer.speaks_anew() {
            return Err(Doubt::NotConfirmed { by: name() });
        }
        // Our first message since the last stall or isolation. A peer's claim is out of date unless it acknowledges
        // that message.
        let woke_at = cluster.clock.stalls.woke.map(|(_, first)| first).max(cluster.rejoined());
        let me = Some(&cluster.settings.me);
        // A peer that misses our heartbeats may have declared us dead and started the group itself.
        let hears_us = !peer.life.lags;
        let proven = hears_us && peer.life.proof.given;
        if let Some(claim) = claim.filter(|c| proven && c.state == ClaimState::Idle && c.to.as_ref() == me)
            && self.group.epochs.given.is_none_or(|given| claim.epoch > given)
        {
            // The peer may have taken the group back during our stall, and the heartbeat that reported this may be
            // lost.
            if woke_at.is_some_and(|at| !cluster.has_reached(peer, at)) {
                return Err(Doubt::NotHeardSinceStall { of: name() });
            }
            let because = because(peer, claim.fitness, self.group, cluster);
            return Ok(Ground::Released { by: name(), because });
        }
        // An acknowledgement from before a stall is not enough: the peer forgets our `Want` when it declares us dead.
        let said = self.said.map(|at| woke_at.map_or(at, |woke| at.max(woke)));
        match hears_us && said.is_some_and(|at| cluster.has_reached(peer, at)) {
            false => Err(Doubt::NotConfirmed { by: name() }),
            true if peer.passes_over(id) => self.examine_other_names(peer),
            true => Ok(Ground::Free),
        }
    }

    /// Checks that a peer without a claim for this group does not run it under another name.
    fn examine_other_names(&self, peer: &Peer) -> Result<Ground, Doubt> {
        let other = |answers| Err(Doubt::OtherName { node: peer.name.clone(), answers });
        let unknown = |held| self.cluster.index_of(held).is_none();
        match self.wire {
            Known::Asking => Err(Doubt::AsksWire),
            Known::Said(Wire::Answered { address, by, .. }) if self.heeds_wire() => {
                other(Some((address.clone(), by.clone())))
            }
            Known::Said(Wire::Silent | Wire::Answered { .. }) => Ok(Ground::Free),
            Known::Said(Wire::Useless { .. }) | Known::Unasked
                if !self.group.is_ordered_here() && peer.holds_any(unknown) =>
            {
                other(None)
            }
            Known::Said(Wire::Useless { .. }) | Known::Unasked => Ok(Ground::Free),
        }
    }
}

impl Cluster {
    /// Returns why the peer's heartbeats are being rejected, if they are. Such a peer is presumed to be alive.
    fn unread(&self, peer: &Peer) -> Option<Refusal> {
        peer.speaks_unread(self.deadtime(), &self.clock)
    }

    /// Returns whether an operator has declared this silent peer powered off, with `takeover --now`.
    pub(crate) fn is_declared_off(&self, peer: &Peer, group: &Group) -> bool {
        peer.is_gone() && peer.fencing.is_off() && group.is_ordered_here()
    }

    /// Returns whether the peer's shutdown notice is recent enough to be trusted without further evidence.
    pub(crate) fn counts_alone(&self, peer: &Peer) -> bool {
        let lately = peer.heard.last.is_some_and(|at| self.clock.now.since(at) < self.deadtime());
        lately && self.unread(peer).is_none()
    }
}

fn because(peer: &Peer, fitness: Fitness, group: &Group, cluster: &Cluster) -> Because {
    let behind = cluster.outreach(peer, group).filter(|outreach| outreach.ours > outreach.theirs);
    match fitness {
        _ if peer.is_leaving() => Because::Leaving,
        Fitness::NoCarrier => Because::NoCarrier,
        Fitness::Failed => Because::Failed,
        Fitness::Unable if group.settings.follows => Because::Led,
        Fitness::Unable => Because::Planned,
        Fitness::Fit => match behind {
            None => Because::Planned,
            Some(Outreach { of: Host::Pings, .. }) => Because::Unreached,
            Some(_) => Because::CutOff,
        },
    }
}
