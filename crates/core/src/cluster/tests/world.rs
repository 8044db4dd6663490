//! A simulated cluster for tests, with message delays, jobs that take time, and a virtual clock.

mod network;
mod outputs;
mod time;

use crate::cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systole_types::readiness::node::GroupReadiness;
use systole_types::switchover::MoveTask;
use systole_types::{
    ArpProbeMode, ArpProbeResult, ClusterRequest, ClusterResponse, ClusterSettings, Event,
    Failback, Generation, GroupCondition, GroupId, GroupSettings, HostCheckResult, Input, Job,
    LinkName, Message, MessageBody, Moment, NodeIdentity, NodeName, Output, RequestId, Rules,
    Sequence, Timing, Uuid,
};

pub const LINKS: [&str; 2] = ["eth0", "/dev/ttyS0"];
pub const KEY: &str = "IPaddr2::192.0.2.36/24/eth0:0";

pub fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

/// Returns the name of a ping node.
pub fn ping(number: u8) -> NodeName {
    name(&format!("192.0.2.{}", 200 + number))
}

pub fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

pub fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[derive(Default)]
pub struct TestNode {
    pub core: Option<Cluster>,
    pub generation: u64,
    /// The random seed for the sequence numbers of the next start.
    pub chance: u32,
    pub remembered: u64,
    /// The persisted sequence number of each peer.
    pub peers: BTreeMap<NodeName, (Generation, Sequence)>,
    /// The persisted groups that each peer failed to stop.
    pub unstopped: BTreeMap<NodeName, BTreeSet<GroupId>>,
    /// The persisted maintenance record, and the time at which it was written.
    pub paused: Option<(Moment, systole_types::MaintenanceRecord)>,
    /// The persisted drains and group stops.
    pub overrides: systole_types::overrides::OverrideSet,
    /// Makes the overrides impossible to persist.
    pub disk_full: bool,
    /// The heartbeat gap statistics that the core has asked to persist.
    pub gaps: Vec<(NodeName, systole_types::ObservedGaps)>,
    pub events: Vec<(Moment, Event)>,
    pub answers: Vec<(RequestId, ClusterResponse)>,
    /// The interfaces on which neighbours are being probed.
    pub looks: Vec<String>,
    /// Whether the group really runs, regardless of what the core believes.
    pub runs: bool,
    /// Whether the daemon finds services from before the setup.
    pub unmanaged: bool,
    /// Whether the group's warm service, which also runs on standby nodes, is running.
    pub warm: bool,
    pub warmed: u32,
    /// The job in progress.
    pub job: Option<systole_types::JobId>,
    pub carrier: bool,
    /// Makes every start on this node fail.
    pub broken: bool,
    /// Makes every stop on this node fail.
    pub stuck: bool,
    /// The remaining address lifetime, in seconds, that the inspection at the next start finds.
    pub lasts: Option<u32>,
    /// After a planned restart, the time at which the addresses expire.
    pub left_until: Option<Moment>,
    /// The end of the current stall.
    pub stopped_until: Option<Moment>,
    pub inbox: Vec<Input>,
    pub said: Vec<Moment>,
    pub starts: u32,
    pub stops: u32,
    /// Whether the last stop job removes the addresses first.
    pub addresses_first: bool,
    wake: Moment,
    next_request_at: u64,
}

enum QueuedEvent {
    Arrive {
        to: NodeName,
        generation: u64,
        link: LinkName,
        message: Message,
    },
    Job {
        node: NodeName,
        generation: u64,
        job: Job,
    },
    Probed {
        node: NodeName,
        generation: u64,
        group: GroupId,
    },
    Examined {
        by: NodeName,
        node: NodeName,
        result: HostCheckResult,
    },
    MoveStep {
        node: NodeName,
        group: GroupId,
        task: MoveTask,
    },
    Looked {
        by: NodeName,
    },
}

