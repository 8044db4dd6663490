//! States of a peer between "well" and "gone", each with a name: it does not hear us, its frames are refused, its files
//! differ, it speaks a later version. All of them are told, and none of them is silence.
//! Not here: what they mean for a takeover (safety.rs).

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

/// Linux answers one machine no more than once a second in this way (`icmp_ratelimit`), however often that one beats.
const REFUSALS_APART: Duration = Duration::from_secs(1);

impl Cluster {
    /// A frame of a peer was refused.
    pub(crate) fn heard_refused(&mut self, link: LinkName, node: &NodeName, why: Refusal, placed: bool) {
        let (now, fresh) = (self.clock.now, self.deadtime());
        let Some(peer) = self.peers.get_mut(node) else { return };
        Row::add(&mut peer.refused.row, (why, link, placed), fresh, now);
    }

    /// Tells of rows of refused frames where nothing else of that peer is heard.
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

    /// Does it hear this life of ours? Unknown of those that are gone and of Heartbeats.
    pub(crate) fn hears_us(&self, peer: &Peer) -> Option<bool> {
        let speaks = peer.is_alive() && peer.life.beat.is_some();
        speaks.then(|| self.has_reached(peer, self.voice.first()))
    }

    /// The same for people. A node that has just begun could not be heard yet, and calls nobody deaf.
    pub(crate) fn known_to_hear_us(&self, peer: &Peer) -> Option<bool> {
        self.hears_us(peer).filter(|hears| *hears || peer.deaf.is_some_and(|(_, told)| told))
    }

    /// A beat of ours and one of the peer's must have had the time to pass before it counts as deaf.
    fn deaf_after(&self) -> Duration {
        self.patience().saturating_mul(2).max(self.settings.timing.warntime())
    }

    /// Tells of peers that are heard and do not hear us, and of those that do again.
    pub(crate) fn note_deaf(&mut self) {
        let (now, after) = (self.clock.now, self.deaf_after());
        let heard = |p: &Peer| self.hears_us(p);
        // Nearly always there is nothing to say of anybody.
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

    /// What there is to say of a peer.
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

    /// The machine at the other end of a link says that nothing listens for beats. Only in a pair is it known whose it is.
    pub(crate) fn heard_unreachable(&mut self, link: &LinkName) {
        let now = self.clock.now;
        if let Some(sight) = self.partner_mut().and_then(|peer| peer.links.sights.get_mut(link)) {
            sight.refused = Some(now);
        }
    }

    /// Its machine answers for it, and not its daemon, for a person to see.
    fn is_without_daemon(&self, peer: &Peer) -> bool {
        let fresh = self.keepalive().max(REFUSALS_APART).saturating_mul(3);
        let refused = peer.links.sights.values().filter_map(|sight| sight.refused).max();
        let refused = refused.filter(|at| peer.heard.last.is_none_or(|heard| *at > heard));
        !peer.is_alive() && refused.is_some_and(|at| self.clock.now.since(at) <= fresh)
    }
}
