//! Tests of a generation that is reused after a lost disk and a wrong clock. Acknowledgements of its first use must not
//! count for the second (decision 24).

use super::beside::{Beside, OURS, settings, status};
use crate::cluster::tests::world::{KEY, millis, name, secs};
use crate::node::Identity;
use crate::{
    Beat, Body, Claim, ClaimState, Event, Fitness, Generation, GroupId, GroupSettings, Hears, JobKind, Message,
    NodeState, Probing, Retries, Sequence,
};

fn identity(chance: u32) -> Identity {
    Identity {
        uuid: OURS,
        generation: Generation(1004),
        chance,
        known: vec![],
        unstopped: Default::default(),
        agreed: Default::default(),
        rights: Default::default(),
    }
}

/// Returns node b, the home node of one group.
fn home(chance: u32) -> Beside {
    let group = GroupSettings {
        id: GroupId::of_key(KEY),
        key: KEY.to_owned(),
        label: None,
        nodes: vec![name("b"), name("a")],
        interfaces: vec![],
        probe: Probing::Off,
        retries: Retries::default(),
        once: false,
        warm: false,
        follows: false,
        copy: None,
    };
    Beside::of(crate::Settings { groups: vec![group], ..settings() }, identity(chance))
}

/// Builds a heartbeat of a that claims no group and acknowledges everything that b has sent.
fn answer(b: &Beside, number: u64) -> Message {
    let group = GroupId::of_key(KEY);
    let beat = Beat {
        version: 1,
        configuration: 7,
        hears: vec![Hears { node: name("b"), generation: b.core.generation(), sequence: b.core.voice.said }],
        claims: vec![Claim { group, state: ClaimState::Idle, epoch: 0, fitness: Fitness::Fit, to: None }],
        ..Beat::default()
    };
    let beat = Some(std::sync::Arc::new(beat));
    b.frame(number, Body::Status { state: NodeState::Active, deadtime_ms: None, flow_control: true, beat })
}

fn starts(b: &Beside) -> bool {
    b.jobs.iter().any(|job| job.kind == JobKind::Start)
}

/// Replayed acknowledgements of a previous incarnation must not let the node take a group that its peer runs.
#[test]
fn answers_to_the_same_life_before_it_was_lost_allow_nothing() {
    let mut former = home(1 << 20);
    let mut recorded = Vec::new();
    for number in 1..30 {
        let said = answer(&former, number);
        recorded.push(said.clone());
        former.hears(said);
        former.pass(millis(100));
    }
    assert!(starts(&former), "they were answers when they were said");
    // Try sequence numbers both below and above those of the previous incarnation.
    for chance in [1, 1 << 29] {
        let mut again = home(chance);
        for said in &recorded {
            again.hears(said.clone());
            again.pass(millis(100));
        }
        assert!(!starts(&again) && !again.core.peers[&name("a")].life.proof.given, "{chance}");
        assert_ne!(again.core.hears_us(&again.core.peers[&name("a")]), Some(true), "{chance}");
        // Fresh acknowledgements are still accepted.
        for number in 30..40 {
            again.hears(answer(&again, number));
            again.pass(millis(100));
        }
        assert!(starts(&again), "{chance}");
    }
}

/// A legacy peer's acknowledgement contains only a sequence number, and not our generation.
#[test]
fn acknowledgements_of_the_same_life_before_it_was_lost_prove_nothing() {
    let joined = |chance| {
        let mut b = Beside::with(identity(chance));
        (0..3).for_each(|_| b.says(status(NodeState::Up)));
        b.pass(secs(2));
        b
    };
    let acknowledged = joined(1 << 20).core.voice.said;
    for chance in [1, 1 << 29] {
        let mut again = joined(chance);
        again.says_aside(Body::Ack { sequence: acknowledged });
        again.says(Body::ShutDone);
        assert_eq!(again.told(|e| matches!(e, Event::PeerLeft { .. })), 0, "{chance}");
        again.says_aside(Body::Ack { sequence: Sequence(again.core.voice.said.0) });
        assert_eq!(again.told(|e| matches!(e, Event::PeerLeft { .. })), 1, "{chance}");
    }
}

/// A failed stop must block the group even if it is reported by an incarnation that is never accepted.
#[test]
fn what_a_life_that_is_not_believed_could_not_stop_is_taken_by_nobody() {
    for (state, free) in [(ClaimState::Idle, true), (ClaimState::Blocked, false)] {
        let mut b = home(1 << 20);
        let hears = |b: &mut Beside, life: u64, number: u64, state: ClaimState| {
            let mut said = answer(b, number);
            said.generation = Some(Generation(life));
            if let Body::Status { beat: Some(beat), .. } = &mut said.body {
                let beat = std::sync::Arc::make_mut(beat);
                beat.hears.clear();
                beat.claims[0].state = state;
            }
            b.hears(said);
            b.pass(millis(100));
        };
        (1..4).for_each(|number| hears(&mut b, 500, number, ClaimState::Idle));
        hears(&mut b, 501, 1, state);
        hears(&mut b, 500, 4, ClaimState::Idle);
        b.pass(secs(120));
        assert_eq!(starts(&b), free, "{state:?}");
        // The peer unblocks the group with an idle claim that acknowledges our heartbeats.
        b.generation = 502;
        for number in 1..10 {
            b.hears(answer(&b, number));
            b.pass(millis(100));
        }
        assert!(starts(&b), "{state:?}");
    }
}

/// Replayed messages of two incarnations arrive interleaved, and only the older incarnation is accepted.
#[test]
fn an_epoch_in_a_life_that_is_not_believed_is_known_all_the_same() {
    let mut b = home(1);
    b.hears(answer(&b, 1));
    let mut later = answer(&b, 1);
    later.generation = later.generation.map(|known| Generation(known.0 + 1));
    let Body::Status { beat: Some(beat), .. } = &mut later.body else { panic!("no beat") };
    std::sync::Arc::make_mut(beat).claims[0].epoch = 5;
    b.hears(later);
    b.hears(answer(&b, 2));
    let a = &b.core.peers[&name("a")];
    assert!(a.candidate.is_none() && a.life.generation == Some(Generation(b.generation)), "the known life goes on");
    assert_eq!(b.core.highest_epoch(GroupId::of_key(KEY)), 5);
}
