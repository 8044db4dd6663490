//! Tests of replay protection: messages from before either daemon's last restart do not prove that
//! a peer is alive.

use super::fixture::{LegacyFixture, OURS, status};
use crate::cluster::tests::world::{TestCluster, millis, name, secs};
use crate::node::before_first;
use systole_types::{
    Event, Generation, Input, LinkName, Message, MessageBody, NodeIdentity, NodeState, Sequence,
    Uuid,
};

fn known(generation: u64, number: u64) -> LegacyFixture {
    let known = vec![
        (name("stranger"), Generation(7), Sequence(7)),
        (name("a"), Generation(generation), Sequence(number)),
    ];
    LegacyFixture::with(NodeIdentity {
        uuid: OURS,
        generation: Generation(1004),
        sequence_seed: 0,
        known,
        unstopped: Default::default(),
        agreed: Default::default(),
        overrides: Default::default(),
        rights: Default::default(),
    })
}

fn ack(number: u64) -> MessageBody {
    MessageBody::Ack {
        sequence: Sequence(number),
    }
}

fn left(b: &LegacyFixture) -> bool {
    b.count_events(|e| matches!(e, Event::PeerLeft { .. })) == 1
}

#[test]
fn a_replay_from_before_our_start_does_not_make_a_dead_peer_alive() {
    let mut b = known(500, 1000);
    for number in 900..=1000 {
        b.receive(b.frame(number, status(NodeState::Active)));
    }
    b.generation = 499;
    b.receive(b.frame(5000, status(NodeState::Active)));
    assert!(!b.core.peers[&name("a")].is_alive());
    let reported: Vec<_> = b
        .events
        .iter()
        .filter(|e| matches!(e, Event::OldGeneration { .. }))
        .collect();
    let known = Generation(500);
    assert_eq!(
        reported,
        [&Event::OldGeneration {
            node: name("a"),
            heard: known,
            known
        }]
    );
    b.generation = 500;
    b.receive(b.frame(1001, status(NodeState::Active)));
    assert!(b.core.peers[&name("a")].is_alive());
    assert_eq!(
        b.count_events(|e| matches!(e, Event::PeerRestarted { .. })),
        0
    );
}

/// Messages from before our start stay rejected after the peer has sent a fresh one.
#[test]
fn a_replay_from_before_our_start_brings_no_link_up_when_its_peer_is_there() {
    let mut b = known(500, 1000);
    b.receive(b.frame(1000, status(NodeState::Active)));
    b.receive(b.frame(1001, status(NodeState::Active)));
    let message = b.frame(1000, status(NodeState::Active));
    b.input(Input::Received {
        link: LinkName("/dev/ttyS0".into()),
        message,
    });
    assert_eq!(b.count_events(|e| matches!(e, Event::LinkUp { .. })), 1);
    // A restarted peer may begin at any sequence number.
    b.pass(secs(11));
    b.generation = 501;
    b.receive(b.frame(3, status(NodeState::Active)));
    b.receive(b.frame(4, status(NodeState::Active)));
    assert_eq!(
        b.core.peers[&name("a")].incarnation.window.last(),
        Sequence(4)
    );
}

#[test]
fn deferred_message_keeps_its_link_up() {
    let mut b = LegacyFixture::joined();
    b.pass(secs(8));
    // Skip enough sequence numbers that only a heartbeat would be accepted.
    b.number += 300;
    b.peer_sends(MessageBody::ReqNodes);
    for _ in 0..8 {
        b.number += 1;
        let message = b.frame(b.number, status(NodeState::Active));
        b.input(Input::Received {
            link: LinkName("/dev/ttyS0".into()),
            message,
        });
        b.pass(secs(1));
    }
    assert_eq!(b.count_events(|e| matches!(e, Event::LinkDead { .. })), 0);
}

