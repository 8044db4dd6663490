//! Detects and reports degraded peers: one-way links, rejected frames, a different configuration or a newer version.
//!
//! Such a peer is not silent. See group/safety.rs for the effect on failover.

use crate::beat::BEAT_VERSION;
use crate::cluster::Cluster;
use crate::input::Refusal;
use crate::names::{LinkName, NodeName};
use crate::output::Event;
use crate::peer::Peer;
use crate::peer::Row;
use crate::status::Named;
use crate::time::ms;
use std::time::Duration;

/// Linux sends a host at most one ICMP port unreachable per second (`icmp_ratelimit`), whatever the heartbeat rate.
const REFUSALS_APART: Duration = Duration::from_secs(1);

impl Cluster {
    /// Records a rejected frame from a peer.
    pub(crate) fn heard_refused(&mut self, link: LinkName, node: &NodeName, why: Refusal, placed: bool) {
        let (now, fresh) = (self.clock.now, self.deadtime());
        let Some(peer) = self.peers.get_mut(node) else { return };
        Row::add(&mut peer.refused.row, (why, link, placed), fresh, now);
    }

    /// Reports peers from which only rejected frames arrive.
    pub(crate) fn note_refused(&mut self) {
        let (now, fresh, mut events) = (self.clock.now, self.deadtime(), Vec::new());
        for peer in self.peers.values_mut().filter(|p| !p.is_alive()) {
            if let Some(row) = peer.refused.row.as_mut().filter(|row| !row.told && row.lasts(fresh, now)) {
                row.told = true;
                events.push(Event::PeerRefused { node: peer.name.clone(), link: row.link.clone(), why: row.why });
            }
        }
        events.into_iter().for_each(|event| self.outbox.tell(event));
    }

    /// Whether the peer has acknowledged our current incarnation. `None` for dead and legacy peers.
    pub(crate) fn hears_us(&self, peer: &Peer) -> Option<bool> {
        let speaks = peer.is_alive() && peer.life.beat.is_some();
        speaks.then(|| self.has_reached(peer, self.voice.first()))
    }

    /// Like `hears_us`, for display. A negative result is withheld until the peer has had time to receive our
    /// heartbeats.
    pub(crate) fn known_to_hear_us(&self, peer: &Peer) -> Option<bool> {
        self.hears_us(peer).filter(|hears| *hears || peer.deaf.is_some_and(|(_, told)| told))
    }

    /// The delay before a one-way link is reported. It allows for one heartbeat in each direction.
    fn deaf_after(&self) -> Duration {
        self.patience().saturating_mul(2).max(self.settings.timing.warntime())
    }

    /// Reports live peers that do not receive our heartbeats, and their recovery.
    pub(crate) fn note_deaf(&mut self) {
        let (now, after) = (self.clock.now, self.deaf_after());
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
                Some(false) if deaf && !told => self.tell(Event::PeerDeaf { node, deaf: true }),
                Some(true) if told => self.tell(Event::PeerDeaf { node, deaf: false }),
                _ => {}
            }
        }
    }

    /// The peer's abnormal conditions, for `systole status`.
    pub(crate) fn named(&self, peer: &Peer) -> Vec<Named> {
        let fresh = self.deadtime();
        let mut named = Vec::new();
        let row = peer.refused.row.as_ref().filter(|row| !peer.is_alive() && row.lasts(fresh, self.clock.now));
        if let Some(Row { why, link, last, .. }) = row {
            let (link, last_ms) = (link.clone(), ms(self.clock.now.since(*last)));
            named.push(match why {
                Refusal::Key => Named::WrongKey { link, last_ms },
                Refusal::Version => Named::WrongVersion { link, last_ms },
            });
        }
        if self.known_to_hear_us(peer) == Some(false) {
            named.push(Named::OneWay);
        }
        let beat = peer.life.beat.as_ref().filter(|_| peer.is_alive());
        if let Some(version) = beat.map(|b| b.version).filter(|version| *version > BEAT_VERSION) {
            named.push(Named::LaterVersion { version });
        }
        if peer.is_alive() && peer.life.files_differ {
            named.push(Named::OtherFiles);
        }
        if self.is_without_daemon(peer) {
            named.push(Named::NoDaemon);
        }
        if let Some(away) = peer.away {
            named.push(Named::Restarting { left_ms: ms(away.until.since(self.clock.now)) });
        }
        named
    }

    /// Records an ICMP port unreachable on a link. It can be attributed to a peer only in a pair.
    pub(crate) fn heard_unreachable(&mut self, link: &LinkName) {
        let now = self.clock.now;
        if let Some(sight) = self.partner_mut().and_then(|peer| peer.links.sights.get_mut(link)) {
            sight.refused = Some(now);
        }
    }

    /// Whether the peer's host is up but its daemon is not running. For display only.
    fn is_without_daemon(&self, peer: &Peer) -> bool {
        let fresh = self.keepalive().max(REFUSALS_APART).saturating_mul(3);
        let refused = peer.links.sights.values().filter_map(|sight| sight.refused).max();
        let refused = refused.filter(|at| peer.heard.last.is_none_or(|heard| *at > heard));
        !peer.is_alive() && refused.is_some_and(|at| self.clock.now.since(at) <= fresh)
    }
}
