//! Explores every order of commits, steps, interruptions and crashes on one replica.

use super::Confirmation::{self, FromDisk, FromMemory};
use super::{ConfirmationStep, ReceivedLog};
use std::collections::BTreeSet;

const COMMITS: u8 = 4;

type Planner<'a> = &'a dyn Fn(ReceivedLog, Confirmation, bool) -> Vec<ConfirmationStep>;

/// The numbers count commits from the beginning of the primary's log.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    on_primary: u8,
    confirmed: u8,
    in_memory: u8,
    on_disk: u8,
    /// The primary's position when the driver last read it.
    target: Option<u8>,
    skips_syncs: bool,
    log: ReceivedLog,
    pending: Vec<ConfirmationStep>,
}

impl World {
    fn commit(&mut self) {
        self.on_primary = COMMITS.min(self.on_primary + 1);
    }

    fn receive(&mut self) {
        if self.in_memory == self.on_primary {
            return;
        }
        self.in_memory += 1;
        if !self.skips_syncs {
            self.on_disk = self.in_memory;
        }
        self.confirmed = self.confirmed.max(self.in_memory);
    }

    fn write_back(&mut self) {
        self.on_disk = self.in_memory.min(self.on_disk + 1);
    }

    fn read_target(&mut self) {
        self.target = Some(self.on_primary);
    }

    fn kill_driver(&mut self) {
        self.pending.clear();
        self.target = None;
    }

    fn restart_server(&mut self) {
        self.skips_syncs = false;
    }

    fn crash(&mut self) {
        self.kill_driver();
        self.restart_server();
        self.in_memory = self.on_disk;
        self.log.is_intact = false;
    }

    fn begin(&mut self, planner: Planner<'_>, wanted: Confirmation) {
        let has_caught_up = self.target.is_some_and(|target| self.in_memory >= target);
        self.pending = planner(self.log, wanted, has_caught_up);
    }

    fn step(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        match self.pending.remove(0) {
            ConfirmationStep::SetIntact => self.log.is_intact = true,
            ConfirmationStep::Mark => self.log.is_marked = true,
            ConfirmationStep::StopSyncing => self.skips_syncs = true,
            ConfirmationStep::ResumeSyncing => self.skips_syncs = false,
            ConfirmationStep::SyncLog => self.on_disk = self.in_memory,
            ConfirmationStep::Unmark => self.log.is_marked = false,
        }
    }

    fn has_lost_commits(&self) -> bool {
        self.in_memory < self.confirmed
    }

    fn is_unsafe(&self) -> bool {
        self.has_lost_commits() && !self.log.may_lack_commits()
    }
}

fn reachable(planner: Planner<'_>) -> BTreeSet<World> {
    let events: [&dyn Fn(&mut World); 10] = [
        &World::commit,
        &World::receive,
        &World::write_back,
        &World::read_target,
        &World::kill_driver,
        &World::restart_server,
        &World::crash,
        &World::step,
        &|world| world.begin(planner, FromDisk),
        &|world| world.begin(planner, FromMemory),
    ];

    let mut seen = BTreeSet::new();
    let mut open = vec![World::default()];
    while let Some(world) = open.pop() {
        for event in events {
            let mut next = world.clone();
            event(&mut next);
            if seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    seen
}

fn plan(log: ReceivedLog, wanted: Confirmation, has_caught_up: bool) -> Vec<ConfirmationStep> {
    log.plan(wanted, has_caught_up).to_vec()
}

#[test]
fn only_the_rule_keeps_a_replica_without_its_commits_from_promotion() {
    let worlds = reachable(&plan);
    assert!(worlds.iter().any(World::has_lost_commits));
    assert_eq!(worlds.into_iter().find(World::is_unsafe), None);
}

#[test]
fn a_replica_that_catches_up_can_always_be_promoted_again() {
    for wanted in [FromDisk, FromMemory] {
        for mut world in reachable(&plan) {
            (0..COMMITS).for_each(|_| world.receive());
            world.read_target();
            world.begin(&plan, wanted);
            while !world.pending.is_empty() {
                world.step();
            }
            assert!(!world.log.may_lack_commits(), "{world:?}");
            assert_eq!(world.skips_syncs, wanted == FromMemory);

            world.crash();
            assert_eq!(world.log.may_lack_commits(), wanted == FromMemory);
        }
    }
}

#[test]
fn reordered_steps_or_no_catching_up_lose_commits() {
    let is_unsafe = |planner: Planner<'_>| reachable(planner).iter().any(World::is_unsafe);
    assert!(is_unsafe(&|log, wanted, _| plan(log, wanted, true)));

    for (changed, index) in [(FromMemory, 1), (FromDisk, 0), (FromDisk, 1)] {
        assert!(is_unsafe(&|log, wanted, has_caught_up| {
            let mut steps = plan(log, wanted, has_caught_up);
            if wanted == changed && !steps.is_empty() {
                steps.swap(index, index + 1);
            }
            steps
        }));
    }
}
