//! Tests of forged, reused and outdated sequence numbers, from which the nodes must recover.

use super::world::{KEY, LINKS, TestCluster, millis, name, secs};
use systole_types::{
    Claim, ClaimState, ClusterRequest, Event, Fitness, Generation, GroupCondition, GroupId,
    GroupSelection, Input, LinkName, Message, MessageBody, NodeState, Sequence,
};

/// Copies the last heartbeat of `from` at `to`, adds `ahead` to its sequence number, and optionally
/// sets `claim`.
pub fn forged(
    world: &TestCluster,
    to: &str,
    from: &str,
    ahead: u64,
    claim: Option<(ClaimState, u64)>,
) -> Message {
    let peer = &world.core(to).peers[&name(from)];
    let mut beat = peer.incarnation.beat.as_deref().unwrap().clone();
    if let Some((state, epoch)) = claim {
        let group = GroupId::of_key(KEY);
        beat.claims = vec![Claim {
            group,
            state,
            epoch,
            fitness: Fitness::Fit,
            to: None,
        }];
    }
    Message {
        from: name(from),
        uuid: peer.incarnation.uuid,
        to: None,
        to_uuid: None,
        generation: peer.incarnation.generation,
        sequence: Some(Sequence(peer.incarnation.window.last().0 + ahead)),
        body: MessageBody::Status {
            state: NodeState::Active,
            deadtime_ms: None,
            flow_control: true,
            beat: Some(std::sync::Arc::new(beat)),
        },
    }
}

fn hears(world: &mut TestCluster, to: &str, message: Message) {
    world.input(
        to,
        Input::Received {
            link: LinkName(LINKS[0].into()),
            message,
        },
    );
}

fn each_is_told_of_the_others_future(world: &mut TestCluster, asks: bool) {
    for (to, from) in [("a", "b"), ("b", "a")] {
        let mut message = forged(world, to, from, 400, None);
        if asks {
            message.body = MessageBody::ReqNodes;
        }
        hears(world, to, message);
    }
}

#[test]
fn connected_nodes_recover_from_forged_numbers_before_deadtime() {
    let mut world = TestCluster::settled(&["a", "b"]);
    each_is_told_of_the_others_future(&mut world, false);
    world.run(secs(60));
    for node in ["a", "b"] {
        assert_eq!(
            world.count_events(node, |e| matches!(e, Event::PeerDead { .. })),
            0,
            "{node}"
        );
    }
    assert!(world.serves("a"));
}

/// Forged sequence numbers must not make two nodes reject each other for ever, which would be a
/// lasting split brain.
#[test]
fn partitioned_nodes_recover_from_forged_numbers() {
    for asks in [false, true] {
        let mut world = TestCluster::settled(&["a", "b"]);
        world.partition("a", "b", true);
        world.run(secs(30));
        assert_eq!(
            world.active_nodes().len(),
            2,
            "ARP probes are off in this test"
        );
        each_is_told_of_the_others_future(&mut world, asks);
        world.run(secs(30));
        world.partition("a", "b", false);
        world.until(secs(10), "one of them serves", |w| {
            w.serves("a") || w.serves("b")
        });
    }
}

/// A node that restarts with the same generation (start counter) as before must not be rejected as
/// a replay for ever.
#[test]
fn reused_generation_is_accepted_after_a_shutdown() {
    // The new sequence numbers are below the earlier ones in the first case, and above them in the
    // second.
    for (seed, generation) in [(0, 102), (1 << 20, 101)] {
        let mut world = TestCluster::settled(&["a", "b"]);
        world.submit("b", ClusterRequest::Shutdown);
        world.run(secs(20));
        // The node's disk was restored from a backup.
        let b = world.node("b");
        b.generation -= 1;
        b.chance = seed;
        world.boot("b");
        let back =
            |e: &Event| matches!(e, Event::PeerRestarted { .. } | Event::PeerReturned { .. });
        world.until(secs(10), "a hears it", |w| w.count_events("a", back) == 1);
        world.run(secs(20));
        assert!(world.serves("a"));
        let b = world.core("b");
        assert_eq!(
            (b.generation(), b.peers[&name("a")].incarnation.proof.given),
            (Generation(generation), true)
        );
    }
}

/// The restarted node receives no fresh heartbeat, so it cannot learn that its generation (start
/// counter) is reused.
#[test]
fn reused_generation_is_accepted_over_a_one_way_link() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.submit("b", ClusterRequest::Shutdown);
    world.run(secs(1));
    let b = world.node("b");
    b.generation -= 1;
    b.chance = 1 << 20;
    world.cut_from("a", "b");
    world.boot("b");
    let back = |w: &TestCluster| {
        w.nodes[&name("a")]
            .core
            .as_ref()
            .is_some_and(|core| core.peers[&name("b")].is_alive())
    };
    world.until(secs(5), "a hears it", back);
    assert!(world.serves("a"));
}

/// A group's highest epoch (start counter) must be remembered even after the peer that announced it
/// has restarted.
#[test]
fn epochs_seen_while_active_count_at_the_next_start() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.power_cut("a");
    world.until(secs(15), "b serves", |w| w.serves("b"));
    world.boot("a");
    world.run(secs(5));
    let conflicting = forged(&world, "b", "a", 1, Some((ClaimState::Running, 9)));
    hears(&mut world, "b", conflicting);
    world.until(secs(1), "b gives way", |w| w.here("b") == ClaimState::Idle);
    // After its reboot, node `a` receives nothing, so it starts nothing and reports no earlier
    // start of the group.
    world.cut_from("b", "a");
    world.power_cut("a");
    world.boot("a");
    world.run(secs(8));
    world.power_cut("a");
    world.until(secs(25), "b serves", |w| w.serves("b"));
    let epoch = world.core("b").groups[0].epochs.known;
    assert!(epoch > 9, "{epoch}");
}

