//! Seeded random faults. Only a partition or a stall may cause a split brain, and exactly one node runs the group
//! afterwards.

use super::world::{KEY, World, millis, name, secs};
use crate::{Ask, Which};
use std::sync::Mutex;

const WORDS: [Which; 4] = [Which::All, Which::Local, Which::Foreign, Which::Failback];

fn misfortune(world: &mut World) {
    let names: Vec<String> = world.nodes.keys().map(|n| n.as_str().to_owned()).collect();
    let text = &*names[world.random() as usize % names.len()];
    let up = world.nodes[&name(text)].core.is_some();
    let word = WORDS[(world.random() % 4) as usize];
    match world.random() % 10 {
        0 if up => world.power_cut(text),
        1 if up => drop(world.ask(text, Ask::Shutdown)),
        2 if up => drop(world.ask(text, Ask::Standby { which: word })),
        3 if up => drop(world.ask(text, Ask::Takeover { which: word })),
        4 if up => drop(world.ask(text, Ask::Cleanup { group: None })),
        5 if up => drop(world.ask(text, Ask::Move { group: KEY.into(), node: name("a") })),
        6 => {
            let node = world.node(text);
            node.broken = !node.broken;
        }
        7 if up => {
            let carrier = !world.nodes[&name(text)].carrier;
            world.carrier(text, carrier);
        }
        _ if !up => world.boot(text),
        _ => {}
    }
}

/// Injects a random fault, including partitions and stalls, which no timeout can tell from a dead peer.
fn isolation(world: &mut World) {
    let text = if world.random().is_multiple_of(2) { "a" } else { "b" };
    match world.random() % 6 {
        0 => world.partition("a", "b", true),
        1 | 2 => world.partition("a", "b", false),
        3 if world.nodes[&name(text)].core.is_some() && world.nodes[&name(text)].stopped_until.is_none() => {
            let span = millis(world.random() % 30_000);
            world.stop_process(text, span);
        }
        _ => misfortune(world),
    }
}

/// Fixes all faults, boots all nodes and clears their failures.
fn mend(world: &mut World) {
    world.run(secs(31));
    world.partition("a", "b", false);
    for text in ["a", "b"] {
        world.node(text).broken = false;
        world.carrier(text, true);
        if world.nodes[&name(text)].core.is_none() {
            world.boot(text);
        }
        world.ask(text, Ask::Cleanup { group: None });
    }
}

/// Runs the seeds on all processors, as they dominate this crate's test time. Without `EVERY_SEED`, only every fourth
/// runs.
fn play(seeds: impl Iterator<Item = u64> + Send, seed: impl Fn(u64) + Sync) {
    let every = if std::env::var_os("EVERY_SEED").is_some() { 1 } else { 4 };
    let seeds = Mutex::new(seeds.filter(|seed| seed % every == 0));
    let next = || seeds.lock().unwrap().next();
    let players = std::thread::available_parallelism().unwrap().get();
    std::thread::scope(|scope| {
        (0..players).for_each(|_| drop(scope.spawn(|| std::iter::from_fn(next).for_each(&seed))))
    });
}

#[test]
fn random_misfortune_without_partition_never_makes_two_holders_and_ends_with_one() {
    play(0..400, |seed| {
        let mut world = World::new(&["a", "b"]).seed(seed, seed % 100);
        world.boot("a");
        world.boot("b");
        for _ in 0..60 {
            misfortune(&mut world);
            let pause = millis(world.random() % 15_000);
            world.run(pause);
            assert_eq!(world.both, secs(0), "seed {seed}: split brain before {:?}", world.now);
        }
        mend(&mut world);
        world.run(secs(90));
        assert_eq!(world.holders().len(), 1, "seed {seed}: after all faults were fixed");
        assert_eq!(world.both, secs(0), "seed {seed}");
    });
}

#[test]
fn three_nodes_under_random_misfortune_never_have_two_holders() {
    play(0..200, |seed| {
        let mut world = World::new(&["a", "b", "c"]).seed(seed, seed % 100);
        for text in ["a", "b", "c"] {
            world.boot(text);
        }
        for _ in 0..60 {
            misfortune(&mut world);
            let pause = millis(world.random() % 15_000);
            world.run(pause);
            assert_eq!(world.both, secs(0), "seed {seed}: split brain before {:?}", world.now);
        }
        for text in ["a", "b", "c"] {
            world.node(text).broken = false;
            world.carrier(text, true);
            if world.nodes[&name(text)].core.is_none() {
                world.boot(text);
            }
            world.ask(text, Ask::Cleanup { group: None });
        }
        world.run(secs(90));
        assert_eq!(world.holders().len(), 1, "seed {seed}: all three are back");
    });
}

#[test]
fn after_partitions_and_stalls_of_any_kind_one_holder_is_left() {
    // In the extra seed, both nodes release the group to each other in the same epoch, which must not deadlock.
    play((0..400).chain([768]), |seed| {
        let mut world = World::new(&["a", "b"]).seed(seed, seed % 100);
        world.boot("a");
        world.boot("b");
        for _ in 0..60 {
            isolation(&mut world);
            let pause = millis(world.random() % 15_000);
            world.run(pause);
        }
        mend(&mut world);
        // Heartbeats resume within a keepalive, so a split brain ends well before deadtime.
        world.run(secs(5));
        world.both = secs(0);
        world.run(secs(90));
        assert_eq!(world.holders().len(), 1, "seed {seed}: after all faults were fixed");
        assert_eq!(world.both, secs(0), "seed {seed}: split brain long after the partition healed");
    });
}
