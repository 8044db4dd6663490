//! Applies a received message to the peer's state: liveness, generation, sequence numbers and
//! latest heartbeat.
//!
//! Decisions are made afterwards, when the cluster is reconciled.

use crate::cluster::{Cluster, borrow_context};
use crate::group::GroupState;
use crate::node::{self, before_first};
use crate::peer::freshness::{MessageFreshness, freshness};
use crate::peer::retransmission::is_for_us;
use crate::peer::{Peer, PeerPresence, PeerProtocol, detection};
use std::sync::Arc;
use systole_types::api::output::{Event, Output};
use systole_types::fastdead::ObservedGaps;
use systole_types::message::beat::{Beat, Claim, ClaimState, PeerAck};
use systole_types::message::{Message, MessageBody, NodeState};
use systole_types::names::{Generation, LinkName, NodeName, Sequence};
use systole_types::settings::rules::Rules;
use systole_types::time::ms;
use systole_types::vote::ThirdVoter;

impl Cluster {
    /// Handles a received message. Returns false if no reconciliation is needed, as for a duplicate
    /// from another link.
    pub(crate) fn receive_message(&mut self, link: &LinkName, message: Message) -> bool {
        if message.from == self.settings.me {
            self.on_own_name(&message);
            return true;
        }
        if matches!(self.context().third_voter(), Some(ThirdVoter::Daemon(witness)) if *witness == message.from)
        {
            self.on_witness_message(&message);
            return true;
        }
        if !self.peers.contains_key(&message.from) {
            self.report_unknown_node(message.from);
            return true;
        }
        if message.sequence.is_none() {
            self.on_unsequenced_message(link, &message);
            return true;
        }
        // Learn each group's epoch (start counter) even from stale or unverified heartbeats.
        // Otherwise an epoch could be reused, and the wrong node could win after a split brain.
        if let MessageBody::Status {
            beat: Some(beat), ..
        } = &message.body
        {
            self.groups
                .iter_mut()
                .for_each(|group| group.record_epoch(beat));
        }
        match freshness(self.context(), &message) {
            MessageFreshness::Old => self.refuse_old(&message),
            MessageFreshness::Repeated => {
                self.seen_on(&message.from, link, message.sequence);
                self.refuse_overtaken(&message);
                return self.sender.is_send_pending();
            }
            MessageFreshness::Late => {
                self.seen_on(&message.from, link, message.sequence);
                self.accept_late(message);
            }
            MessageFreshness::Unconfirmed => self.on_unconfirmed_message(link, message),
            MessageFreshness::AfterGap => self.on_message_after_gap(link, message),
            MessageFreshness::New => {
                self.seen_on(&message.from, link, message.sequence);
                let from = message.from.clone();
                let number = message.sequence.unwrap_or_default();
                let waited = self
                    .peers
                    .get_mut(&from)
                    .and_then(|peer| peer.drop_candidate(number));
                self.learn_probe_gap(link, &message);
                self.accept(message);
                self.catch_up(&from, waited);
            }
        }
        true
    }

    /// Handles a message with our own node name. Broadcast links echo our messages, but a different
    /// UUID means a cloned node.
    fn on_own_name(&mut self, message: &Message) {
        if message
            .uuid
            .is_some_and(|uuid| uuid != self.incarnation.identity.uuid)
        {
            self.report_unknown_node(message.from.clone());
        }
    }

    fn report_unknown_node(&mut self, node: NodeName) {
        if self.network.is_new(&node) {
            self.emit(Event::UnknownNode { node });
        }
    }

    pub(super) fn seen_on(&mut self, from: &NodeName, link: &LinkName, number: Option<Sequence>) {
        let now = self.clock.now;
        if self
            .peers
            .get_mut(from)
            .is_some_and(|p| p.record_on_link(link, number, now))
        {
            self.emit(Event::LinkUp {
                node: from.clone(),
                link: link.clone(),
            });
        }
    }

