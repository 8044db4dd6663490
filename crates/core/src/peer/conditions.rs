//! Detects and reports degraded peers: one-way links, rejected frames, a different configuration or a newer version.
//!
//! Such a peer is not silent. See group/safety/mod.rs for the effect on failover.

use crate::cluster::Cluster;
use crate::peer::Peer;
use crate::peer::RejectionStreak;
use std::time::Duration;
use systole_types::api::input::RejectReason;
use systole_types::api::output::Event;
use systole_types::message::beat::BEAT_VERSION;
use systole_types::names::{LinkName, NodeName};
use systole_types::status::PeerProblem;
use systole_types::time::ms;

/// Linux sends a host at most one ICMP port unreachable per second (`icmp_ratelimit`), whatever the heartbeat rate.
const ICMP_RATE_LIMIT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Records a rejected frame from a peer.
    pub(crate) fn on_rejected_frame(&mut self, link: LinkName, node: &NodeName, why: RejectReason, placed: bool) {
        let now = self.clock.now;
        let fresh = self.deadtime();
        let Some(peer) = self.peers.get_mut(node) else { return };
        RejectionStreak::add(&mut peer.refused.streak, (why, link, placed), fresh, now);
    }

    /// Reports peers from which only rejected frames arrive.
    pub(crate) fn report_rejected_frames(&mut self) {
        let now = self.clock.now;
        let fresh = self.deadtime();
        let mut events = Vec::new();
        for peer in self.peers.values_mut().filter(|p| !p.is_alive()) {
            if let Some(row) = peer.refused.streak.as_mut().filter(|row| !row.told && row.lasts(fresh, now)) {
                row.told = true;
                events.push(Event::PeerRefused { node: peer.name.clone(), link: row.link.clone(), why: row.why });
            }
        }
        events.into_iter().for_each(|event| self.outbox.emit(event));
    }

    /// Whether the peer has acknowledged our current incarnation. `None` for dead and legacy peers.
    pub(crate) fn hears_us(&self, peer: &Peer) -> Option<bool> {
        let speaks = peer.is_alive() && peer.incarnation.beat.is_some();
        speaks.then(|| self.has_acknowledged(peer, self.sender.first()))
    }

    /// Like `hears_us`, for display. A negative result is withheld until the peer has had time to receive our
    /// heartbeats.
    pub(crate) fn known_to_hear_us(&self, peer: &Peer) -> Option<bool> {
        self.hears_us(peer).filter(|hears| *hears || peer.deaf.is_some_and(|(_, told)| told))
    }

    /// The delay before a one-way link is reported. It allows for one heartbeat in each direction.
    fn one_way_timeout(&self) -> Duration {
        self.max_heartbeat_gap().saturating_mul(2).max(self.settings.timing.warntime())
    }

    /// Reports live peers that do not receive our heartbeats, and their recovery.
    pub(crate) fn report_one_way_peers(&mut self) {
        let now = self.clock.now;
        let after = self.one_way_timeout();
        let heard = |p: &Peer| self.hears_us(p);
        // Fast path: no peer has or had a one-way link.
        if self.peers.values().all(|p| p.deaf.is_none() && heard(p) != Some(false)) {
            return;
        }
        let heard: Vec<(NodeName, Option<bool>)> = self.peers.values().map(|p| (p.name.clone(), heard(p))).collect();
        for (node, hears) in heard {
            let Some(peer) = self.peers.get_mut(&node) else { continue };
            let before = peer.deaf;
            let (since, told) = before.unwrap_or((now, false));
            let deaf = hears == Some(false) && (told || self.clock.due(since + after));
            peer.deaf = (hears == Some(false)).then_some((since, told || deaf));
            match hears {
                Some(false) if deaf && !told => self.emit(Event::PeerDeaf { node, deaf: true }),
                Some(true) if told => self.emit(Event::PeerDeaf { node, deaf: false }),
                _ => {}
            }
        }
    }

    /// The peer's abnormal conditions, for `systole status`.
    pub(crate) fn peer_conditions(&self, peer: &Peer) -> Vec<PeerProblem> {
        let fresh = self.deadtime();
        let mut named = Vec::new();
        let row = peer.refused.streak.as_ref().filter(|row| !peer.is_alive() && row.lasts(fresh, self.clock.now));
        if let Some(RejectionStreak { why, link, last, .. }) = row {
            let link = link.clone();
            let last_ms = ms(self.clock.now.since(*last));
            named.push(match why {
                RejectReason::Key => PeerProblem::WrongKey { link, last_ms },
                RejectReason::Version => PeerProblem::WrongVersion { link, last_ms },
            });
        }
        if self.known_to_hear_us(peer) == Some(false) {
            named.push(PeerProblem::OneWay);
        }
        let beat = peer.incarnation.beat.as_ref().filter(|_| peer.is_alive());
        if let Some(version) = beat.map(|b| b.version).filter(|version| *version > BEAT_VERSION) {
            named.push(PeerProblem::LaterVersion { version });
        }
        if peer.is_alive() && peer.incarnation.config_differs {
            named.push(PeerProblem::OtherFiles);
        }
        if self.is_without_daemon(peer) {
            named.push(PeerProblem::NoDaemon);
        }
        if let Some(away) = peer.restart {
            named.push(PeerProblem::Restarting { left_ms: ms(away.until.since(self.clock.now)) });
        }
        named
    }

    /// Records an ICMP port unreachable on a link. It can be attributed to a peer only in a pair.
    pub(crate) fn on_port_unreachable(&mut self, link: &LinkName) {
        let now = self.clock.now;
        if let Some(sight) = self.partner_mut().and_then(|peer| peer.links.states.get_mut(link)) {
            sight.refused = Some(now);
        }
    }

    /// Whether the peer's host is up but its daemon is not running. For display only.
    fn is_without_daemon(&self, peer: &Peer) -> bool {
        let fresh = self.keepalive().max(ICMP_RATE_LIMIT).saturating_mul(3);
        let refused = peer.links.states.values().filter_map(|sight| sight.refused).max();
        let refused = refused.filter(|at| peer.heard.last.is_none_or(|heard| *at > heard));
        !peer.is_alive() && refused.is_some_and(|at| self.clock.now.since(at) <= fresh)
    }
}
