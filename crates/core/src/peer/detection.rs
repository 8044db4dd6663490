//! Declares a silent peer dead, at deadtime or earlier by fast failure detection, and sends the probes that come first.
//!
//! See signs.rs for the signs of failure, and group/safety/mod.rs for whether a failover may follow.

use super::signs::{FailureSign, SignEvaluation};
use crate::cluster::Cluster;
use crate::group::placement;
use crate::peer::{HostCheckState, Peer, PeerPresence};
use std::time::Duration;
use systole_types::api::decision::SilenceTimeline;
use systole_types::api::network::{ArpProbeMode, ArpProbeProgress, ArpProbeResult, HostCheckResult, NetworkRequest};
use systole_types::api::output::{Event, Output};
use systole_types::fastdead::PROBE_PAUSE;
use systole_types::message::MessageBody;
use systole_types::names::NodeName;
use systole_types::settings::ClusterSettings;
use systole_types::settings::timing::Timing;
use systole_types::status::TimeoutReason;
use systole_types::time::{Moment, ms};
use systole_types::vote::QuorumRule;

/// The number of heartbeat requests sent in quick succession; at most fifty more follow until deadtime. More would
/// overload a serial link, and the peer distrusts large jumps in sequence numbers.
const RAPID_REQUESTS: u32 = 10;
const SLOW_REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of requests to a legacy peer, which answers each with a full node list.
const LEGACY_REQUESTS_MAX: u32 = 3;

/// A failure timeout from fast failure detection, and its reason.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FastTimeout {
    pub(crate) verdict: TimeoutReason,
    pub(crate) after: Duration,
}

impl Cluster {
    /// The other node of a pair.
    pub(crate) fn partner(&self) -> Option<&Peer> {
        if self.settings.is_pair() { self.peers.values().next() } else { None }
    }

    pub(crate) fn partner_mut(&mut self) -> Option<&mut Peer> {
        if self.settings.is_pair() { self.peers.values_mut().next() } else { None }
    }

    /// Whether this node may fail over from a silent peer. With more than two nodes that needs a quorum, since another
    /// node may still reach the peer.
    pub(crate) fn judges_silence(&self) -> bool {
        self.settings.is_pair()
            || self.rule() == QuorumRule::Majority
            || self.peers.values().any(|peer| self.is_newcomer(peer))
    }