    pub(super) fn accept(&mut self, message: Message) {
        let now = self.clock.now;
        let warntime = self.settings.timing.warntime();
        let known = self.peers.get(&message.from);
        let limit = known
            .and_then(|p| p.fast_timeout(self).ok())
            .map_or(self.deadtime(), |early| early.after);
        let proof_above = known.map_or(Sequence(0), |p| p.proof_above(&self.sender));
        // A message that is replayed, or that a slow link has delayed, does not show that a partition has ended.
        self.quorum
            .keep_suspicion(borrow_context!(self), &message.from);
        let Some(peer) = self.peers.get_mut(&message.from) else {
            return;
        };
        let mut events = Vec::new();
        peer.incarnation.uuid = message.uuid.or(peer.incarnation.uuid);
        let number = message.sequence.unwrap_or_default();
        let goes_on = peer.incarnation.window.has_begun();
        let before = peer.incarnation.window.last();
        peer.incarnation.window.count(number, now);
        // Late messages do not revive a peer that has shut down. The exception is a peer that
        // restarted with the same generation because its disk was full; it acknowledges our recent
        // messages.
        let ours = (self.incarnation.identity.generation, proof_above);
        if peer.presence == PeerPresence::Left && !answers_now(&message, &self.settings.me, ours) {
            return;
        }
        let gap = peer.contact.last.map(|at| now.since(at));
        let planned = peer.restart.is_some();
        if let Some(gap) = gap
            && peer.is_alive()
            && !planned
            && gap > warntime
        {
            events.push(Event::LateBeat {
                node: peer.name.clone(),
                interval_ms: ms(gap),
            });
        }
        // A peer with a different configuration may have a longer keepalive, so do not record its
        // gaps.
        let same_interval =
            !(self.settings.rules.include(Rules::Continuity) && peer.incarnation.config_differs);
        if goes_on && peer.is_alive() && !planned && same_interval {
            let lost = number.0.saturating_sub(before.0).saturating_sub(1);
            peer.gaps
                .note(peer.contact.silence.lasting(now), lost, limit);
        }
        peer.record_contact(now);
        if !peer.is_alive() {
            if peer.is_gone() && gap.is_some() {
                events.push(Event::PeerReturned {
                    node: peer.name.clone(),
                });
            }
            peer.presence = PeerPresence::Alive { since: now };
            peer.rejected.overtaken = false;
            self.sender.send_now();
        }
        events.into_iter().for_each(|event| self.outbox.emit(event));
        let from = message.from.clone();
        self.persist_peer(&from, false);
        self.report_gaps(&from);
        if is_for_us(self.context(), &message) {
            self.act_on(message);
            self.note_peer_restart(&from, number);
            self.receive_maintenance(&from, number);
        }
        // Persist again: this message may have changed which groups the peer failed to stop.
        self.persist_peer(&from, false);
        self.acknowledge(&from);
    }

    /// Accepts a message that arrived out of order, which does not prove that the peer is still
    /// alive.
    ///
    /// A late heartbeat is applied only if no newer one has arrived: the last heartbeat before a
    /// shutdown notice may come only over the slower link.
    pub(super) fn accept_late(&mut self, message: Message) {
        let now = self.clock.now;
        let Some(peer) = self.peers.get_mut(&message.from) else {
            return;
        };
        peer.incarnation
            .window
            .count(message.sequence.unwrap_or_default(), now);
        let from = message.from.clone();
        let history = match &message.body {
            MessageBody::Status { beat, .. } => {
                beat.is_none()
                    || message.sequence.unwrap_or_default() <= peer.incarnation.beat_number
            }
            _ => false,
        };
        if peer.is_alive() && !history && is_for_us(self.context(), &message) {
            self.act_on(message);
        }
        self.acknowledge(&from);
    }

    pub(super) fn act_on(&mut self, message: Message) {
        let Some(message) = self.defer_unless_proven(message) else {
            return;
        };
        match message.body {
            MessageBody::Status {
                state,
                beat,
                flow_control,
                ..
            } => {
                if let Some(peer) = self.peers.get_mut(&message.from) {
                    peer.incarnation.flow_control |= flow_control && beat.is_none();
                }
                let number = message.sequence.unwrap_or_default();
                self.on_heartbeat(&message.from, number, state, beat.map(Beat::sorted));
                self.check_liveness_proof(&message.from);
                self.apply_deferred_shutdown(&message.from, number);
            }
            MessageBody::ShutDone => {
                self.on_shutdown_notice(&message.from, message.sequence.unwrap_or_default())
            }
            MessageBody::ReqNodes => self.answer_nodes(&message),
            body => {
                self.on_legacy_message(&message.from, message.sequence.unwrap_or_default(), body)
            }
        }
    }

