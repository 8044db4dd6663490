//! Applies a received message to the peer's state: liveness, generation, sequence numbers and latest heartbeat.
//!
//! Decisions are made afterwards, when the cluster is reconciled.

use crate::beat::{Beat, Claim, ClaimState, Hears};
use crate::cluster::Cluster;
use crate::fastdead::Observed;
use crate::group::State;
use crate::message::{Body, Message, NodeState};
use crate::names::{Generation, LinkName, NodeName, Sequence};
use crate::node::before_first;
use crate::output::{Event, Output};
use crate::peer::lives::Freshness;
use crate::peer::verdict;
use crate::peer::{Dialect, Peer, Presence};
use crate::time::ms;
use crate::vote::ThirdVoice;
use std::sync::Arc;

impl Cluster {
    /// Handles a received message. Returns false if no reconciliation is needed, as for a duplicate from another link.
    pub(crate) fn heard(&mut self, link: &LinkName, message: Message) -> bool {
        if message.from == self.settings.me {
            self.heard_own_name(&message);
            return true;
        }
        if matches!(self.third_voice(), Some(ThirdVoice::Machine(witness)) if *witness == message.from) {
            self.heard_witness(&message);
            return true;
        }
        if !self.peers.contains_key(&message.from) {
            self.told_stranger(message.from);
            return true;
        }
        if message.sequence.is_none() {
            self.heard_aside(link, &message);
            return true;
        }
        // Learn epochs even from stale or unconfirmed heartbeats. Otherwise an epoch could be reused, and the wrong
        // node could win after a split brain.
        if let Body::Status { beat: Some(beat), .. } = &message.body {
            self.groups.iter_mut().for_each(|group| group.hear_epoch(beat));
        }
        match self.freshness(&message) {
            Freshness::Old => self.refuse_old(&message),
            Freshness::Repeated => {
                self.seen_on(&message.from, link, message.sequence);
                self.refuse_overtaken(&message);
                return self.voice.has_news();
            }
            Freshness::Late => {
                self.seen_on(&message.from, link, message.sequence);
                self.accept_late(message);
            }
            Freshness::Doubtful => self.heard_doubtful(link, message),
            Freshness::New => {
                self.seen_on(&message.from, link, message.sequence);
                let from = message.from.clone();
                let number = message.sequence.unwrap_or_default();
                let waited = self.peers.get_mut(&from).and_then(|peer| peer.drop_candidate(number));
                self.learn_pulse_gap(link, &message);
                self.accept(message);
                self.catch_up(&from, waited);
            }
        }
        true
    }

    /// Handles a message with our own node name. Broadcast links echo our messages, but a different UUID means a cloned
    /// node.
    fn heard_own_name(&mut self, message: &Message) {
        if message.uuid.is_some_and(|uuid| uuid != self.life.identity.uuid) {
            self.told_stranger(message.from.clone());
        }
    }

    fn told_stranger(&mut self, node: NodeName) {
        if self.media.is_new(&node) {
            self.tell(Event::UnknownNode { node });
        }
    }

    pub(super) fn seen_on(&mut self, from: &NodeName, link: &LinkName, number: Option<Sequence>) {
        let now = self.clock.now;
        if self.peers.get_mut(from).is_some_and(|p| p.see(link, number, now)) {
            self.tell(Event::LinkUp { node: from.clone(), link: link.clone() });
        }
    }