    /// The peers from which this node may take over if they fall silent.
    pub(crate) fn judged(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| self.judges_silence() && !self.is_newcomer(peer))
    }

    /// The minimum timeout of fast failure detection for a peer, or the reason why it does not apply.
    pub(super) fn min_fast_timeout(&self, peer: &Peer) -> Result<Duration, TimeoutReason> {
        let floor = self.settings.timing.fastdead().floor().ok_or(TimeoutReason::Off)?;
        if !self.judges_silence() || !peer.is_alive() {
            return Err(TimeoutReason::NoUse);
        }
        if peer.restart.is_some() {
            return Err(TimeoutReason::Restarting);
        }
        Ok(floor)
    }

    /// Evaluates every sign of failure for a peer.
    fn signs(&self, peer: &Peer) -> Result<impl Iterator<Item = (FailureSign, SignEvaluation)>, TimeoutReason> {
        let floor = self.min_fast_timeout(peer)?;
        Ok(FailureSign::ALL.into_iter().map(move |sign| (sign, sign.read(self, peer, floor))))
    }

    /// When carrier loss or the host probe first suggested that a live peer has failed.
    pub(crate) fn first_sign(&self, peer: &Peer) -> Option<Moment> {
        self.signs(peer).ok()?.filter_map(|(_, read)| read.request_heartbeat_at).min()
    }

    /// The current fast failure timeout of a live peer, or the reason why deadtime applies.
    pub(crate) fn fast_timeout(&self, peer: &Peer) -> Result<FastTimeout, TimeoutReason> {
        let signs = self.signs(peer)?;
        // Rejected frames with the peer's name are arriving, so it may be alive (decision 16).
        if peer.refused.streak.is_some() {
            return Err(TimeoutReason::Unread);
        }
        // The peer does not receive our requests, so a missing reply proves nothing.
        if self.hears_us(peer) == Some(false) {
            return Err(TimeoutReason::Deaf);
        }
        let early = |sign: FailureSign, after: Duration| FastTimeout {
            verdict: sign.verdict(),
            after: after.min(self.deadtime()),
        };
        signs.map(|(sign, read)| Ok(early(sign, read.dead_after?))).fold(Err(TimeoutReason::NotEarlier), Result::or)
    }

    /// The reason to declare the peer dead now, if fast failure detection gives one.
    fn detect_fast_failure(&self, peer: &Peer) -> Option<TimeoutReason> {
        let FastTimeout { verdict, after } = self.fast_timeout(peer).ok()?;
        let silence = if verdict == TimeoutReason::Early { self.silent_from(peer) } else { peer.heard.silence };
        // A peer with a pending new incarnation is not silent.
        let silent = peer.candidate.is_none() && self.clock.due(silence.reaches(after));
        let due = silent && !self.clock.stalls.draining && self.incarnation.hands.up;
        (due && self.are_addresses_unanswered(peer)).then_some(verdict)
    }

    /// Whether the peer holds groups that would fail over to this node, and no host answers ARP for any of their
    /// addresses.
    fn are_addresses_unanswered(&self, peer: &Peer) -> bool {
        let old = peer.is_legacy();
        let held = |index: &usize| peer.holds(self.groups[*index].settings.id) || old && self.legacy_peer_holds(*index);
        let silent = |index: usize| {
            self.groups[index].settings.probe == ArpProbeMode::On
                && matches!(self.arp_result(index), ArpProbeProgress::Said(ArpProbeResult::Silent))
        };
        let ours = |index: &usize| placement::is_next(&self.groups[*index], peer, self);
        let mut held = (0..self.groups.len()).filter(held).filter(ours).peekable();
        held.peek().is_some() && held.all(silent)
    }

    /// Declares the peers and links dead that have timed out.
    pub(crate) fn detect_failures(&mut self) {
        self.try_candidates();
        let timing = self.settings.timing;
        let verdict = |peer: &Peer| {
            let limit = dead_timeout(peer, timing)?;
            let early = self.detect_fast_failure(peer);
            let dead = self.clock.due(peer.heard.silence.reaches(limit)) || early.is_some();
            dead.then(|| (peer.name.clone(), early.or_else(|| self.fast_timeout(peer).err())))
        };
        let dead: Vec<_> = self.peers.values().filter_map(verdict).collect();
        let now = self.clock.now;
        let mut events = Vec::new();
        for peer in self.peers.values_mut() {
            // Missing heartbeats during an announced restart are not a link fault.
            if peer.restart.is_none() {
                let links = peer.links.drop_silent(&self.clock, timing.deadtime());
                events.extend(links.into_iter().map(|link| Event::LinkDead { node: peer.name.clone(), link }));
            }
            let Some((node, limit)) = dead.iter().find(|(node, _)| *node == peer.name).cloned() else { continue };
            let last_heard = peer.heard.last;
            let questioned = peer.heard.asked.first();
            peer.mark_gone(
                PeerPresence::Dead(SilenceTimeline { last_heard, questioned, verdict: now, limit }),
                self.sender.last_sequence,
            );
            mark_for_failback(&mut self.groups, &node);
            events.push(Event::PeerDead { node, silent_ms: ms(peer.heard.silence.lasting(now)) });
        }
        dead.iter().for_each(|(node, _)| self.persist_peer(node, true));
        events.into_iter().for_each(|event| self.emit(event));
        if !dead.is_empty() {
            // Accept any pending incarnation of the dead peer before a failover can start.
            self.try_candidates();
        }
    }

    /// Requests a host check for each sign of failure that needs one now.
    pub(crate) fn request_host_checks(&mut self) {
        let mut due = Vec::new();
        for peer in self.judged() {
            let signs = self.signs(peer).into_iter().flatten();
            let signs = signs.filter(|(_, read)| read.check_host_at.is_some_and(|at| self.clock.due(at)));
            due.extend(signs.map(|(sign, _)| (peer.name.clone(), sign)));
        }
        for (node, sign) in due {
            let span_ms = ms(sign.probe_time(self));
            let Some(peer) = self.peers.get_mut(&node) else { return };
            if let Some(examination @ HostCheckState::Wanted) = sign.host_check(peer) {
                *examination = HostCheckState::Running;
                let question = NetworkRequest::CheckHost { node: peer.name.clone(), span_ms };
                self.outbox.push(Output::Question(question));
            }
        }
    }

    pub(crate) fn on_host_check_result(&mut self, node: &NodeName, host_probe: HostCheckResult) {
        let Some(peer) = self.peers.get_mut(node) else { return };
        if let Some(stop) = &mut peer.host_probe.outage
            && host_probe == HostCheckResult::Beats
        {
            stop.over.get_or_insert(self.clock.now);
        }
        for sign in FailureSign::ALL {
            if let Some(examination @ HostCheckState::Running) = sign.host_check(peer) {
                *examination = HostCheckState::Over(host_probe);
            }
        }
    }

    /// When a sign of failure requires short rounds of ARP probes to start, and the length of a round.
    pub(crate) fn fast_arp_schedule(&self, peer: &Peer) -> Option<(Moment, Duration)> {
        self.signs(peer).ok()?.find_map(|(sign, read)| Some((read.probe_arp_at?, sign.probe_time(self))))
    }

    /// Requests a heartbeat from a suspected peer. A live peer replies immediately, and repeated requests rule out
    /// packet loss.
    pub(crate) fn request_peer_heartbeat(&mut self) {
        if self.clock.stalls.draining {
            return;
        }
        let due = self.judged().find(|peer| self.next_heartbeat_request(peer).is_some_and(|at| self.clock.due(at)));
        let Some(node) = due.map(|peer| peer.name.clone()) else { return };
        self.peers.get_mut(&node).into_iter().for_each(|peer| peer.heard.asked.note(self.clock.now));
        self.send_to(&node, MessageBody::ReqNodes);
        // Reconcile again immediately, because the signs of failure depend on the number of unanswered requests.
        self.clock.wake_now();
    }

    fn next_heartbeat_request(&self, peer: &Peer) -> Option<Moment> {
        if self.min_fast_timeout(peer).is_err() || peer.is_leaving() {
            return None;
        }
        let late = peer.heard.silence.reaches(self.settings.timing.suspicion_timeout());
        let suspected = self.first_sign(peer).map_or(late, |sign| sign.min(late));
        match peer.heard.asked.count {
            // The peer's last message may have been in flight when the carrier dropped, so wait briefly after it.
            0 if peer.carrier_loss().is_some() => peer.heard.last.map(|heard| suspected.max(heard + PROBE_PAUSE)),
            0 => Some(suspected),
            LEGACY_REQUESTS_MAX.. if peer.is_legacy() => None,
            1..RAPID_REQUESTS if !peer.is_legacy() => Some(suspected.max(peer.heard.asked.at + PROBE_PAUSE)),
            _ => Some(suspected.max(peer.heard.asked.at + SLOW_REQUEST_INTERVAL.max(self.deadtime() / 50))),
        }
    }

    /// Whether the peer failed a host check that is still valid. If a local link has come back since, the fault may
    /// have been ours, and only deadtime counts.
    pub(crate) fn is_shown_down(&self, peer: &Peer) -> bool {
        peer.is_down() && peer.heard.last.is_some_and(|at| at > self.network.reconnected)
    }
}

/// The peer's regular failure timeout. `None` if it is already dead or shut down.
pub(crate) fn dead_timeout(peer: &Peer, timing: Timing) -> Option<Duration> {
    match peer.presence {
        PeerPresence::Alive { .. } => Some(peer.failure_timeout(timing.deadtime())),
        PeerPresence::NeverHeard => Some(peer.initial_timeout(timing)),
        PeerPresence::Left | PeerPresence::Dead(_) => None,
    }
}

/// Marks the home groups of a lost node for failback once it is stable again, including groups that an operator moved.
pub(super) fn mark_for_failback(groups: &mut [crate::group::ManagedGroup], node: &NodeName) {
    for group in groups.iter_mut().filter(|g| g.settings.home() == Some(node)) {
        if let Some(hold) = group.hold_mut() {
            hold.failback_pending = true;
        }
        group.others.home_fit_since = None;
    }
}