/// Maps a node's name to its order of preference and its configuration digest.
pub type ConfigVariant = fn(&str) -> ([&'static str; 4], u32);

pub struct TestCluster {
    pub now: Moment,
    pub nodes: BTreeMap<NodeName, TestNode>,
    pub failback: Failback,
    pub timing: Timing,
    /// The paths (from, to, link) that drop all messages.
    pub cut: BTreeSet<(NodeName, NodeName, &'static str)>,
    /// The links of all nodes.
    pub links: [&'static str; 2],
    /// A link that drops heartbeats but passes all other messages.
    pub beatless: Option<&'static str>,
    /// Each node's configuration names the other one as the home node.
    pub crosswise: bool,
    /// The group has a warm service: one that also runs on standby nodes.
    pub warm: bool,
    /// The group must run on the node that its application has elected as leader (primary).
    pub follows: bool,
    /// Gives the nodes different configurations.
    pub files: Option<ConfigVariant>,
    pub announced: u32,
    /// The interface of the service address.
    pub service: &'static str,
    /// The ARP probe mode. `arp_result` is the result of each probe; with `None`, no result ever
    /// arrives.
    pub probe: ArpProbeMode,
    pub arp_result: Option<ArpProbeResult>,
    pub probes: u32,
    /// The result of each host probe.
    pub host_check: HostCheckResult,
    pub examinations: u32,
    /// Enables neighbour probes. The router ignores the nodes in `unrouted`, and the other
    /// neighbour those in `unseen`.
    pub outside: bool,
    /// The group has data that two active nodes would corrupt.
    pub once: bool,
    pub unrouted: BTreeSet<NodeName>,
    pub unseen: BTreeSet<NodeName>,
    /// The nodes that use a different key. `placed` says whether their frames come from a known
    /// address.
    pub wrong_key: BTreeSet<NodeName>,
    pub placed: bool,
    /// Without this, moves are not prepared, as in version 0.4.
    pub rules: Rules,
    /// The nodes that emulate a version without planned restarts.
    pub earlier: BTreeSet<NodeName>,
    /// The nodes on which the group has a different key. If there are any, ARP probes reflect where
    /// the group really runs.
    pub renamed: BTreeSet<NodeName>,
    /// The number of ping nodes. `unanswered` lists the pairs of node and ping node that get no
    /// reply.
    pub pings: u8,
    pub unanswered: BTreeSet<(NodeName, u8)>,
    /// The total time for which more than one node ran the group.
    pub both: Duration,
    pub nobody: Duration,
    /// The rate of random message loss, in thousandths.
    pub loss: u64,
    seed: u64,
    queue: BTreeMap<(Moment, u64), QueuedEvent>,
    count: u64,
}

impl TestCluster {
    pub fn new(names: &[&str]) -> TestCluster {
        TestCluster::with(
            names,
            Timing::new(secs(2), secs(6), secs(10), secs(60)).unwrap(),
            Failback::On,
        )
    }

    pub fn with(names: &[&str], timing: Timing, failback: Failback) -> TestCluster {
        let start = Moment::from_ms(1_000_000);
        let mut world = TestCluster {
            now: start,
            nodes: BTreeMap::new(),
            failback,
            timing,
            cut: BTreeSet::new(),
            beatless: None,
            crosswise: false,
            warm: false,
            follows: false,
            files: None,
            announced: 0,
            links: LINKS,
            service: "eth0",
            probe: ArpProbeMode::Off,
            arp_result: Some(ArpProbeResult::Silent),
            probes: 0,
            host_check: HostCheckResult::None { witnessed: true },
            examinations: 0,
            outside: false,
            once: false,
            unrouted: BTreeSet::new(),
            unseen: BTreeSet::new(),
            wrong_key: BTreeSet::new(),
            placed: true,
            rules: Rules::CURRENT,
            earlier: BTreeSet::new(),
            renamed: BTreeSet::new(),
            pings: 0,
            unanswered: BTreeSet::new(),
            both: Duration::ZERO,
            nobody: Duration::ZERO,
            loss: 0,
            seed: 1,
            queue: BTreeMap::new(),
            count: 0,
        };
        for text in names {
            let node = TestNode {
                generation: 100,
                carrier: true,
                wake: start,
                ..TestNode::default()
            };
            world.nodes.insert(name(text), node);
        }
        world
    }

    pub fn seed(mut self, seed: u64, loss: u64) -> TestCluster {
        self.seed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        self.loss = loss;
        self
    }

    pub fn random(&mut self) -> u64 {
        self.seed ^= self.seed << 13;
        self.seed ^= self.seed >> 7;
        self.seed ^= self.seed << 17;
        self.seed
    }

    fn key(&self, me: &NodeName) -> &'static str {
        if self.renamed.contains(me) {
            "192.0.2.36"
        } else {
            KEY
        }
    }

    /// Returns a node's settings. Nodes are preferred in the order of their names, so `a` is the
    /// home node.
    pub fn settings(&self, me: &NodeName) -> ClusterSettings {
        let nodes: Vec<NodeName> = self.nodes.keys().cloned().collect();
        let mut preferred = nodes.clone();
        if self.crosswise {
            preferred.sort_by_key(|node| node == me);
        }
        let mut digest = if self.crosswise {
            u32::from(me.as_str().as_bytes()[0])
        } else {
            7
        };
        if let Some(files) = self.files {
            let (order, other) = files(me.as_str());
            preferred = order.map(name).to_vec();
            digest = other;
        }
        ClusterSettings {
            me: me.clone(),
            nodes: nodes.clone(),
            timing: self.timing,
            failback: self.failback,
            links: self.links.iter().map(|l| LinkName((*l).into())).collect(),
            groups: vec![GroupSettings {
                id: GroupId::of_key(self.key(me)),
                key: self.key(me).to_owned(),
                label: None,
                nodes: preferred,
                interfaces: vec![self.service.to_owned()],
                probe: self.probe,
                retries: systole_types::RetryLimit::default(),
                has_data: self.once,
                warm: self.warm,
                follows: self.follows,
                has_checks: false,
                has_hook: false,
                has_route: false,
                stateless: false,
                preference_delay: None,
                priorities: Vec::new(),
                replica: None,
            }],
            pings: (0..self.pings).map(ping).collect(),
            outside: self.outside,
            host_probe: false,
            rules: self.rules,
            deadping: std::time::Duration::from_secs(10),
            digest,
            former: None,
            quorum: None,
            fenced: Vec::new(),
        }
    }

    pub fn boot(&mut self, text: &str) {
        self.start_heart(text);
        self.finish_inspection(text);
    }

    /// Starts a daemon whose hands process has not inspected the group yet.
    pub fn start_heart(&mut self, text: &str) {
        let me = name(text);
        let settings = self.settings(&me);
        let now = self.now;
        let node = self.nodes.get_mut(&me).unwrap();
        node.generation += 1;
        let uuid = Uuid([text.as_bytes()[0]; 16]);
        let known = node
            .peers
            .iter()
            .map(|(n, (generation, number))| (n.clone(), *generation, *number))
            .collect();
        let generation = Generation(node.generation);
        let seed = node.chance;
        let unstopped = node.unstopped.clone();
        let identity = NodeIdentity {
            uuid,
            generation,
            sequence_seed: seed,
            known,
            unstopped,
            agreed: Default::default(),
            overrides: node.overrides.clone(),
            rights: Default::default(),
        };
        node.core = Some(Cluster::new(settings, identity, now));
        let carrier = node.carrier;
        for link in self.links {
            self.input(
                text,
                Input::LinkChanged {
                    link: LinkName(link.into()),
                    open: true,
                    why: "open".into(),
                },
            );
        }
        self.input(
            text,
            Input::CarrierChanged {
                interface: "eth0".into(),
                carrier,
            },
        );
        if let Some((at, mut pause)) = self.nodes[&me].paused.clone() {
            let passed = self.now.since(at).as_millis() as u32;
            (pause.left_ms, pause.echo_ms) = (
                pause.left_ms.saturating_sub(passed),
                pause.echo_ms.saturating_sub(passed),
            );
            self.input(text, Input::MaintenanceLoaded { pause });
        }
    }

    pub fn finish_inspection(&mut self, text: &str) {
        let me = name(text);
        let TestNode { runs, lasts, .. } = self.nodes[&me];
        let running = lasts.map_or(GroupCondition::Running, |for_s| GroupCondition::Lasts {
            for_s,
        });
        let found = if runs {
            running
        } else if self.nodes[&me].unmanaged {
            GroupCondition::Unmanaged
        } else {
            GroupCondition::Stopped
        };
        self.input(
            text,
            Input::HandsUp {
                found: vec![(GroupId::of_key(self.key(&me)), found)],
            },
        );
        let group = GroupId::of_key(self.key(&me));
        self.input(
            text,
            Input::ReadinessChecked {
                group,
                readiness: GroupReadiness::Ready,
            },
        );
    }

    /// Kills both daemon processes. The group keeps running, and its addresses last for `lasts`
    /// seconds.
    pub fn kill(&mut self, text: &str, lasts: Option<u32>) {
        let node = self.nodes.get_mut(&name(text)).unwrap();
        node.core = None;
        node.lasts = lasts;
        node.inbox.clear();
    }

    pub fn power_cut(&mut self, text: &str) {
        let node = self.nodes.get_mut(&name(text)).unwrap();
        node.core = None;
        node.runs = false;
        node.warm = false;
        node.inbox.clear();
    }

    pub fn stop_process(&mut self, text: &str, span: Duration) {
        let until = self.now + span;
        self.nodes.get_mut(&name(text)).unwrap().stopped_until = Some(until);
    }

    pub fn submit(&mut self, text: &str, request: ClusterRequest) -> RequestId {
        let node = self.nodes.get_mut(&name(text)).unwrap();
        node.next_request_at += 1;
        let id = RequestId(node.next_request_at);
        self.input(text, Input::Requested { id, request });
        id
    }

    pub fn answer(&self, text: &str, id: RequestId) -> Option<&ClusterResponse> {
        self.nodes[&name(text)]
            .answers
            .iter()
            .find(|(i, _)| *i == id)
            .map(|(_, a)| a)
    }

    pub fn input(&mut self, text: &str, input: Input) {
        self.give(&name(text), input);
    }

    fn give(&mut self, me: &NodeName, input: Input) {
        let now = self.now;
        let node = self.nodes.get_mut(me).unwrap();
        if node.stopped_until.is_some() {
            node.inbox.push(input);
            return;
        }
        let Some(core) = node.core.as_mut() else {
            return;
        };
        core.handle(now, input);
        self.drain(me);
    }

    fn drain(&mut self, me: &NodeName) {
        loop {
            let Some(core) = self.nodes.get_mut(me).and_then(|n| n.core.as_mut()) else {
                return;
            };
            match core.poll() {
                Output::SleepUntil(at) => {
                    self.nodes.get_mut(me).unwrap().wake = at;
                    return;
                }
                output => self.carry_out(me, output),
            }
        }
    }

    pub fn send(&mut self, me: &NodeName, message: &Message) {
        let speaker = self.nodes[me]
            .core
            .as_ref()
            .filter(|_| self.earlier.contains(me));
        let earlier = speaker.map(|speaker| time::as_first_version(message, speaker));
        let message = earlier.as_ref().unwrap_or(message);
        let others: Vec<NodeName> = self.nodes.keys().filter(|n| *n != me).cloned().collect();
        for to in others {
            for (link, delay) in [(self.links[0], millis(1)), (self.links[1], millis(150))] {
                let lost = self.random() % 1000 < self.loss;
                let lost = lost
                    || self.beatless == Some(link)
                        && matches!(message.body, MessageBody::Status { .. });
                if !lost && !self.cut.contains(&(me.clone(), to.clone(), link)) {
                    let generation = self.nodes[&to].generation;
                    let link = LinkName(link.into());
                    let arrive = QueuedEvent::Arrive {
                        to: to.clone(),
                        generation,
                        link,
                        message: message.clone(),
                    };
                    self.push(self.now + delay, arrive);
                }
            }
        }
    }

    fn push(&mut self, at: Moment, happening: QueuedEvent) {
        self.count += 1;
        self.queue.insert((at, self.count), happening);
    }
}
