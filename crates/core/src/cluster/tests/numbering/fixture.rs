//! A test fixture: one core and a scripted legacy peer. It records the outputs of the core.

use crate::cluster::Cluster;
use crate::cluster::tests::world::{name, secs};
use std::time::Duration;
use systole_types::{
    ClusterResponse, ClusterSettings, Event, Failback, Generation, GroupCondition, Input, Job,
    LinkName, Message, MessageBody, Moment, NodeIdentity, NodeState, Output, Rules, Sequence,
    Timing, Uuid,
};

pub const LINKS: [&str; 2] = ["eth0", "/dev/ttyS0"];
pub const OURS: Uuid = Uuid([0xb0; 16]);
pub const THEIRS: Uuid = Uuid([0xa0; 16]);

/// A test cluster of two nodes: `b` is the core under test, and `a` is a scripted legacy Heartbeat
/// peer.
pub struct LegacyFixture {
    pub core: Cluster,
    pub now: Moment,
    pub wake: Moment,
    pub sent: Vec<(Moment, Message)>,
    pub events: Vec<Event>,
    pub jobs: Vec<Job>,
    pub answered: Vec<ClusterResponse>,
    pub remembered: Vec<(String, u64, u64)>,
    /// The legacy peer's counter of daemon starts. `number` is its last sequence number.
    pub generation: u64,
    pub number: u64,
}

pub fn settings() -> ClusterSettings {
    ClusterSettings {
        me: name("b"),
        nodes: vec![name("a"), name("b")],
        timing: Timing::new(secs(1), secs(5), secs(10), secs(30)).unwrap(),
        failback: Failback::On,
        links: LINKS.iter().map(|l| LinkName((*l).into())).collect(),
        groups: vec![],
        pings: vec![],
        outside: false,
        host_probe: false,
        rules: Rules::CURRENT,
        deadping: std::time::Duration::from_secs(10),
        digest: 7,
        former: None,
        quorum: None,
        fenced: Vec::new(),
    }
}

pub fn status(state: NodeState) -> MessageBody {
    MessageBody::Status {
        state,
        deadtime_ms: Some(10_000),
        flow_control: true,
        beat: None,
    }
}

impl LegacyFixture {
    pub fn new() -> LegacyFixture {
        LegacyFixture::with(NodeIdentity {
            uuid: OURS,
            generation: Generation(1004),
            sequence_seed: 0,
            known: vec![],
            unstopped: Default::default(),
            agreed: Default::default(),
            overrides: Default::default(),
            rights: Default::default(),
        })
    }

    pub fn with(identity: NodeIdentity) -> LegacyFixture {
        LegacyFixture::of(settings(), identity)
    }

    pub fn of(settings: ClusterSettings, identity: NodeIdentity) -> LegacyFixture {
        let now = Moment::from_ms(1_000_000);
        let found = settings
            .groups
            .iter()
            .map(|g| (g.id, GroupCondition::Stopped))
            .collect();
        let core = Cluster::new(settings, identity, now);
        let sent = vec![];
        let events = vec![];
        let remembered = vec![];
        let jobs = vec![];
        let answered = vec![];
        let generation = 500;
        let number = 0;
        let mut beside = LegacyFixture {
            core,
            now,
            wake: now,
            sent,
            events,
            jobs,
            answered,
            remembered,
            generation,
            number,
        };
        for link in LINKS {
            beside.input(Input::LinkChanged {
                link: LinkName(link.into()),
                open: true,
                why: "open".into(),
            });
        }
        beside.input(Input::HandsUp { found });
        beside
    }

    /// Returns the fixture after the peer has joined with three heartbeats.
    pub fn joined() -> LegacyFixture {
        let mut beside = LegacyFixture::new();
        for state in [NodeState::Init, NodeState::Up, NodeState::Up] {
            beside.peer_sends(status(state));
        }
        beside
    }

    pub fn input(&mut self, input: Input) {
        self.core.handle(self.now, input);
        loop {
            match self.core.poll() {
                Output::SleepUntil(at) => {
                    self.wake = at;
                    return;
                }
                Output::Send(message) => self.sent.push((self.now, message)),
                Output::Report(event) => self.events.push(event),
                Output::Run(job) => self.jobs.push(job),
                Output::Answer { answer, .. } => self.answered.push(answer),
                Output::PersistPeer {
                    node,
                    generation,
                    sequence,
                    ..
                } => {
                    self.remembered
                        .push((node.to_string(), generation.0, sequence.0));
                }
                _ => {}
            }
        }
    }

    /// Advances the time by `span`, and sends the core a tick at each wake-up time that it has
    /// requested.
    pub fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        while self.wake <= end && !self.core.incarnation.has_ended() {
            assert!(
                self.wake > self.now || self.sent.len() < 100_000,
                "it never sleeps"
            );
            self.now = self.now.max(self.wake);
            self.input(Input::Tick);
        }
        self.now = end;
    }

    /// Advances the time while the peer sends one heartbeat per second.
    pub fn pass_beating(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.pass(secs(1));
            self.peer_sends(status(NodeState::Active));
        }
    }

    pub fn frame(&self, number: u64, body: MessageBody) -> Message {
        Message {
            from: name("a"),
            uuid: Some(THEIRS),
            to: None,
            to_uuid: None,
            generation: Some(Generation(self.generation)),
            sequence: Some(Sequence(number)),
            body,
        }
    }

    pub fn receive(&mut self, message: Message) {
        self.input(Input::Received {
            link: LinkName("eth0".into()),
            message,
        });
    }

    /// Delivers the peer's next message.
    pub fn peer_sends(&mut self, body: MessageBody) {
        self.number += 1;
        self.receive(self.frame(self.number, body));
    }

    /// Skips one of the peer's sequence numbers, as if a message was lost.
    pub fn loses(&mut self) {
        self.number += 1;
    }

    /// Delivers a message without a sequence number, addressed to us.
    pub fn peer_sends_unsequenced(&mut self, body: MessageBody) {
        let mut message = self.frame(0, body);
        message.sequence = None;
        message.to = Some(name("b"));
        message.to_uuid = Some(OURS);
        self.receive(message);
    }

    /// Takes the messages sent since the last call, except heartbeats and resource reports.
    pub fn answers(&mut self) -> Vec<MessageBody> {
        let sent = std::mem::take(&mut self.sent);
        let other = |b: &MessageBody| {
            matches!(
                b,
                MessageBody::Status { .. } | MessageBody::Starting | MessageBody::Resource { .. }
            )
        };
        sent.into_iter()
            .map(|(_, m)| m.body)
            .filter(|b| !other(b))
            .collect()
    }

    pub fn acks(&mut self) -> Vec<u64> {
        let number = |b: MessageBody| {
            if let MessageBody::Ack { sequence } = b {
                Some(sequence.0)
            } else {
                None
            }
        };
        self.answers().into_iter().filter_map(number).collect()
    }

    pub fn requests(&mut self) -> Vec<u64> {
        let number = |b: MessageBody| match b {
            MessageBody::Rexmit { first, last } if first == last => Some(first.0),
            _ => None,
        };
        self.answers().into_iter().filter_map(number).collect()
    }

    /// Returns the heartbeats that the core has sent, oldest first.
    pub fn beats(&self) -> Vec<&Message> {
        self.sent
            .iter()
            .map(|(_, m)| m)
            .filter(|m| matches!(m.body, MessageBody::Status { .. }))
            .collect()
    }

    pub fn count_events(&self, matches: impl Fn(&Event) -> bool) -> usize {
        self.events.iter().filter(|e| matches(e)).count()
    }
}
