//! Tests when the stored goodbye must be updated.
#![allow(clippy::unwrap_used)]

use super::*;
use systole_core::{Claim, ClaimState, Fitness, GroupId, NodeName, NodeState};

fn beat(life: u64, number: u64, state: ClaimState, leaving: bool) -> Message {
    let claim = Claim { group: GroupId(1), state, epoch: 1, fitness: Fitness::Fit, to: None };
    let beat = Beat { version: 1, configuration: 7, leaving, claims: vec![claim], ..Beat::default() };
    let body =
        Body::Status { state: NodeState::Active, deadtime_ms: None, flow_control: true, beat: Some(Arc::new(beat)) };
    said(life, number, body)
}

fn said(life: u64, number: u64, body: Body) -> Message {
    let from = NodeName::new("alpha").unwrap();
    let (generation, sequence) = (Some(Generation(life)), Some(Sequence(number)));
    Message { from, uuid: None, to: None, to_uuid: None, generation, sequence, body }
}

/// Imitates the end of a loop iteration. Returns true if the goodbye is updated.
fn is_left(words: &mut LastWords, newest: u64) -> bool {
    let stale = std::mem::take(&mut words.stale);
    if stale {
        words.until = Sequence(newest + Cluster::LAST_WORDS_HOLD);
    }
    stale
}

#[test]
fn they_are_left_again_when_a_claim_changes_and_not_with_each_beat() {
    use ClaimState::{Idle, Running};
    let mut words = LastWords::default();
    let turns = [
        (beat(1, 1, Idle, false), true),
        (beat(1, 2, Idle, false), false),
        (beat(1, 3, Running, false), true),
        (beat(1, 4, Running, false), false),
        (beat(1, 5, Running, true), true),
        (beat(2, 1, Running, true), true),
    ];
    for (number, (message, left)) in (1..).zip(turns) {
        words.heard(&message);
        assert_eq!(is_left(&mut words, message.sequence.unwrap().0), left, "turn {number}");
    }
    words.renew();
    assert!(is_left(&mut words, 1), "another hands has none");
}

#[test]
fn they_are_left_again_before_their_numbers_are_passed_also_by_questions() {
    let mut words = LastWords::default();
    words.heard(&beat(1, 100, ClaimState::Idle, false));
    assert!(is_left(&mut words, 100));
    let left = (101..=200).filter(|number| {
        words.heard(&said(1, *number, Body::ReqNodes));
        is_left(&mut words, *number)
    });
    let left: Vec<u64> = left.collect();
    assert_eq!(left.first(), Some(&(100 + Cluster::LAST_WORDS_HOLD)));
    assert!(left.windows(2).all(|two| two[1] - two[0] == Cluster::LAST_WORDS_HOLD), "{left:?}");
}
