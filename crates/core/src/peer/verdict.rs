//! When a silent peer is dead, or one of its links is.
//! Not here: verdicts before deadtime (early.rs).

use crate::cluster::Cluster;
use crate::decision::Silent;
use crate::names::NodeName;
use crate::output::Event;
use crate::peer::{Peer, Presence};
use crate::status::Verdict;
use crate::time::{Moment, ms};
use crate::timing::Timing;
use std::time::Duration;

impl Cluster {
    /// Verdicts of silence, for peers and for their links.
    pub(crate) fn detect(&mut self) {
        self.try_candidates();
        let (timing, early) = (self.settings.timing, self.early_verdict());
        let reasons = self.reasons_of_verdicts(early.as_ref());
        let early = early.map(|(node, _)| node);
        let mut events = Vec::new();
        for peer in self.peers.values_mut() {
            // The silence of a node that is being restarted says nothing of its links.
            let restarts = peer.away.is_some();
            let links = if restarts { Vec::new() } else { peer.links.drop_silent(&self.clock, timing.deadtime()) };
            events.extend(links.into_iter().map(|link| Event::LinkDead { node: peer.name.clone(), link }));
            let Some(limit) = verdict_time(peer, timing) else { continue };
            let silence = peer.heard.silence.lasting(self.clock.now);
            if self.clock.due(peer.heard.silence.reaches(limit)) || early.as_ref() == Some(&peer.name) {
                let silent = peer.fell_silent(&reasons, self.clock.now);
                peer.goes(Presence::Dead(silent), self.voice.said);
                owed_home(&mut self.groups, &peer.name);
                events.push(Event::PeerDead { node: peer.name.clone(), silent_ms: ms(silence) });
            }
        }
        let dead = |e: &Event| if let Event::PeerDead { node, .. } = e { Some(node.clone()) } else { None };
        let dead: Vec<_> = events.iter().filter_map(dead).collect();
        for node in &dead {
            self.voice.say_now = true;
            self.remember_peer(node, true);
        }
        events.into_iter().for_each(|event| self.outbox.tell(event));
        if !dead.is_empty() {
            // The known life is over; a next one that has been speaking for itself counts before anything is taken.
            self.try_candidates();
        }
    }

    /// What allowed or forbade a verdict before deadtime, of each node on which one is due; nothing where only an answer for
    /// its addresses did.
    fn reasons_of_verdicts(&self, early: Option<&(NodeName, Verdict)>) -> Vec<(NodeName, Option<Verdict>)> {
        let deadtime = self.deadtime();
        let due = |peer: &&Peer| {
            early.is_some_and(|(name, _)| *name == peer.name)
                || !peer.is_gone() && peer.heard.silence.lasting(self.clock.now) >= deadtime
        };
        let reason = |peer: &Peer| match early {
            Some((name, verdict)) if *name == peer.name => Some(*verdict),
            _ => self.early_limit(peer).err(),
        };
        self.peers.values().filter(due).map(|peer| (peer.name.clone(), reason(peer))).collect()
    }
}

/// How long a peer may be silent; `None` when it is gone already.
pub(crate) fn verdict_time(peer: &Peer, timing: Timing) -> Option<Duration> {
    match peer.presence {
        Presence::Alive { .. } => Some(peer.patience(timing.deadtime())),
        Presence::NeverHeard => Some(peer.first_patience(timing)),
        Presence::Left | Presence::Dead(_) => None,
    }
}

/// A node that was gone gets its own groups back, whoever moved them before, once it has been there for long enough.
pub(super) fn owed_home(groups: &mut [crate::group::Group], node: &NodeName) {
    for group in groups.iter_mut().filter(|g| g.settings.home() == Some(node)) {
        if let Some(hold) = group.hold_mut() {
            hold.due_home = true;
        }
        group.others.home_fit_since = None;
    }
}

impl Peer {
    /// How it fell silent; the verdict is of this moment.
    fn fell_silent(&self, reasons: &[(NodeName, Option<Verdict>)], now: Moment) -> Silent {
        let limit = reasons.iter().find(|(name, _)| *name == self.name).and_then(|(_, reason)| *reason);
        let (last_heard, questioned) = (self.heard.last, self.heard.asked.first());
        Silent { last_heard, questioned, verdict: now, limit }
    }
}