    pub(super) fn accept(&mut self, message: Message) {
        let now = self.clock.now;
        let warntime = self.settings.timing.warntime();
        let known = self.peers.get(&message.from);
        let limit = known.and_then(|p| self.early_limit(p).ok()).map_or(self.deadtime(), |early| early.after);
        let proof_above = known.map_or(Sequence(0), |p| self.proof_above(p));
        let Some(peer) = self.peers.get_mut(&message.from) else { return };
        let mut events = Vec::new();
        peer.life.uuid = message.uuid.or(peer.life.uuid);
        let number = message.sequence.unwrap_or_default();
        let (goes_on, before) = (peer.life.series.has_begun(), peer.life.series.last());
        peer.life.series.count(number, now);
        // Late messages do not revive a peer that has shut down. The exception is a peer that restarted with the same
        // generation because its disk was full; it acknowledges our recent messages.
        let ours = (self.life.identity.generation, proof_above);
        if peer.presence == Presence::Left && !answers_now(&message, &self.settings.me, ours) {
            return;
        }
        let gap = peer.heard.last.map(|at| now.since(at));
        let planned = peer.away.is_some();
        if let Some(gap) = gap
            && peer.is_alive()
            && !planned
            && gap > warntime
        {
            events.push(Event::LateBeat { node: peer.name.clone(), interval_ms: ms(gap) });
        }
        // A peer with a different configuration may have a longer keepalive, so do not record its gaps.
        let same_interval = !(self.settings.continuity && peer.life.files_differ);
        if goes_on && peer.is_alive() && !planned && same_interval {
            let lost = number.0.saturating_sub(before.0).saturating_sub(1);
            peer.gaps.note(peer.heard.silence.lasting(now), lost, limit);
        }
        peer.is_heard(now);
        if !peer.is_alive() {
            if peer.is_gone() && gap.is_some() {
                events.push(Event::PeerReturned { node: peer.name.clone() });
            }
            peer.presence = Presence::Alive { since: now };
            peer.refused.overtaken = false;
            self.voice.speak_now();
        }
        events.into_iter().for_each(|event| self.outbox.tell(event));
        let from = message.from.clone();
        self.remember_peer(&from, false);
        self.report_gaps(&from);
        if self.is_for_us(&message) {
            self.act_on(message);
            self.note_peer_restart(&from, number);
            self.hear_pause(&from, number);
        }
        // Persist again: this message may have changed which groups the peer failed to stop.
        self.remember_peer(&from, false);
        self.acknowledge(&from);
    }

    /// Accepts a message that arrived out of order, which does not prove that the peer is still alive.
    ///
    /// A late heartbeat is applied only if no newer one has arrived: the last heartbeat before a shutdown notice may
    /// come only over the slower link.
    pub(super) fn accept_late(&mut self, message: Message) {
        let now = self.clock.now;
        let Some(peer) = self.peers.get_mut(&message.from) else { return };
        peer.life.series.count(message.sequence.unwrap_or_default(), now);
        let from = message.from.clone();
        let history = match &message.body {
            Body::Status { beat, .. } => {
                beat.is_none() || message.sequence.unwrap_or_default() <= peer.life.beat_number
            }
            _ => false,
        };
        if peer.is_alive() && !history && self.is_for_us(&message) {
            self.act_on(message);
        }
        self.acknowledge(&from);
    }

    pub(super) fn act_on(&mut self, message: Message) {
        let Some(message) = self.sift(message) else { return };
        match message.body {
            Body::Status { state, beat, flow_control, .. } => {
                if let Some(peer) = self.peers.get_mut(&message.from) {
                    peer.life.flow_control |= flow_control && beat.is_none();
                }
                let number = message.sequence.unwrap_or_default();
                self.heard_status(&message.from, number, state, beat.map(Beat::sorted));
                self.weigh_beat(&message.from);
                self.recall_goodbye(&message.from, number);
            }
            Body::ShutDone => self.heard_goodbye(&message.from, message.sequence.unwrap_or_default()),
            Body::ReqNodes => self.answer_nodes(&message),
            body => self.heard_old(&message.from, message.sequence.unwrap_or_default(), body),
        }
    }

