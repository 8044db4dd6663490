//! The state of a simulation: time, nodes, links and pending events. The cores are driven only
//! through their inputs and outputs. See event_loop.rs for the event loop.

mod event;
mod event_loop;
mod idle;
mod outputs;
mod queue;
pub mod run_log;

pub(crate) use event::ScheduledEvent;

use crate::actions::RecordedResponses;
use crate::actions::periodic::PeriodicFault;
use crate::actions::replication::ReplicatedData;
use crate::actions::witness::SimWitness;
use crate::clock::{DriftingClock, MS, SECOND};
use crate::fault::InjectedCounts;
use crate::network::decode_cache::DecodeCache;
use crate::network::environment::NodeEnvironment;
use crate::network::frame::MessageShape;
use crate::network::length_cache::MeasuredMessage;
use crate::network::ping_nodes::SimPingNode;
use crate::network::rejected::KnownSources;
use crate::network::{
    self, CapturedFrame, FrameFate, LinkDirection, NetworkConditions, SimLinkKind,
};
use crate::node::agents::SimResource;
use crate::node::checks::SimNodeCheck;
use crate::node::hands::{ServiceDefect, SimHands};
use crate::node::leaders::LeaderElection;
use crate::node::logic::NodeLogic;
use crate::node::{DiskFaultCounts, SimDisk, SimNode};
use crate::oracle::InvariantOracle;
use crate::plan::ClusterPlan;
use crate::random::SeededRandom;
use crate::run::recorder::NodeRecorder;
use crate::run::totals::{GroupTally, RunTotals};
use crate::script::SimFenceFault;
use crate::world::queue::EventQueue;
use crate::world::run_log::RunLog;
use idle::IdleTracker;
use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::Arc;
use systole_types::{
    ClusterRequest, Generation, Input, LinkName, Message, Moment, NodeIdentity, QuorumRecord,
    RequestId, Uuid,
};
use systole_wire::{Frame, KeyRing, TextStream, encode_text};

/// The longest delay with which the kernel removes an expired address.
pub(crate) const KERNEL_LATE: u64 = SECOND;

/// A line of the human-readable trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceLine {
    /// The time and the event.
    pub text: String,
    /// The line is left out of a shortened trace.
    pub routine: bool,
}

