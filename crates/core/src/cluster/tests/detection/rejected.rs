//! Tests of a peer whose frames are rejected, or that does not receive ours. It is reported, and
//! presumed to be alive.

use crate::cluster::tests::world::{LINKS, TestCluster, millis, name, secs};
use systole_types::status::{NodeStatus, PeerProblem};
use systole_types::{ArpProbeMode, ArpProbeResult, Event, Input, LinkName, RejectReason};

fn world(probe: ArpProbeMode) -> TestCluster {
    let mut world = TestCluster::new(&["a", "b"]);
    world.probe = probe;
    world
}

fn refused(world: &TestCluster, text: &str) -> usize {
    world.count_events(text, |e| {
        matches!(
            e,
            Event::PeerRefused {
                why: RejectReason::Key,
                ..
            }
        )
    })
}

fn node(world: &mut TestCluster, of: &str, peer: &str) -> NodeStatus {
    let status = world.status(of);
    status
        .nodes
        .iter()
        .find(|n| n.name == name(peer))
        .unwrap()
        .clone()
}

fn named(world: &mut TestCluster, of: &str, peer: &str) -> Vec<PeerProblem> {
    node(world, of, peer).problems
}

#[test]
fn damaged_frames_of_a_live_peer_are_not_reported() {
    let mut world = TestCluster::settled(&["a", "b"]);
    for _ in 0..30 {
        let link = LinkName(LINKS[0].into());
        let node = name("b");
        world.input(
            "a",
            Input::Refused {
                link,
                node,
                why: RejectReason::Key,
                placed: true,
            },
        );
        world.run(millis(2900));
    }
    assert_eq!(refused(&world, "a"), 0);
    assert!(named(&mut world, "a", "b").is_empty());
    world.power_cut("b");
    world.run(secs(60));
    assert!(world.serves("a"));
}

#[test]
fn rejected_frames_of_unknown_source_block_failover_for_ten_minutes() {
    let mut world = world(ArpProbeMode::Off);
    world.placed = false;
    world.wrong_key.insert(name("b"));
    world.boot("b");
    world.boot("a");
    world.run(secs(590));
    assert!(world.active_nodes().is_empty());
    world.power_cut("b");
    // Another host keeps sending frames that claim to come from node `b`.
    for _ in 0..60 {
        let link = LinkName(LINKS[0].into());
        let node = name("b");
        world.input(
            "a",
            Input::Refused {
                link,
                node,
                why: RejectReason::Key,
                placed: false,
            },
        );
        world.run(secs(1));
    }
    assert!(world.serves("a"));
}

/// Right after a start, the peer has had no time to acknowledge our first heartbeat.
#[test]
fn no_one_way_link_is_reported_just_after_startup() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.power_cut("b");
    world.run(secs(1));
    world.boot("b");
    let mut heard = Vec::new();
    for _ in 0..200 {
        world.run(millis(50));
        heard.push(node(&mut world, "b", "a").hears_us);
    }
    assert!(
        heard.contains(&None) && heard.ends_with(&[Some(true)]) && !heard.contains(&Some(false)),
        "{heard:?}"
    );
}

/// Only ARP probes hold back a peer that cannot read our heartbeats, and a hung hands process
/// lets the address expire.
#[test]
fn restarted_hands_process_does_not_restore_an_address_that_a_silent_peer_has_taken() {
    let answered = ArpProbeResult::Answered {
        address: "192.0.2.36".into(),
        by: "02:00:00:00:00:0b".into(),
        serves: Some(true),
    };

    for has_wrong_key in [true, false] {
        let mut world = world(ArpProbeMode::On);
        world.settle(secs(30));
        world.arp_result = Some(answered.clone());
        if has_wrong_key {
            world.wrong_key.insert(name("b"));
        } else {
            world.partition("a", "b", true);
        }
        world.run(secs(30));
        assert!(world.serves("a"));

        world.input("a", Input::HandsDown);
        world.node("a").runs = false;
        world.arp_result = Some(ArpProbeResult::Silent);
        world.until(secs(30), "b takes over", |w| w.serves("b"));

        world.arp_result = Some(answered.clone());
        world.finish_inspection("a");
        world.run(secs(30));
        assert_eq!(world.active_nodes(), ["b"], "wrong key: {has_wrong_key}");
    }
}

#[test]
fn restarted_hands_process_restores_the_group_of_a_node_whose_peer_is_off() {
    let mut world = world(ArpProbeMode::On);
    world.settle(secs(30));
    world.power_cut("b");
    world.run(secs(30));

    world.input("a", Input::HandsDown);
    world.node("a").runs = false;
    world.finish_inspection("a");
    world.until(secs(2), "a serves again", |w| w.serves("a"));
}