#[test]
fn heartbeat_acknowledges_the_persisted_number_to_a_peer_below_it() {
    let mut b = known(500, 1000);
    b.sent.clear();
    b.receive(b.frame(3, status(NodeState::Up)));
    let MessageBody::Status {
        beat: Some(beat), ..
    } = &b.beats()[0].body
    else {
        panic!("no beat")
    };
    assert_eq!(
        (beat.acks[0].generation, beat.acks[0].sequence),
        (Generation(500), Sequence(1000))
    );
}

#[test]
fn peer_sequence_is_persisted_at_start_every_1000_messages_and_at_the_end() {
    let mut b = LegacyFixture::joined();
    let first = ("a".to_owned(), 500, 1);
    assert_eq!(b.remembered, std::slice::from_ref(&first));
    b.pass_beating(1010);
    assert_eq!(b.remembered, [first.clone(), ("a".to_owned(), 500, 1001)]);
    b.pass(secs(11));
    assert_eq!(b.remembered.last(), Some(&("a".to_owned(), 500, 1013)));
    b.generation = 501;
    b.number = 0;
    b.peer_sends(status(NodeState::Init));
    assert_eq!(b.remembered.last(), Some(&("a".to_owned(), 501, 1)));
}

#[test]
fn shutdown_persists_all_peer_sequences() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.run(secs(60));
    let last = world.core("a").sender.last_sequence;
    world.submit("b", systole_types::ClusterRequest::Shutdown);
    world.until(secs(5), "b ended", |w| w.nodes[&name("b")].core.is_none());
    assert!(world.nodes[&name("b")].peers[&name("a")].1 >= last);
}

#[test]
fn initial_sequence_number_varies_and_fits_a_signed_integer() {
    let starts: std::collections::BTreeSet<u64> = (0..1000)
        .map(|g| before_first(OURS, Generation(1_795_370_102 + g), 0).0)
        .collect();
    assert!(starts.len() > 995 && starts.iter().all(|s| (1 << 16..1 << 24).contains(s)));
    assert_eq!(
        before_first(OURS, Generation(5), 3),
        before_first(OURS, Generation(5), 3)
    );
    assert_ne!(
        before_first(OURS, Generation(5), 3),
        before_first(Uuid([1; 16]), Generation(5), 3)
    );
    assert!(
        (0..1000).all(|n| before_first(OURS, Generation(n), u32::MAX).0 < (1 << 30) + (1 << 24))
    );
    let b = LegacyFixture::new();
    let first = before_first(OURS, Generation(1004), 0).0 + 1;
    assert_eq!(b.beats()[0].sequence, Some(Sequence(first)));
}

#[test]
fn shutdown_notice_waits_for_a_fresh_acknowledgement() {
    let mut b = LegacyFixture::joined();
    b.peer_sends(MessageBody::ShutDone);
    let first = b.core.sender.before_first.0 + 1;
    let last = b.core.sender.last_sequence.0;
    for number in [0, 1, 10, first - 1, last + 1, u64::MAX] {
        b.peer_sends_unsequenced(ack(number));
    }
    assert!(!left(&b) && !b.core.peers[&name("a")].incarnation.proof.given);
    b.peer_sends_unsequenced(ack(last));
    assert!(left(&b), "{:?}", b.events);
}

#[test]
fn an_acknowledgement_for_another_node_or_of_another_incarnation_is_no_proof() {
    let mut b = LegacyFixture::joined();
    let mut message = Message {
        sequence: None,
        ..b.frame(0, ack(b.core.sender.last_sequence.0))
    };
    b.receive(message.clone());
    message.to = Some(name("c"));
    b.receive(message.clone());
    message.to = Some(name("b"));
    message.generation = Some(Generation(499));
    b.receive(message.clone());
    assert!(!b.core.peers[&name("a")].incarnation.proof.given);
    message.generation = Some(Generation(500));
    b.receive(message);
    assert!(b.core.peers[&name("a")].incarnation.proof.given);
}

