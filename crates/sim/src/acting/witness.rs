//! The witness of a pair: the real witness logic on a simulated host, the network path to it, and addresses that a node
//! withholds without quorum. See witness/folder.rs for witness stores.

mod folder;

pub(crate) use folder::Wish;

use crate::acting::count_cause;
use crate::clock::MS;
use crate::network::Medium;
use crate::plan::Plan;
use crate::run::nanos;
use crate::script::{Ailment, Trouble};
use crate::world::{Happening, World};
use folder::{Folder, Request};
use systole_core::status::Witnessed;
use systole_core::{Generation, GroupId, Input, Message, Moment, ThirdVoice, Witness};

#[derive(Debug, Clone)]
pub(crate) struct Witnessing {
    machine: Option<Witness>,
    lives: u64,
    /// Idle time that was skipped. The clock of the witness machine does not count it.
    pub(crate) skipped: u64,
    folder: Folder,
    /// The cached view that the second node has instead of the store.
    cache: Option<Folder>,
    backup: Option<Folder>,
    ailments: Ailments,
    /// When a fault of the witness last began or ended.
    pub(crate) troubled_at: Option<u64>,
    /// A node has lost its quorum state, or the store has created an entry twice or lost a write. No quorum rule is
    /// safe then.
    pub(crate) misled: bool,
}

/// Counts of active faults.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Ailments {
    down: u32,
    mute: u32,
    full: u32,
    agreeable: u32,
    loses_writes: u32,
    shared: u32,
    slow_ms: u64,
    /// For each node, the faults that block all traffic. `filtered` counts those that block only heartbeats.
    cut: [u32; 2],
    filtered: [u32; 2],
}

/// A message in flight between a node and the witness.
#[derive(Debug, Clone)]
pub(crate) enum Errand {
    Beat(Message),
    Answer(Message),
    Request(Request),
    /// A store's response, for this incarnation of the hands process.
    Reply(u64, Input),
}

impl Witnessing {
    pub(crate) fn of(plan: &Plan) -> Witnessing {
        let (folder, ailments) = (Folder::marked(1), Ailments::default());
        Witnessing {
            machine: machine(plan, 1, 0),
            lives: 1,
            skipped: 0,
            folder,
            cache: None,
            backup: None,
            ailments,
            troubled_at: None,
            misled: false,
        }
    }

    pub(crate) fn mend(&mut self, now: u64) {
        (self.ailments, self.troubled_at) = (Ailments::default(), Some(now));
        (self.cache, self.backup) = (None, None);
    }

    /// Does each node see a store of its own, outside a trial of readiness? Both can then get the same write grant.
    pub(crate) fn is_forked(&self) -> bool {
        self.misled && self.cache.is_some()
    }

    /// Has the witness been free of faults since then?
    pub(crate) fn is_well_since(&self, since: u64) -> bool {
        self.ailments == Ailments::default() && self.cache.is_none() && self.troubled_at.is_none_or(|at| at < since)
    }
}

fn machine(plan: &Plan, life: u64, now: u64) -> Option<Witness> {
    let ThirdVoice::Machine(name) = plan.third()? else { return None };
    Some(Witness::new(name.clone(), [plan.name(0).clone(), plan.name(1).clone()], Generation(life), clock(now)))
}

/// The witness's clock runs as fast as allowed, which is the worst case for a lease.
fn clock(now: u64) -> Moment {
    Moment(now + now / 100)
}

impl World {
    pub(crate) fn trouble_witness(&mut self, trouble: Trouble, on: bool) {
        let ailments = &mut self.witness.ailments;
        let causes = match trouble {
            Trouble::Witness(Ailment::Down) => Some(&mut ailments.down),
            Trouble::Witness(Ailment::Mute) => Some(&mut ailments.mute),
            Trouble::Witness(Ailment::Full) => Some(&mut ailments.full),
            Trouble::Witness(Ailment::Agreeable) => Some(&mut ailments.agreeable),
            Trouble::Witness(Ailment::LosesWrites) => Some(&mut ailments.loses_writes),
            Trouble::Witness(Ailment::Shared) => Some(&mut ailments.shared),
            Trouble::Witness(Ailment::CutFrom { node }) | Trouble::Alone { node } => ailments.cut.get_mut(node),
            Trouble::Filtered { node } => ailments.filtered.get_mut(node),
            Trouble::Witness(Ailment::Slow { ms }) => {
                ailments.slow_ms = if on { ms } else { 0 };
                None
            }
            Trouble::Witness(Ailment::Cached) => {
                (self.witness.cache, self.witness.misled) = (on.then(|| self.witness.folder.clone()), true);
                None
            }
            Trouble::Witness(Ailment::Restored) => {
                let backup = std::mem::replace(&mut self.witness.backup, on.then(|| self.witness.folder.clone()));
                if let Some(backup) = backup
                    && !on
                {
                    (self.witness.folder, self.witness.misled) = (backup, true);
                }
                None
            }
            _ => return,
        };
        causes.into_iter().for_each(|causes| count_cause(causes, on));
        self.witness.troubled_at = Some(self.now);
    }

