//! Declares a silent peer dead, at deadtime or earlier by fast failure detection, and sends the probes that come first.
//!
//! See signs.rs for the signs of failure, and group/safety.rs for whether a failover may follow.

use super::signs::{Reading, Sign};
use crate::cluster::Cluster;
use crate::decision::Silent;
use crate::fastdead::PROBE_PAUSE;
use crate::group::placement;
use crate::message::Body;
use crate::names::NodeName;
use crate::output::{Event, Output};
use crate::peer::{Examination, Peer, Presence};
use crate::question::{Known, Probing, Pulse, Question, Wire};
use crate::settings::Settings;
use crate::status::Verdict;
use crate::time::{Moment, ms};
use crate::timing::Timing;
use crate::vote::Rule;
use std::time::Duration;

/// The number of heartbeat requests sent in quick succession; at most fifty more follow until deadtime. More would
/// overload a serial link, and the peer distrusts large jumps in sequence numbers.
const CLOSE: u32 = 10;
const LATER: Duration = Duration::from_millis(100);
/// The maximum number of requests to a legacy peer, which answers each with a full node list.
const OLD: u32 = 3;

/// A failure timeout from fast failure detection, and its reason.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Early {
    pub(crate) verdict: Verdict,
    pub(crate) after: Duration,
}