/// One simulated cluster. A clone continues independently from the same state.
#[derive(Debug, Clone)]
pub struct SimWorld {
    /// The world time in nanoseconds.
    pub now: u64,
    /// The description of the cluster. Clones share it, because a rehearsal makes thousands.
    pub plan: Arc<ClusterPlan>,
    /// The nodes in configuration order.
    pub nodes: Vec<SimNode>,
    /// The links, which all nodes share.
    pub links: Vec<(LinkName, SimLinkKind)>,
    /// The faults injected so far.
    pub injected: InjectedCounts,
    /// The checker of invariants.
    pub oracle: InvariantOracle,
    /// The human-readable trace, if requested.
    pub trace: Option<Vec<TraceLine>>,
    /// The structured log of events, if requested.
    pub run_log: Option<RunLog>,
    /// A service manager restarts the daemon when it exits.
    pub restarts: bool,
    /// A healthy LAN delivers the frames from one node to another in order.
    pub in_order: bool,
    /// Reports on groups wait this long for further ones, and reach the core as one `Input::Batch`.
    pub batch_window: Option<u64>,
    /// True if nothing but sending and receiving frames has happened since the invariants were last
    /// checked, so the next check can be skipped.
    pub(crate) quiet: bool,
    /// The length of an empty frame on a serial link.
    pub(crate) empty_frame_len: usize,
    /// Enables the shortcuts of `systole rehearse`: frame lengths are estimated, and heartbeats
    /// bypass the invariant checker.
    pub(crate) rehearses: bool,
    /// The observers never sleep, and also follow starts, inventories and incidents.
    pub(crate) is_watched: bool,
    /// Whether sent frames are recorded, so that a simulated attacker can replay them.
    pub(crate) records: bool,
    pub(crate) idle: IdleTracker,
    /// A separate generator for [`SimWorld::duration`], so that durations do not depend on the
    /// number of frames sent.
    pub(crate) durations: Option<SeededRandom>,
    /// The cached length on a serial link of each kind of message, by its structure.
    pub(crate) lengths: Vec<(MessageShape, usize)>,
    /// The last heartbeat of each node whose exact length was computed.
    pub(crate) measured: Vec<Option<MeasuredMessage>>,
    /// Whether invariants are checked. If not, the simulation continues whatever happens.
    pub checks_invariants: bool,
    /// The number of start jobs so far.
    pub starts: u64,
    /// The number of stop jobs so far.
    pub stops: u64,
    pub totals: RunTotals,
    pub(crate) tallies: Vec<GroupTally>,
    /// The main random generator.
    pub random: SeededRandom,
    pub(crate) wires: Vec<LinkDirection>,
    pub(crate) conditions: NetworkConditions,
    pub(crate) recorded: Vec<CapturedFrame>,
    /// For each node, the responses to its first heartbeats that an attacker has recorded.
    pub(crate) answers: Vec<RecordedResponses>,
    /// Makes every daemon start with the same sequence number instead of a random one, to test that
    /// the invariant checker detects the resulting split brain.
    pub(crate) fixed_first_sequence: bool,
    /// In an exhaustive search (scope.rs), dictates whether each of the next frames is delivered,
    /// lost, late or duplicated.
    pub fates: VecDeque<FrameFate>,
    pub(crate) keys: Arc<KeyRing>,
    pub(crate) wrong_keys: Arc<KeyRing>,
    pub(crate) reader: DecodeCache,
    /// How often all faults have been repaired at once. Used to ignore the scheduled end of a fault
    /// that such a repair has already ended.
    pub(crate) repair_count: u64,
    pub(crate) periodic_faults: Vec<PeriodicFault>,
    pub(crate) periodic_faults_started: u64,
    /// The newest message of each node.
    pub(crate) last_sent: Vec<Option<Message>>,
    /// The last moment at which packet loss was indistinguishable from a dead node.
    pub(crate) lossy_at: Option<u64>,
    /// When the network conditions last changed.
    pub(crate) conditions_changed_at: u64,
    /// Inputs to deliver once a core's outputs have all been read, each with its node and the run
    /// of the hands process that produced it.
    pub(crate) deferred_inputs: Vec<(usize, u64, Input)>,
    pub(crate) queue: EventQueue<ScheduledEvent>,
    /// The number of failbacks.
    pub(crate) failbacks: u64,
    /// For each node, the number of stops and starts that it has put down to ping nodes.
    pub(crate) ping_moves: Vec<u64>,
    /// The ping nodes.
    pub(crate) hosts: Vec<SimPingNode>,
    /// For each group, the leader election of the application that it follows.
    pub(crate) leaders: Vec<LeaderElection>,
    /// The `needs=` and `prefers=` checks that have failed at some time, by node and group.
    pub(crate) node_checks: BTreeMap<(usize, usize), Vec<SimNodeCheck>>,
    /// The duration of every ordinary job, if it must not depend on the order of the jobs.
    pub(crate) job_ns: Option<u64>,
    /// The recording of one of the nodes.
    pub(crate) recorder: Option<NodeRecorder>,
    /// The number of stops and starts because a node was cut off from its neighbours.
    pub(crate) cut_off: u64,
    /// The number of active faults that keep the router from answering.
    pub(crate) router_down: u32,
    pub(crate) witness: SimWitness,
    /// The active faults of fences, each with the node that the device should switch.
    pub(crate) fence_faults: Vec<(usize, SimFenceFault)>,
    /// The replicated data of each group.
    pub(crate) data: Vec<ReplicatedData>,
    /// The services that work on no node, by their word in haresources.
    pub service_defects: BTreeMap<String, ServiceDefect>,
    request_count: u64,
}

