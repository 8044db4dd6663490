//! The state of a simulation: time, nodes, links and pending events. The cores are driven only through their inputs and
//! outputs. See passing.rs for the event loop.

mod happening;
mod idle;

pub(crate) use happening::Happening;

use crate::acting::copies::Data;
use crate::acting::witness::Witnessing;
use crate::acting::{Answers, rhythm::Rhythm};
use crate::agents::Resource;
use crate::brain::Brain;
use crate::chronicle::Chronicle;
use crate::clock::{Clock, MS, SECOND};
use crate::fault::Injected;
use crate::hosts::Host;
use crate::leaders::Leader;
use crate::network::{self, Fate, Medium, Recorded, Weather, Wire};
use crate::node::{Disk, DiskManners, Node};
use crate::oracle::Oracle;
use crate::outside::View;
use crate::parcel::Shape;
use crate::plan::Plan;
use crate::queue::Queue;
use crate::random::Random;
use crate::reader::Reader;
use crate::refused::Places;
use crate::script::FenceFault;
use crate::tape::Tape;
use crate::totals::{Now, Totals};
use idle::IdleTracker;
use std::collections::VecDeque;
use std::sync::Arc;
use systole_core::{Agreed, Ask, AskId, Generation, Identity, Input, LinkName, Message, Moment, Uuid};
use systole_wire::{Frame, Keys, TextStream, encode_text};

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
pub struct World {
    /// The world time in nanoseconds.
    pub now: u64,
    /// The description of the cluster.
    pub plan: Plan,
    /// The nodes in configuration order.
    pub nodes: Vec<Node>,
    /// The links, which all nodes share.
    pub links: Vec<(LinkName, Medium)>,
    /// The faults injected so far.
    pub injected: Injected,
    /// The checker of invariants.
    pub oracle: Oracle,
    /// The human-readable trace, if requested.
    pub story: Option<Vec<TraceLine>>,
    /// The structured log of events, if requested.
    pub chronicle: Option<Chronicle>,
    /// A service manager restarts the daemon when it exits.
    pub restarts: bool,
    /// A healthy LAN delivers the frames from one node to another in order.
    pub in_order: bool,
    /// Only frames were sent and received since the oracle's last check, so another check would find nothing new.
    pub(crate) quiet: bool,
    /// The length of an empty frame on a serial link.
    pub(crate) around: usize,
    /// Enables the shortcuts of a rehearsal: frame lengths are estimated, and the oracle does not see heartbeats.
    pub(crate) rehearses: bool,
    /// Frames are recorded for an attacker.
    pub(crate) records: bool,
    pub(crate) idle: IdleTracker,
    /// A separate generator for [`World::duration`], so that durations do not depend on the number of frames sent.
    pub(crate) durations: Option<Random>,
    /// The cached length of each shape of message on a serial link.
    pub(crate) lengths: Vec<(Shape, usize)>,
    /// The oracle checks the invariants. Otherwise the simulation continues whatever happens.
    pub judged: bool,
    /// The number of start jobs so far.
    pub starts: u64,
    /// The number of stop jobs so far.
    pub stops: u64,
    pub(crate) totals: Totals,
    pub(crate) standing_now: Vec<Now>,
    /// The main random generator.
    pub random: Random,
    pub(crate) wires: Vec<Wire>,
    pub(crate) weather: Weather,
    pub(crate) recorded: Vec<Recorded>,
    /// For each node, the responses to its first heartbeats that an attacker has recorded.
    pub(crate) answers: Vec<Answers>,
    /// Disables the random first sequence number, to test that the oracle finds the consequences.
    pub(crate) lives_alike: bool,
    /// The predetermined fates of the next frames in an exhaustive search (scope.rs).
    pub(crate) fates: VecDeque<Fate>,
    pub(crate) keys: Arc<Keys>,
    pub(crate) wrong_keys: Arc<Keys>,
    pub(crate) reader: Reader,
    pub(crate) era: u64,
    pub(crate) rhythms: Vec<Rhythm>,
    pub(crate) rhythms_begun: u64,
    /// The newest message of each node.
    pub(crate) said_last: Vec<Option<Message>>,
    /// The last moment at which packet loss was indistinguishable from a dead node.
    pub(crate) lossy_at: Option<u64>,
    /// When the network conditions last changed.
    pub(crate) weather_at: u64,
    /// Inputs that arose while a core was being polled, each with its node and the incarnation of its hands process.
    pub(crate) late: Vec<(usize, u64, Input)>,
    pub(crate) queue: Queue<Happening>,
    /// The number of failbacks.
    pub(crate) homecomings: u64,
    /// The number of moves because of ping nodes.
    pub(crate) drawn_off: u64,
    /// The ping nodes.
    pub(crate) hosts: Vec<Host>,
    /// The leader of each group.
    pub(crate) leaders: Vec<Leader>,
    /// The recording of one of the nodes.
    pub(crate) tape: Option<Tape>,
    /// The number of stops and starts because a node was cut off from its neighbours.
    pub(crate) cut_off: u64,
    /// The number of active faults that keep the router from answering.
    pub(crate) router_down: u32,
    pub(crate) witness: Witnessing,
    /// The active faults of fences, each with the node that the device should switch.
    pub(crate) fence_faults: Vec<(usize, FenceFault)>,
    /// The replicated data of each group.
    pub(crate) data: Vec<Data>,
    asks: u64,
}

