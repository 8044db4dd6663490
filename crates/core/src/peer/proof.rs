//! Proof that a peer is live and receives our messages. Until it has given that proof, only its
//! heartbeats are processed.

use crate::cluster::{Cluster, RuleContext};
use crate::node::HeartbeatSender;
use crate::peer::{Peer, PeerPresence};
use std::time::Duration;
use systole_types::message::{Message, MessageBody};
use systole_types::names::{NodeName, Sequence};
use systole_types::time::Moment;

/// The maximum number of messages held back until a peer proves that it is live. The oldest are
/// dropped first.
const KEPT_MAX: usize = 16;
/// The maximum number of extra heartbeats sent to get an acknowledgement. A legacy peer
/// acknowledges every tenth message; the rest allows for loss.
const EXTRA_HEARTBEATS_MAX: u8 = 25;
/// The bounds of the interval between the extra heartbeats that prompt a legacy peer to acknowledge
/// us.
const FASTEST: Duration = Duration::from_millis(100);
const SLOWEST: Duration = Duration::from_millis(200);
/// A legacy peer without flow control never acknowledges, so this many heartbeats in order prove
/// that it is live.
const BEATS_ENOUGH: u8 = 2;

impl Cluster {
    /// Returns the message if it may be processed now, or defers it until the peer has proven that
    /// it is live.
    pub(super) fn defer_unless_proven(&mut self, message: Message) -> Option<Message> {
        let peer = self.peers.get_mut(&message.from)?;
        if peer.incarnation.proof.given
            || matches!(
                message.body,
                MessageBody::Status { .. } | MessageBody::ReqNodes
            )
        {
            return Some(message);
        }
        if peer.incarnation.proof.deferred.len() >= KEPT_MAX {
            peer.incarnation.proof.deferred.pop_front();
        }
        peer.incarnation.proof.deferred.push_back(message);
        None
    }

    /// Accepts an acknowledgement as proof that the peer is live, if it is addressed to us and
    /// refers to a message that this daemon sent after the peer was last dead or shut down.
    pub(super) fn on_ack(&mut self, message: &Message, acknowledged: Sequence) {
        let addressed = message.to.is_some() || message.to_uuid.is_some();
        let Some(peer) = self.peers.get(&message.from) else {
            return;
        };
        if addressed
            && acknowledged > peer.proof_above(&self.sender)
            && acknowledged <= self.sender.last_sequence
        {
            self.prove(&message.from);
        }
    }

    /// Checks whether the peer's latest heartbeat proves that it is live.
    pub(super) fn check_liveness_proof(&mut self, from: &NodeName) {
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        peer.incarnation.proof.beats = peer.incarnation.proof.beats.saturating_add(1);
        let me = &self.settings.me;
        let generation = self.incarnation.identity.generation;
        peer.incarnation.lags = peer.incarnation.beat.is_some()
            && !peer
                .incarnation
                .has_acknowledged(me, generation, self.sender.arrived());
        peer.was_proven |= peer
            .incarnation
            .has_acknowledged(me, generation, self.sender.first());
        let enough = peer.incarnation.proof.beats >= BEATS_ENOUGH && !peer.incarnation.flow_control;
        let is_legacy = peer.is_legacy();
        let Some(peer) = self.peers.get(from) else {
            return;
        };
        let newer = Sequence(peer.proof_above(&self.sender).0.saturating_add(1));
        if (is_legacy && enough)
            || peer.incarnation.has_acknowledged(
                &self.settings.me,
                self.incarnation.identity.generation,
                newer,
            )
        {
            self.prove(from);
        }
    }

    fn prove(&mut self, from: &NodeName) {
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        peer.prove();
        for message in std::mem::take(&mut peer.incarnation.proof.deferred) {
            if self
                .peers
                .get(from)
                .is_some_and(|p| p.presence != PeerPresence::Left)
            {
                self.act_on(message);
            }
        }
    }

    pub(crate) fn count_extra_heartbeat(&mut self) {
        for peer in self.peers.values_mut().filter(|p| p.waits_for_ack()) {
            peer.incarnation.proof.extra_heartbeats += 1;
        }
    }
}

impl Peer {
    pub(super) fn proof_above(&self, sender: &HeartbeatSender) -> Sequence {
        sender.before_first.max(self.incarnation.proof.above)
    }

    /// Whether extra heartbeats should be sent to get this legacy peer's acknowledgement.
    fn waits_for_ack(&self) -> bool {
        self.is_legacy()
            && self.incarnation.flow_control
            && !self.incarnation.proof.given
            && self.incarnation.proof.extra_heartbeats < EXTRA_HEARTBEATS_MAX
    }

    /// Returns whether the peer has acknowledged our message `number`, or a later one from this run
    /// of our daemon.
    pub(crate) fn has_acknowledged(&self, cx: RuleContext<'_>, number: Sequence) -> bool {
        self.incarnation.has_acknowledged(
            &cx.settings.me,
            cx.incarnation.identity.generation,
            number,
        )
    }
}

/// When the next extra heartbeat is due. Sending faster gains nothing: a legacy peer reacts only
/// about once per keepalive, and a serial link carries about six heartbeats a second.
pub(crate) fn next_extra_heartbeat(cluster: &Cluster) -> Option<Moment> {
    let keepalive = cluster.keepalive();
    let pause = (keepalive / 5).clamp(FASTEST, SLOWEST).min(keepalive);
    cluster
        .peers
        .values()
        .any(Peer::waits_for_ack)
        .then(|| cluster.sender.last_sent_at + pause)
}
