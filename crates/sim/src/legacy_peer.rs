//! A model of Heartbeat as the peer in a pair, built from captured traffic, so that scenarios can
//! include a legacy node.
//!
//! The model proves nothing about Heartbeat: the lab tests the real one. It omits
//! `auto_failback legacy`, ipfail, and clusters of more than two nodes. This file holds start-up,
//! shutdown and timers.

mod numbers;
mod resources;

use numbers::ModelSequences;
use resources::ModelResources;
use std::collections::VecDeque;
use std::time::Duration;
use systole_types::{
    ClusterRequest, ClusterResponse, ClusterSettings, Event, Failback, Input, Message, MessageBody,
    Moment, NodeIdentity, NodeName, NodeState, Output,
};

/// The interval at which Heartbeat checks its timers.
const POLL: Duration = Duration::from_millis(250);
const SECOND: Duration = Duration::from_secs(1);
/// For this long after its start, Heartbeat announces a deadtime that is longer by
/// `STARTUP_EXTRA_DEADTIME`.
const STARTUP_PERIOD: Duration = Duration::from_secs(5);
const STARTUP_EXTRA_DEADTIME: Duration = Duration::from_secs(2);
/// The time from the end of a partition until both nodes release everything and restart.
const BEFORE_GIVING_UP: Duration = Duration::from_secs(2);
/// The extra deadtime that Heartbeat announces before it restarts itself.
const RESTART_EXTRA_DEADTIME: Duration = Duration::from_secs(30);

/// A simulated Heartbeat node.
#[derive(Debug, Clone)]
pub struct HeartbeatModel {
    settings: ClusterSettings,
    identity: NodeIdentity,
    other: NodeName,
    now: Moment,
    started_at: Moment,
    next_beat: Moment,
    next_poll: Moment,
    state: NodeState,
    /// When the request for the node list is repeated, while the node is joining.
    next_node_request: Option<Moment>,
    /// When the last message from the peer arrived.
    received_at: Option<Moment>,
    timeout: Duration,
    dead: bool,
    other_state: NodeState,
    /// When the node releases everything because of a split brain.
    gives_up_at: Option<Moment>,
    shutdown: ModelShutdown,
    /// Received messages, which are processed only when the next heartbeat is due.
    inbox: VecDeque<Message>,
    numbers: ModelSequences,
    resources: ModelResources,
    out: VecDeque<Output>,
}

/// The progress of a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ModelShutdown {
    None,
    /// The scripts are stopping all resources.
    Releasing,
    /// The shutdown message has been sent.
    Announced {
        ends_at: Moment,
    },
    Ended,
}

impl HeartbeatModel {
    /// Starts the node. The settings must name exactly one peer.
    pub fn new(settings: ClusterSettings, identity: NodeIdentity, now: Moment) -> HeartbeatModel {
        let other = settings
            .nodes
            .iter()
            .find(|n| **n != settings.me)
            .unwrap_or(&settings.me)
            .clone();
        let timeout = settings.timing.deadtime();
        let mut model = HeartbeatModel {
            resources: ModelResources::new(&settings),
            settings,
            identity,
            other,
            now,
            started_at: now,
            next_beat: now,
            next_poll: now,
            state: NodeState::Init,
            next_node_request: None,
            received_at: None,
            timeout,
            dead: false,
            other_state: NodeState::Init,
            gives_up_at: None,
            shutdown: ModelShutdown::None,
            inbox: VecDeque::new(),
            numbers: ModelSequences::default(),
            out: VecDeque::new(),
        };
        model.send_status();
        model.state = NodeState::Up;
        model.send_status();
        model
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Moment, input: Input) {
        self.now = now;
        match input {
            Input::Received { message, .. } if message.from == self.other => {
                // A gap longer than the timeout means that the peer is dead, even if a local stall
                // caused the gap.
                self.detect();
                self.inbox.push_back(message);
            }
            Input::JobDone { id, .. } => self.resources.done(id),
            Input::Requested { id, request } => {
                let answer = self.handle_command(&request);
                self.out.push_back(Output::Answer { id, answer });
            }
            _ => {}
        }
        if self.shutdown != ModelShutdown::Ended {
            self.turn();
        }
    }

    /// Returns the next output. The last one is `SleepUntil`.
    pub fn poll(&mut self) -> Output {
        self.out
            .pop_front()
            .unwrap_or_else(|| Output::SleepUntil(self.next_beat.min(self.next_poll)))
    }

    /// Returns the delay of the automatic restart that follows a split brain.
    pub fn restart_delay(&self) -> Option<Duration> {
        self.gives_up_at
            .map(|_| self.settings.timing.deadtime() + SECOND)
    }

    fn turn(&mut self) {
        self.detect();
        if self.now >= self.next_beat {
            while let Some(message) = self.inbox.pop_front() {
                self.receive(message);
            }
            self.request_retransmissions();
            self.send_status();
            self.next_beat = self.now + self.settings.timing.keepalive();
        }
        if self.now >= self.next_poll {
            self.next_poll = self.now + POLL;
        }
        self.join();
        if self.shutdown == ModelShutdown::None {
            self.check_timers();
            if self.gives_up_at.is_some_and(|at| self.now >= at) {
                self.give_up();
            }
        }
        self.continue_after_scripts();
        self.leave();
    }

    fn detect(&mut self) {
        let timeout = if self.is_up() {
            self.timeout
        } else {
            self.settings.timing.initdead()
        };
        let silent = self.now.since(self.received_at.unwrap_or(self.started_at));
        if self.dead || silent <= timeout {
            return;
        }
        self.dead = true;
        self.numbers.forget_missing();
        let silent_ms = u64::try_from(silent.as_millis()).unwrap_or(u64::MAX);
        self.out.push_back(Output::Report(Event::PeerDead {
            node: self.other.clone(),
            silent_ms,
        }));
        if self.shutdown == ModelShutdown::None && self.state == NodeState::Active {
            self.survive();
        }
    }

