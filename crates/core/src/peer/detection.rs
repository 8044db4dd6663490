//! Declares a silent peer dead, at deadtime or earlier by fast failure detection, and sends the
//! probes that come first.
//!
//! See signs.rs for early evidence such as carrier loss, and group/safety.rs for whether a failover
//! may follow.

use super::signs::{FailureSign, SignEvaluation};
use crate::cluster::{Cluster, RuleContext};
use crate::group::placement;
use crate::legacy;
use crate::node::{DEFAULT_RESTART_TIMEOUT, LocalNetwork};
use crate::peer::{AnnouncedRestart, HostCheckState, Peer, PeerPresence};
use crate::quorum::QuorumState;
use std::time::Duration;
use systole_types::api::decision::SilenceTimeline;
use systole_types::api::network::{
    ArpProbeMode, ArpProbeProgress, ArpProbeResult, HostCheckResult, NetworkRequest,
};
use systole_types::api::output::{Event, Output};
use systole_types::fastdead::PROBE_PAUSE;
use systole_types::message::MessageBody;
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::settings::timing::Timing;
use systole_types::status::TimeoutReason;
use systole_types::time::{Moment, ms};
use systole_types::vote::QuorumRule;

/// The number of heartbeat requests sent in quick succession; at most fifty more follow until
/// deadtime. More would overload a serial link, and the peer distrusts large jumps in sequence
/// numbers.
const RAPID_REQUESTS: u32 = 10;
const SLOW_REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of liveness requests to a legacy peer, which answers each with a full node
/// list.
const LEGACY_REQUESTS_MAX: u32 = 3;
/// The time within which a restarted daemon normally runs. If it is only cut off, it gives its groups up
/// within another deadtime.
const USUAL_RESTART: Duration = Duration::from_secs(3);

/// A timeout for declaring a peer dead before the configured deadtime, and its reason, such as
/// carrier loss.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FastTimeout {
    pub(crate) reason: TimeoutReason,
    pub(crate) after: Duration,
}

impl Cluster {
    pub(super) fn partner_mut(&mut self) -> Option<&mut Peer> {
        if self.settings.is_pair() {
            self.peers.values_mut().next()
        } else {
            None
        }
    }

    /// Declares the peers and links dead that have timed out.
    pub(crate) fn detect_failures(&mut self) {
        self.try_candidates();
        let timing = self.settings.timing;
        let verdict = |peer: &Peer| {
            let limit = dead_timeout(peer, timing)?;
            let limit = peer.extended_timeout(self).unwrap_or(limit);
            let early = peer.detect_fast_failure(self);
            let dead = self.clock.due(peer.contact.silence.reaches(limit))
                || early.is_some()
                || peer.has_died_during_restart(self);
            dead.then(|| {
                (
                    peer.name.clone(),
                    early.or_else(|| peer.fast_timeout(self).err()),
                )
            })
        };
        let dead: Vec<_> = self.peers.values().filter_map(verdict).collect();
        // The links of a peer last as long as its timeout, because its host is probed on them.
        let link_timeout = self
            .peers
            .values()
            .filter_map(|peer| peer.extended_timeout(self))
            .fold(timing.deadtime(), Duration::max);
        let now = self.clock.now;
        let mut events = Vec::new();
        for peer in self.peers.values_mut() {
            // Missing heartbeats during an announced restart are not a link fault.
            if peer.restart.is_none() {
                let links = peer.links.drop_silent(&self.clock, link_timeout);
                events.extend(links.into_iter().map(|link| Event::LinkDead {
                    node: peer.name.clone(),
                    link,
                }));
            }
            let Some((node, limit)) = dead.iter().find(|(node, _)| *node == peer.name).cloned()
            else {
                continue;
            };
            let last_heard = peer.contact.last;
            let questioned = peer.contact.requests.first();
            peer.mark_gone(
                PeerPresence::Dead(SilenceTimeline {
                    last_heard,
                    questioned,
                    declared_dead: now,
                    limit,
                }),
                self.sender.last_sequence,
            );
            mark_for_failback(&mut self.groups, &node);
            events.push(Event::PeerDead {
                node,
                silent_ms: ms(peer.contact.silence.lasting(now)),
            });
        }
        dead.iter()
            .for_each(|(node, _)| self.persist_peer(node, true));
        events.into_iter().for_each(|event| self.emit(event));
        if !dead.is_empty() {
            // A peer just declared dead may only have restarted. Process any messages held back
            // from its new daemon before a failover can start.
            self.try_candidates();
        }
    }

