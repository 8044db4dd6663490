//! A planned restart of the daemon: this node says that it is back within some time, ends when every living node has said
//! that it waits, and leaves all that runs here to its next life; and what this node does when another one says so
//! (decisions/0022). Not here: how the next life keeps it (group/leftovers.rs), the lifetimes of addresses (hands).

use crate::beat::{ClaimState, Waits};
use crate::cluster::Cluster;
use crate::command::Command::{ShowStatus, Standby, StopAndStart};
use crate::input::{Answer, AskId};
use crate::names::{NodeName, Sequence};
use crate::node::Course;
use crate::node::asks::Restart;
use crate::node::progress;
use crate::output::{Event, Output};
use crate::peer::{Away, Dialect, Peer};
use crate::question::Probing;
use crate::time::Moment;
use crate::time::{ms, ms32};
use crate::timing::EXPIRED_WITHIN;
use std::time::Duration;

/// Nobody is waited for longer, whatever it says. A group has no owner for this long if its machine dies meanwhile.
const LONGEST: Duration = Duration::from_secs(60);
/// What is asked for where nothing is said.
const USUAL: Duration = Duration::from_secs(30);
const SHORTEST: Duration = Duration::from_secs(2);
/// Every living node has to have confirmed it by then: a beat there and one back, said ten times a second.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);

/// For how many seconds the addresses stay, so that they are gone before anybody who waits `wait` takes them. Both clocks
/// may be wrong by a hundredth.
pub(crate) fn lifetime_s(wait: Duration) -> u32 {
    let sure = (wait / 100 * 98).saturating_sub(EXPIRED_WITHIN);
    u32::try_from(sure.as_secs().max(1)).unwrap_or(u32::MAX)
}

/// The next daemon comes within that time, and has to find the addresses. If no peer is heard, they stay at least this long. A peer
/// that is alive after all gets answers to its probes; with `#@ probe off` a running group keeps this node from ending.
const NEXT_COMES_WITHIN_S: u32 = 5;

fn seconds(span: Duration) -> String {
    format!("{} s", span.as_millis() as f64 / 1000.0)
}

/// The operator asks for it. No answer yet: it is under way.
pub(crate) fn begin(cluster: &mut Cluster, id: AskId, within_ms: Option<u64>) -> Option<Answer> {
    // A node that starts meanwhile has not heard the word, and waits for as long as for any that it has never heard.
    let most = LONGEST.min(cluster.settings.timing.initdead());
    let within = within_ms.map_or(USUAL.min(most), Duration::from_millis);
    if within < SHORTEST || within > most {
        let because =
            if most < LONGEST { ", which is initdead: a node that starts meanwhile waits no longer" } else { "" };
        let why = format!("a restart may take {} to {}{because}", seconds(SHORTEST), seconds(most));
        return Some(Answer::Refused { why });
    }
    let before = cluster.asks.restart.is_some().then(|| "a restart of this node is under way already".to_owned());
    if let Some(why) = before.or_else(|| cluster.keeps_from_restart()) {
        return Some(Answer::Refused { why });
    }
    let living = cluster.peers.values().filter(|p| p.is_alive()).map(|p| p.name.clone()).collect();
    cluster.asks.restart = Some(Restart { id, within, asked: cluster.clock.now, living, said: None });
    cluster.voice.speak_now();
    None
}

impl Cluster {
    /// Why this node cannot leave everything as it is now.
    fn keeps_from_restart(&self) -> Option<String> {
        if self.life.is_leaving() {
            return Some("this node is shutting down".into());
        }
        if !self.life.hands.up {
            return Some("the process that runs the resources is not there; try again in a moment".into());
        }
        let busy = |s: ClaimState| matches!(s, ClaimState::Starting | ClaimState::Stopping);
        if let Some(group) = self.groups.iter().find(|g| busy(g.here()) || g.job.is_some()) {
            let key = &group.settings.key;
            return Some(format!("something is under way with {key}; see `{ShowStatus}`, and try again"));
        }
        // Where no address ends by itself nothing would be left to end it here when this node does not come back.
        let bare = |g: &crate::settings::GroupSettings| g.interfaces.is_empty() && g.probe == Probing::Off;
        if let Some(group) = self.groups.iter().find(|g| g.here().is_held() && bare(&g.settings)) {
            let key = &group.settings.key;
            return Some(format!(
                "{key} has no address, so nothing would end it here if this node did not come back; \
                 give it to another node first: {Standby}"
            ));
        }
        let unheard = self.peers.values().find(|p| !p.is_alive());
        let unasked = self.groups.iter().find(|g| g.here().is_held() && g.settings.probe == Probing::Off);
        if let (Some(peer), Some(group)) = (unheard, unasked) {
            let (name, key) = (&peer.name, &group.settings.key);
            return Some(format!(
                "{name} is not heard, and by `#@ probe off` the next daemon could not ask whether it has {key}: it would stop it, \
                 and wait for initdead. If that may be: {StopAndStart}"
            ));
        }
        self.peers.values().filter(|p| p.is_alive()).find_map(|peer| {
            let name = &peer.name;
            if peer.life.dialect == Dialect::Heartbeat {
                Some(format!(
                    "{name} is a Heartbeat, which does not know how to wait; it would take over after deadtime"
                ))
            } else if peer.away.is_some() {
                Some(format!("{name} is being restarted; wait until it is back"))
            } else {
                None
            }
        })
    }

