//! The entry point of the core: pass in one input, then poll the outputs until `SleepUntil`.
//!
//! This file fixes the order in which the rules run. Each rule lives in the module of the state that it changes.

use crate::clock::Clock;
use crate::copies::{Replica, Shelf};
use crate::group::Group;
use crate::guard::Guard;
use crate::heartbeat::Old;
use crate::input::Input;
use crate::message::NodeState;
use crate::names::{Generation, GroupId, NodeName, Sequence};
use crate::node::asks::Asks;
use crate::node::{Course, Identity, Maintenance, Media, OwnLife, Pings, Voice, before_first};
use crate::outbox::Outbox;
use crate::output::{Event, Output};
use crate::peer::{Dialect, Peer};
use crate::question::Reply;
use crate::settings::Settings;
use crate::table::Table;
use crate::time::Moment;
use crate::voices::Voices;
use crate::vote::Seat;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One node's view of the cluster, and the state machine that makes its decisions.
///
/// A clone is fully independent, which lets the simulator branch a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Cluster {
    pub(crate) settings: Settings,
    pub(crate) life: OwnLife,
    pub(crate) clock: Clock,
    pub(crate) voice: Voice,
    pub(crate) media: Media,
    pub(crate) pings: Pings,
    pub(crate) peers: Table<NodeName, Peer>,
    pub(crate) groups: Vec<Group>,
    /// The state of the resource protocol with a legacy Heartbeat peer.
    pub(crate) old: Option<Old>,
    pub(crate) asks: Asks,
    #[serde(default)]
    pub(crate) maintenance: Maintenance,
    #[serde(default)]
    pub(crate) voices: Voices,
    #[serde(default)]
    pub(crate) shelf: Shelf,
    pub(crate) outbox: Outbox,
}

impl Cluster {
    /// Creates the state of a node that has just started: no heartbeat received, no resource inspected.
    pub fn new(settings: Settings, identity: Identity, now: Moment) -> Self {
        let others = settings.nodes.iter().filter(|n| **n != settings.me);
        let peers = others.map(|n| (n.clone(), Peer::new(n.clone(), &settings.links, &identity, now))).collect();
        let replica = |copy| Replica::new(copy, Seat::of(&settings.me, &settings.nodes), &identity.rights, now);
        let groups = settings.groups.iter().map(|g| Group::new(g.clone(), g.copy.map(replica), now)).collect();
        let before_first = before_first(identity.uuid, identity.generation, identity.chance);
        let mut outbox = Outbox::guarded_by(Guard::new(&settings, &identity.known));
        outbox.tell(Event::LocalState { state: NodeState::Up });
        let clock = Clock::starting(now);
        clock.ring();
        Cluster {
            voices: Voices::remembered(identity.agreed),
            life: OwnLife::starting(identity, now),
            clock,
            voice: Voice::starting(before_first, now),
            media: Media::unopened(&settings.links, now),
            pings: Pings::starting(&settings.pings, now),
            peers,
            groups,
            old: None,
            asks: Asks::default(),
            maintenance: Maintenance::default(),
            shelf: Shelf::default(),
            outbox,
            settings,
        }
    }

    /// Processes one input. Drain [`Cluster::poll`] before the next one.
    ///
    /// If `now` is earlier than the time of the previous input, that time is used instead.
    pub fn handle(&mut self, now: Moment, input: Input) {
        self.clock.now = self.clock.now.max(now);
        if self.life.has_ended() {
            return;
        }
        self.outbox.guard.note(self.clock.now, &input);
        if self.changes_beat(&input) {
            self.voice.speak_now();
        }
        match input {
            Input::Heard { link, message } => {
                if !self.heard(&link, message) {
                    return;
                }
            }
            Input::Refused { link, node, why, placed } => self.heard_refused(link, &node, why, placed),
            Input::Unreachable { link } => self.heard_unreachable(&link),
            Input::LinkChanged { link, open, why } => self.medium_changed(link, open, why),
            Input::CarrierChanged { interface, carrier } => self.carrier_changed(interface, carrier),
            Input::Power { link, power } => self.power_changed(&link, power),
            Input::Placed { group, place } => self.placed(group, place),
            Input::Followed { group, lead, said } => self.followed(group, lead, said),
            Input::Pinged { node } => self.pinged(&node),
            Input::HandsUp { found } => self.hands_up(&found),
            Input::HandsDown => self.hands_down(),
            Input::ResourceFailed { group, why } => self.resource_failed(group, &why),
            Input::PortRefused { group, why } => self.port_refused(group, &why),
            Input::EndedAfterAll { group } => self.ended_after_all(group),
            Input::JobDone { id, group, outcome } => self.job_done(id, group, outcome),
            Input::Asked { id, ask } => self.asked(id, ask),
            Input::Stalled { for_ms } => self.stalled(Duration::from_millis(for_ms)),
            Input::Reply(Reply::Probed { group, wire }) => self.probed(group, wire),
            Input::Reply(Reply::Examined { node, pulse }) => self.examined(&node, pulse),
            Input::Reply(Reply::Outside { interface, hosts }) => self.seen_outside(interface, hosts),
            Input::Reply(Reply::Pulse { echo, node }) => self.heard_pulse(node.as_ref(), echo),
            Input::Reply(Reply::ArpTested(test)) => self.arp_tested(test),
            Input::Reply(Reply::Neighbours { node, any }) => self.heard_of_neighbours(&node, any),
            Input::Reply(Reply::Folder { answer }) => self.heard_folder(answer),
            Input::Reply(Reply::Challenged { result }) => self.heard_challenge(result),
            Input::Reply(Reply::Right { copy, line }) => self.heard_line(copy, line),
            Input::Reply(Reply::Fenced { node, off }) => self.heard_fence(node, off),
            Input::RightsWritten { records } => self.records_written(&records),
            Input::Sighted { group, sight } => self.sighted(group, sight),
            Input::RuleWritten { agreed } => self.rule_written(agreed),
            Input::Gaps { node, observed } => self.remember_gaps(&node, observed),
            Input::Paused { pause } => self.weigh_pause(pause),
            Input::Lapsed => self.lapsed(),
            Input::Tick => self.clock.stalls.draining = false,
        }
        self.clock.clear_alarm();
        self.settle();
    }