    fn heard_status(&mut self, from: &NodeName, number: Sequence, state: NodeState, beat: Option<Arc<Beat>>) {
        // Use half the retry interval, so that each repeated request is answered although the two nodes' timers are out
        // of phase.
        let again = self.clock.now.since(self.voice.last_said) >= self.hurried() / 2;
        let beat = beat.map(|beat| self.without_questions(from, beat));
        let asked = beat.as_ref().is_some_and(|beat| self.asks_for_answer(beat));
        let Some(peer) = self.peers.get_mut(from) else { return };
        let changed = std::mem::replace(&mut peer.state, state) != state;
        peer.life.dialect = if beat.is_some() { Dialect::Claims } else { Dialect::Heartbeat };
        let differs = beat.as_ref().is_some_and(|b| !self.settings.matches_digest(b.configuration));
        // A legacy heartbeat has no configuration digest; heartbeat/heard.rs detects mismatches from other messages.
        let told = peer.life.files_differ;
        peer.life.files_differ = if beat.is_some() { differs } else { told };
        // A peer that requests or releases a group waits for our reply, so do not delay it until the next regular
        // heartbeat.
        let urgent = beat.as_ref().is_some_and(|new| calls_for_answer(peer, new, again));
        let about_us = beat.as_ref().and_then(|b| b.hears.iter().find(|h| h.node == self.settings.me).cloned());
        (peer.life.beat, peer.life.beat_number) = (beat, number);
        if urgent || asked {
            self.voice.speak_now();
        }
        if changed {
            self.tell(Event::PeerState { node: from.clone(), state });
        }
        if differs && !told {
            self.tell(Event::ConfigurationDiffers { node: from.clone() });
        }
        self.learn_epochs(from);
        if let Some(hears) = about_us {
            self.outlive(&hears);
        }
    }

    /// Updates each group's highest known epoch from the peer's claims.
    ///
    /// A later epoch cancels our recorded handover target: the group has started since, and our old claim must not
    /// contradict the active node. A node that holds the group adopts the epochs it has seen after releasing it, even
    /// if their sender has restarted by then.
    fn learn_epochs(&mut self, from: &NodeName) {
        let Some(beat) = self.peers.get(from).and_then(|p| p.life.beat.as_ref()) else { return };
        for group in &mut self.groups {
            let claim = beat.claim(group.settings.id);
            match claim.map(|c| c.state) {
                Some(ClaimState::Stopping) => {
                    group.others.letting_go = group.others.letting_go.or(Some(self.clock.now))
                }
                Some(ClaimState::Starting | ClaimState::Running) => group.others.letting_go = None,
                _ => {}
            }
            let is_new = |claim: &&Claim| group.others.last_active.as_ref().is_none_or(|(_, at)| *at < claim.epoch);
            if let Some(claim) = claim.filter(|claim| claim.state == ClaimState::Running).filter(is_new) {
                group.others.last_active = Some((from.clone(), claim.epoch));
            }
            if group.here().is_held() {
                continue;
            }
            if group.epochs.known == 0 && claim.is_some_and(|claim| claim.epoch > 0) {
                group.others.elders.insert(from.clone());
            }
            if group.epochs.heard > group.epochs.known {
                group.epochs.known = group.epochs.heard;
                if let State::Idle(gift) = &mut group.state {
                    gift.to = None;
                }
            }
        }
    }

    /// Raises our generation if a peer has seen a later message from us than we have sent. That happens after lost
    /// state or with a wrong clock, and the peer would reject all our messages.
    pub(crate) fn outlive(&mut self, hears: &Hears) {
        let ours = (self.life.identity.generation, self.voice.said);
        if (hears.generation, hears.sequence) <= ours {
            return;
        }
        // Give up at the maximum generation, because sequence numbers must not be reused within one generation.
        let Some(generation) = hears.generation.0.checked_add(1).map(Generation) else { return };
        self.life.identity.generation = generation;
        self.life.outlived = true;
        self.voices.forget_said();
        self.voice.begin_life(before_first(self.life.identity.uuid, generation, self.life.identity.chance));
        self.clock.stalls.woke = self.clock.stalls.woke.map(|(at, _)| (at, Sequence(self.voice.said.0 + 1)));
        for peer in self.peers.values_mut() {
            // The threshold refers to our previous incarnation, whose sequence numbers may be higher.
            peer.life.proof.above = Sequence(0);
        }
        for group in &mut self.groups {
            group.state.forget_said();
        }
        self.outbox.push(Output::Remember { generation });
        self.tell(Event::GenerationRaised { generation });
    }

