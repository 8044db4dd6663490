//! Tests that replayed heartbeats cause a split brain only if two runs of a daemon start with the same sequence number.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use crate::clock::SECOND;
use crate::network::SimLinkKind;
use crate::oracle::{Invariant, InvariantViolation};
use crate::plan::{ClusterPlan, groups_of, timing_of};
use crate::script::LastingFault;
use crate::world::SimWorld;
use systole_types::{Failback, LinkName, NodeName};

/// Isolates the group's home node and rolls back its disk and clock, while its peer takes the group over.
fn revert_home_node(alike: bool) -> Result<SimWorld, InvariantViolation> {
    let names = ["ada", "bob"].map(|name| NodeName::new(name).unwrap());
    let links = vec![(LinkName("eth0".into()), SimLinkKind::Lan), (LinkName("eth1".into()), SimLinkKind::Lan)];
    let timing = timing_of([1000, 3000, 5000, 15_000]);
    let mut world =
        SimWorld::new(ClusterPlan::uniform(&names, links, timing, Failback::Off, &groups_of(&names, 1)), 1, false);
    world.fixed_first_sequence = alike;
    (0..2).for_each(|node| world.boot(node));
    world.run(20 * SECOND)?;
    assert!(world.nodes[0].resources[0].holds, "the first node is home");
    world.set_fault(LastingFault::Alone { node: 0 }, true);
    world.revert_node(0, 10 * SECOND);
    world.run(14 * SECOND)?;
    assert!(world.nodes[1].resources[0].holds);
    Ok(world)
}

#[test]
fn replayed_responses_work_only_with_a_fixed_first_sequence_number() {
    assert_eq!(revert_home_node(true).unwrap_err().invariant, Invariant::S1);
    assert!(!revert_home_node(false).unwrap().nodes[0].resources[0].holds);
}