    fn on_heartbeat(
        &mut self,
        from: &NodeName,
        number: Sequence,
        state: NodeState,
        beat: Option<Arc<Beat>>,
    ) {
        // Use half the retry interval, so that each repeated request is answered although the two
        // nodes' timers are out of phase.
        let again = self.clock.now.since(self.sender.last_sent_at)
            >= node::fast_interval(&self.settings) / 2;
        let beat = beat.map(|beat| correct_acknowledgement(self, from, beat));
        let asked = beat.as_ref().is_some_and(|beat| {
            self.quorum
                .requests_response(self.context(), &self.sender, from, beat)
        });
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        let changed = std::mem::replace(&mut peer.state, state) != state;
        peer.incarnation.protocol = if beat.is_some() {
            PeerProtocol::Systole
        } else {
            PeerProtocol::Heartbeat
        };
        let differs = beat
            .as_ref()
            .is_some_and(|b| !self.settings.matches_digest(b.configuration));
        // A legacy heartbeat has no configuration digest; legacy/receive.rs detects mismatches from
        // other messages.
        let reported = peer.incarnation.config_differs;
        peer.incarnation.config_differs = if beat.is_some() { differs } else { reported };
        // A peer that requests or releases a group waits for our reply, so do not delay it until
        // the next regular heartbeat.
        let urgent = beat
            .as_ref()
            .is_some_and(|new| calls_for_answer(peer, new, again));
        let about_us = beat
            .as_ref()
            .and_then(|b| b.acks.iter().find(|h| h.node == self.settings.me).cloned());
        peer.incarnation.beat = beat;
        peer.incarnation.beat_number = number;
        if urgent || asked {
            self.sender.send_now();
        }
        if changed {
            self.emit(Event::PeerState {
                node: from.clone(),
                state,
            });
        }
        if differs && !reported {
            self.emit(Event::ConfigurationDiffers { node: from.clone() });
        }
        self.learn_epochs(from);
        if let Some(ack) = about_us {
            self.raise_generation_past(&ack);
        }
    }

    /// Updates each group's highest known epoch (start counter) from the peer's heartbeat.
    ///
    /// A later epoch cancels our recorded handover target: the group has started since, and our old
    /// claim must not contradict the active node. A node that holds the group adopts the epochs it
    /// has seen after releasing it, even if their sender has restarted by then.
    fn learn_epochs(&mut self, from: &NodeName) {
        let Some(beat) = self
            .peers
            .get(from)
            .and_then(|p| p.incarnation.beat.as_ref())
        else {
            return;
        };
        for group in &mut self.groups {
            let claim = beat.claim(group.settings.id);
            match claim.map(|c| c.state) {
                Some(ClaimState::Stopping) => {
                    group.others.stopping_since =
                        group.others.stopping_since.or(Some(self.clock.now))
                }
                Some(ClaimState::Starting | ClaimState::Running) => {
                    group.others.stopping_since = None
                }
                _ => {}
            }
            let is_new = |claim: &&Claim| {
                group
                    .others
                    .last_active
                    .as_ref()
                    .is_none_or(|(_, at)| *at < claim.epoch)
            };
            if let Some(claim) = claim
                .filter(|claim| claim.state == ClaimState::Running)
                .filter(is_new)
            {
                group.others.last_active = Some((from.clone(), claim.epoch));
            }
            if group.claim_state().is_held() {
                continue;
            }
            if group.epochs.known == 0 && claim.is_some_and(|claim| claim.epoch > 0) {
                group.others.longer_running.insert(from.clone());
            }
            if group.epochs.highest_seen > group.epochs.known {
                group.epochs.known = group.epochs.highest_seen;
                if let GroupState::Idle(release) = &mut group.state {
                    release.to = None;
                }
            }
        }
    }

    /// Raises our generation (start counter) if a peer has seen a later message from us than we
    /// have sent. That happens after lost state or with a wrong clock, and the peer would reject
    /// all our messages.
    pub(crate) fn raise_generation_past(&mut self, ack: &PeerAck) {
        let ours = (
            self.incarnation.identity.generation,
            self.sender.last_sequence,
        );
        if (ack.generation, ack.sequence) <= ours {
            return;
        }
        // Give up if our start counter is at its maximum: sequence numbers may restart only under a
        // higher one.
        let Some(generation) = ack.generation.0.checked_add(1).map(Generation) else {
            return;
        };
        self.incarnation.identity.generation = generation;
        self.incarnation.generation_raised = true;
        self.quorum.forget_sent();
        self.sender.begin_incarnation(before_first(
            self.incarnation.identity.uuid,
            generation,
            self.incarnation.identity.sequence_seed,
        ));
        self.clock.stalls.woke = self
            .clock
            .stalls
            .woke
            .map(|(at, _)| (at, Sequence(self.sender.last_sequence.0 + 1)));
        for peer in self.peers.values_mut() {
            // Reset the number that the peer must acknowledge: our sequence numbers have restarted,
            // perhaps lower.
            peer.incarnation.proof.above = Sequence(0);
        }
        for group in &mut self.groups {
            group.state.forget_announcement();
        }
        self.outbox.push(Output::PersistGeneration { generation });
        self.emit(Event::GenerationRaised { generation });
    }

