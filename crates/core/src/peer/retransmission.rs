//! Heartbeat's control messages: acknowledgements, retransmission requests and node list requests.
//!
//! See series.rs for the receive window.

use crate::cluster::Cluster;
use crate::message::{Body, Message};
use crate::names::{LinkName, NodeName, Sequence};
use crate::node::Again;
use crate::output::{Event, Output};
use crate::peer::Dialect;

impl Cluster {
    /// Handles a message without a sequence number. It must be from the peer's current incarnation, so that older
    /// replays have no effect.
    pub(crate) fn heard_aside(&mut self, link: &LinkName, message: &Message) {
        let from = &message.from;
        let Some(peer) = self.peers.get(from) else { return };
        if !peer.is_alive() || message.generation != peer.life.generation {
            return;
        }
        self.seen_on(from, link, None);
        if !self.is_for_us(message) {
            return;
        }
        match message.body {
            Body::Ack { sequence } => self.heard_ack(message, sequence),
            Body::Rexmit { first, last } => self.say_again(from, first, last),
            Body::RexmitRefused { first, .. } => self.lost_for_good(from, first),
            _ => {}
        }
    }

    /// Whether the message is addressed to this node or to all. A UUID takes precedence over a name.
    pub(crate) fn is_for_us(&self, message: &Message) -> bool {
        match (message.to_uuid.filter(|uuid| !uuid.is_nil()), &message.to) {
            (Some(uuid), _) => uuid == self.life.identity.uuid,
            (None, Some(name)) => *name == self.settings.me,
            (None, None) => true,
        }
    }

    fn say_again(&mut self, to: &NodeName, first: Sequence, last: Sequence) {
        let said = (self.voice.first(), self.voice.said);
        for answer in self.voice.history.again(first, last, said, self.clock.now) {
            match answer {
                Again::Say(message) => self.outbox.push(Output::Say(*message)),
                Again::Gone(first, info) => self.say_aside(to, Body::RexmitRefused { first, info: info.to_owned() }),
            }
        }
    }

    fn lost_for_good(&mut self, from: &NodeName, sequence: Sequence) {
        if self.peers.get_mut(from).is_some_and(|p| p.life.series.give_up(sequence)) {
            self.tell(Event::PacketGone { node: from.clone(), sequence });
            self.acknowledge(from);
        }
    }

    /// Sends a legacy peer the acknowledgement that is due. Our generation selects which of every ten messages is
    /// acknowledged, so that nodes do not all reply at once.
    pub(crate) fn acknowledge(&mut self, to: &NodeName) {
        let trigger = self.life.identity.generation.0 % 10;
        let Some(peer) = self.peers.get_mut(to).filter(|p| p.is_old()) else { return };
        let complete = peer.life.series.became_complete();
        let due = if peer.life.flow_control { peer.life.series.due_ack(trigger) } else { None };
        if complete {
            self.tell(Event::PacketsComplete { node: to.clone() });
        }
        if let Some(sequence) = due {
            self.say_aside(to, Body::Ack { sequence });
        }
    }

    /// Answers a node list request. A legacy peer needs the list to become active, and drops nodes that are not on it.
    /// A Systole peer uses the request to ask for a heartbeat.
    pub(crate) fn answer_nodes(&mut self, question: &Message) {
        let Some(peer) = self.peers.get(&question.from) else { return };
        if peer.life.dialect == Dialect::Claims {
            self.voice.speak_now();
        }
        if peer.is_old() {
            let nodes = self.settings.nodes.clone();
            self.say_to(&question.from, Body::RepNodes { nodes, deleted: Vec::new() });
        }
    }
}
