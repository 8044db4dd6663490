//! Tests of the legacy protocol state, following message sequences captured from Heartbeat.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn report(hold: LegacyGroupSet, stable: bool) -> ResourceReport {
    ResourceReport { hold, full: true, stable: Some(stable), leaving: false }
}

fn at(ms: u64) -> Moment {
    Moment::from_ms(ms)
}

fn by(ms: u64) -> CoreClock {
    CoreClock::starting(at(ms))
}

/// The state after a failover to this node, once the peer is back and stable.
fn returned() -> LegacyState {
    let mut old = LegacyState::joining(ResourceHalves::NONE);
    old.on_peer_gone();
    assert!(!old.apply_report(Sequence(1), &report(LegacyGroupSet::None, false), at(0)));
    assert!(old.apply_report(Sequence(2), &report(LegacyGroupSet::None, true), at(0)));
    old
}

#[test]
fn a_peer_that_came_back_is_given_its_half_in_three_steps() {
    let mut old = returned();
    assert!(old.due && old.assigned == ResourceHalves::ALL);
    let me = old.offer(ResourceHalves::THEIRS, &by(1)).unwrap();
    assert_eq!(me, MessageBody::AskResources { hold: LegacyGroupSet::Foreign, info: "me".into() });
    assert_eq!(old.accepted(), Some(ResourceHalves::THEIRS));
    let MessageBody::Resource { hold, stable, .. } = old.report(old.assigned, Some("standby")) else { panic!() };
    assert_eq!((hold, stable), (LegacyGroupSet::Local, Some(false)));
    let done = old.released(at(2)).unwrap();
    assert_eq!(done, MessageBody::AskResources { hold: LegacyGroupSet::Foreign, info: "done".into() });
    assert_eq!(old.done(), Some(HandoverStep::Completed(ResourceHalves::THEIRS)));
    assert!(old.is_settled() && old.claimed == ResourceHalves::THEIRS && !old.due);
}

#[test]
fn groups_are_acquired_only_after_peer_sends_done() {
    let mut old = LegacyState::joining(ResourceHalves::NONE);
    old.phase = JoinPhase::Starting { since: at(0) };
    assert!(old.apply_report(Sequence(5), &report(LegacyGroupSet::All, true), at(0)));
    old.finish_joining(at(0));
    assert_eq!(old.assigned, ResourceHalves::NONE, "it claims everything");
    old.offered(ResourceHalves::OURS, at(1));
    let other = old.accept(&by(1)).unwrap();
    assert_eq!(other, MessageBody::AskResources { hold: LegacyGroupSet::Foreign, info: "other".into() });
    assert_eq!(old.assigned, ResourceHalves::NONE);
    assert_eq!(old.done(), Some(HandoverStep::Acquire(ResourceHalves::OURS)));
    assert_eq!(old.assigned, ResourceHalves::OURS);
    assert_eq!(old.acquired(), Some(MessageBody::AskResources { hold: LegacyGroupSet::Foreign, info: "done".into() }));
}

#[test]
fn an_older_report_that_was_sent_again_changes_nothing() {
    let mut old = returned();
    old.apply_report(Sequence(1), &report(LegacyGroupSet::All, true), at(0));
    assert_eq!(old.claimed, ResourceHalves::NONE);
}

#[test]
fn nobody_answers_and_the_request_is_over_after_ten_seconds() {
    let mut old = returned();
    old.offer(ResourceHalves::ALL, &by(0)).unwrap();
    assert_eq!(old.offer(ResourceHalves::ALL, &by(1)), Err(HandoverRefusal::UnderWay));
    let waits = by(9_999);
    assert_eq!((old.expired(&waits), waits.alarm()), (None, at(10_000)));
    assert_eq!(old.expired(&by(10_000)), Some(ResourceHalves::ALL));
    assert_eq!(old.accepted(), None, "too late");
    assert_eq!(old.assigned, ResourceHalves::ALL);
}

#[test]
fn no_handover_begins_while_a_node_is_unstable() {
    let mut old = LegacyState::joining(ResourceHalves::NONE);
    assert_eq!(old.offer(ResourceHalves::ALL, &by(0)), Err(HandoverRefusal::WeInFlux));
    old.finish_joining(at(0));
    assert_eq!(old.offer(ResourceHalves::ALL, &by(0)), Err(HandoverRefusal::PeerInFlux));
    old.offered(ResourceHalves::ALL, at(0));
    assert_eq!(old.accept(&by(0)), None);
    let mut old = returned();
    let leaving = ResourceReport { leaving: true, ..report(LegacyGroupSet::None, false) };
    old.apply_report(Sequence(9), &leaving, at(0));
    assert_eq!(old.offer(ResourceHalves::ALL, &by(0)), Err(HandoverRefusal::PeerLeaving));
}

#[test]
fn node_yields_to_peer_that_took_over() {
    let mut old = returned();
    assert_eq!(old.taken_from_us(&by(0)), ResourceHalves::NONE);
    old.apply_report(Sequence(3), &report(LegacyGroupSet::All, true), at(0));
    assert_eq!(old.taken_from_us(&by(0)), ResourceHalves::ALL);
}

#[test]
fn reports_after_partition_are_ignored_during_grace_period() {
    let mut old = LegacyState::joining(ResourceHalves::NONE);
    old.observe_incarnation(Some(Generation(5)), at(0), ResourceHalves::ALL);
    old.on_peer_gone();
    old.observe_incarnation(Some(Generation(5)), at(20_000), ResourceHalves::ALL);
    old.apply_report(Sequence(3), &report(LegacyGroupSet::All, true), at(1));
    assert_eq!(old.taken_from_us(&by(19_999)), ResourceHalves::NONE);
    assert_eq!(old.offer(ResourceHalves::THEIRS, &by(19_999)), Err(HandoverRefusal::PeerInFlux));
    assert_eq!(
        old.taken_from_us(&by(20_000)),
        ResourceHalves::ALL,
        "the peer has not restarted, so it will not release the groups"
    );
}
