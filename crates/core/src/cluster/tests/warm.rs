//! Tests of warm services: they run on both nodes, and a node without them cannot take the group.

use super::world::{KEY, TestCluster, name, secs};
use systole_types::api::output::GroupChange;
use systole_types::{
    ClaimState, ClusterRequest, Event, Fitness, GroupId, Input, RetryLimit, WarmState,
};

const WHY: &str = "apache2: its main process has ended";

fn warm_pair() -> TestCluster {
    let mut world = TestCluster::new(&["a", "b"]);
    world.warm = true;
    world.boot("a");
    world.boot("b");
    world.until(secs(3), "a serves", |w| w.serves("a"));
    world.until(secs(3), "b is ready", |w| warmth(w, "b") == WarmState::Warm);
    world
}

fn warmth(world: &TestCluster, node: &str) -> WarmState {
    world.core(node).groups[0].warm.state
}

fn fitness(world: &TestCluster, node: &str) -> Fitness {
    world.core(node).fitness(0)
}

fn fails(world: &mut TestCluster, node: &str) {
    world.node(node).warm = false;
    world.input(
        node,
        Input::ResourceFailed {
            group: GroupId::of_key(KEY),
            why: WHY.into(),
        },
    );
}

fn changes(world: &TestCluster, node: &str, wanted: GroupChange) -> usize {
    world.count_events(
        node,
        |e| matches!(e, Event::Group { change, .. } if *change == wanted),
    )
}

#[test]
fn failed_warm_service_is_restarted_after_a_switchover() {
    let mut world = warm_pair();
    fails(&mut world, "a");
    assert_eq!(world.here("a"), ClaimState::Starting);
    world.submit(
        "a",
        ClusterRequest::Standby {
            which: systole_types::GroupSelection::All,
        },
    );
    world.until(secs(1), "b serves", |w| w.serves("b"));
    world.until(secs(3), "a is ready", |w| fitness(w, "a") == Fitness::Fit);
    assert!(
        world.nodes[&name("a")].warm,
        "and not for having been so once"
    );
}

#[test]
fn failed_warm_service_is_not_ready_if_a_release_interrupts_its_restart() {
    let mut world = warm_pair();
    fails(&mut world, "a");
    world.input("a", Input::AddressesExpired);

    assert_eq!(world.here("a"), ClaimState::Stopping);
    assert!(world.node("a").core.as_ref().unwrap().groups[0].lacks_warm_services());
}

#[test]
fn warm_service_that_fails_too_often_is_not_ready_when_its_group_moves() {
    let mut world = warm_pair();
    for _ in 0..RetryLimit::default().count {
        fails(&mut world, "a");
        world.until(secs(1), "a serves again", |w| w.serves("a"));
    }
    fails(&mut world, "a");

    assert_eq!(world.here("a"), ClaimState::Stopping);
    assert!(world.core("a").groups[0].lacks_warm_services());
}

#[test]
fn warm_service_that_dies_during_a_release_is_restarted_first() {
    let mut world = warm_pair();
    let started = world.nodes[&name("a")].starts;
    world.power_cut("b");
    world.run(secs(20));
    world.input("a", Input::Stalled { for_ms: 9000 });
    world.input("a", Input::AddressesExpired);
    assert_eq!(world.here("a"), ClaimState::Stopping);
    fails(&mut world, "a");
    world.input("a", Input::Tick);
    world.until(secs(1), "its address is off", |w| !w.nodes[&name("a")].runs);
    assert_eq!(
        (fitness(&world, "a"), warmth(&world, "a")),
        (Fitness::Unable, WarmState::Warming)
    );
    world.until(secs(30), "a serves", |w| w.serves("a"));
    let node = &world.nodes[&name("a")];
    assert_eq!((node.warmed, node.starts), (2, started + 1));
}

#[test]
fn service_that_failed_during_maintenance_is_not_ready_after_a_release() {
    for lapses_first in [true, false] {
        let mut world = warm_pair();
        world.submit(
            "a",
            ClusterRequest::Maintain {
                groups: vec![],
                for_ms: Some(60_000),
                why: String::new(),
            },
        );
        // This close to the end of the maintenance, the kernel may remove service addresses that
        // are not renewed.
        world.run(secs(59));
        if lapses_first {
            world.input("a", Input::AddressesExpired);
        }
        fails(&mut world, "a");
        if !lapses_first {
            world.input("a", Input::AddressesExpired);
        }
        assert_eq!(world.here("a"), ClaimState::Stopping);
        world.until(secs(1), "its address is off", |w| !w.nodes[&name("a")].runs);
        assert_eq!(fitness(&world, "a"), Fitness::Unable);
        world.until(secs(80), "a is ready again", |w| w.nodes[&name("a")].warm);
    }
}

#[test]
fn shutdown_stops_warm_services_despite_a_failed_stop() {
    for all_is_stuck in [false, true] {
        let mut world = warm_pair();
        world.node("a").stuck = true;
        world.submit("a", ClusterRequest::Shutdown);
        world.until(secs(1), "its stop has failed", |w| {
            w.here("a") == ClaimState::Blocked
        });
        world.node("a").stuck = all_is_stuck;
        world.until(secs(5), "a has ended", |w| {
            w.nodes[&name("a")].core.is_none()
        });
        assert_eq!(world.nodes[&name("a")].warm, all_is_stuck);
        assert_eq!(
            world.count_events(
                "a",
                |e| matches!(e, Event::ShutdownIncomplete { left } if left.len() == 1)
            ),
            1
        );
    }
}

#[test]
fn a_service_that_cannot_be_started_anywhere_is_tried_with_growing_pauses() {
    let mut world = TestCluster::new(&["a", "b"]);
    world.warm = true;
    for node in ["a", "b"] {
        world.node(node).broken = true;
        world.boot(node);
    }
    world.run(secs(300));
    assert!(world.active_nodes().is_empty());
    let fails = |node| {
        changes(&world, node, GroupChange::Unfit) + changes(&world, node, GroupChange::Failed)
    };
    let tries: usize = ["a", "b"].map(fails).iter().sum();
    assert!((40..=90).contains(&tries), "{tries}");
    for node in ["a", "b"] {
        world.node(node).broken = false;
    }
    world.until(secs(11), "somebody serves", |w| {
        w.serves("a") || w.serves("b")
    });
}

#[test]
fn recurring_stray_resource_fails_the_standby() {
    let mut world = TestCluster::settled(&["a", "b"]);
    let why = "192.0.2.36: somebody adds it here again and again";
    world.input(
        "b",
        Input::ResourceFailed {
            group: GroupId::of_key(KEY),
            why: why.into(),
        },
    );
    assert_eq!(fitness(&world, "b"), Fitness::Failed);
    assert!(world.status("b").groups[0].why.starts_with(why));
    world.run(secs(5));
    assert!(world.serves("a"));
    world.until(secs(620), "b may again", |w| {
        fitness(w, "b") == Fitness::Fit
    });
}

#[test]
fn failed_warm_service_is_not_ready_after_an_immediate_retry() {
    let mut world = warm_pair();
    let group = &mut world.node("b").core.as_mut().unwrap().groups[0];
    for failure in 0..4 {
        group.warm.state = WarmState::Warm;
        drop(group.fail_on_standby(WHY, systole_types::Moment::from_ms(10_000 + failure)));
    }
    drop(group.try_again("nobody else can run it"));
    assert!(group.lacks_warm_services());
}