#[test]
fn a_peer_that_was_gone_has_to_acknowledge_something_newer() {
    let mut b = LegacyFixture::joined();
    let recorded = b.core.sender.last_sequence.0;
    b.peer_sends_unsequenced(ack(recorded));
    b.pass(millis(9900));
    let said_before = b.core.sender.last_sequence.0;
    b.pass(millis(200));
    assert_eq!(b.count_events(|e| matches!(e, Event::PeerDead { .. })), 1);
    b.peer_sends(status(NodeState::Active));
    b.peer_sends_unsequenced(ack(recorded));
    b.peer_sends_unsequenced(ack(said_before));
    b.peer_sends(MessageBody::ShutDone);
    assert!(!left(&b));
    b.pass(secs(1));
    b.peer_sends_unsequenced(ack(b.core.sender.last_sequence.0));
    assert!(left(&b));
}

#[test]
fn heartbeats_go_out_faster_until_an_old_peer_has_acknowledged_one_and_never_more_than_25() {
    let mut b = LegacyFixture::joined();
    b.sent.clear();
    b.pass(millis(1000));
    assert!((5..=7).contains(&b.beats().len()), "{}", b.beats().len());
    b.pass_beating(9);
    let hurried = b.beats().len();
    assert!((25..=36).contains(&hurried), "{hurried}");

    let mut b = LegacyFixture::joined();
    b.peer_sends_unsequenced(ack(b.core.sender.last_sequence.0));
    b.sent.clear();
    b.pass_beating(10);
    assert_eq!(b.beats().len(), 10, "proven: one a keepalive");
}

#[test]
fn two_heartbeats_prove_liveness_without_flow_control() {
    let plain = || MessageBody::Status {
        state: NodeState::Up,
        deadtime_ms: None,
        flow_control: false,
        beat: None,
    };
    let mut b = LegacyFixture::new();
    b.peer_sends(plain());
    assert!(!b.core.peers[&name("a")].incarnation.proof.given);
    b.peer_sends(plain());
    assert!(b.core.peers[&name("a")].incarnation.proof.given);

    let mut b = LegacyFixture::joined();
    (0..5).for_each(|_| b.peer_sends(plain()));
    assert!(
        !b.core.peers[&name("a")].incarnation.proof.given,
        "once flow control, always flow control"
    );
}

#[test]
fn deferred_messages_are_bounded_and_ordered() {
    let mut b = LegacyFixture::joined();
    (0..50).for_each(|_| b.peer_sends(MessageBody::Starting));
    let kept: Vec<u64> = b.core.peers[&name("a")]
        .incarnation
        .proof
        .deferred
        .iter()
        .map(|m| m.sequence.unwrap().0)
        .collect();
    assert_eq!(kept, (38..=53).collect::<Vec<_>>());
    b.peer_sends_unsequenced(ack(b.core.sender.last_sequence.0));
    assert!(
        b.core.peers[&name("a")]
            .incarnation
            .proof
            .deferred
            .is_empty()
    );
}

#[test]
fn acknowledgements_of_a_dead_peer_do_not_revive_a_link() {
    let mut b = LegacyFixture::joined();
    b.pass(secs(11));
    b.events.clear();
    b.peer_sends_unsequenced(ack(b.core.sender.last_sequence.0));
    assert_eq!(b.events, []);
}

#[test]
fn systole_peers_prove_liveness_by_acknowledgement() {
    let world = TestCluster::settled(&["a", "b"]);
    for (me, other) in [("a", "b"), ("b", "a")] {
        assert!(world.core(me).peers[&name(other)].incarnation.proof.given);
    }
}

#[test]
fn restarted_node_with_persisted_state_accepts_its_running_peer() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.power_cut("b");
    world.run(secs(1));
    assert!(world.nodes[&name("b")].peers.contains_key(&name("a")));
    world.boot("b");
    world.run(secs(10));
    assert!(world.serves("a"));
    assert_eq!(
        world.count_events("b", |e| matches!(e, Event::OldGeneration { .. })),
        0
    );
}
