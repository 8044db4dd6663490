//! Tests in which the daemon is killed and restarts before its addresses expire. It keeps the group
//! unless a peer has taken over.

use crate::cluster::tests::world::{KEY, TestCluster, millis, name, secs};
use systole_types::api::output::GroupChange;
use systole_types::{ArpProbeMode, ArpProbeResult, Event, GroupCondition, GroupId, Input};

/// Returns a settled pair in which node `a` runs the group.
fn world(probe: ArpProbeMode) -> TestCluster {
    let mut world = TestCluster::new(&["a", "b"]);
    world.probe = probe;
    world.settle(secs(30));
    world
}

fn jobs(world: &TestCluster, text: &str) -> (u32, u32) {
    let node = &world.nodes[&name(text)];
    (node.starts, node.stops)
}

fn changes(world: &TestCluster, text: &str, wanted: GroupChange, expected: &str) -> usize {
    world.count_events(
        text,
        |e| matches!(e, Event::Group { change, why, .. } if *change == wanted && why.contains(expected)),
    )
}

#[test]
fn leftover_is_stopped_if_the_peer_has_taken_over() {
    let mut world = world(ArpProbeMode::Off);
    world.kill("a", Some(9));
    // The host was frozen together with its clock, so its address has not expired.
    world.until(secs(12), "b took it", |w| w.nodes[&name("b")].runs);
    world.run(secs(1));
    world.boot("a");
    world.until(secs(4), "only b", |w| w.active_nodes() == ["b"]);
    assert_eq!(
        changes(&world, "a", GroupChange::Releasing, "b has taken it over"),
        1
    );
    assert_eq!(changes(&world, "a", GroupChange::Kept, ""), 0);
}

#[test]
fn without_a_peer_the_arp_probe_decides_on_a_leftover() {
    let conflicting = ArpProbeResult::Answered {
        address: "192.0.2.36".into(),
        by: "02:00:00:00:00:0b".into(),
        serves: Some(true),
    };
    for (arp, kept) in [
        (ArpProbeResult::Silent, 1),
        (conflicting, 0),
        (
            ArpProbeResult::Useless {
                why: "all is answered".into(),
            },
            0,
        ),
    ] {
        let mut world = world(ArpProbeMode::On);
        world.power_cut("b");
        world.run(secs(60));
        let before = jobs(&world, "a");
        world.kill("a", Some(8));
        world.arp_result = Some(arp.clone());
        world.run(secs(1));
        world.boot("a");
        world.run(secs(20));
        assert_eq!(
            changes(&world, "a", GroupChange::Kept, "no heartbeat from b yet"),
            kept,
            "{arp:?}"
        );
        assert_eq!(
            changes(&world, "a", GroupChange::Releasing, "left over"),
            1 - kept,
            "{arp:?}"
        );
        assert_eq!(jobs(&world, "a") == before, kept == 1);
    }
}

/// An unanswered ARP probe proves nothing until a live peer has had time to send a heartbeat.
#[test]
fn adoption_waits_for_a_heartbeat_despite_unanswered_arp_probes() {
    let mut world = world(ArpProbeMode::On);
    world.kill("a", Some(9));
    world.until(secs(12), "b took it", |w| w.nodes[&name("b")].runs);
    // Boot just after a heartbeat of node `b`, so that its next heartbeat arrives after the ARP
    // probes have ended.
    world.run(millis(100));
    world.boot("a");
    world.until(secs(6), "only b", |w| w.active_nodes() == ["b"]);
    assert_eq!(changes(&world, "a", GroupChange::Kept, ""), 0);
}

#[test]
fn adopted_group_is_restarted_like_any_other() {
    // A restarted daemon keeps its group. Then its hands (worker) process restarts and finds the
    // group only partly running.
    let mut world = world(ArpProbeMode::On);
    world.kill("a", Some(8));
    world.run(secs(1));
    world.boot("a");
    world.until(secs(4), "a serves again", |w| w.serves("a"));
    world.run(secs(20));
    world.input("a", Input::HandsDown);
    world.input(
        "a",
        Input::HandsUp {
            found: vec![(GroupId::of_key(KEY), GroupCondition::Partial)],
        },
    );
    world.run(secs(1));
    assert!(world.serves("a"));
    world.run(secs(60));
    assert_eq!(world.active_nodes(), ["a"]);
}

#[test]
fn changed_group_gets_a_start_job_and_keeps_serving() {
    for for_s in [Some(8), None] {
        let mut world = world(ArpProbeMode::On);
        let (starts, stops) = jobs(&world, "a");
        let events = |world: &TestCluster| {
            world.count_events("a", |event| matches!(event, Event::Group { .. }))
        };
        let events_before = events(&world);

        world.input("a", Input::HandsDown);
        let found = vec![(GroupId::of_key(KEY), GroupCondition::Changed { for_s })];
        world.input("a", Input::HandsUp { found });
        world.run(secs(20));

        assert_eq!(jobs(&world, "a"), (starts + 1, stops));
        assert_eq!(events(&world), events_before);
        assert!(world.serves("a"));
    }
}