impl SimWorld {
    /// Creates a simulation in which all nodes are off. `dice` is the random seed for packet loss,
    /// latencies and durations. `told` enables the trace.
    pub fn new(plan: ClusterPlan, dice: u64, keeps_log: bool) -> SimWorld {
        let count = plan.count();
        let oracle = InvariantOracle::new(count, plan.groups().len(), plan.timing());
        let mut world = SimWorld {
            now: 0,
            nodes: Vec::new(),
            links: plan.links.clone(),
            injected: InjectedCounts::default(),
            oracle,
            trace: keeps_log.then(Vec::new),
            run_log: None,
            restarts: true,
            in_order: false,
            batch_window: None,
            quiet: false,
            empty_frame_len: encode_text(&Frame::new(), &network::keys()).len(),
            rehearses: false,
            is_watched: false,
            records: true,
            idle: IdleTracker::default(),
            durations: None,
            lengths: Vec::new(),
            measured: vec![None; count],
            checks_invariants: true,
            starts: 0,
            stops: 0,
            random: SeededRandom::new(dice),
            wires: vec![LinkDirection::default(); count * count * plan.links.len()],
            conditions: NetworkConditions::default(),
            recorded: Vec::new(),
            answers: vec![RecordedResponses::default(); count],
            fixed_first_sequence: false,
            fates: VecDeque::new(),
            keys: Arc::new(network::keys()),
            wrong_keys: Arc::new(network::wrong_keys()),
            reader: DecodeCache::default(),
            repair_count: 0,
            periodic_faults: Vec::new(),
            periodic_faults_started: 0,
            last_sent: vec![None; count],
            lossy_at: None,
            conditions_changed_at: 0,
            totals: RunTotals::default(),
            tallies: vec![GroupTally::default(); plan.groups().len()],
            deferred_inputs: Vec::new(),
            queue: EventQueue::new(),
            failbacks: 0,
            ping_moves: vec![0; count],
            hosts: vec![SimPingNode::default(); plan.hosts().len()],
            node_checks: BTreeMap::new(),
            job_ns: None,
            leaders: vec![LeaderElection::default(); plan.groups().len()],
            recorder: None,
            cut_off: 0,
            router_down: 0,
            witness: SimWitness::of(&plan),
            fence_faults: Vec::new(),
            data: vec![ReplicatedData::default(); plan.groups().len()],
            service_defects: BTreeMap::new(),
            request_count: 0,
            plan: Arc::new(plan),
        };
        world.nodes = (0..count).map(|index| world.new_node(index)).collect();
        world.begin_replication();
        world
    }

    fn new_node(&mut self, index: usize) -> SimNode {
        let settings = self.plan.settings[index].clone();
        let offset = SECOND + self.random.below(1_000_000) * MS;
        SimNode {
            name: settings.me.clone(),
            core: None,
            legacy: false,
            disk: SimDisk {
                identity: index as u8 + 1,
                ..SimDisk::default()
            },
            backup: SimDisk::default(),
            wall_error_s: 0,
            frozen: None,
            thawed_at: None,
            freeze_ended_at: None,
            pending_writes: 0,
            newest_writes: Vec::new(),
            generation_unsaved: false,
            disk_faults: DiskFaultCounts::default(),
            wrong_key: 0,
            clock: DriftingClock {
                offset,
                error: self.plan.clock_errors.get(index).copied().unwrap_or(0),
                frozen_ns: 0,
            },
            resources: vec![SimResource::nothing(); self.plan.groups().len()],
            incarnation: 0,
            hands: SimHands::new(&settings.me, self.plan.haresources.clone()),
            hands_up: false,
            hands_up_at: 0,
            hands_incarnation: 0,
            releasing_until: None,
            final_messages: (Vec::new(), 0),
            wake: 0,
            wake_cache: (Moment(u64::MAX), 0, u64::MAX),
            paused_until: None,
            refuses_from: None,
            maintained: None,
            renewed_at: 0,
            waiting: Vec::new(),
            batch: Vec::new(),
            streams: Vec::new(),
            known_sources: KnownSources::default(),
            pulled: vec![0; self.links.len()],
            unplugged_at: None,
            environment: NodeEnvironment {
                live: vec![None; self.links.len()],
                cable_changed_at: vec![None; self.links.len()],
                blocked_ports: vec![0; self.links.len()],
                host_probes: vec![None; self.plan.count()],
                ..NodeEnvironment::default()
            },
            observer: None,
            away_at: Some(0),
            key_changed_at: None,
            paused_ns: 0,
            booted_at: 0,
            reported_leaders: vec![None; self.plan.groups().len()],
            settings: Arc::new(settings),
            next_settings: None,
        }
    }

    /// Adds a line to the trace, if that is enabled.
    pub fn trace(&mut self, text: impl FnOnce(&SimWorld) -> String) {
        self.trace_line(false, text);
    }

    /// Adds a line to the trace like `trace`. A routine line is left out of a shortened trace.
    pub(crate) fn trace_line(&mut self, routine: bool, text: impl FnOnce(&SimWorld) -> String) {
        if self.trace.is_some() {
            let text = format!("{:>9.3} s  {}", self.now as f64 / SECOND as f64, text(self));
            if let Some(story) = &mut self.trace {
                story.push(TraceLine { text, routine });
            }
        }
    }

