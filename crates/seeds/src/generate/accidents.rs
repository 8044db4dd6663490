//! Generates a pair with a database, in which one node or the witness is restored from a snapshot or
//! loses its state. Ordinary events come before and after the snapshot, so that it can be of any role and term.

use super::witness::{plain_pair, random_witness};
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_sim::script::{
    LastingFault, RestoredParts, ScriptEnding, SimAction, SimAgentFault, SimScript,
    SimWitnessFault, StateDamage, TimedAction,
};
use systole_types::{ClusterRequest, GroupSelection};

/// Where the peer is when the node returns from its accident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerState {
    Up,
    Off,
    CutOff,
}

/// What happens while the victim is off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Accident {
    Restored(RestoredParts),
    StateLost,
    /// The disk has detached before the power cut, and works again.
    DiskReturns,
    WitnessRestored,
    WitnessStateLost,
}

/// A restore of the whole machine is the most common accident.
const ACCIDENTS: [Accident; 9] = [
    Accident::Restored(RestoredParts::Both),
    Accident::Restored(RestoredParts::Both),
    Accident::Restored(RestoredParts::Both),
    Accident::Restored(RestoredParts::Data),
    Accident::Restored(RestoredParts::State),
    Accident::StateLost,
    Accident::DiskReturns,
    Accident::WitnessRestored,
    Accident::WitnessStateLost,
];

/// A script with one accident.
#[derive(Debug)]
pub(crate) struct AccidentCase {
    pub(crate) script: SimScript,
    pub(crate) peer: PeerState,
    /// A node without a record cannot tell whether it has fenced its peer and written alone.
    pub(crate) may_need_operator: bool,
}

/// The actions so far, and the time of the next.
struct Story {
    random: SeededRandom,
    actions: Vec<TimedAction>,
    now_ms: u64,
    /// Long enough for a failover, or for a node to boot and catch up.
    settle_ms: u64,
    link_count: usize,
}

/// Generates the script of one accident.
pub(crate) fn generate_accident(seed: u64) -> AccidentCase {
    let mut random = SeededRandom::new(seed ^ 0x7265_7374);
    let plan = pair(&mut random);
    let timing = plan.timing();
    let mut story = Story {
        actions: Vec::new(),
        now_ms: 0,
        settle_ms: 20_000 + (timing.initdead() + 2 * timing.deadtime()).as_millis() as u64,
        link_count: plan.links.len(),
        random,
    };
    let victim = story.random.index(2);
    let peer = [PeerState::Up, PeerState::Off, PeerState::CutOff][story.random.index(3)];
    let accident = ACCIDENTS[story.random.index(ACCIDENTS.len())];

    (0..2).for_each(|node| story.add(SimAction::Boot { node }));
    story.settle();
    let snapshot_ms = story.live();
    if accident == Accident::DiskReturns {
        story.detach_disk(victim);
    }
    story.take_down(victim, peer);
    story.suffer(accident, victim, snapshot_ms);
    story.add(SimAction::Boot { node: victim });
    story.reunite(victim, peer);

    let may_need_operator = accident == Accident::StateLost && !plan.settings[0].fenced.is_empty();
    story.actions.sort_by_key(|step| step.at_ms);
    let script = SimScript {
        seed: story.random.number(),
        plan,
        actions: story.actions,
        ending: ScriptEnding::After { ms: 1000 },
    };
    AccidentCase {
        script,
        peer,
        may_need_operator,
    }
}

/// Generates a pair with a database, and a witness, fence devices or neither.
fn pair(random: &mut SeededRandom) -> ClusterPlan {
    let mut plan = plain_pair(random);
    match random.below(10) {
        0..6 => {
            let witness = random_witness(random, &plan);
            plan = plan.witnessed_by(&witness);
        }
        6..8 => plan.add_fences(false),
        _ => {}
    }
    plan.add_database(0);
    plan
}

impl Story {
    fn add(&mut self, action: SimAction) {
        self.add_at(self.now_ms, action);
    }

    fn add_at(&mut self, at_ms: u64, action: SimAction) {
        self.actions.push(TimedAction { at_ms, action });
    }

    fn settle(&mut self) {
        self.now_ms += self.settle_ms;
    }

