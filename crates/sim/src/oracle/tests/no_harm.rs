//! Tests the checks of H1 to H3 and V4, and that replicas and forced takeovers switch no check off.
use super::*;
use crate::script::SimAgentFault;
use systole_types::ThirdVoter;

/// Creates a pair with a witness and two replicated groups, one on each node.
fn replicated() -> SimWorld {
    let mut plan = Arc::unwrap_or_clone(quiet(2).plan)
        .witnessed_by(&ThirdVoter::Daemon(NodeName::new("wit").unwrap()));
    plan.settings
        .iter_mut()
        .for_each(|settings| settings.groups = groups_of(&settings.nodes, 2));
    (0..2).for_each(|group| plan.add_replica(group, false));

    let mut world = SimWorld::new(plan, 1, false);
    (0..2).for_each(|node| world.boot(node));
    world.run(20 * SECOND).unwrap();
    world
}

#[test]
fn stop_on_a_spared_node_is_found() {
    let mut world = quiet(2);
    world.oracle.spared = Some(0);
    assert_eq!(move_away(&mut world).unwrap_err().invariant, Invariant::H1);
}

#[test]
fn refusal_after_a_stop_is_found() {
    let mut world = quiet(2);
    move_away(&mut world).unwrap();
    world.check_refused_move(0, world.plan.groups()[0].id);
    assert_eq!(now_broken(&world), Invariant::H3);
}

#[test]
fn failed_preflight_check_of_the_standby_degrades_both_nodes() {
    let mut world = quiet(2);
    for is_broken in [true, false] {
        world.set_fault(
            LastingFault::Agent {
                misdeed: SimAgentFault::PreflightFails,
                node: 1,
                group: 0,
            },
            is_broken,
        );
        world.run(crate::oracle::ready::FINDING_TIME).unwrap();
        assert_eq!([world.is_fine(0), world.is_fine(1)], [!is_broken; 2]);
    }
}

#[test]
fn slow_handover_of_a_replicated_group_is_found() {
    final_checks::leave(&mut replicated(), 0).unwrap();

    let mut world = replicated();
    world.nodes[0].resources[0].faults.slow = 1;
    assert_eq!(
        final_checks::leave(&mut world, 0).unwrap_err().invariant,
        Invariant::L7
    );
}

#[test]
fn forced_takeover_excuses_only_the_groups_that_it_takes_until_they_are_in_sync() {
    let excused = |world: &SimWorld| [world.data[0].is_excused(), world.data[1].is_excused()];
    let mut world = replicated();
    world.power_cut(0, Some(30 * SECOND));
    world.submit(1, ClusterRequest::TakeoverNow);

    world.run(20 * SECOND).unwrap();
    assert_eq!(excused(&world), [true, false]);

    world.run(30 * SECOND).unwrap();
    assert_eq!(excused(&world), [false, false]);
}

#[test]
fn partition_between_two_nodes_degrades_the_third() {
    let mut world = quiet(3);
    for is_parted in [true, false] {
        world.set_fault(LastingFault::Pair { one: 0, other: 1 }, is_parted);
        world.run(10 * SECOND).unwrap();
        assert_eq!(world.is_fine(2), !is_parted);
    }
}
