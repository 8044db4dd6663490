//! Tests of shutdown notices, and of peers that resume after a stall.

use crate::cluster::tests::overtaken::forged;
use crate::cluster::tests::world::{LINKS, TestCluster, millis, name, secs};
use systole_types::{ClaimState, ClusterRequest, Event, Input, Rules};

/// The peer's shutdown notice arrives over the LAN, before its final heartbeat on the slower serial
/// link. That order must not delay the takeover until deadtime.
#[test]
fn a_shutdown_notice_that_overtakes_the_last_heartbeat_counts_when_that_has_come() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.beatless = Some(LINKS[0]);
    world.submit("a", ClusterRequest::Shutdown);
    let took = world.until(secs(1), "b serves", |w| w.serves("b"));
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::PeerLeft { .. })),
        1,
        "{took:?}"
    );
    world.run(secs(30));
    assert!(world.serves("b"));
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::PeerDead { .. })),
        0
    );
    assert_eq!(world.both, secs(0));
}

/// The shutdown notice is sent three times, each after a final heartbeat, and the network reorders
/// them all.
#[test]
fn of_several_shutdown_notices_that_overtake_the_last_heartbeat_the_latest_one_counts() {
    let mut world = TestCluster::settled(&["a", "b"]);
    let a = world.core("a");
    let from = a.settings.me.clone();
    let generation = Some(a.incarnation.identity.generation);
    let number = a.sender.last_sequence.0;
    let b = world.core("b");
    let mut beat = b.peers[&name("a")]
        .incarnation
        .beat
        .as_deref()
        .unwrap()
        .clone();
    beat.leaving = true;
    beat.claims
        .iter_mut()
        .for_each(|claim| claim.state = ClaimState::Idle);
    world.power_cut("a");
    let mut says = |epoch| {
        beat.claims[0].epoch = epoch;
        let beat = Some(std::sync::Arc::new(beat.clone()));
        systole_types::MessageBody::Status {
            state: systole_types::NodeState::Active,
            deadtime_ms: None,
            flow_control: true,
            beat,
        }
    };
    let last = says(1);
    let later = says(9);
    for (ahead, body) in [
        (5, systole_types::MessageBody::ShutDone),
        (2, systole_types::MessageBody::ShutDone),
        (3, last),
        (4, later),
    ] {
        let sequence = Some(systole_types::Sequence(number + ahead));
        let message = systole_types::Message {
            from: from.clone(),
            uuid: None,
            to: None,
            to_uuid: None,
            generation,
            sequence,
            body,
        };
        world.input(
            "b",
            Input::Received {
                link: systole_types::LinkName(LINKS[0].into()),
                message,
            },
        );
    }
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::PeerLeft { .. })),
        1
    );
    assert_eq!(
        world.core("b").groups[0].epochs.highest_seen,
        9,
        "the last one came too late"
    );
}

#[test]
fn a_shutdown_notice_while_something_is_held_frees_nothing_even_later() {
    let mut world = TestCluster::settled(&["a", "b"]);
    // Send a shutdown notice in the name of a node that keeps running the group.
    let a = world.core("a");
    let from = a.settings.me.clone();
    let generation = Some(a.incarnation.identity.generation);
    let sequence = Some(systole_types::Sequence(a.sender.last_sequence.0 + 1));
    let body = systole_types::MessageBody::ShutDone;
    let message = systole_types::Message {
        from,
        uuid: None,
        to: None,
        to_uuid: None,
        generation,
        sequence,
        body,
    };
    world.input(
        "b",
        Input::Received {
            link: systole_types::LinkName(LINKS[0].into()),
            message,
        },
    );
    world.run(secs(60));
    assert!(world.serves("a"));
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::PeerLeft { .. })),
        0
    );
}

/// Without ARP probes, nothing would reveal that the peer has restarted and runs the group.
#[test]
fn isolated_node_does_not_trust_an_old_shutdown_notice() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.submit("a", ClusterRequest::Shutdown);
    world.until(secs(1), "b serves", |w| w.serves("b"));
    world.run(secs(30));
    world.partition("a", "b", true);
    let serial = |open| Input::LinkChanged {
        link: systole_types::LinkName(LINKS[1].into()),
        open,
        why: "pulled".into(),
    };
    world.input("b", serial(false));
    world.input(
        "b",
        Input::CarrierChanged {
            interface: "eth0".into(),
            carrier: false,
        },
    );
    world.boot("a");
    world.run(secs(70));
    world.input("b", Input::AddressesExpired);
    world.until(secs(1), "b has let go", |w| w.here("b") == ClaimState::Idle);
    world.run(secs(5));
    assert!(world.serves("a"));
    world.input(
        "b",
        Input::CarrierChanged {
            interface: "eth0".into(),
            carrier: true,
        },
    );
    world.run(secs(4));
    assert_eq!(
        world.here("b"),
        ClaimState::Want,
        "it listens for a dead time first"
    );
    world.partition("a", "b", false);
    world.run(secs(30));
    assert!(world.serves("a"));
}