    /// Requests a test of whether a peer's host is up, for each sign of failure (such as carrier
    /// loss) that needs one.
    pub(crate) fn request_host_checks(&mut self) {
        let mut due = Vec::new();
        for peer in failover_sources(self) {
            let signs = peer
                .signs(self.context(), &self.quorum)
                .into_iter()
                .flatten();
            let signs =
                signs.filter(|(_, read)| read.check_host_at.is_some_and(|at| self.clock.due(at)));
            due.extend(signs.map(|(sign, _)| (peer.name.clone(), sign)));
        }
        for (node, sign) in due {
            let span_ms = ms(sign.probe_time(&self.settings));
            let Some(peer) = self.peers.get_mut(&node) else {
                return;
            };
            if let Some(host_check @ HostCheckState::Wanted) = sign.host_check(peer) {
                *host_check = HostCheckState::Running;
                let question = NetworkRequest::CheckHost {
                    node: peer.name.clone(),
                    span_ms,
                };
                self.outbox.push(Output::Question(question));
            }
        }
    }

    pub(crate) fn on_host_check_result(&mut self, node: &NodeName, host_probe: HostCheckResult) {
        let Some(peer) = self.peers.get_mut(node) else {
            return;
        };
        if let Some(outage) = &mut peer.host_probe.outage
            && host_probe == HostCheckResult::Beats
        {
            outage.ended_at.get_or_insert(self.clock.now);
        }
        for sign in FailureSign::ALL {
            if let Some(host_check @ HostCheckState::Running) = sign.host_check(peer) {
                *host_check = HostCheckState::Over(host_probe);
            }
        }
    }

    /// Requests a heartbeat from a suspected peer. A live peer replies immediately, and repeated
    /// requests rule out packet loss.
    pub(crate) fn request_peer_heartbeat(&mut self) {
        if self.clock.stalls.draining {
            return;
        }
        let due = failover_sources(self).find(|peer| {
            peer.next_heartbeat_request(self)
                .is_some_and(|at| self.clock.due(at))
        });
        let Some(peer) = due else {
            return;
        };
        let node = peer.name.clone();
        let is_transmitted = !peer.may_drop_request(self);
        if let Some(peer) = self.peers.get_mut(&node) {
            let requests = &mut peer.contact.requests;
            requests.note(self.clock.now);
            if is_transmitted {
                requests.first_transmitted.get_or_insert(self.clock.now);
            }
        }
        self.send_to(&node, MessageBody::ReqNodes);
        // Run the rules again immediately, because failure detection depends on the number of
        // unanswered requests.
        self.clock.wake_now();
    }
}

impl QuorumState {
    /// Whether this node may fail over from a silent peer. With more than two nodes that needs a
    /// quorum, since another node may still reach the peer.
    pub(crate) fn may_fail_over(&self, cx: RuleContext<'_>) -> bool {
        cx.settings.is_pair()
            || self.rule(cx.settings) == QuorumRule::Majority
            || self.has_newcomer(cx)
    }
}

impl Peer {
    /// The minimum timeout of fast failure detection for a peer, or the reason why it does not
    /// apply.
    pub(super) fn min_fast_timeout(
        &self,
        cx: RuleContext<'_>,
        quorum: &QuorumState,
    ) -> Result<Duration, TimeoutReason> {
        let floor = cx
            .settings
            .timing
            .fastdead()
            .floor()
            .ok_or(TimeoutReason::Off)?;
        if !quorum.may_fail_over(cx) || !self.is_alive() {
            return Err(TimeoutReason::NoUse);
        }
        if self.restart.is_some() {
            return Err(TimeoutReason::Restarting);
        }
        Ok(floor)
    }

    /// Evaluates every sign that a peer has failed, such as carrier loss or a closed port.
    fn signs(
        &self,
        cx: RuleContext<'_>,
        quorum: &QuorumState,
    ) -> Result<impl Iterator<Item = (FailureSign, SignEvaluation)>, TimeoutReason> {
        let floor = self.min_fast_timeout(cx, quorum)?;
        Ok(FailureSign::ALL
            .into_iter()
            .map(move |sign| (sign, self.evaluate_sign(cx, quorum, sign, floor))))
    }

    /// When carrier loss or the host probe first suggested that a live peer has failed.
    pub(crate) fn first_sign(&self, cx: RuleContext<'_>, quorum: &QuorumState) -> Option<Moment> {
        // Several rules call this for every input, and no other sign requests a heartbeat.
        let floor = self.min_fast_timeout(cx, quorum).ok()?;
        [FailureSign::Carrier, FailureSign::HostProbe]
            .into_iter()
            .filter_map(|sign| {
                self.evaluate_sign(cx, quorum, sign, floor)
                    .request_heartbeat_at
            })
            .min()
    }