    /// Lets no time pass, a moment, or enough for the pair to react.
    fn pause(&mut self) {
        self.now_ms += match self.random.below(3) {
            0 => 0,
            1 => self.random.below(self.settle_ms),
            _ => self.settle_ms,
        };
    }

    fn power_cut(&mut self, node: usize) {
        self.add(SimAction::PowerCut {
            node,
            back_ms: None,
        });
    }

    /// Plays switchovers, power cuts and faults of the witness, and returns any moment of them for a snapshot.
    fn live(&mut self) -> u64 {
        let begin_ms = self.now_ms;
        for _ in 0..self.random.below(4) {
            let node = self.random.index(2);
            self.ordinary_event(node);
            self.settle();
        }
        self.settle();
        begin_ms + self.random.below(self.now_ms - begin_ms - 1000)
    }

    /// Detaches the node's disk, which returns shortly before or after the power cut that follows.
    fn detach_disk(&mut self, node: usize) {
        let fault = LastingFault::Agent {
            misdeed: SimAgentFault::DiskDetaches,
            node,
            group: 0,
        };
        let ms = Some(1000 + self.random.below(self.settle_ms));
        self.add(SimAction::Fault { fault, ms });
        // The driver notices within this time, but the group may not have moved yet.
        self.now_ms += 200;
        self.pause();
    }

    fn ordinary_event(&mut self, node: usize) {
        match self.random.below(8) {
            0..3 => {
                let which = GroupSelection::All;
                let request = ClusterRequest::Standby { which };
                self.add(SimAction::Command { node, request });
            }
            3..7 => {
                self.power_cut(node);
                self.settle();
                self.add(SimAction::Boot { node });
            }
            _ => {
                let fault = LastingFault::Witness(SimWitnessFault::Down);
                let ms = Some(self.random.below(self.settle_ms / 2));
                self.add(SimAction::Fault { fault, ms });
            }
        }
    }

    /// Cuts the victim's power and removes its peer, in either order, so that either may have written alone.
    fn take_down(&mut self, victim: usize, peer: PeerState) {
        let is_victim_first = self.random.chance(500);
        if is_victim_first {
            self.power_cut(victim);
            self.pause();
        }
        match peer {
            PeerState::Up => {}
            PeerState::Off => self.power_cut(1 - victim),
            PeerState::CutOff => self.unplug(1 - victim),
        }
        if !is_victim_first {
            self.pause();
            self.power_cut(victim);
        }
        self.pause();
        self.now_ms += 1000;
    }

    /// Unplugs all cables of a node until everything is repaired.
    fn unplug(&mut self, node: usize) {
        let cables = (0..self.link_count).map(|link| LastingFault::Carrier { node, link });
        let witness = LastingFault::Witness(SimWitnessFault::CutFrom { node });
        for fault in cables.chain([witness]) {
            self.add(SimAction::Fault { fault, ms: None });
        }
    }

    fn suffer(&mut self, accident: Accident, node: usize, snapshot_ms: u64) {
        match accident {
            Accident::Restored(parts) => {
                self.add_at(snapshot_ms, SimAction::SaveState { node });
                self.add(SimAction::Restore { node, parts });
            }
            Accident::StateLost => {
                let damage = StateDamage::Lost;
                self.add(SimAction::Harm { node, damage });
            }
            Accident::DiskReturns => {}
            Accident::WitnessRestored => {
                let fault = LastingFault::Witness(SimWitnessFault::Restored);
                let ms = Some(self.now_ms - snapshot_ms - 1);
                self.add_at(snapshot_ms, SimAction::Fault { fault, ms });
            }
            Accident::WitnessStateLost => self.add(SimAction::WitnessForgets),
        }
    }

    /// Brings the peer back. Sometimes the victim reboots with it, so that neither serves when they meet.
    fn reunite(&mut self, victim: usize, peer: PeerState) {
        if peer == PeerState::Up {
            self.settle();
        } else {
            self.pause();
            self.pause();
        }
        if peer == PeerState::Off && self.random.chance(300) {
            self.power_cut(victim);
            self.now_ms += 1000;
        }
        self.add(SimAction::Repair);
    }
}