/// The shutdown notice overtakes the final heartbeat, so the peer is never seen alive and idle.
#[test]
fn addresses_are_announced_when_a_stalled_peer_resumes_and_shuts_down() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.power_cut("a");
    world.until(secs(15), "b serves", |w| w.serves("b"));
    let before = world.announced;
    let b = world.core("b");
    let peer = &b.peers[&name("a")];
    let generation = peer.incarnation.generation;
    let number = peer.incarnation.window.last().0;
    let mut beat = peer.incarnation.beat.as_deref().unwrap().clone();
    beat.leaving = true;
    beat.claims
        .iter_mut()
        .for_each(|claim| claim.state = ClaimState::Stopping);
    let status = |beat: &systole_types::Beat| systole_types::MessageBody::Status {
        state: systole_types::NodeState::Active,
        deadtime_ms: None,
        flow_control: true,
        beat: Some(std::sync::Arc::new(beat.clone())),
    };
    let first = status(&beat);
    beat.claims
        .iter_mut()
        .for_each(|claim| claim.state = ClaimState::Idle);
    beat.acks = vec![systole_types::PeerAck {
        node: name("b"),
        generation: b.generation(),
        sequence: b.sender.last_sequence,
    }];
    for (ahead, body) in [
        (1, first),
        (3, systole_types::MessageBody::ShutDone),
        (2, status(&beat)),
    ] {
        let sequence = Some(systole_types::Sequence(number + ahead));
        let message = systole_types::Message {
            from: name("a"),
            uuid: None,
            to: None,
            to_uuid: None,
            generation,
            sequence,
            body,
        };
        let late = Input::Received {
            link: systole_types::LinkName(LINKS[0].into()),
            message,
        };
        world.input("b", late);
    }
    world.run(secs(5));
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::PeerLeft { .. })),
        1
    );
    assert_eq!(world.announced, before + 1);
}

/// The home node's shutdown notice is queued behind the heartbeat that would trigger the failback.
#[test]
fn failback_waits_for_messages_queued_during_a_stall() {
    for rules in [Rules::NoHarm, Rules::Continuity] {
        let mut world = TestCluster::new(&["a", "b"]);
        world.rules = rules;
        world.settle(secs(30));
        home_leaves_during_a_stall(world);
    }
}

fn home_leaves_during_a_stall(mut world: TestCluster) {
    world.power_cut("a");
    world.until(secs(15), "b serves", |w| w.serves("b"));
    world.boot("a");
    let seen = |w: &TestCluster| w.core("b").groups[0].others.home_fit_since.is_some();
    world.until(secs(5), "b sees that its home is there", seen);
    world.run(secs(9));
    let stops = world.nodes[&name("b")].stops;
    world.stop_process("b", crate::cluster::tests::world::millis(1950));
    let beats = world.send_times("a").len();
    world.until(secs(2), "a beats", |w| w.send_times("a").len() > beats);
    world.submit("a", ClusterRequest::Shutdown);
    world.run(secs(30));
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::PeerLeft { .. })),
        1
    );
    assert_eq!(world.nodes[&name("b")].stops, stops);
    assert!(world.serves("b"));
}

/// A database starts slowly after its address is announced by ARP, and the stalled peer resumes
/// meanwhile. Without a second announcement, clients would use that peer until the start has
/// finished.
#[test]
fn addresses_are_announced_when_a_stalled_peer_releases_during_our_start() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.power_cut("a");
    world.until(secs(15), "b starts", |w| {
        w.here("b") == ClaimState::Starting
    });
    for (number, state) in [(1, ClaimState::Running), (2, ClaimState::Idle)] {
        let awake = forged(&world, "b", "a", number, Some((state, 1)));
        world.input(
            "b",
            Input::Received {
                link: systole_types::LinkName(LINKS[0].into()),
                message: awake,
            },
        );
    }
    assert_eq!(
        (world.here("b"), world.announced),
        (ClaimState::Starting, 0)
    );
    world.until(millis(25), "b announces it", |w| w.announced == 1);
    world.run(secs(1));
    assert!(world.serves("b") && world.announced == 1);
}