    /// The current fast failure timeout of a live peer, or the reason why deadtime applies.
    pub(crate) fn fast_timeout(&self, cluster: &Cluster) -> Result<FastTimeout, TimeoutReason> {
        let signs = self.signs(cluster.context(), &cluster.quorum)?;
        // Rejected frames with the peer's name are arriving, so it may be alive (decision 16).
        if self.rejected.streak.is_some() {
            return Err(TimeoutReason::Unread);
        }
        // The peer does not receive our requests, so a missing reply proves nothing.
        if self.hears_us(cluster) == Some(false) {
            return Err(TimeoutReason::Deaf);
        }
        let early = |sign: FailureSign, after: Duration| FastTimeout {
            reason: sign.timeout_reason(),
            after: after.min(cluster.deadtime()),
        };
        signs
            .map(|(sign, read)| Ok(early(sign, read.dead_after?)))
            .fold(Err(TimeoutReason::NotEarlier), Result::or)
    }

    /// The reason to declare the peer dead now, if fast failure detection gives one.
    fn detect_fast_failure(&self, cluster: &Cluster) -> Option<TimeoutReason> {
        let FastTimeout {
            reason: verdict,
            after,
        } = self.fast_timeout(cluster).ok()?;
        let silence = if verdict == TimeoutReason::Early {
            self.silent_from(cluster.context())
        } else {
            self.contact.silence
        };
        // A peer is not silent while messages from its apparent restart await confirmation.
        let silent = self.candidate.is_none() && cluster.clock.due(silence.reaches(after));
        let due = silent && !cluster.clock.stalls.draining && cluster.incarnation.hands.up;
        (due && self.are_addresses_unanswered(cluster)).then_some(verdict)
    }

    /// The silence after which unanswered ARP probes end the wait for a restarting peer, if they do.
    pub(crate) fn probed_restart_timeout(&self, cluster: &Cluster) -> Option<Duration> {
        let settings = &cluster.settings;
        // The last deadtime is left to the regular probes, which an old reply would delay.
        let AnnouncedRestart { until, within, .. } = self.restart?;
        let limit = within.saturating_sub(cluster.deadtime());
        if cluster.clock.due(self.contact.silence.reaches(limit))
            || !settings.rules.include(Rules::NoHarm)
            || !settings.is_pair()
        {
            return None;
        }

        let groups = cluster.groups.iter().map(|group| &group.settings);
        let mut with_data = groups.filter(|group| group.has_data && self.holds(group.id));
        if settings.quorum.is_none() && with_data.clone().next().is_none() {
            return Some(cluster.deadtime());
        }

        // Nothing but time protects a shared disk without a fence.
        let is_protected = settings.fenced.contains(&self.name)
            || with_data.all(|group| group.replica.is_some_and(|it| !it.has_shared_disk));
        // An operator who asks for more time expects a slow restart.
        let is_usual = within <= DEFAULT_RESTART_TIMEOUT;
        // The time for the restart runs from its announcement, and not from the new daemon's heartbeats.
        let spent = within.saturating_sub(until.since(self.contact.last?));
        let to_start = USUAL_RESTART.saturating_sub(spent);
        (is_protected && is_usual && settings.rules.include(Rules::LateEvidence))
            .then(|| to_start + QuorumState::first_lease_timeout(cluster.context()))
    }

    /// Whether the addresses have vanished that a restarting peer has promised to keep up.
    fn has_died_during_restart(&self, cluster: &Cluster) -> bool {
        let Some(timeout) = self.probed_restart_timeout(cluster) else {
            return false;
        };
        self.candidate.is_none()
            && !cluster.clock.stalls.draining
            && cluster.clock.due(self.contact.silence.reaches(timeout))
            && self.are_addresses_unanswered(cluster)
    }

    /// Whether the time that a dead peer has announced for its restart is still running.
    pub(crate) fn is_restart_cut_short(&self, cx: RuleContext<'_>) -> bool {
        let beat = self.incarnation.beat.as_ref();
        let Some(within_ms) = beat.and_then(|beat| beat.back_within_ms) else {
            return false;
        };
        let within = Duration::from_millis(within_ms.into());
        cx.settings.rules.include(Rules::LateEvidence)
            && self.is_gone()
            && !cx.clock.due(self.contact.silence.reaches(within))
    }