impl Settings {
    pub(crate) fn is_pair(&self) -> bool {
        self.nodes.len() == 2
    }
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
            || self.rule() == Rule::Majority
            || self.peers.values().any(|peer| self.is_newcomer(peer))
    }

    /// The peers from which this node may take over if they fall silent.
    pub(crate) fn judged(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| self.judges_silence() && !self.is_newcomer(peer))
    }

    /// The minimum timeout of fast failure detection for a peer, or the reason why it does not apply.
    pub(super) fn sign_floor(&self, peer: &Peer) -> Result<Duration, Verdict> {
        let floor = self.settings.timing.fastdead().floor().ok_or(Verdict::Off)?;
        if !self.judges_silence() || !peer.is_alive() {
            return Err(Verdict::NoUse);
        }
        if peer.away.is_some() {
            return Err(Verdict::Restarting);
        }
        Ok(floor)
    }

    /// Evaluates every sign of failure for a peer.
    fn signs(&self, peer: &Peer) -> Result<impl Iterator<Item = (Sign, Reading)>, Verdict> {
        let floor = self.sign_floor(peer)?;
        Ok(Sign::ALL.into_iter().map(move |sign| (sign, sign.read(self, peer, floor))))
    }

    /// When carrier loss or the host probe first suggested that a live peer has failed.
    pub(crate) fn first_sign(&self, peer: &Peer) -> Option<Moment> {
        self.signs(peer).ok()?.filter_map(|(_, read)| read.ask_daemon).min()
    }

    /// The current fast failure timeout of a live peer, or the reason why deadtime applies.
    pub(crate) fn early_limit(&self, peer: &Peer) -> Result<Early, Verdict> {
        let signs = self.signs(peer)?;
        // Rejected frames with the peer's name are arriving, so it may be alive (decision 16).
        if peer.refused.row.is_some() {
            return Err(Verdict::Unread);
        }
        // The peer does not receive our requests, so a missing reply proves nothing.
        if self.hears_us(peer) == Some(false) {
            return Err(Verdict::Deaf);
        }
        let early = |sign: Sign, after: Duration| Early { verdict: sign.verdict(), after: after.min(self.deadtime()) };
        signs.map(|(sign, read)| Ok(early(sign, read.dead_after?))).fold(Err(Verdict::NotEarlier), Result::or)
    }

    /// The reason to declare the peer dead now, if fast failure detection gives one.
    fn early_verdict(&self, peer: &Peer) -> Option<Verdict> {
        let Early { verdict, after } = self.early_limit(peer).ok()?;
        let silence = if verdict == Verdict::Early { self.silent_from(peer) } else { peer.heard.silence };
        // A peer with a pending new incarnation is not silent.
        let silent = peer.candidate.is_none() && self.clock.due(silence.reaches(after));
        let due = silent && !self.clock.stalls.draining && self.life.hands.up;
        (due && self.wire_is_empty(peer)).then_some(verdict)
    }

    /// Whether the peer holds groups that would fail over to this node, and no host answers ARP for any of their
    /// addresses.
    fn wire_is_empty(&self, peer: &Peer) -> bool {
        let old = peer.is_old();
        let held = |index: &usize| peer.holds(self.groups[*index].settings.id) || old && self.peer_has(*index);
        let silent = |index: usize| {
            self.groups[index].settings.probe == Probing::On && matches!(self.wire(index), Known::Said(Wire::Silent))
        };
        let ours = |index: &usize| placement::is_next(&self.groups[*index], peer, self);
        let mut held = (0..self.groups.len()).filter(held).filter(ours).peekable();
        held.peek().is_some() && held.all(silent)
    }

    /// Declares the peers and links dead that have timed out.
    pub(crate) fn detect(&mut self) {
        self.try_candidates();
        let timing = self.settings.timing;
        let verdict = |peer: &Peer| {
            let (limit, early) = (verdict_time(peer, timing)?, self.early_verdict(peer));
            let dead = self.clock.due(peer.heard.silence.reaches(limit)) || early.is_some();
            dead.then(|| (peer.name.clone(), early.or_else(|| self.early_limit(peer).err())))
        };
        let dead: Vec<_> = self.peers.values().filter_map(verdict).collect();
        let (now, mut events) = (self.clock.now, Vec::new());
        for peer in self.peers.values_mut() {
            // Missing heartbeats during an announced restart are not a link fault.
            if peer.away.is_none() {
                let links = peer.links.drop_silent(&self.clock, timing.deadtime());
                events.extend(links.into_iter().map(|link| Event::LinkDead { node: peer.name.clone(), link }));
            }
            let Some((node, limit)) = dead.iter().find(|(node, _)| *node == peer.name).cloned() else { continue };
            let (last_heard, questioned) = (peer.heard.last, peer.heard.asked.first());
            peer.goes(Presence::Dead(Silent { last_heard, questioned, verdict: now, limit }), self.voice.said);
            owed_home(&mut self.groups, &node);
            events.push(Event::PeerDead { node, silent_ms: ms(peer.heard.silence.lasting(now)) });
        }
        dead.iter().for_each(|(node, _)| self.remember_peer(node, true));
        events.into_iter().for_each(|event| self.tell(event));
        if !dead.is_empty() {
            // Accept any pending incarnation of the dead peer before a failover can start.
            self.try_candidates();
        }
    }

    /// Requests a host check for each sign of failure that needs one now.
    pub(crate) fn ask_machine(&mut self) {
        let mut due = Vec::new();
        for peer in self.judged() {
            let signs = self.signs(peer).into_iter().flatten();
            let signs = signs.filter(|(_, read)| read.ask_machine.is_some_and(|at| self.clock.due(at)));
            due.extend(signs.map(|(sign, _)| (peer.name.clone(), sign)));
        }
        for (node, sign) in due {
            let span_ms = ms(sign.probe_time(self));
            let Some(peer) = self.peers.get_mut(&node) else { return };
            if let Some(examination @ Examination::Wanted) = sign.examination(peer) {
                *examination = Examination::Running;
                let question = Question::Examine { node: peer.name.clone(), span_ms };
                self.outbox.push(Output::Question(question));
            }
        }
    }

    pub(crate) fn examined(&mut self, node: &NodeName, pulse: Pulse) {
        let Some(peer) = self.peers.get_mut(node) else { return };
        if let Some(stop) = &mut peer.pulse.stop
            && pulse == Pulse::Beats
        {
            stop.over.get_or_insert(self.clock.now);
        }
        for sign in Sign::ALL {
            if let Some(examination @ Examination::Running) = sign.examination(peer) {
                *examination = Examination::Over(pulse);
            }
        }
    }

    /// When a sign of failure requires short rounds of ARP probes to start, and the length of a round.
    pub(crate) fn asks_wire_from(&self, peer: &Peer) -> Option<(Moment, Duration)> {
        self.signs(peer).ok()?.find_map(|(sign, read)| Some((read.ask_wire?, sign.probe_time(self))))
    }

    /// Requests a heartbeat from a suspected peer. A live peer replies immediately, and repeated requests rule out
    /// packet loss.
    pub(crate) fn ask_daemon(&mut self) {
        if self.clock.stalls.draining {
            return;
        }
        let due = self.judged().find(|peer| self.next_question(peer).is_some_and(|at| self.clock.due(at)));
        let Some(node) = due.map(|peer| peer.name.clone()) else { return };
        self.peers.get_mut(&node).into_iter().for_each(|peer| peer.heard.asked.note(self.clock.now));
        self.say_to(&node, Body::ReqNodes);
        // Reconcile again immediately, because the signs of failure depend on the number of unanswered requests.
        self.clock.ring();
    }

    fn next_question(&self, peer: &Peer) -> Option<Moment> {
        if self.sign_floor(peer).is_err() || peer.is_leaving() {
            return None;
        }
        let late = peer.heard.silence.reaches(self.settings.timing.suspicion());
        let suspected = self.first_sign(peer).map_or(late, |sign| sign.min(late));
        match peer.heard.asked.count {
            // The peer's last message may have been in flight when the carrier dropped, so wait briefly after it.
            0 if peer.cut().is_some() => peer.heard.last.map(|heard| suspected.max(heard + PROBE_PAUSE)),
            0 => Some(suspected),
            OLD.. if peer.is_old() => None,
            1..CLOSE if !peer.is_old() => Some(suspected.max(peer.heard.asked.at + PROBE_PAUSE)),
            _ => Some(suspected.max(peer.heard.asked.at + LATER.max(self.deadtime() / 50))),
        }
    }

    /// Whether the peer failed a host check that is still valid. If a local link has come back since, the fault may
    /// have been ours, and only deadtime counts.
    pub(crate) fn is_shown_down(&self, peer: &Peer) -> bool {
        peer.is_down() && peer.heard.last.is_some_and(|at| at > self.media.reconnected)
    }
}

/// The peer's regular failure timeout. `None` if it is already dead or shut down.
pub(crate) fn verdict_time(peer: &Peer, timing: Timing) -> Option<Duration> {
    match peer.presence {
        Presence::Alive { .. } => Some(peer.patience(timing.deadtime())),
        Presence::NeverHeard => Some(peer.first_patience(timing)),
        Presence::Left | Presence::Dead(_) => None,
    }
}

/// Marks the home groups of a lost node for failback once it is stable again, including groups that an operator moved.
pub(super) fn owed_home(groups: &mut [crate::group::Group], node: &NodeName) {
    for group in groups.iter_mut().filter(|g| g.settings.home() == Some(node)) {
        if let Some(hold) = group.hold_mut() {
            hold.due_home = true;
        }
        group.others.home_fit_since = None;
    }
}