    /// Applies a shutdown notice that arrived before the heartbeat that releases the peer's groups.
    fn recall_goodbye(&mut self, from: &NodeName, number: Sequence) {
        let goodbye = self.peers.get(from).and_then(|peer| peer.life.goodbye).filter(|goodbye| *goodbye > number);
        if let Some(goodbye) = goodbye {
            self.heard_goodbye(from, goodbye);
        }
    }

    fn heard_goodbye(&mut self, from: &NodeName, number: Sequence) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        // A shutdown notice is valid only once the peer's heartbeat shows that it holds no group.
        let held = |b: &Beat| b.claims.iter().any(|c| c.state.is_held());
        // A Systole peer sets `leaving` before it sends a shutdown notice, so a notice without that is not trusted.
        let stays = |b: &Beat| !b.leaving || held(b);
        if peer.life.beat.as_deref().is_some_and(stays) {
            // The notice is sent several times and may be reordered, so keep the highest sequence number.
            peer.life.goodbye = peer.life.goodbye.max(Some(number));
            return;
        }
        peer.goes(Presence::Left, self.voice.said);
        verdict::owed_home(&mut self.groups, from);
        self.remember_peer(from, true);
        self.tell(Event::PeerLeft { node: from.clone() });
    }

    pub(crate) fn remember_gaps(&mut self, node: &NodeName, observed: Observed) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.gaps.remember(observed);
        }
    }

    fn report_gaps(&mut self, node: &NodeName) {
        let now = self.clock.now;
        if let Some(observed) = self.peers.get_mut(node).and_then(|p| p.gaps.report(now)) {
            self.outbox.push(Output::RememberGaps { node: node.clone(), observed });
        }
    }

    /// Corrects the acknowledgement in a heartbeat from the first released version.
    ///
    /// That version also acknowledges our heartbeat requests, although the preceding heartbeat with a new claim may
    /// still be queued on a serial link. Such an acknowledgement is replaced with the previous one.
    fn without_questions(&self, from: &NodeName, mut beat: Arc<Beat>) -> Arc<Beat> {
        let (me, life) = (&self.settings.me, self.life.identity.generation);
        let ours = |h: &Hears| h.node == *me && h.generation == life;
        let named = beat.hears.iter().position(|h| ours(h) && self.voice.is_no_beat(h.sequence));
        if let Some(place) = named {
            let before = self.peers.get(from).and_then(|peer| peer.life.beat.as_ref());
            let sure = before.and_then(|before| before.hears.iter().find(|h| ours(h)));
            Arc::make_mut(&mut beat).hears[place].sequence = sure.map_or(Sequence(0), |h| h.sequence);
        }
        beat
    }
}

/// Whether this heartbeat acknowledges a message that we sent after the peer was marked as gone.
fn answers_now(message: &Message, me: &NodeName, (ours, above): (Generation, Sequence)) -> bool {
    let Body::Status { beat: Some(beat), .. } = &message.body else { return false };
    let now = |h: &Hears| h.node == *me && h.generation == ours && h.sequence > above;
    !beat.leaving && beat.hears.iter().any(now)
}

/// Whether the peer's heartbeat needs an immediate reply. An unchanged request for a group is answered only if `again`
/// is set; otherwise two nodes that both want a group would reply to each other in a loop.
fn calls_for_answer(peer: &Peer, new: &Beat, again: bool) -> bool {
    let wishes = new.claims.iter().any(|c| c.state == ClaimState::Want);
    wishes && again || peer.life.beat.as_ref().is_none_or(|old| old.claims != new.claims || old.leaving != new.leaving)
}
