//! Tests of when the notice that tells the peers of a crash must be rebuilt.
#![allow(clippy::unwrap_used)]

use super::*;
use systole_types::{Claim, ClaimState, Fitness, GroupId, NodeName, NodeState};

fn beat(generation: u64, number: u64, state: ClaimState, leaving: bool) -> Message {
    let claim = Claim { group: GroupId(1), state, epoch: 1, fitness: Fitness::Fit, to: None };
    let beat = Beat { version: 1, configuration: 7, leaving, claims: vec![claim], ..Beat::default() };
    let body = MessageBody::Status {
        state: NodeState::Active,
        deadtime_ms: None,
        flow_control: true,
        beat: Some(Arc::new(beat)),
    };
    message_with(generation, number, body)
}

fn message_with(life: u64, number: u64, body: MessageBody) -> Message {
    let from = NodeName::new("alpha").unwrap();
    let generation = Some(Generation(life));
    let sequence = Some(Sequence(number));
    Message { from, uuid: None, to: None, to_uuid: None, generation, sequence, body }
}

/// Imitates the end of an event loop iteration. Returns true if the crash notice would be rebuilt.
fn is_updated(tracker: &mut GoodbyeTracker, newest: u64) -> bool {
    let stale = std::mem::take(&mut tracker.stale);
    if stale {
        tracker.until = Sequence(newest + Cluster::CRASH_NOTICE_VALID_FOR);
    }
    stale
}

#[test]
fn goodbye_is_updated_when_a_claim_changes() {
    use ClaimState::{Idle, Running};
    let mut tracker = GoodbyeTracker::default();
    let turns = [
        (beat(1, 1, Idle, false), true),
        (beat(1, 2, Idle, false), false),
        (beat(1, 3, Running, false), true),
        (beat(1, 4, Running, false), false),
        (beat(1, 5, Running, true), true),
        (beat(2, 1, Running, true), true),
    ];
    for (number, (message, updated)) in (1..).zip(turns) {
        tracker.observe_sent(&message);
        assert_eq!(is_updated(&mut tracker, message.sequence.unwrap().0), updated, "turn {number}");
    }
    tracker.renew();
    assert!(is_updated(&mut tracker, 1), "another hands has none");
}

#[test]
fn goodbye_is_updated_before_its_sequence_numbers_are_reached() {
    let mut tracker = GoodbyeTracker::default();
    tracker.observe_sent(&beat(1, 100, ClaimState::Idle, false));
    assert!(is_updated(&mut tracker, 100));
    let updated = (101..=200).filter(|number| {
        tracker.observe_sent(&message_with(1, *number, MessageBody::ReqNodes));
        is_updated(&mut tracker, *number)
    });
    let updated: Vec<u64> = updated.collect();
    assert_eq!(updated.first(), Some(&(100 + Cluster::CRASH_NOTICE_VALID_FOR)));
    assert!(updated.windows(2).all(|two| two[1] - two[0] == Cluster::CRASH_NOTICE_VALID_FOR), "{updated:?}");
}
