//! Decides which peers get a host probe, and records and reports the results.
//!
//! See `crate::pulse` for the schedule, and signs.rs for when missing replies mean that a peer is dead.

use super::signs::is_line;
use crate::beat::{Claim, Fitness};
use crate::cluster::Cluster;
use crate::group::Group;
use crate::message::{Body, Message};
use crate::names::{LinkName, NodeName};
use crate::output::Output;
use crate::peer::{Examination, Peer, Pulsing, Silence, Stop};
use crate::pulse::{Echo, Protocol};
use crate::question::{Probing, Pulse, Question};
use crate::status::PulseStatus;
use crate::time::ms;
use std::time::Duration;

impl Cluster {
    /// Whether to probe the peer's host, mainly because this node would take over from it before deadtime.
    ///
    /// Groups of a legacy peer do not count, since it would not release them promptly after a stall. With a quorum the
    /// active node probes too, to notice a partition as early as its peers do.
    fn wants_pulse(&self, peer: &Peer) -> bool {
        let able = self.settings.pulse && self.life.hands.up && !self.life.is_leaving() && !peer.is_leaving();
        let sooner = Protocol::Icmp.least_verdict() < self.deadtime() && self.sign_floor(peer).is_ok();
        // An active node without carrier is about to release the group, and our requests would delay that message on a
        // serial link.
        let serves = |claim: &Claim| claim.state.runs() && claim.fitness != Fitness::NoCarrier;
        let takes = |g: &Group| g.is_free() && !g.settings.once && peer.claim(g.settings.id).is_some_and(serves);
        let unprobed = |g: &Group| self.probing(g) != Probing::On && peer.holds(g.settings.id);
        let taker = || self.groups.iter().any(takes) && !self.groups.iter().any(unprobed);
        able && sooner && (taker() || self.may_stand_back() || self.writes_with(peer) || self.is_exposed_to(peer))
    }

    /// How long a group may stay here without carrier if a peer probes this host. It must be gone before that peer
    /// declares us dead.
    pub(crate) fn pulse_respite(&self, group: &Group) -> Option<Duration> {
        let taken = self.settings.pulse && !group.settings.once && group.settings.probe == Probing::On;
        let floor = self.judged().filter(|peer| taken && !peer.is_old()).find_map(|peer| self.sign_floor(peer).ok())?;
        Some((floor.max(Protocol::Icmp.least_verdict()) - Protocol::Icmp.pace().period) * 3 / 4)
    }

    /// Sends the hands process the links on which to probe each peer, whenever they change.
    pub(crate) fn ask_pulse(&mut self) {
        let changed = |peer: &Peer| {
            let wanted = self.wants_pulse(peer);
            let networks = peer.links.sights.iter().filter(|(link, sight)| wanted && sight.up && !is_line(link));
            let links = networks.map(|(link, _)| link);
            links.clone().ne(&peer.pulse.links).then(|| (peer.name.clone(), links.cloned().collect()))
        };
        let changes: Vec<(NodeName, Vec<LinkName>)> = self.peers.values().filter_map(changed).collect();
        for (node, links) in changes {
            if let Some(peer) = self.peers.get_mut(&node) {
                // Keep the outage of a dead peer: if it was only stalled, the gap is recorded when it returns.
                let stop = if peer.is_alive() { None } else { peer.pulse.stop };
                peer.pulse = Pulsing { links: links.clone(), stop, ..Pulsing::default() };
            }
            self.outbox.push(Output::Question(Question::Pulse { node, links }));
        }
    }

    pub(crate) fn heard_pulse(&mut self, node: Option<&NodeName>, echo: Echo) {
        let now = self.clock.now;
        let asked = |peer: &&mut Peer| node.is_none_or(|node| peer.name == *node) && !peer.pulse.links.is_empty();
        let Some(Peer { pulse, gaps, .. }) = self.peers.values_mut().find(asked) else { return };
        match echo {
            Echo::Answers(protocol) => {
                pulse.answers = Some(protocol);
                pulse.stop.iter_mut().for_each(|stop| stop.over = stop.over.or(Some(now)));
                if let Some((gap, _)) = pulse.open_gap.take().filter(|(_, until)| now <= *until) {
                    gaps.note_pulse(gap);
                }
            }
            Echo::Missing => {
                let Some(protocol) = pulse.answers.take() else { return };
                let silence = Silence::starting(now - protocol.pace().missing_after());
                pulse.stop =
                    Some(Stop { protocol, silence, noticed: now, examination: Examination::Wanted, over: None });
            }
        }
    }

    /// Records a gap in host probe replies that turned out not to be a failure.
    ///
    /// A gap counts only if a longer timeout could have avoided a failover. So it is ignored if it exceeded deadtime,
    /// this node was the isolated one, a serial link bridged it, or the peer stopped or suspended its groups by itself.
    pub(super) fn learn_pulse_gap(&mut self, heard_on: &LinkName, message: &Message) {
        let (now, deadtime) = (self.clock.now, self.deadtime());
        let reconnected = self.media.reconnected;
        let Some(peer) = self.peers.get_mut(&message.from) else { return };
        let Some(stop) = peer.pulse.stop else { return };
        let gap = stop.silence.lasting(stop.over.unwrap_or(now));
        let isolated = matches!(stop.examination, Examination::Over(Pulse::None { witnessed: false } | Pulse::Unknown))
            || peer.heard.last <= Some(reconnected);
        let bridged = is_line(heard_on) && stop.over.is_none() && peer.is_alive();
        let is_suspended = |claim: &Claim| self.settings.continuity && claim.fitness != Fitness::Fit;
        let serves = |claim: &Claim| claim.state.is_held() && !is_suspended(claim);
        let gave_up = matches!(&message.body, Body::Status { beat: Some(beat), .. } if !beat.claims.iter().any(serves));
        if gap >= deadtime || gave_up || isolated || bridged {
            return;
        }
        if stop.over.is_none() && peer.is_alive() {
            // After a stall, heartbeats and probe replies resume together. If only heartbeats do, our probes are being
            // dropped, so wait for a reply.
            peer.pulse.open_gap = Some((gap, now + stop.protocol.pace().missing_after()));
        } else {
            peer.gaps.note_pulse(gap);
        }
    }

    pub(crate) fn heard_of_neighbours(&mut self, node: &NodeName, any: bool) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.pulse.lacks_neighbour = !any;
        }
    }

    /// The time from the peer's last probe reply until it is declared dead, if the host probe can decide that.
    pub(crate) fn host_probe_time(&self, peer: &Peer) -> Option<Duration> {
        let (protocol, floor) = (peer.pulse.answers?, self.sign_floor(peer).ok()?);
        Some(peer.pulse_verdict(protocol, floor).max(self.withdrawal_time(peer, protocol)?))
    }

    pub(crate) fn pulse_status(&self, peer: &Peer) -> Option<PulseStatus> {
        if peer.pulse.links.is_empty() {
            return None;
        }
        let floor = self.sign_floor(peer).ok()?;
        let limit = |by: Protocol| peer.pulse_verdict(by, floor);
        let verdict_ms = peer.pulse.answers.map(limit).filter(|limit| *limit < self.deadtime()).map(ms);
        Some(PulseStatus { answers: peer.pulse.answers, verdict_ms, worst_gap_ms: peer.gaps.observed().pulse_ms })
    }
}