    /// Applies a shutdown notice that arrived before the heartbeat that releases the peer's groups.
    fn apply_deferred_shutdown(&mut self, from: &NodeName, number: Sequence) {
        let shutdown_notice = self
            .peers
            .get(from)
            .and_then(|peer| peer.incarnation.shutdown_notice)
            .filter(|shutdown_notice| *shutdown_notice > number);
        if let Some(shutdown_notice) = shutdown_notice {
            self.on_shutdown_notice(from, shutdown_notice);
        }
    }

    fn on_shutdown_notice(&mut self, from: &NodeName, number: Sequence) {
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        // A shutdown notice is valid only once the peer's heartbeat shows that it holds no group.
        let held = |b: &Beat| b.claims.iter().any(|c| c.state.is_held());
        // A Systole peer sets `leaving` before it sends a shutdown notice, so a notice without that
        // is not trusted.
        let stays = |b: &Beat| !b.leaving || held(b);
        if peer.incarnation.beat.as_deref().is_some_and(stays) {
            // The notice is sent several times and may be reordered, so keep the highest sequence
            // number.
            peer.incarnation.shutdown_notice = peer.incarnation.shutdown_notice.max(Some(number));
            return;
        }
        peer.mark_gone(PeerPresence::Left, self.sender.last_sequence);
        detection::mark_for_failback(&mut self.groups, from);
        self.persist_peer(from, true);
        self.emit(Event::PeerLeft { node: from.clone() });
    }

    pub(crate) fn remember_gaps(&mut self, node: &NodeName, observed: ObservedGaps) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.gaps.remember(observed);
        }
    }

    fn report_gaps(&mut self, node: &NodeName) {
        let now = self.clock.now;
        if let Some(observed) = self.peers.get_mut(node).and_then(|p| p.gaps.report(now)) {
            self.outbox.push(Output::PersistGaps {
                node: node.clone(),
                observed,
            });
        }
    }
}

/// Corrects the acknowledgement in a heartbeat from the first released version.
///
/// That version also acknowledges our heartbeat requests, although the preceding heartbeat with a
/// new claim may still be queued on a serial link. Such an acknowledgement is replaced with the
/// previous one.
fn correct_acknowledgement(cluster: &Cluster, from: &NodeName, mut beat: Arc<Beat>) -> Arc<Beat> {
    let me = &cluster.settings.me;
    let generation = cluster.incarnation.identity.generation;
    let ours = |h: &PeerAck| h.node == *me && h.generation == generation;
    let named = beat
        .acks
        .iter()
        .position(|h| ours(h) && cluster.sender.is_no_beat(h.sequence));
    if let Some(position) = named {
        let before = cluster
            .peers
            .get(from)
            .and_then(|peer| peer.incarnation.beat.as_ref());
        let sure = before.and_then(|before| before.acks.iter().find(|h| ours(h)));
        Arc::make_mut(&mut beat).acks[position].sequence = sure.map_or(Sequence(0), |h| h.sequence);
    }
    beat
}

/// Whether this heartbeat acknowledges a message that we sent after the peer was marked as gone.
fn answers_now(message: &Message, me: &NodeName, (ours, above): (Generation, Sequence)) -> bool {
    let MessageBody::Status {
        beat: Some(beat), ..
    } = &message.body
    else {
        return false;
    };
    let now = |h: &PeerAck| h.node == *me && h.generation == ours && h.sequence > above;
    !beat.leaving && beat.acks.iter().any(now)
}

/// Whether the peer's heartbeat needs an immediate reply. An unchanged request for a group is
/// answered only if `again` is set; otherwise two nodes that both want a group would reply to each
/// other in a loop.
fn calls_for_answer(peer: &Peer, new: &Beat, again: bool) -> bool {
    let wants = new.claims.iter().any(|c| c.state == ClaimState::Want);
    wants && again
        || peer
            .incarnation
            .beat
            .as_ref()
            .is_none_or(|previous| previous.claims != new.claims || previous.leaving != new.leaving)
}