    pub(crate) fn push(&mut self, at: u64, event: ScheduledEvent) {
        self.queue.push(at, event);
    }

    /// Returns a random duration in nanoseconds, between `from_ms` and `to_ms` milliseconds, for an
    /// agent, a fence device or a service manager.
    pub(crate) fn duration(&mut self, from_ms: u64, to_ms: u64) -> u64 {
        self.durations
            .as_mut()
            .unwrap_or(&mut self.random)
            .span(from_ms, to_ms)
    }

    /// Starts the heart process on a node. The hands process follows a little later.
    pub fn boot(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        if node.core.is_some() {
            return;
        }
        if node.disk_faults.hangs > 0 {
            let life = node.incarnation;
            return self.push(now + SECOND, ScheduledEvent::Boot { node: index, life });
        }
        let kept = self.next_incarnation(index);
        let node = &mut self.nodes[index];
        if node.incarnation == 0 {
            node.backup = node.disk.clone();
        }
        node.incarnation += 1;
        if let Some(settings) = node.next_settings.take() {
            node.settings = Arc::new(settings);
        }
        let settings = self.read_haresources(index);
        let node = &mut self.nodes[index];
        let known = kept
            .peers
            .iter()
            .map(|(n, (life, number, _))| (n.clone(), *life, *number))
            .collect();
        let unstopped = kept
            .peers
            .iter()
            .map(|(n, (.., groups))| (n.clone(), groups.clone()))
            .collect();
        let uuid = Uuid([kept.identity; 16]);
        // Draw the first sequence number from a separate generator. Its seed is the node's clock,
        // which differs at every boot.
        let drawn = (SeededRandom::new(node.clock.shows(now).0).number() >> 32) as u32;
        let chance = if self.fixed_first_sequence { 0 } else { drawn };
        let agreed = kept.quorum_record.unwrap_or(if kept.peers.is_empty() {
            QuorumRecord::UNKNOWN
        } else {
            QuorumRecord::default()
        });
        let generation = Generation(kept.generation);
        let rights = kept.grants.clone();
        let identity = NodeIdentity {
            uuid,
            generation,
            sequence_seed: chance,
            known,
            unstopped,
            agreed,
            rights,
            overrides: kept.overrides.clone(),
        };
        if let Some(tape) = &mut self.recorder {
            tape.record_boot(index, &settings, &identity, node.clock.shows(now));
        }
        node.core = Some(NodeLogic::new(
            node.legacy,
            settings,
            identity,
            node.clock.shows(now),
        ));
        node.streams = self.links.iter().map(|_| TextStream::new()).collect();
        node.waiting.clear();
        self.answers[index].begin();
        node.known_sources = KnownSources::default();
        node.wake = now;
        node.booted_at = now;
        node.paused_ns = 0;
        node.paused_until = None;
        node.away_at = Some(now);
        node.environment.powered = true;
        node.environment.live.fill(None);
        let generation = kept.generation;
        let pulled = node.pulled.clone();
        self.oracle
            .booted(index, generation, now, &self.nodes[index].name);
        for (other, node) in self.nodes.iter().enumerate() {
            kept.peers
                .get(&node.name)
                .into_iter()
                .for_each(|known| self.oracle.remembers(index, other, known));
        }
        self.trace(|w| format!("{}: boots, generation {generation}", w.nodes[index].name));
        for (link, causes) in pulled.into_iter().enumerate() {
            let (name, medium) = self.links[link].clone();
            self.input(
                index,
                Input::LinkChanged {
                    link: name.clone(),
                    open: true,
                    why: "open".into(),
                },
            );
            if medium == SimLinkKind::Lan {
                self.input(
                    index,
                    Input::CarrierChanged {
                        interface: name.0.as_ref().to_owned(),
                        carrier: causes == 0,
                    },
                );
            }
        }
        self.report_cable_signals();
        self.leaders_change();
        self.pings_begin(index);
        self.hands_begin(index);
    }

    /// Passes an operator's command to a node.
    pub fn submit(&mut self, index: usize, request: ClusterRequest) {
        if self.nodes[index].core.is_none() || !self.nodes[index].hands_up {
            return;
        }
        self.trace(|w| format!("{}: the operator asks for {request:?}", w.nodes[index].name));
        self.request_count += 1;
        self.note_command(index, RequestId(self.request_count), &request);
        self.input(
            index,
            Input::Requested {
                id: RequestId(self.request_count),
                request,
            },
        );
    }
}
