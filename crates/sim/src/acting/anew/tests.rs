//! Replayed responses cause a split brain only if two incarnations start with the same sequence number.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use crate::clock::SECOND;
use crate::network::Medium;
use crate::oracle::{Invariant, Violation};
use crate::plan::{Plan, groups_of, timing_of};
use crate::script::Trouble;
use crate::world::World;
use systole_core::{Failback, LinkName, NodeName};

/// Isolates and reverts the home node, while its peer takes the group over.
fn begins_anew(alike: bool) -> Result<World, Violation> {
    let names = ["ada", "bob"].map(|name| NodeName::new(name).unwrap());
    let links = vec![(LinkName("eth0".into()), Medium::Lan), (LinkName("eth1".into()), Medium::Lan)];
    let timing = timing_of([1000, 3000, 5000, 15_000]);
    let mut world = World::new(Plan::alike(&names, links, timing, Failback::Off, &groups_of(&names, 1)), 1, false);
    world.lives_alike = alike;
    (0..2).for_each(|node| world.boot(node));
    world.run(20 * SECOND)?;
    assert!(world.nodes[0].resources[0].holds, "the first node is home");
    world.trouble(Trouble::Alone { node: 0 }, true);
    world.begin_anew(0, 10 * SECOND);
    world.run(14 * SECOND)?;
    assert!(world.nodes[1].resources[0].holds);
    Ok(world)
}

#[test]
fn recorded_answers_move_only_lives_that_begin_alike() {
    assert_eq!(begins_anew(true).unwrap_err().invariant, Invariant::S1);
    assert!(!begins_anew(false).unwrap().nodes[0].resources[0].holds);
}
