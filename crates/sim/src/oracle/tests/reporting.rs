//! Tests the checks of two invariants: a service reported as healthy is healthy (L14), and a group
//! stays where an operator moved it (S10).
use super::*;
use systole_types::GroupCondition;

#[test]
fn dead_service_reported_healthy_for_too_long_is_found() {
    let mut world = quiet(2);
    world.service_fails(0, 0);
    world.run(30 * SECOND).unwrap();
    assert!(
        world.nodes[0].resources[0].down.is_none(),
        "hands has seen it, and it was started again"
    );
    // This failure is not reported to the core.
    let resource = &mut world.nodes[0].resources[0];
    resource.found = GroupCondition::Partial;
    resource.down = Some(7);
    world.run(20 * SECOND).unwrap();
    assert_eq!(world.run(5 * SECOND).unwrap_err().invariant, Invariant::L14);
    // Now test an unreported failure of a service that already runs on the standby (a warm
    // service), which a failover relies on.
    let mut plan = Arc::unwrap_or_clone(quiet(2).plan);
    plan.settings
        .iter_mut()
        .for_each(|settings| settings.groups[0].warm = true);
    let mut world = SimWorld::new(plan, 1, false);
    (0..2).for_each(|node| world.boot(node));
    world.run(20 * SECOND).unwrap();
    let standby = world
        .nodes
        .iter_mut()
        .map(|node| &mut node.resources[0])
        .find(|r| !r.holds && r.is_ready());
    standby.unwrap().runs = false;
    assert_eq!(broken(&mut world, 25 * SECOND), Invariant::L14);
}

#[test]
fn a_group_that_leaves_where_a_person_has_put_it_is_found() {
    let back = |moved: bool| {
        let mut plan = Arc::unwrap_or_clone(quiet(2).plan);
        plan.settings
            .iter_mut()
            .for_each(|settings| settings.failback = Failback::On);
        let mut world = SimWorld::new(plan, 1, false);
        (0..2).for_each(|node| world.boot(node));
        world.run(20 * SECOND).unwrap();
        if moved {
            move_away(&mut world).unwrap();
        }
        report_stop(&mut world, 1, StopCause::Failback, Some(0));
        world.oracle.verdict().err().map(|broken| broken.invariant)
    };
    assert_eq!((back(false), back(true)), (None, Some(Invariant::S10)));
}
