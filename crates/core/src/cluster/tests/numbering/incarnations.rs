//! Tests of peer restarts, and of forged frames that imitate one.

use super::fixture::{LegacyFixture, OURS, status};
use crate::cluster::tests::world::{TestCluster, millis, name, secs};
use systole_types::{
    Beat, Event, Generation, Input, LinkName, Message, MessageBody, NodeIdentity, NodeState,
    PeerAck, Sequence,
};

fn active() -> MessageBody {
    status(NodeState::Active)
}

fn of_life(b: &LegacyFixture, generation: u64, number: u64, body: MessageBody) -> Message {
    let mut message = b.frame(number, body);
    message.generation = Some(Generation(generation));
    message
}

/// Returns the peer's generation and sequence number that the core has accepted.
fn known(b: &LegacyFixture) -> (u64, u64) {
    let peer = &b.core.peers[&name("a")];
    (
        peer.incarnation.generation.unwrap().0,
        peer.incarnation.window.last().0,
    )
}

#[test]
fn one_frame_far_ahead_does_not_lock_the_owner_out() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    b.receive(b.frame(b.number + 501, active()));
    b.pass_beating(20);
    assert_eq!(known(&b), (500, b.number));
    assert_eq!(
        b.count_events(|e| matches!(
            e,
            Event::PeerDead { .. } | Event::LateBeat { .. } | Event::PacketsLost { .. }
        )),
        0
    );
}

#[test]
fn forged_future_generation_does_not_replace_a_live_peer() {
    let mut b = LegacyFixture::joined();
    for n in 0..20 {
        b.receive(of_life(&b, 1500, 2 * n + 1, status(NodeState::Init)));
        b.receive(of_life(&b, 1500, 2 * n + 2, MessageBody::ShutDone));
        b.pass_beating(1);
    }
    assert_eq!(known(&b), (500, b.number));
    assert_eq!(b.core.peers[&name("a")].state, NodeState::Active);
    assert_eq!(
        b.count_events(|e| matches!(e, Event::PeerLeft { .. } | Event::PeerRestarted { .. })),
        0
    );
}

#[test]
fn quick_restart_is_accepted_with_its_buffered_messages() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    b.answers();
    b.generation = 501;
    b.number = 0;
    b.pass(millis(300));
    b.peer_sends(status(NodeState::Init));
    b.peer_sends(status(NodeState::Up));
    let mut question = b.frame(3, MessageBody::ReqNodes);
    question.to = Some(name("b"));
    b.receive(question);
    assert_eq!(b.answers(), []);
    b.pass(millis(1199));
    assert_eq!(known(&b).0, 500);
    b.pass(millis(1));
    assert_eq!(known(&b), (501, 3));
    // The peer was late, so the core may have sent liveness requests too.
    assert!(matches!(
        b.answers()[..],
        [MessageBody::ReqNodes, .., MessageBody::RepNodes { .. }]
            | [MessageBody::RepNodes { .. }, ..]
    ));
    assert_eq!(
        b.events.last(),
        Some(&Event::PeerState {
            node: name("a"),
            state: NodeState::Up
        })
    );
    assert_eq!(
        b.count_events(|e| matches!(e, Event::PeerRestarted { .. })),
        1
    );
    assert_eq!(b.count_events(|e| matches!(e, Event::PeerDead { .. })), 0);
}

#[test]
fn local_stall_is_not_silence_of_the_known_incarnation() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    let next = b.number + 1;
    b.now = b.now + secs(3);
    b.input(Input::Stalled { for_ms: 3000 });
    // The first messages queued during the stall are forged.
    b.receive(of_life(&b, 1500, 1, active()));
    b.receive(of_life(&b, 1500, 2, active()));
    b.receive(b.frame(next, active()));
    b.input(Input::Tick);
    assert_eq!(known(&b), (500, next));
}

#[test]
fn a_restarting_node_hears_us_at_once() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    b.pass(millis(300));
    b.sent.clear();
    b.generation = 501;
    b.receive(b.frame(1, status(NodeState::Init)));
    assert_eq!(b.beats().len(), 1);
    (2..50).for_each(|n| b.receive(b.frame(n, active())));
    assert_eq!(
        b.beats().len(),
        1,
        "a flood of doubtful frames is no flood of beats"
    );
}

#[test]
fn single_frame_starts_an_incarnation_only_for_a_silent_peer() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    b.receive(of_life(&b, 501, 1, active()));
    b.pass(secs(9));
    assert_eq!(known(&b).0, 500);
    b.pass(secs(2));
    assert_eq!(known(&b).0, 501);
    assert_eq!(b.count_events(|e| matches!(e, Event::PeerDead { .. })), 0);
    b.pass(secs(9));
    assert_eq!(
        b.count_events(|e| matches!(e, Event::PeerDead { .. })),
        1,
        "that life is silent too"
    );
}