/// The peer releases the group, restarts and takes it again, all before this node can start it.
#[test]
fn release_is_ignored_while_a_newer_incarnation_is_pending() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.submit(
        "a",
        ClusterRequest::Standby {
            which: GroupSelection::All,
        },
    );
    world.until(secs(2), "a has released it", |w| {
        w.here("a") == ClaimState::Idle
    });
    world
        .cut
        .extend(LINKS.map(|link| (name("b"), name("a"), link)));
    world.input("b", Input::HandsDown);
    world.run(millis(2));
    let mut newer = forged(&world, "b", "a", 0, Some((ClaimState::Running, 99)));
    newer.generation = newer
        .generation
        .map(|generation| Generation(generation.0 + 1));
    hears(&mut world, "b", newer);
    world.input(
        "b",
        Input::HandsUp {
            found: vec![(GroupId::of_key(KEY), GroupCondition::Stopped)],
        },
    );
    assert_eq!(world.here("b"), ClaimState::Want);
    // The peer's known daemon keeps sending, which shows that the message suggesting a restart was
    // forged.
    world.until(secs(2), "b starts", |w| w.here("b").is_held());
}

/// After releasing the group, a peer that misses our heartbeats may have declared us dead and taken
/// it back.
#[test]
fn release_is_ignored_if_the_peer_misses_our_heartbeats() {
    for hears_us in [true, false] {
        let mut world = TestCluster::settled(&["a", "b"]);
        world.partition("a", "b", true);
        world.run(secs(if hears_us { 1 } else { 9 }));
        let mut message = forged(&world, "b", "a", 1, Some((ClaimState::Idle, 9)));
        let MessageBody::Status {
            beat: Some(beat), ..
        } = &mut message.body
        else {
            panic!("no beat")
        };
        std::sync::Arc::make_mut(beat).claims[0].to = Some(name("b"));
        hears(&mut world, "b", message);
        assert_eq!(world.here("b").is_held(), hears_us);
    }
}

/// A liveness request on the LAN can overtake a heartbeat on the serial link that asks for the
/// group. If the request were acknowledged like a heartbeat, both nodes could start the group.
#[test]
fn liveness_request_is_not_acknowledged_as_a_heartbeat() {
    let mut world = TestCluster::settled(&["a", "b"]);
    let named = |w: &TestCluster| w.core("b").beat().acks[0].sequence;
    let before = named(&world);
    let mut question = forged(&world, "b", "a", 2, None);
    question.body = MessageBody::ReqNodes;
    hears(&mut world, "b", question);
    assert_eq!(named(&world), before);
    let mut want = forged(&world, "b", "a", 0, None);
    want.sequence = Some(Sequence(before.0 + 1));
    hears(&mut world, "b", want);
    assert_eq!(named(&world), Sequence(before.0 + 1));
}

/// Systole's first version acknowledges liveness requests like heartbeats. An earlier heartbeat
/// that asks for the group then seems acknowledged while still queued on the serial link, so both
/// nodes could start the group.
#[test]
fn earlier_versions_ack_of_a_request_does_not_confirm_a_want() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.earlier.insert(name("b"));
    world.beatless = Some(LINKS[0]);
    let serial = (name("b"), name("a"), LINKS[1]);
    world.cut.insert(serial.clone());
    world.run(millis(2500));
    world.submit(
        "a",
        ClusterRequest::Standby {
            which: GroupSelection::All,
        },
    );
    world.run(millis(80));
    world.cut.remove(&serial);
    world.run(millis(60));
    world.submit(
        "a",
        ClusterRequest::Takeover {
            which: GroupSelection::All,
        },
    );
    world.run(secs(10));
    assert_eq!((world.both, world.serves("a")), (secs(0), true));
}

/// Node `a` releases the group, the start fails on `b`, and `a` takes the group back. A delayed
/// heartbeat with the old release must not make `b` start the group again.
#[test]
fn release_allows_only_one_start() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.beatless = Some(LINKS[0]);
    world.node("b").broken = true;
    let serial = (name("b"), name("a"), LINKS[1]);
    world.cut.insert(serial.clone());
    world.submit(
        "a",
        ClusterRequest::Standby {
            which: GroupSelection::All,
        },
    );
    world.run(secs(2));
    world.cut.remove(&serial);
    world.run(millis(110));
    for carrier in [false, true] {
        world.input(
            "a",
            Input::CarrierChanged {
                interface: "eth0".into(),
                carrier,
            },
        );
        world.run(millis(30));
    }
    world.run(secs(10));
    assert_eq!((world.both, world.serves("a")), (secs(0), true));
}

/// After a long freeze of `b`, the heartbeats of `a` are far ahead, and say that it runs the group again.
#[test]
fn release_is_not_trusted_while_later_heartbeats_await_confirmation() {
    for has_later_heartbeat in [false, true] {
        let mut world = TestCluster::settled(&["a", "b"]);
        world.input("b", Input::HandsDown);
        let mut release = forged(&world, "b", "a", 1, Some((ClaimState::Idle, 5)));
        let MessageBody::Status {
            beat: Some(beat), ..
        } = &mut release.body
        else {
            panic!("not a heartbeat");
        };
        std::sync::Arc::make_mut(beat).claims[0].to = Some(name("b"));
        hears(&mut world, "b", release);

        if has_later_heartbeat {
            let later = forged(&world, "b", "a", 600, Some((ClaimState::Running, 6)));
            hears(&mut world, "b", later);
        }
        world.finish_inspection("b");
        assert_eq!(world.here("b").runs(), !has_later_heartbeat);
    }
}