    /// Ends when all have confirmed; takes the word back when somebody does not, or when something moves meanwhile.
    pub(crate) fn settle_restart(&mut self) {
        let Some(Restart { id, within, asked, living, said }) = self.asks.restart.clone() else { return };
        let asked_ones = || self.peers.values().filter(|p| p.is_alive() || living.contains(&p.name));
        let alone = asked_ones().next().is_none();
        let missing = asked_ones().find(|p| !self.is_awaited_by(p, within, said));
        let why = self.keeps_from_restart().or_else(|| {
            let late = missing.filter(|_| self.clock.due(asked + CONFIRMED_WITHIN))?;
            let (name, deadtime) = (&late.name, seconds(self.deadtime()));
            Some(format!(
                "{name} did not say within {} that it waits: it runs an earlier version, is busy, or does not hear this \
                 node, and would take over after deadtime ({deadtime}); nothing has changed",
                seconds(CONFIRMED_WITHIN)
            ))
        });
        if let Some(why) = why {
            self.asks.restart = None;
            self.voice.speak_now();
            return self.outbox.push(Output::Answer { id, answer: Answer::Refused { why } });
        }
        if missing.is_none() && !self.clock.stalls.draining {
            self.end_for_restart(id, within, said.map(|(_, at)| at).filter(|_| !alone));
        }
    }

    /// Has that peer said that it waits for this node, since it was asked to, and for as long?
    fn is_awaited_by(&self, peer: &Peer, within: Duration, said: Option<(Sequence, Moment)>) -> bool {
        let (me, life) = (&self.settings.me, self.life.identity.generation);
        let heard = peer.is_alive() && said.is_some_and(|(number, _)| peer.life.has_heard(me, life, number));
        let waits = |w: &Waits| w.node == *me && u64::from(w.for_ms) >= ms(within);
        heard && peer.life.proof.given && peer.life.beat.as_ref().is_some_and(|b| b.waits.iter().any(waits))
    }

    /// `said`: since when they wait; nothing where nobody is there to.
    fn end_for_restart(&mut self, id: AskId, within: Duration, said: Option<Moment>) {
        let deadtime = self.deadtime();
        // An unheard peer may live all the same, and waits for its dead time.
        let (since, wait) = said.map_or((self.voice.last_said, deadtime), |at| (at, within.max(deadtime)));
        // With a third voice, one that was not asked may take over as soon as the lease is over.
        let lease = self.lease_from().filter(|_| said.is_none());
        let since = lease.map_or(since, Option::unwrap_or_default);
        let lifetime_s = lifetime_s(wait).max(if said.is_none() && lease.is_none() { NEXT_COMES_WITHIN_S } else { 0 });
        let names: Vec<&str> = self.peers.values().filter(|p| p.is_alive()).map(|p| p.name.as_str()).collect();
        let who = match names.as_slice() {
            [] => "no other node is alive to wait".to_owned(),
            [one] => format!("{one} waits for {}", seconds(within)),
            many => format!("{} wait for {}", many.join(" and "), seconds(within)),
        };
        let said = format!(
            "systoled ends and all that it holds runs on; {who}, and the addresses stay for {lifetime_s} s: \
             start it again before that"
        );
        self.asks.restart = None;
        self.outbox.push(Output::Answer { id, answer: Answer::Done { said } });
        progress::finish_all(self, "this node is being restarted");
        self.tell(Event::RestartBegun { within_ms: ms(within), lifetime_s });
        self.remember_peers();
        self.outbox.push(Output::Restart { since, lifetime_s });
        self.life.course = Course::Ended;
    }

    /// A beat of ours is said, and says so.
    pub(crate) fn note_restart_said(&mut self, number: Sequence) {
        let now = self.clock.now;
        if let Some(restart) = &mut self.asks.restart {
            restart.said.get_or_insert((number, now));
        }
    }

    pub(crate) fn back_within_ms(&self) -> Option<u32> {
        self.asks.restart.as_ref().map(|restart| ms32(restart.within))
    }

    /// The peers that this node waits for, as its beats say.
    pub(crate) fn waits(&self) -> Vec<Waits> {
        let of = |peer: &Peer| {
            let away = peer.away.filter(|away| away.life == peer.life.generation)?;
            Some(Waits { node: peer.name.clone(), for_ms: ms32(away.within) })
        };
        self.peers.values().filter_map(of).collect()
    }

    /// A new beat of a peer: it is about to be restarted, or no longer, or it is back. Its next life has long-lived addresses
    /// from the last one until it says what becomes of them, so the wait holds until then: it may die again at once.
    pub(crate) fn note_peer_restart(&mut self, from: &NodeName, number: Sequence) {
        let now = self.clock.now;
        // Two that end at once would wait for nobody.
        let busy = self.life.is_leaving() || self.asks.restart.is_some();
        let Some(peer) = self.peers.get_mut(from) else { return };
        let Some(beat) = peer.life.beat.clone().filter(|_| peer.life.beat_number == number) else { return };
        let said = beat.back_within_ms.filter(|_| peer.life.proof.given && !beat.leaving);
        let before = peer.away.take();
        peer.away = match said {
            Some(said_ms) if before.is_some() || !busy => {
                let within = Duration::from_millis(said_ms.into()).min(LONGEST);
                Some(Away { until: now + within, within, life: peer.life.generation })
            }
            Some(_) => None,
            None => before.filter(|away| {
                let unsettled = beat.claims.iter().any(|c| c.state == ClaimState::Stopping);
                away.life != peer.life.generation && unsettled && now < away.until
            }),
        };
        let (is_news, taken_back) = match (before, peer.away) {
            (None, Some(_)) => (true, false),
            (Some(before), None) => (before.life == peer.life.generation, true),
            _ => (false, false),
        };
        if is_news {
            let within_ms = peer.away.filter(|_| !taken_back).map(|away| ms(away.within));
            self.tell(Event::PeerRestarting { node: from.clone(), within_ms });
        }
    }
}