    /// Runs all rules after an input: failure detection, groups, probes, commands, shutdown, and finally the heartbeat.
    fn settle(&mut self) {
        self.media.watch(self.clock.now);
        self.detect();
        self.settle_connectivity();
        self.detect_pings();
        self.note_deaf();
        self.note_refused();
        self.know_own_state();
        self.settle_maintenance();
        self.settle_voices();
        self.settle_old();
        self.settle_groups();
        if self.old_peer().is_some() {
            // A start or stop may advance the legacy protocol, which in turn may move groups.
            self.settle_old();
            self.settle_groups();
        }
        self.ask_pulse();
        self.ask_machine();
        self.look_outside();
        self.ask_the_wire();
        if self.settle_asks() {
            // A failed command withdraws its order. Update the claims, so that the next heartbeat does not request the
            // move.
            self.settle_groups();
        }
        self.settle_copies();
        self.settle_fences();
        self.ask_voices();
        self.settle_restart();
        self.settle_halt();
        self.farewell();
        if self.life.has_ended() {
            return;
        }
        self.ask_again();
        self.ask_daemon();
        self.speak();
    }

    /// Returns the next output, or `SleepUntil` when there is nothing more to do.
    pub fn poll(&mut self) -> Output {
        self.outbox.next(self.clock.now).unwrap_or_else(|| Output::SleepUntil(self.clock.alarm()))
    }

    pub(crate) fn keepalive(&self) -> Duration {
        self.settings.timing.keepalive()
    }

    pub(crate) fn deadtime(&self) -> Duration {
        self.settings.timing.deadtime()
    }

    /// The longest gap between two heartbeats of a healthy node, if none is lost.
    pub(crate) fn patience(&self) -> Duration {
        self.keepalive().saturating_mul(3) / 2
    }

    /// Returns whether the peer has acknowledged our message `number`, or a later one of this incarnation.
    pub(crate) fn has_reached(&self, peer: &Peer, number: Sequence) -> bool {
        peer.life.has_heard(&self.settings.me, self.life.identity.generation, number)
    }

    /// Returns this node's generation. It is raised if a peer has seen a higher one.
    pub fn generation(&self) -> Generation {
        self.life.identity.generation
    }

    /// Returns the sequence number of the newest heartbeat sent.
    ///
    /// An older heartbeat in [`Output::Say`] is a retransmission, and must not replace the newest one in a send queue.
    pub fn newest_beat(&self) -> Sequence {
        self.voice.newest_beat
    }

    /// Returns whether this node has announced its shutdown, or has already finished.
    pub fn has_said_goodbye(&self) -> bool {
        matches!(self.life.course, Course::Farewell { .. } | Course::Ended)
    }

    /// Returns whether all peers run Systole. If so, none of them will request a retransmission.
    pub fn all_speak_claims(&self) -> bool {
        self.peers.values().all(|p| p.life.dialect == Dialect::Claims)
    }

    pub(crate) fn tell(&mut self, event: Event) {
        self.voice.note(&event);
        self.outbox.tell(event);
    }

    pub(crate) fn index_of(&self, id: GroupId) -> Option<usize> {
        self.groups.iter().position(|g| g.settings.id == id)
    }
}

#[cfg(test)]
mod tests;