    pub(crate) fn witness_forgets(&mut self) {
        self.tell(|_| "the witness loses its state".into());
        let witness = &mut self.witness;
        witness.lives += 1;
        // Every other time its disk is lost too.
        let book = witness.machine.take().and_then(|machine| machine.book).filter(|_| witness.lives.is_multiple_of(2));
        witness.machine = machine(&self.plan, witness.lives, self.now - witness.skipped);
        witness.machine.iter_mut().for_each(|machine| machine.book.clone_from(&book));
        (witness.folder, witness.troubled_at) = (Folder::marked(witness.lives as u32), Some(self.now));
    }

    /// Is a witness machine timing the silence of a node? Its clock stops during a jump, so none is allowed then.
    /// `restarts`: a node has announced a restart, for which the witness waits longer than deadtime.
    pub(crate) fn witness_is_counting(&self, round_trip: u64, restarts: bool) -> bool {
        let Some(machine) = &self.witness.machine else { return false };
        let over = nanos(self.plan.timing().deadtime()) + round_trip;
        let since_trouble = self.now - self.witness.troubled_at.unwrap_or(0);
        let counting = |node: &Witnessed| {
            node.last_beat_ms.map_or(since_trouble < over, |ms| (round_trip / MS..over / MS).contains(&ms))
        };
        restarts || machine.status(clock(self.now - self.witness.skipped)).iter().any(counting)
    }

    /// Does the node reach the witness, which is on the first network?
    fn reaches_witness(&self, node: usize) -> bool {
        let network = self.links.iter().position(|(_, medium)| *medium == Medium::Lan);
        let ailments = &self.witness.ailments;
        ailments.down == 0 && ailments.cut[node] == 0 && network.is_none_or(|link| self.is_reached(node, link))
    }

    fn way_to_witness(&mut self) -> u64 {
        self.random.span(0, 1) + self.random.below((self.weather.delay_ms + self.witness.ailments.slow_ms) * MS + 1)
    }

    fn send_errand(&mut self, node: usize, after: u64, traffic: Errand) {
        self.push(self.now + after, Happening::Witness { node, traffic: Box::new(traffic) });
    }

    /// Sends a frame between a node and the witness host, in either direction.
    fn send_frame(&mut self, node: usize, traffic: Errand) {
        let passes = self.reaches_witness(node) && self.witness.ailments.filtered[node] == 0;
        if passes && self.nodes[node].wrong_key == 0 && !self.random.chance(self.weather.lost()) {
            let way = self.way_to_witness();
            self.send_errand(node, way, traffic);
        }
    }

    pub(crate) fn tell_witness(&mut self, node: usize, said: &Message) {
        if self.witness.machine.is_some() {
            self.send_frame(node, Errand::Beat(said.clone()));
        }
    }

    pub(crate) fn run_errand(&mut self, node: usize, traffic: Errand) {
        match traffic {
            Errand::Beat(beat) => {
                let Witnessing { machine, lives, ailments, .. } = &mut self.witness;
                if let Some(machine) = machine.as_mut()
                    && ailments.full == 0
                {
                    machine.book = machine.next_book(&beat, || *lives as u32).or(machine.book.take());
                }
                if let Some(machine) = machine {
                    machine.disk_failed = ailments.full > 0;
                }
                let now = clock(self.now - self.witness.skipped);
                let answer = self.witness.machine.as_mut().and_then(|machine| machine.hear(now, &beat));
                if let Some(answer) = answer
                    && (self.witness.ailments.mute == 0 || self.random.chance(500))
                {
                    self.send_frame(node, Errand::Answer(answer));
                }
            }
            Errand::Answer(message) if self.nodes[node].frozen.is_none() => {
                self.input(node, Input::Heard { link: self.links[0].0.clone(), message });
            }
            Errand::Request(request) => self.reach_folder(node, request),
            Errand::Reply(hands_life, input) if self.nodes[node].hands_life == hands_life => {
                self.input(node, input);
            }
            Errand::Answer(_) | Errand::Reply(..) => {}
        }
    }

    /// Removes the addresses of these groups, and restores all others that were withheld.
    pub(crate) fn withhold(&mut self, index: usize, groups: &[GroupId]) {
        let node = &mut self.nodes[index];
        if !node.hands_up {
            return;
        }
        for (group, resource) in node.settings.groups.iter().zip(&mut node.resources) {
            // Hands still counts an expired address as its own, and adds it again together with withheld ones.
            let has_expired =
                groups.contains(&group.id) && !resource.holds && !resource.taken_away && resource.expired.is_some();
            if let Some(before) = resource.expired.take_if(|_| has_expired) {
                resource.found = if resource.down.is_some() { resource.found } else { before };
            }
            let there = resource.holds || resource.withheld || has_expired;
            resource.withheld = there && groups.contains(&group.id);
            resource.holds = there && !resource.withheld;
        }
    }
}