    /// Has the node received a message from its peer, or waited for initdead?
    fn is_up(&self) -> bool {
        self.received_at.is_some() || self.dead
    }

    /// Moves from the state `up` to `active`.
    fn join(&mut self) {
        if self.state != NodeState::Up || !self.is_up() {
            return;
        }
        if self.dead {
            return self.become_active();
        }
        if self.next_node_request.is_none_or(|at| self.now >= at) {
            self.next_node_request = Some(self.now + SECOND);
            let to = Some(self.other.clone());
            self.send(to, MessageBody::ReqNodes);
        }
    }

    fn become_active(&mut self) {
        self.state = NodeState::Active;
        self.send_status();
        self.start();
        if self.dead {
            self.survive();
        }
    }

    fn receive(&mut self, message: Message) {
        let status = matches!(message.body, MessageBody::Status { .. });
        let back = self.dead && status && self.numbers.goes_on(&message);
        if !self.numbers.accept(&message, &mut self.out) {
            return;
        }
        if status && std::mem::take(&mut self.dead) && back {
            self.out.push_back(Output::Report(Event::PeerReturned {
                node: self.other.clone(),
            }));
            self.gives_up_at.get_or_insert(self.now + BEFORE_GIVING_UP);
        }
        self.received_at = Some(self.now);
        if let Some(number) = self.numbers.acknowledges(&message) {
            let to = Some(self.other.clone());
            self.send(to, MessageBody::Ack { sequence: number });
        }
        if message
            .to
            .as_ref()
            .is_some_and(|to| *to != self.settings.me)
        {
            return;
        }
        match message.body {
            MessageBody::Status {
                state, deadtime_ms, ..
            } => {
                self.other_state = state;
                self.timeout =
                    deadtime_ms.map_or(self.settings.timing.deadtime(), Duration::from_millis);
            }
            MessageBody::ReqNodes => {
                let to = Some(self.other.clone());
                let nodes = self.settings.nodes.clone();
                self.send(
                    to,
                    MessageBody::RepNodes {
                        nodes,
                        deleted: Vec::new(),
                    },
                );
            }
            MessageBody::RepNodes { .. } if self.state == NodeState::Up => self.become_active(),
            body if self.state == NodeState::Active && self.shutdown == ModelShutdown::None => {
                self.handle_resource_message(&body)
            }
            _ => {}
        }
    }

    fn handle_command(&mut self, request: &ClusterRequest) -> ClusterResponse {
        match request {
            ClusterRequest::Shutdown => {
                self.give_up();
                ClusterResponse::Done {
                    said: "shutting down".into(),
                }
            }
            ClusterRequest::Standby { which } => {
                self.give(resources::OwnershipBits::of(*which));
                ClusterResponse::Done {
                    said: "requested, without waiting for the result".into(),
                }
            }
            ClusterRequest::Takeover { which } => {
                self.send(
                    None,
                    MessageBody::Takeover {
                        hold: resources::OwnershipBits::of(*which).hold(),
                    },
                );
                ClusterResponse::Done {
                    said: "requested, without waiting for the result".into(),
                }
            }
            _ => ClusterResponse::Refused {
                why: "Heartbeat does not support this command".into(),
            },
        }
    }

    /// Releases everything and shuts down, on request or after a split brain.
    fn give_up(&mut self) {
        if self.shutdown != ModelShutdown::None {
            return;
        }
        self.shutdown = ModelShutdown::Releasing;
        self.send_status();
        self.release_all();
    }

    fn leave(&mut self) {
        match self.shutdown {
            ModelShutdown::Releasing if self.resources.is_quiet() => {
                self.send(None, MessageBody::ShutDone);
                self.shutdown = ModelShutdown::Announced {
                    ends_at: self.now + 2 * SECOND,
                };
            }
            ModelShutdown::Announced { ends_at } if self.now >= ends_at => {
                self.send_status();
                self.shutdown = ModelShutdown::Ended;
                self.out.push_back(Output::Report(Event::ShutdownDone));
                self.out.push_back(Output::Exit);
            }
            _ => {}
        }
    }

    fn send_status(&mut self) {
        let mut timeout = self.settings.timing.deadtime();
        if self.now.since(self.started_at) < STARTUP_PERIOD {
            timeout += STARTUP_EXTRA_DEADTIME;
        }
        if self.shutdown != ModelShutdown::None && self.gives_up_at.is_some() {
            timeout += RESTART_EXTRA_DEADTIME;
        }
        let body = MessageBody::Status {
            state: self.state,
            deadtime_ms: u64::try_from(timeout.as_millis()).ok(),
            flow_control: true,
            beat: None,
        };
        self.send(None, body);
    }

    fn send(&mut self, to: Option<NodeName>, body: MessageBody) {
        let message = Message {
            from: self.settings.me.clone(),
            uuid: Some(self.identity.uuid),
            to,
            to_uuid: None,
            generation: Some(self.identity.generation),
            sequence: self.numbers.next(&body),
            body,
        };
        self.numbers.keep(&message);
        self.out.push_back(Output::Send(message));
    }

    fn request_retransmissions(&mut self) {
        if self.dead {
            return;
        }
        for number in self.numbers.missing() {
            let to = Some(self.other.clone());
            self.send(
                to,
                MessageBody::Rexmit {
                    first: number,
                    last: number,
                },
            );
        }
    }

    fn fails_back(&self) -> bool {
        self.settings.failback == Failback::On
    }
}

#[cfg(test)]
mod tests;