impl World {
    /// Creates a world in which all nodes are off. `dice` seeds packet loss, latencies and durations. `told` enables
    /// the trace.
    pub fn new(plan: Plan, dice: u64, told: bool) -> World {
        let count = plan.count();
        let oracle = Oracle::new(count, plan.groups().len(), plan.timing()).of(&plan);
        let mut world = World {
            now: 0,
            nodes: Vec::new(),
            links: plan.links.clone(),
            injected: Injected::default(),
            oracle,
            story: told.then(Vec::new),
            chronicle: None,
            restarts: true,
            in_order: false,
            quiet: false,
            around: encode_text(&Frame::new(), &network::keys()).len(),
            rehearses: false,
            records: true,
            idle: IdleTracker::default(),
            durations: None,
            lengths: Vec::new(),
            judged: true,
            starts: 0,
            stops: 0,
            random: Random::new(dice),
            wires: vec![Wire::default(); count * count * plan.links.len()],
            weather: Weather::default(),
            recorded: Vec::new(),
            answers: vec![Answers::default(); count],
            lives_alike: false,
            fates: VecDeque::new(),
            keys: Arc::new(network::keys()),
            wrong_keys: Arc::new(network::wrong_keys()),
            reader: Reader::default(),
            era: 0,
            rhythms: Vec::new(),
            rhythms_begun: 0,
            said_last: vec![None; count],
            lossy_at: None,
            weather_at: 0,
            totals: Totals::default(),
            standing_now: vec![Now::default(); plan.groups().len()],
            late: Vec::new(),
            queue: Queue::new(),
            homecomings: 0,
            drawn_off: 0,
            hosts: vec![Host::default(); plan.hosts().len()],
            leaders: vec![Leader::default(); plan.groups().len()],
            tape: None,
            cut_off: 0,
            router_down: 0,
            witness: Witnessing::of(&plan),
            fence_faults: Vec::new(),
            data: vec![Data::default(); plan.groups().len()],
            asks: 0,
            plan,
        };
        world.nodes = (0..count).map(|index| world.machine(index)).collect();
        world.begin_copies();
        world
    }

    fn machine(&mut self, index: usize) -> Node {
        let settings = self.plan.settings[index].clone();
        let offset = SECOND + self.random.below(1_000_000) * MS;
        Node {
            name: settings.me.clone(),
            core: None,
            old: false,
            disk: Disk { identity: index as u8 + 1, ..Disk::default() },
            backup: Disk::default(),
            wall_error_s: 0,
            frozen: None,
            thawed_at: None,
            keeping: 0,
            unkept: false,
            disk_manners: DiskManners::default(),
            wrong_key: 0,
            clock: Clock { offset, error: self.plan.clock_errors.get(index).copied().unwrap_or(0), stood: 0 },
            resources: vec![Resource::nothing(); self.plan.groups().len()],
            life: 0,
            hands_up: false,
            hands_life: 0,
            releasing_until: None,
            last_words: (Vec::new(), 0),
            wake: 0,
            named: (Moment(u64::MAX), 0, u64::MAX),
            paused_until: None,
            refuses_from: None,
            maintained: None,
            kept_at: 0,
            waiting: Vec::new(),
            streams: Vec::new(),
            places: Places::default(),
            pulled: vec![0; self.links.len()],
            uncabled_at: None,
            view: View {
                live: vec![None; self.links.len()],
                shut: vec![0; self.links.len()],
                pulses: vec![None; self.plan.count()],
                ..View::default()
            },
            away_at: Some(0),
            paused_ns: 0,
            booted_at: 0,
            led: vec![None; self.plan.groups().len()],
            settings,
            files: None,
        }
    }

