//! Tests in which two runs of a daemon get the same generation (start counter), after a lost disk
//! and a wrong clock. Acknowledgements sent to the first run must not count for the second
//! (decision 24).

use super::fixture::{LegacyFixture, OURS, settings, status};
use crate::cluster::tests::world::{KEY, millis, name, secs};
use systole_types::{
    ArpProbeMode, Beat, Claim, ClaimState, Event, Fitness, Generation, GroupId, GroupSettings,
    JobKind, Message, MessageBody, NodeIdentity, NodeState, PeerAck, RetryLimit, Sequence,
};

fn identity(seed: u32) -> NodeIdentity {
    NodeIdentity {
        uuid: OURS,
        generation: Generation(1004),
        sequence_seed: seed,
        known: vec![],
        unstopped: Default::default(),
        agreed: Default::default(),
        overrides: Default::default(),
        rights: Default::default(),
    }
}

/// Returns a fixture whose node under test, `b`, is the home node of one group.
fn home(seed: u32) -> LegacyFixture {
    let group = GroupSettings {
        id: GroupId::of_key(KEY),
        key: KEY.to_owned(),
        label: None,
        nodes: vec![name("b"), name("a")],
        interfaces: vec![],
        probe: ArpProbeMode::Off,
        retries: RetryLimit::default(),
        has_data: false,
        warm: false,
        follows: false,
        has_checks: false,
        has_hook: false,
        has_route: false,
        stateless: false,
        preference_delay: None,
        priorities: Vec::new(),
        replica: None,
    };
    LegacyFixture::of(
        systole_types::ClusterSettings {
            groups: vec![group],
            ..settings()
        },
        identity(seed),
    )
}

/// Builds a heartbeat in which node `a` runs no group and acknowledges everything that node `b` has
/// sent.
fn answer(b: &LegacyFixture, number: u64) -> Message {
    let group = GroupId::of_key(KEY);
    let beat = Beat {
        version: 1,
        configuration: 7,
        acks: vec![PeerAck {
            node: name("b"),
            generation: b.core.generation(),
            sequence: b.core.sender.last_sequence,
        }],
        claims: vec![Claim {
            group,
            state: ClaimState::Idle,
            epoch: 0,
            fitness: Fitness::Fit,
            to: None,
        }],
        ..Beat::default()
    };
    let beat = Some(std::sync::Arc::new(beat));
    b.frame(
        number,
        MessageBody::Status {
            state: NodeState::Active,
            deadtime_ms: None,
            flow_control: true,
            beat,
        },
    )
}

fn starts(b: &LegacyFixture) -> bool {
    b.jobs.iter().any(|job| job.kind == JobKind::Start)
}

/// Replayed acknowledgements from before a node's restart must not let it take a group that its
/// peer runs.
#[test]
fn replayed_acks_of_a_reused_generation_allow_no_start() {
    let mut former = home(1 << 20);
    let mut recorded = Vec::new();
    for number in 1..30 {
        let sent = answer(&former, number);
        recorded.push(sent.clone());
        former.receive(sent);
        former.pass(millis(100));
    }
    assert!(starts(&former), "they were answers when they were said");
    // Try sequence numbers both below and above those that the node used before its restart.
    for seed in [1, 1 << 29] {
        let mut again = home(seed);
        for sent in &recorded {
            again.receive(sent.clone());
            again.pass(millis(100));
        }
        assert!(
            !starts(&again) && !again.core.peers[&name("a")].incarnation.proof.given,
            "{seed}"
        );
        assert_ne!(
            again.core.peers[&name("a")].hears_us(&again.core),
            Some(true),
            "{seed}"
        );
        // Fresh acknowledgements are still accepted.
        for number in 30..40 {
            again.receive(answer(&again, number));
            again.pass(millis(100));
        }
        assert!(starts(&again), "{seed}");
    }
}

/// A legacy peer's acknowledgement has only a sequence number, and does not say which run of our
/// daemon it is for.
#[test]
fn replayed_legacy_acks_of_a_reused_generation_are_ignored() {
    let joined = |seed| {
        let mut b = LegacyFixture::with(identity(seed));
        (0..3).for_each(|_| b.peer_sends(status(NodeState::Up)));
        b.pass(secs(2));
        b
    };
    let acknowledged = joined(1 << 20).core.sender.last_sequence;
    for seed in [1, 1 << 29] {
        let mut again = joined(seed);
        again.peer_sends_unsequenced(MessageBody::Ack {
            sequence: acknowledged,
        });
        again.peer_sends(MessageBody::ShutDone);
        assert_eq!(
            again.count_events(|e| matches!(e, Event::PeerLeft { .. })),
            0,
            "{seed}"
        );
        again.peer_sends_unsequenced(MessageBody::Ack {
            sequence: Sequence(again.core.sender.last_sequence.0),
        });
        assert_eq!(
            again.count_events(|e| matches!(e, Event::PeerLeft { .. })),
            1,
            "{seed}"
        );
    }
}

/// A peer's report of a failed stop must block the group, even if it follows a restart that is
/// never confirmed.
#[test]
fn failed_stop_of_a_candidate_incarnation_blocks_the_group() {
    for (state, free) in [(ClaimState::Idle, true), (ClaimState::Blocked, false)] {
        let mut b = home(1 << 20);
        let hears = |b: &mut LegacyFixture, generation: u64, number: u64, state: ClaimState| {
            let mut sent = answer(b, number);
            sent.generation = Some(Generation(generation));
            if let MessageBody::Status {
                beat: Some(beat), ..
            } = &mut sent.body
            {
                let beat = std::sync::Arc::make_mut(beat);
                beat.acks.clear();
                beat.claims[0].state = state;
            }
            b.receive(sent);
            b.pass(millis(100));
        };
        (1..4).for_each(|number| hears(&mut b, 500, number, ClaimState::Idle));
        hears(&mut b, 501, 1, state);
        hears(&mut b, 500, 4, ClaimState::Idle);
        b.pass(secs(120));
        assert_eq!(starts(&b), free, "{state:?}");
        // The peer unblocks the group by reporting it as idle, in heartbeats that acknowledge ours.
        b.generation = 502;
        for number in 1..10 {
            b.receive(answer(&b, number));
            b.pass(millis(100));
        }
        assert!(starts(&b), "{state:?}");
    }
}

/// Replayed messages from two runs of the peer's daemon arrive interleaved, and only the older run
/// is accepted. The group's epoch (start counter) must still be learnt from the newer run.
#[test]
fn epoch_of_a_candidate_incarnation_is_recorded() {
    let mut b = home(1);
    b.receive(answer(&b, 1));
    let mut later = answer(&b, 1);
    later.generation = later.generation.map(|known| Generation(known.0 + 1));
    let MessageBody::Status {
        beat: Some(beat), ..
    } = &mut later.body
    else {
        panic!("no beat")
    };
    std::sync::Arc::make_mut(beat).claims[0].epoch = 5;
    b.receive(later);
    b.receive(answer(&b, 2));
    let a = &b.core.peers[&name("a")];
    assert!(
        a.candidate.is_none() && a.incarnation.generation == Some(Generation(b.generation)),
        "the known life goes on"
    );
    assert_eq!(
        crate::group::highest_epoch(b.core.context(), GroupId::of_key(KEY)),
        5
    );
}
