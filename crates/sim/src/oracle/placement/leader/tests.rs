//! Tests the check of invariant W4: a group that moves with its application's leader passes, and one that does not is
//! reported.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use crate::network::SimLinkKind;
use crate::oracle::tests::report_stop;
use crate::plan::{ClusterPlan, groups_of, timing_of};
use crate::script::LastingFault;
use systole_types::{Failback, LinkName, NodeName, StopCause};

/// Starts a pair whose group follows a leader on the first node.
fn following() -> SimWorld {
    let names = ["ada", "bob"].map(|name| NodeName::new(name).unwrap());
    let links = vec![(LinkName("eth0".into()), SimLinkKind::Lan), (LinkName("eth1".into()), SimLinkKind::Lan)];
    let mut groups = groups_of(&names, 1);
    groups[0].follows = true;
    let plan = ClusterPlan::uniform(&names, links, timing_of([1000, 3000, 5000, 15_000]), Failback::On, &groups);
    let mut world = SimWorld::new(plan, 1, false);
    (0..2).for_each(|node| world.boot(node));
    world.run(30 * SECOND).unwrap();
    assert!(world.nodes[0].resources[0].holds);
    world
}

fn broken(world: &SimWorld) -> Invariant {
    world.oracle.verdict().unwrap_err().invariant
}

fn holder(world: &SimWorld) -> Option<usize> {
    (0..2).find(|node| world.nodes[*node].resources[0].holds)
}

#[test]
fn group_follows_its_leader_and_stays_while_the_check_is_unclear() {
    let mut world = following();
    world.switch_over(0, 1);
    world.run(5 * SECOND).unwrap();
    assert_eq!(holder(&world), Some(1));
    world.set_fault(LastingFault::Mute { node: 1, group: 0 }, true);
    world.run(60 * SECOND).unwrap();
    assert_eq!(holder(&world), Some(1));
    world.set_fault(LastingFault::Mute { node: 1, group: 0 }, false);
    world.set_fault(LastingFault::Leaderless { group: 0 }, true);
    world.run(60 * SECOND).unwrap();
    assert_eq!(holder(&world), None);
    world.set_fault(LastingFault::Leaderless { group: 0 }, false);
    world.run(5 * SECOND).unwrap();
    assert_eq!(holder(&world), Some(0));
    world.power_cut(0, None);
    world.run(20 * SECOND).unwrap();
    assert_eq!(holder(&world), Some(1));
}

#[test]
fn a_start_without_a_leader_is_found() {
    let mut world = following();
    world.check_led_start(0, 0);
    assert_eq!(world.oracle.verdict(), Ok(()));
    world.check_led_start(1, 0);
    assert_eq!(broken(&world), Invariant::W4);
}

#[test]
fn stop_on_the_leader_is_found() {
    let mut world = following();
    report_stop(&mut world, 0, StopCause::NotLeader, None);
    assert_eq!(broken(&world), Invariant::W4);
}

#[test]
fn group_that_stays_on_a_follower_is_found() {
    let mut world = following();
    let group = world.nodes[0].settings.groups[0].id;
    world.input(1, Input::LeaderChecked { group, lead: LeaderState::Here, said: String::new() });
    world.run(10 * SECOND).unwrap();
    assert_eq!(holder(&world), Some(0), "where both lead nothing moves");
    world.oracle.observations[0].leader_checks.insert(group, LeaderState::NotHere);
    assert_eq!(world.run(10 * SECOND).unwrap_err().invariant, Invariant::W4);
}
