//! Tests of the size and rate limits of the retransmission buffer.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use super::{RetransmitBuffer, RetransmitResponse};
use systole_types::message::beat::{Beat, Claim, ClaimState, Fitness};
use systole_types::message::{Message, MessageBody, NodeState};
use systole_types::names::{Generation, GroupId, NodeName, Sequence};
use systole_types::time::Moment;

fn message(number: u64, body: MessageBody) -> Message {
    Message {
        from: NodeName::new("a").unwrap(),
        uuid: None,
        to: None,
        to_uuid: None,
        generation: Some(Generation(1)),
        sequence: Some(Sequence(number)),
        body,
    }
}

fn history(numbers: std::ops::RangeInclusive<u64>) -> RetransmitBuffer {
    let mut history = RetransmitBuffer::default();
    numbers.for_each(|n| history.keep(&message(n, MessageBody::Starting)));
    history
}

fn at(ms: u64) -> Moment {
    Moment::from_ms(10_000 + ms)
}

fn ask(history: &mut RetransmitBuffer, from: u64, to: u64, ms: u64) -> Vec<RetransmitResponse> {
    history.retransmit(Sequence(from), Sequence(to), (Sequence(1), Sequence(1000)), at(ms))
}

fn numbers(answers: &[RetransmitResponse]) -> Vec<u64> {
    let sent = |a: &RetransmitResponse| match a {
        RetransmitResponse::Resend(m) => m.sequence.map(|s| s.0),
        RetransmitResponse::Gone(..) => None,
    };
    answers.iter().filter_map(sent).collect()
}

#[test]
fn retransmission_is_unchanged_and_rate_limited() {
    let mut history = history(1..=1000);
    assert_eq!(
        ask(&mut history, 900, 900, 0),
        [RetransmitResponse::Resend(Box::new(message(900, MessageBody::Starting)))]
    );
    assert_eq!(ask(&mut history, 900, 900, 239), []);
    assert_eq!(numbers(&ask(&mut history, 900, 900, 240)), [900]);
}

#[test]
fn buffer_keeps_500_messages_and_refuses_older_ones() {
    let mut history = history(1..=1000);
    assert_eq!(ask(&mut history, 500, 500, 0), [RetransmitResponse::Gone(Sequence(500), "seqno too low")]);
    assert_eq!(numbers(&ask(&mut history, 501, 501, 0)), [501]);
}

#[test]
fn unsent_message_is_not_retransmitted() {
    let mut history = history(1..=1000);
    assert_eq!(ask(&mut history, 1001, u64::MAX, 0), []);
    assert_eq!(ask(&mut history, u64::MAX, u64::MAX, 0), []);
    assert_eq!(ask(&mut history, 900, 800, 0), []);
}

#[test]
fn at_most_fifty_messages_are_retransmitted_per_window() {
    let mut history = history(1..=1000);
    assert_eq!(numbers(&ask(&mut history, 600, 1000, 0)), (600..650).collect::<Vec<_>>());
    let flood: usize = (0..400).map(|n| ask(&mut history, 600 + n, 600 + n, 100).len()).sum();
    assert_eq!(flood, 0);
    let second: usize = (0..4)
        .flat_map(|w| (0..400).map(move |n| (w, n)))
        .map(|(w, n)| ask(&mut history, 600 + n, 600 + n, 250 * (w + 1)).len())
        .sum();
    assert_eq!(second, 200, "fifty in each quarter of a second");
}

#[test]
fn refusals_count_as_answers() {
    let mut history = history(1..=1000);
    let flood: usize = (0..400).map(|n| ask(&mut history, n, n, 0).len()).sum();
    assert_eq!(flood, 50);
}

#[test]
fn heartbeats_with_a_thousand_claims_are_kept_in_smaller_number() {
    let claim = Claim { group: GroupId(1), state: ClaimState::Idle, epoch: 0, fitness: Fitness::Fit, to: None };
    let beat = Beat { version: 1, claims: vec![claim; 1000], ..Beat::default() };
    let mut history = RetransmitBuffer::default();
    for n in 1..=1000 {
        let beat = Some(std::sync::Arc::new(beat.clone()));
        history.keep(&message(
            n,
            MessageBody::Status { state: NodeState::Up, deadtime_ms: None, flow_control: true, beat },
        ));
    }
    assert_eq!(numbers(&ask(&mut history, 960, 1000, 0)).len(), 19);
}
