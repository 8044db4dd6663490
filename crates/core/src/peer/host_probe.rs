//! Decides which peers get a host probe (frequent pings that detect a dead host early), and records
//! the results.
//!
//! See [`systole_types::probe_schedule`] for the schedule, and signs.rs for when missing replies
//! mean that a peer is dead.

use crate::cluster::{Cluster, borrow_context};
use crate::group::ManagedGroup;
use crate::peer::detection::failover_sources;
use crate::peer::{HostCheckState, HostProbeState, Peer, ProbeOutage, SilenceTimer};
use crate::replica;
use std::time::Duration;
use systole_types::api::network::{ArpProbeMode, HostCheckResult, NetworkRequest};
use systole_types::api::output::Output;
use systole_types::message::beat::Fitness;
use systole_types::message::{Message, MessageBody};
use systole_types::names::{LinkName, NodeName, is_serial};
use systole_types::probe_schedule::{HostProbeChange, HostProbeProtocol};
use systole_types::settings::rules::Rules;
use systole_types::status::HostProbeStatus;
use systole_types::time::{Moment, ms};

impl Cluster {
    /// Tells the hands (worker) process on which links to ping each peer's host, whenever those
    /// links change.
    pub(crate) fn update_host_probes(&mut self) {
        let changed = |peer: &Peer| {
            let wanted = peer.needs_host_probe(self);
            let networks = peer
                .links
                .states
                .iter()
                .filter(|(link, link_state)| wanted && link_state.up && !is_serial(link));
            let links = networks.map(|(link, _)| link);
            links
                .clone()
                .ne(&peer.host_probe.links)
                .then(|| (peer.name.clone(), links.cloned().collect()))
        };
        let changes: Vec<(NodeName, Vec<LinkName>)> =
            self.peers.values().filter_map(changed).collect();
        for (node, links) in changes {
            if links.is_empty() {
                self.quorum.keep_suspicion(borrow_context!(self), &node);
            }
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.set_probed_links(links.clone(), self.settings.rules);
            }
            self.outbox
                .push(Output::Question(NetworkRequest::HostProbe { node, links }));
        }
    }

    pub(crate) fn on_host_probe_change(
        &mut self,
        node: Option<&NodeName>,
        change: HostProbeChange,
    ) {
        let now = self.clock.now;
        let asked = |peer: &&mut Peer| {
            node.is_none_or(|node| peer.name == *node) && !peer.host_probe.links.is_empty()
        };
        let Some(Peer {
            host_probe, gaps, ..
        }) = self.peers.values_mut().find(asked)
        else {
            return;
        };
        match change {
            HostProbeChange::Answers(protocol) => {
                host_probe.answers = Some(protocol);
                host_probe.is_missing = false;
                if let Some(outage) = &mut host_probe.outage {
                    outage.ended_at.get_or_insert(now);
                }
                if let Some((gap, _)) = host_probe
                    .open_gap
                    .take()
                    .filter(|(_, until)| now <= *until)
                {
                    gaps.note_probe_gap(gap);
                }
            }
            HostProbeChange::Missing => {
                let Some(protocol) = host_probe.answers.take() else {
                    return;
                };
                host_probe.is_missing = true;
                let silence = SilenceTimer::starting(now - protocol.pace().missing_after());
                host_probe.outage = Some(ProbeOutage {
                    protocol,
                    silence,
                    noticed: now,
                    host_check: HostCheckState::Wanted,
                    ended_at: None,
                });
            }
        }
    }

    /// Records a gap in host probe replies that turned out not to be a failure.
    ///
    /// A gap counts only if a longer timeout could have avoided a failover. So it is ignored if it
    /// exceeded deadtime, this node was the isolated one, a serial link bridged it, or the peer
    /// stopped or suspended its groups by itself.
    pub(super) fn learn_probe_gap(&mut self, received_on: &LinkName, message: &Message) {
        let now = self.clock.now;
        let deadtime = self.deadtime();
        let reconnected = self.network.reconnected;
        let Some(peer) = self.peers.get_mut(&message.from) else {
            return;
        };
        let Some(outage) = peer.host_probe.outage else {
            return;
        };
        let gap = outage.silence.lasting(outage.ended_at.unwrap_or(now));
        if gap >= deadtime || reports_serving_nothing(message, self.settings.rules) {
            return;
        }

        // The gap says nothing about the peer if this node's own network was down.
        let reached_nobody = matches!(
            outage.host_check,
            HostCheckState::Over(
                HostCheckResult::None { witnessed: false } | HostCheckResult::Unknown
            )
        );
        if reached_nobody || peer.contact.last <= Some(reconnected) {
            return;
        }

        let awaits_reply = outage.ended_at.is_none() && peer.is_alive();
        if awaits_reply && is_serial(received_on) {
            return;
        }

        if awaits_reply {
            // After a stall, heartbeats and probe replies resume together. If only heartbeats do,
            // our probes are being dropped, so wait for a reply.
            peer.host_probe.open_gap = Some((gap, now + outage.protocol.pace().missing_after()));
        } else {
            peer.gaps.note_probe_gap(gap);
        }
    }

    pub(crate) fn on_neighbours_known(&mut self, node: &NodeName, any: bool) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.host_probe.lacks_neighbour = !any;
        }
    }
}

impl Peer {
    /// When this live peer's host was found not to answer, if it has not answered since.
    pub(crate) fn probe_missed_at(&self) -> Option<Moment> {
        let outage = self.host_probe.outage?;
        (self.is_alive() && self.host_probe.is_missing).then_some(outage.noticed)
    }