/// A stray request must not erase the record of a peer's unconfirmed restart, or the peer would be
/// declared dead.
#[test]
fn request_does_not_evict_a_candidate_incarnation() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    b.receive(of_life(&b, 501, 1, active()));
    b.receive(of_life(&b, 502, 1, MessageBody::ReqNodes));
    b.pass(secs(11));
    assert_eq!(known(&b).0, 501);
    assert_eq!(b.count_events(|e| matches!(e, Event::PeerDead { .. })), 0);
}

/// A heartbeat numbered far ahead is accepted after a delay. The peer must not be declared dead at
/// that moment.
#[test]
fn one_frame_far_ahead_shows_too_that_a_silent_peer_is_not_dead() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    let ahead = b.number + 501;
    b.receive(b.frame(ahead, active()));
    b.pass(secs(11));
    assert_eq!(known(&b), (500, ahead));
    assert_eq!(b.count_events(|e| matches!(e, Event::PeerDead { .. })), 0);
}

#[test]
fn new_incarnation_of_a_dead_peer_is_accepted_immediately() {
    let mut b = LegacyFixture::joined();
    b.pass(secs(11));
    b.generation = 501;
    b.number = 0;
    b.peer_sends(status(NodeState::Init));
    assert_eq!(known(&b), (501, 1));
    assert!(b.core.peers[&name("a")].is_alive());
}

#[test]
fn only_a_heartbeat_starts_an_incarnation_and_earlier_messages_are_kept() {
    let mut b = LegacyFixture::new();
    let mut question = b.frame(1, MessageBody::ReqNodes);
    question.to = Some(name("b"));
    b.receive(question);
    assert!(!b.core.peers[&name("a")].is_alive());
    b.receive(b.frame(2, status(NodeState::Up)));
    assert_eq!(known(&b), (500, 2));
}

#[test]
fn pending_messages_are_bounded_and_need_a_heartbeat() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(3);
    b.generation = 501;
    (1..=100).for_each(|n| b.receive(b.frame(n, MessageBody::Starting)));
    b.pass(secs(2));
    assert_eq!(known(&b).0, 500);
    b.receive(b.frame(101, active()));
    assert_eq!(known(&b), (501, 101));
    assert!(b.core.peers[&name("a")].candidate.is_none());
}

/// Messages from a restarted peer wait in a small buffer until the restart is verified. Its newest
/// heartbeat must never be pushed out of that buffer, because it says which groups the peer runs.
#[test]
fn newest_deferred_heartbeat_is_never_evicted() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(3);
    b.generation = 501;
    (1..=100).for_each(|n| {
        b.receive(b.frame(
            n,
            if n == 50 {
                active()
            } else {
                MessageBody::Starting
            },
        ))
    });
    b.pass(secs(2));
    assert_eq!(known(&b), (501, 100));
    assert_eq!(b.core.peers[&name("a")].state, NodeState::Active);
}

#[test]
fn deferred_heartbeats_are_evicted_before_requests() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(3);
    b.generation = 501;
    b.number = 0;
    let mut question = b.frame(1, MessageBody::ReqNodes);
    question.to = Some(name("b"));
    b.receive(question);
    (2..=40).for_each(|n| b.receive(b.frame(n, active())));
    b.answers();
    b.pass(secs(2));
    assert_eq!(known(&b), (501, 40));
    let answers = b.answers();
    assert!(
        answers
            .iter()
            .any(|a| matches!(a, MessageBody::RepNodes { .. })),
        "{answers:?}"
    );
    assert!(
        answers.contains(&MessageBody::Rexmit {
            first: Sequence(2),
            last: Sequence(2)
        }),
        "{answers:?}"
    );
}

/// After a stall, distrusting a jump in sequence numbers would prolong a split brain by a keepalive
/// or two.
#[test]
fn sequence_jump_is_accepted_after_a_stall_without_queued_messages() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(5);
    b.pass(millis(100));
    b.input(Input::Stalled { for_ms: 19_000 });
    b.input(Input::Tick);
    b.number += 600;
    b.peer_sends(active());
    assert_eq!(known(&b), (500, b.number));
    b.receive(b.frame(b.number + 501, active()));
    assert_eq!(known(&b), (500, b.number), "only the first one after it");
    // Messages that were queued during the stall continue the sequence, so a jump among them is
    // still suspicious.
    b.pass(millis(100));
    b.input(Input::Stalled { for_ms: 19_000 });
    b.receive(b.frame(b.number + 501, active()));
    b.peer_sends(active());
    b.input(Input::Tick);
    assert_eq!(known(&b), (500, b.number));
}

/// Accepting a jump in sequence numbers must not reset the replay protection of each link.
#[test]
fn sequence_jump_keeps_the_replay_protection_of_links() {
    let mut b = LegacyFixture::joined();
    b.pass_beating(3);
    b.input(Input::Received {
        link: LinkName("/dev/ttyS0".into()),
        message: b.frame(b.number + 9000, active()),
    });
    b.pass(secs(11));
    assert_eq!(known(&b), (500, b.number + 9000));
    b.events.clear();
    b.receive(b.frame(b.number, active()));
    assert_eq!(b.count_events(|e| matches!(e, Event::LinkUp { .. })), 0);
}