    /// Adds a line to the trace, if that is enabled.
    pub(crate) fn tell(&mut self, text: impl FnOnce(&World) -> String) {
        self.trace_line(false, text);
    }

    /// Adds a line to the trace like `tell`, and says whether it is routine.
    pub(crate) fn trace_line(&mut self, routine: bool, text: impl FnOnce(&World) -> String) {
        if self.story.is_some() {
            let text = format!("{:>9.3} s  {}", self.now as f64 / SECOND as f64, text(self));
            if let Some(story) = &mut self.story {
                story.push(TraceLine { text, routine });
            }
        }
    }

    pub(crate) fn push(&mut self, at: u64, happening: Happening) {
        self.queue.push(at, happening);
    }

    /// Draws the time that an agent, a fence or a service manager takes: nanoseconds between two bounds in milliseconds.
    pub(crate) fn duration(&mut self, from_ms: u64, to_ms: u64) -> u64 {
        self.durations.as_mut().unwrap_or(&mut self.random).span(from_ms, to_ms)
    }

    /// Starts the heart process on a node. The hands process follows a little later.
    pub fn boot(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        if node.core.is_some() {
            return;
        }
        if node.disk_manners.hangs > 0 {
            let life = node.life;
            return self.push(now + SECOND, Happening::Boot { node: index, life });
        }
        let kept = self.next_life(index);
        let node = &mut self.nodes[index];
        if node.life == 0 {
            node.backup = node.disk.clone();
        }
        node.life += 1;
        node.settings = node.files.take().unwrap_or_else(|| node.settings.clone());
        let known = kept.peers.iter().map(|(n, (life, number, _))| (n.clone(), *life, *number)).collect();
        let unstopped = kept.peers.iter().map(|(n, (.., groups))| (n.clone(), groups.clone())).collect();
        let uuid = Uuid([kept.identity; 16]);
        // A separate generator, seeded by the node's clock, which never shows the same time twice.
        let drawn = (Random::new(node.clock.shows(now).0).number() >> 32) as u32;
        let chance = if self.lives_alike { 0 } else { drawn };
        let agreed = kept.agreed.unwrap_or(if kept.peers.is_empty() { Agreed::UNKNOWN } else { Agreed::default() });
        let (generation, rights) = (Generation(kept.generation), kept.rights.clone());
        let identity = Identity { uuid, generation, chance, known, unstopped, agreed, rights };
        if let Some(tape) = &mut self.tape {
            tape.boots(index, &node.settings, &identity, node.clock.shows(now));
        }
        node.core = Some(Brain::new(node.old, node.settings.clone(), identity, node.clock.shows(now)));
        node.streams = self.links.iter().map(|_| TextStream::new()).collect();
        node.waiting.clear();
        self.answers[index].begin();
        node.places = Places::default();
        (node.wake, node.booted_at, node.paused_ns, node.paused_until) = (now, now, 0, None);
        node.away_at = Some(now);
        node.view.powered = true;
        node.view.live.fill(None);
        let (generation, pulled) = (kept.generation, node.pulled.clone());
        self.oracle.booted(index, generation, now, &self.nodes[index].name);
        for (other, node) in self.nodes.iter().enumerate() {
            kept.peers.get(&node.name).into_iter().for_each(|known| self.oracle.remembers(index, other, known));
        }
        self.tell(|w| format!("{}: boots, generation {generation}", w.nodes[index].name));
        for (link, causes) in pulled.into_iter().enumerate() {
            let (name, medium) = self.links[link].clone();
            self.input(index, Input::LinkChanged { link: name.clone(), open: true, why: "open".into() });
            if medium == Medium::Lan {
                self.input(
                    index,
                    Input::CarrierChanged { interface: name.0.as_ref().to_owned(), carrier: causes == 0 },
                );
            }
        }
        self.cables_tell();
        self.leaders_change();
        self.pings_begin(index);
        self.hands_begin(index);
    }

    /// Passes an operator's command to a node.
    pub fn ask(&mut self, index: usize, ask: Ask) {
        if self.nodes[index].core.is_none() || !self.nodes[index].hands_up {
            return;
        }
        self.tell(|w| format!("{}: the operator asks for {ask:?}", w.nodes[index].name));
        self.asks += 1;
        self.note_ask(index, AskId(self.asks), &ask);
        self.input(index, Input::Asked { id: AskId(self.asks), ask });
    }
}