    fn set_probed_links(&mut self, links: Vec<LinkName>, rules: Rules) {
        // A running probe continues on the other links. A new one would not report a host that failed
        // before its first reply.
        let continues = !links.is_empty() && !self.host_probe.links.is_empty();
        if continues && rules.include(Rules::OneWayLoss) {
            self.host_probe.links = links;
            return;
        }

        // Remember when a dead peer stopped answering: if it was only stalled, the gap is recorded on
        // its return.
        let outage = if self.is_alive() {
            None
        } else {
            self.host_probe.outage
        };
        self.host_probe = HostProbeState {
            links,
            outage,
            ..HostProbeState::default()
        };
    }

    /// Whether to probe the peer's host, mainly because this node would take over from it before
    /// deadtime.
    ///
    /// Groups of a legacy peer do not count, since it would not release them promptly after a
    /// stall. With a quorum the active node probes too, to notice a partition as early as its peers
    /// do.
    fn needs_host_probe(&self, cluster: &Cluster) -> bool {
        let can_probe = cluster.settings.host_probe && cluster.incarnation.hands.up;
        if can_probe && self.late_expiry(cluster).is_some() {
            return true;
        }

        // The peers rely on a withdrawal for as long as this node has addresses, even in a shutdown.
        let may_withdraw = cluster.quorum.may_withdraw(cluster.context());
        let keeps_watching = may_withdraw && cluster.settings.rules.include(Rules::LateEvidence);
        let is_shutting_down =
            self.is_leaving() || cluster.incarnation.is_leaving() && !keeps_watching;
        let detects_sooner = HostProbeProtocol::Icmp.min_detection_time() < cluster.deadtime()
            && self
                .min_fast_timeout(cluster.context(), &cluster.quorum)
                .is_ok();
        if !can_probe || is_shutting_down || !detects_sooner {
            return false;
        }

        may_withdraw
            || self.has_group_for_fast_failover(cluster)
            || replica::is_primary_for(&cluster.groups, self)
            || self.could_fence_us(cluster)
    }

    /// Returns whether the peer serves a group without data that this node could start, and ARP
    /// probes protect all groups that the peer holds.
    fn has_group_for_fast_failover(&self, cluster: &Cluster) -> bool {
        // An active node without carrier is about to release the group, and our requests would
        // delay that message on a serial link.
        let serves_any = cluster
            .groups
            .iter()
            .filter(|group| group.is_free() && !group.settings.has_data)
            .filter_map(|group| self.claim(group.settings.id))
            .any(|claim| claim.state.runs() && claim.fitness != Fitness::NoCarrier);
        if !serves_any {
            return false;
        }

        cluster
            .groups
            .iter()
            .filter(|group| self.holds(group.settings.id))
            .all(|group| cluster.network.arp_probe_mode(group) == ArpProbeMode::On)
    }

    /// Whether any host has answered the ARP requests that followed the peer's unanswered pings.
    pub(crate) fn host_check_was_answered(&self) -> bool {
        matches!(
            self.host_probe.outage.map(|outage| outage.host_check),
            Some(HostCheckState::Over(
                HostCheckResult::None { witnessed: true }
                    | HostCheckResult::ArpOnly
                    | HostCheckResult::Beats
            ))
        )
    }

    /// The time from the peer's last probe reply until it is declared dead, if the host probe can
    /// decide that.
    pub(crate) fn host_probe_time(&self, cluster: &Cluster) -> Option<Duration> {
        let protocol = self.host_probe.answers?;
        let floor = self
            .min_fast_timeout(cluster.context(), &cluster.quorum)
            .ok()?;
        Some(
            self.host_probe_detection_time(protocol, floor)
                .max(self.withdrawal_time(&cluster.settings, &cluster.quorum, protocol)?),
        )
    }

    pub(crate) fn host_probe_status(&self, cluster: &Cluster) -> Option<HostProbeStatus> {
        if self.host_probe.links.is_empty() {
            return None;
        }
        let floor = self
            .min_fast_timeout(cluster.context(), &cluster.quorum)
            .ok()?;
        let limit = |by: HostProbeProtocol| self.host_probe_detection_time(by, floor);
        let verdict_ms = self
            .host_probe
            .answers
            .map(limit)
            .filter(|limit| *limit < cluster.deadtime())
            .map(ms);
        Some(HostProbeStatus {
            answers: self.host_probe.answers,
            verdict_ms,
            worst_gap_ms: self.gaps.observed().probe_gap_ms,
        })
    }
}

impl ManagedGroup {
    /// How long a group may stay here without carrier if a peer probes this host. It must be gone
    /// before that peer declares us dead.
    pub(crate) fn host_probe_grace(&self, cluster: &Cluster) -> Option<Duration> {
        let taken = cluster.settings.host_probe
            && !self.settings.has_data
            && self.settings.probe == ArpProbeMode::On;
        let floor = failover_sources(cluster)
            .filter(|peer| taken && !peer.is_legacy())
            .find_map(|peer| {
                peer.min_fast_timeout(cluster.context(), &cluster.quorum)
                    .ok()
            })?;
        Some(
            (floor.max(HostProbeProtocol::Icmp.min_detection_time())
                - HostProbeProtocol::Icmp.pace().period)
                * 3
                / 4,
        )
    }
}

/// Returns whether the message is a heartbeat of a node that has released or suspended every group.
fn reports_serving_nothing(message: &Message, rules: Rules) -> bool {
    let MessageBody::Status {
        beat: Some(beat), ..
    } = &message.body
    else {
        return false;
    };

    beat.claims.iter().all(|claim| {
        let is_suspended = rules.include(Rules::Continuity) && claim.fitness != Fitness::Fit;
        !claim.state.is_held() || is_suspended
    })
}