    /// Whether the peer holds groups that would fail over to this node, and no host answers ARP for
    /// any of their addresses.
    fn are_addresses_unanswered(&self, cluster: &Cluster) -> bool {
        let mut any_probed = false;
        for (index, group) in cluster.groups.iter().enumerate() {
            let is_held = self.holds(group.settings.id)
                || (self.is_legacy() && legacy::legacy_peer_holds(cluster, index));
            // A new daemon claims every group until it has inspected them, even those that run here.
            let runs_here = self.restart.is_some()
                && group.hold().is_some()
                && cluster.settings.rules.include(Rules::LateEvidence);
            if !is_held || runs_here || !placement::is_next(group, self, cluster) {
                continue;
            }

            if group.settings.probe != ArpProbeMode::On
                || cluster.arp_result(index) != ArpProbeProgress::Finished(&ArpProbeResult::Silent)
            {
                return false;
            }
            any_probed = true;
        }
        any_probed
    }

    /// When to start short rounds of ARP probes for the peer's service addresses, and the length of
    /// a round, if evidence such as carrier loss suggests that the peer has failed.
    pub(crate) fn fast_arp_schedule(&self, cluster: &Cluster) -> Option<(Moment, Duration)> {
        self.signs(cluster.context(), &cluster.quorum)
            .ok()?
            .find_map(|(sign, read)| Some((read.probe_arp_at?, sign.probe_time(&cluster.settings))))
    }

    /// Whether a serial link may still be busy with our last heartbeat, which may itself have waited
    /// for the one before it.
    fn may_drop_request(&self, cluster: &Cluster) -> bool {
        let Some(lag) = self.links.serial_lag() else {
            return false;
        };
        cluster.clock.now.since(cluster.sender.last_sent_at) < cluster.serial_beat_time(lag) * 2
    }

    fn next_heartbeat_request(&self, cluster: &Cluster) -> Option<Moment> {
        if self
            .min_fast_timeout(cluster.context(), &cluster.quorum)
            .is_err()
            || self.is_leaving()
        {
            return None;
        }
        let late = self
            .contact
            .silence
            .reaches(cluster.settings.timing.suspicion_timeout());
        let suspected = self
            .first_sign(cluster.context(), &cluster.quorum)
            .map_or(late, |sign| sign.min(late));
        match self.contact.requests.count {
            // The peer's last message may have been in flight when the carrier dropped, so wait
            // briefly after it.
            0 if self.carrier_loss().is_some() => self
                .contact
                .last
                .map(|heard| suspected.max(heard + PROBE_PAUSE)),
            0 => Some(suspected),
            LEGACY_REQUESTS_MAX.. if self.is_legacy() => None,
            1..RAPID_REQUESTS if !self.is_legacy() => {
                Some(suspected.max(self.contact.requests.at + PROBE_PAUSE))
            }
            _ => Some(suspected.max(
                self.contact.requests.at + SLOW_REQUEST_INTERVAL.max(cluster.deadtime() / 50),
            )),
        }
    }

    /// Whether a test has shown the peer's host to be down, and is still valid. If a local link has
    /// come back since, the fault may have been ours, and only deadtime counts.
    pub(crate) fn is_shown_down(&self, network: &LocalNetwork) -> bool {
        self.is_down() && self.contact.last.is_some_and(|at| at > network.reconnected)
    }
}

/// The peers from which this node may take over if they fall silent.
pub(crate) fn failover_sources(cluster: &Cluster) -> impl Iterator<Item = &Peer> {
    cluster.peers.values().filter(|peer| {
        cluster.quorum.may_fail_over(cluster.context())
            && !cluster.quorum.is_newcomer(cluster.context(), peer)
    })
}

/// The peer's regular failure timeout. `None` if it is already dead or shut down.
pub(crate) fn dead_timeout(peer: &Peer, timing: Timing) -> Option<Duration> {
    match peer.presence {
        PeerPresence::Alive { .. } => Some(peer.failure_timeout(timing.deadtime())),
        PeerPresence::NeverSeen => Some(peer.initial_timeout(timing)),
        PeerPresence::Left | PeerPresence::Dead(_) => None,
    }
}

/// Marks the home groups of a lost node for failback once it is stable again, including groups that
/// an operator moved.
pub(super) fn mark_for_failback(groups: &mut [crate::group::ManagedGroup], node: &NodeName) {
    for group in groups
        .iter_mut()
        .filter(|g| g.settings.home() == Some(node))
    {
        if let Some(hold) = group.hold_mut() {
            hold.failback_pending = true;
        }
        group.others.home_fit_since = None;
    }
}