/// Suspiciously numbered frames are held back until they prove genuine. They must then count as
/// traffic on every link that delivered them, or the slower link would time out.
#[test]
fn links_of_unconfirmed_frames_come_up_on_confirmation() {
    let mut b = LegacyFixture::joined();
    let serial = || LinkName("/dev/ttyS0".into());
    b.input(Input::Received {
        link: serial(),
        message: b.frame(b.number, active()),
    });
    b.pass_beating(3);
    let number = b.number + 2000;
    // Send more frames than the core can hold back for verification: the dropped ones must keep the
    // link up too.
    for number in number..number + 40 {
        b.receive(b.frame(number, active()));
        b.input(Input::Received {
            link: serial(),
            message: b.frame(number, active()),
        });
    }
    b.pass(secs(2));
    b.number = number + 39;
    assert_eq!(known(&b), (500, b.number));
    (number..b.number).for_each(|n| {
        b.input(Input::Received {
            link: serial(),
            message: b.frame(n, active()),
        })
    });
    b.pass_beating(9);
    let dead = |e: &Event| matches!(e, Event::LinkDead { .. });
    assert_eq!(
        b.count_events(dead),
        0,
        "ten seconds have not passed since it was believed"
    );
    b.pass_beating(1);
    assert_eq!(b.count_events(dead), 1);
}

#[test]
fn quick_restart_is_accepted_before_deadtime() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.power_cut("b");
    world.boot("b");
    let took = world.until(secs(6), "a accepts the new incarnation", |w| {
        w.count_events("a", |e| matches!(e, Event::PeerRestarted { .. })) == 1
    });
    assert!(took <= millis(3001), "{took:?}");
    world.run(secs(30));
    assert!(world.serves("a"));
    assert_eq!(
        world.count_events("a", |e| matches!(e, Event::PeerDead { .. })),
        0
    );
}

/// A node whose generation (start counter) is at its maximum cannot raise it, so it must not reuse
/// sequence numbers.
#[test]
fn sequence_numbers_do_not_repeat_in_the_highest_generation() {
    let mut b = LegacyFixture::with(NodeIdentity {
        uuid: OURS,
        generation: Generation(u64::MAX),
        sequence_seed: 0,
        known: vec![],
        unstopped: Default::default(),
        agreed: Default::default(),
        overrides: Default::default(),
        rights: Default::default(),
    });
    let hears = PeerAck {
        node: name("b"),
        generation: Generation(u64::MAX),
        sequence: Sequence(u64::MAX),
    };
    let beat = Beat {
        version: 1,
        configuration: 7,
        acks: vec![hears],
        ..Beat::default()
    };
    for _ in 0..3 {
        b.peer_sends(MessageBody::Status {
            state: NodeState::Active,
            deadtime_ms: None,
            flow_control: true,
            beat: Some(std::sync::Arc::new(beat.clone())),
        });
        b.pass(secs(1));
    }
    let numbers: Vec<_> = b
        .sent
        .iter()
        .filter_map(|(_, message)| message.sequence)
        .collect();
    assert!(
        numbers.len() > 3 && numbers.is_sorted_by(|a, b| a < b),
        "{numbers:?}"
    );
    assert_eq!(
        b.count_events(|e| matches!(e, Event::GenerationRaised { .. })),
        0
    );
}

/// The peer's shutdown notice arrives first, over the faster link. Its sequence number is so far
/// ahead that the notice is buffered until a heartbeat arrives.
#[test]
fn deferred_shutdown_notice_applies_with_the_preceding_heartbeat() {
    let mut b = LegacyFixture::joined();
    b.peer_sends_unsequenced(MessageBody::Ack {
        sequence: b.core.sender.last_sequence,
    });
    let left = |b: &LegacyFixture| b.count_events(|e| matches!(e, Event::PeerLeft { .. }));
    b.receive(b.frame(b.number + 302, MessageBody::ShutDone));
    assert_eq!(left(&b), 0);
    b.receive(b.frame(b.number + 301, status(NodeState::Active)));
    assert_eq!(left(&b), 1);
}

/// A shutdown notice that overtakes the peer's last heartbeat must also take effect after a
/// partition, however far the peer's sequence numbers have advanced.
#[test]
fn deferred_shutdown_notice_applies_after_a_sequence_jump() {
    let mut b = LegacyFixture::joined();
    b.peer_sends_unsequenced(MessageBody::Ack {
        sequence: b.core.sender.last_sequence,
    });
    let dead = |b: &LegacyFixture| b.count_events(|e| matches!(e, Event::PeerDead { .. }));
    while dead(&b) == 0 {
        b.pass(secs(1));
    }
    b.receive(b.frame(b.number + 802, MessageBody::ShutDone));
    b.receive(b.frame(b.number + 801, status(NodeState::Active)));
    assert!(b.core.peers.values().all(|peer| peer.candidate.is_none()
        && peer.incarnation.window.last() == Sequence(b.number + 802)));
}
