//! Unit tests that feed the guard the outputs of a faulty core.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use systole_types::GroupCondition;
use systole_types::message::beat::{Beat, Claim, Fitness, PeerAck};
use systole_types::message::{LegacyGroupSet, NodeState};
use systole_types::{GroupSettings, LinkName, Rules, Timing};

const KEY: &str = "IPaddr2::192.0.2.36/24/eth0";
const GENERATION: u64 = 7;

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn at(ms: u64) -> Moment {
    Moment::from_ms(1_000_000 + ms)
}

/// Returns the guard of node `b`, where the group is stopped. Deadtime is 10 s, and `a` is the home
/// node.
fn guard(known: &[(NodeName, Generation, Sequence)]) -> Guard {
    let ms = Duration::from_millis;
    let settings = ClusterSettings {
        me: name("b"),
        nodes: vec![name("a"), name("b")],
        timing: Timing::new(ms(2000), ms(6000), ms(10_000), ms(60_000)).unwrap(),
        failback: Failback::On,
        links: vec![LinkName("eth0".into())],
        groups: vec![GroupSettings {
            id: GroupId::of_key(KEY),
            key: KEY.into(),
            label: None,
            nodes: vec![name("a"), name("b")],
            interfaces: vec![],
            probe: systole_types::ArpProbeMode::Off,
            retries: systole_types::RetryLimit::default(),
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
        }],
        pings: vec![],
        outside: false,
        host_probe: false,
        rules: Rules::CURRENT,
        deadping: ms(10_000),
        digest: 7,
        former: None,
        quorum: None,
        fenced: Vec::new(),
    };
    let mut guard = Guard::new(&settings, known);
    guard.record_input(
        at(0),
        &Input::HandsUp {
            found: vec![(GroupId::of_key(KEY), GroupCondition::Stopped)],
        },
    );
    guard
}

fn message(from: &str, life: u64, number: Option<u64>, body: MessageBody) -> Message {
    let generation = Some(Generation(life));
    let sequence = number.map(Sequence);
    Message {
        from: name(from),
        uuid: None,
        to: None,
        to_uuid: None,
        generation,
        sequence,
        body,
    }
}

fn beat(
    from: &str,
    generation: u64,
    number: u64,
    state: ClaimState,
    acks: &[(u64, u64)],
) -> Message {
    let claim = Claim {
        group: GroupId::of_key(KEY),
        state,
        epoch: 1,
        fitness: Fitness::Fit,
        to: None,
    };
    let named = |(generation, number): &(u64, u64)| PeerAck {
        node: name("a"),
        generation: Generation(*generation),
        sequence: Sequence(*number),
    };
    let beat = Beat {
        version: 1,
        configuration: 7,
        acks: acks.iter().map(named).collect(),
        claims: vec![claim],
        ..Beat::default()
    };
    let body = MessageBody::Status {
        state: NodeState::Active,
        deadtime_ms: Some(10_000),
        flow_control: true,
        beat: Some(std::sync::Arc::new(beat)),
    };
    message(from, generation, Some(number), body)
}

fn receive(guard: &mut Guard, ms: u64, message: Message) {
    guard.record_input(
        at(ms),
        &Input::Received {
            link: LinkName("eth0".into()),
            message,
        },
    );
}

fn start(guard: &mut Guard, ms: u64) -> Result<(), Assertion> {
    issue_job(guard, ms, 1, JobKind::Start)
}

fn issue_job(guard: &mut Guard, ms: u64, id: u64, kind: JobKind) -> Result<(), Assertion> {
    let job = Job {
        id: JobId(id),
        group: GroupId::of_key(KEY),
        kind,
        with: None,
        addresses_first: false,
        voluntary: false,
        restart: false,
        last_resort: false,
        may_promote: false,
    };
    guard
        .allow(&job, at(ms))
        .map_err(|violation| violation.rule)
}

fn ended(guard: &mut Guard, ms: u64, id: u64, outcome: JobOutcome) {
    guard.record_input(
        at(ms),
        &Input::JobDone {
            id: JobId(id),
            group: GroupId::of_key(KEY),
            outcome,
        },
    );
}

#[test]
fn s4_no_start_while_a_peers_claim_is_fresh() {
    for state in [
        ClaimState::Starting,
        ClaimState::Running,
        ClaimState::Blocked,
    ] {
        let mut guard = guard(&[]);
        receive(&mut guard, 0, beat("a", GENERATION, 1, state, &[]));
        assert_eq!(start(&mut guard, 9999), Err(Assertion::S4));
        assert_eq!(start(&mut guard, 10_000), Ok(()));
    }
}

#[test]
fn adoption_is_vetoed_by_every_held_claim_but_a_failed_stop() {
    for (state, expected) in [
        (ClaimState::Starting, Some(Assertion::S4)),
        (ClaimState::Running, Some(Assertion::S4)),
        (ClaimState::Stopping, Some(Assertion::S7)),
        (ClaimState::Blocked, None),
    ] {
        let mut guard = guard(&[]);
        receive(&mut guard, 0, beat("a", GENERATION, 1, state, &[]));
        let veto = guard.allow_adoption(GroupId::of_key(KEY), at(1)).err();
        assert_eq!(veto.map(|it| it.rule), expected, "{state:?}");
    }
}

#[test]
fn s4_counts_own_running_time_only() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    guard.record_input(at(8000), &Input::Stalled { for_ms: 3000 });
    assert_eq!(start(&mut guard, 12_999), Err(Assertion::S4));
    assert_eq!(start(&mut guard, 13_000), Ok(()));
}

/// The clock of a suspended host may stand still, although the full stall is reported.
#[test]
fn s4_suspend_does_not_refresh_an_old_claim() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    guard.record_input(at(9000), &Input::Tick);
    guard.record_input(at(9001), &Input::Stalled { for_ms: 20_000 });
    assert_eq!(start(&mut guard, 10_000), Err(Assertion::S4));
    assert_eq!(start(&mut guard, 10_001), Ok(()));
}

#[test]
fn s4_closed_port_shortens_the_timeout_until_the_next_heartbeat() {
    let refused = Input::Unreachable {
        link: LinkName("eth0".into()),
    };
    for (generation, word) in [(GENERATION - 1, Ok(())), (GENERATION, Err(Assertion::S4))] {
        let mut guard = guard(&[]);
        receive(
            &mut guard,
            0,
            beat("a", GENERATION, 1, ClaimState::Running, &[]),
        );
        guard.record_input(at(1000), &refused);
        // A message of an older generation may be replayed, so it proves nothing.
        receive(
            &mut guard,
            1100,
            beat("a", generation, 2, ClaimState::Running, &[]),
        );
        assert_eq!(start(&mut guard, 4000), word, "life {generation}");
    }
}

/// The peer stalls and is killed. Its restarted daemon reports `Stopping` only because it has not
/// inspected the group yet.
#[test]
fn s7_reordered_shutdown_notice_refreshes_the_claim() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Idle, &[]),
    );
    let goodbye = Message {
        body: MessageBody::ShutDone,
        ..beat("a", GENERATION, 66, ClaimState::Idle, &[])
    };
    receive(&mut guard, 14_000, goodbye);
    receive(
        &mut guard,
        14_001,
        beat("a", GENERATION, 65, ClaimState::Idle, &[]),
    );
    receive(
        &mut guard,
        15_000,
        beat("a", GENERATION + 1, 1, ClaimState::Stopping, &[]),
    );
    assert_eq!(start(&mut guard, 15_020), Ok(()));
}

#[test]
fn s4_start_after_a_restart_of_hands_is_no_takeover() {
    let mut guard = guard(&[]);
    assert_eq!(start(&mut guard, 0), Ok(()));
    receive(
        &mut guard,
        1,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    guard.record_input(at(2), &Input::HandsDown);
    guard.record_input(
        at(3),
        &Input::HandsUp {
            found: vec![(GroupId::of_key(KEY), GroupCondition::Partial)],
        },
    );
    assert_eq!(start(&mut guard, 4), Ok(()));
    assert_eq!(issue_job(&mut guard, 5, 2, JobKind::Stop), Ok(()));
    ended(&mut guard, 6, 2, JobOutcome::Done);
    assert_eq!(start(&mut guard, 7), Err(Assertion::S4));
}

#[test]
fn s4_trusts_a_legacy_peer_after_its_acknowledgement() {
    let mut guard = guard(&[]);
    let status = MessageBody::Status {
        state: NodeState::Active,
        deadtime_ms: None,
        flow_control: true,
        beat: None,
    };
    let holds = |hold| MessageBody::Resource {
        hold,
        full: true,
        stable: Some(true),
        info: None,
    };
    assert!(
        guard
            .check_output(&Output::Send(beat("b", 1, 100, ClaimState::Idle, &[])))
            .is_none()
    );
    receive(&mut guard, 0, message("a", GENERATION, Some(1), status));
    receive(
        &mut guard,
        1,
        message("a", GENERATION, Some(2), holds(LegacyGroupSet::Local)),
    );
    assert!(
        guard.check_start(&guard.groups[0], at(2)).is_ok(),
        "it may be a recording"
    );
    let mut answer = message(
        "a",
        GENERATION,
        None,
        MessageBody::Ack {
            sequence: Sequence(100),
        },
    );
    answer.to = Some(name("b"));
    receive(&mut guard, 2, answer);
    assert_eq!(start(&mut guard, 3), Err(Assertion::S4));
    let word = |info: &str| MessageBody::AskResources {
        hold: LegacyGroupSet::Local,
        info: info.into(),
    };
    receive(&mut guard, 4, message("a", GENERATION, Some(3), word("me")));
    assert_eq!(start(&mut guard, 5), Err(Assertion::S4));
    receive(
        &mut guard,
        6,
        message("a", GENERATION, Some(4), word("done")),
    );
    assert_eq!(start(&mut guard, 7), Ok(()));
}

#[test]
fn s7_start_needs_a_completed_stop_on_both_nodes() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        1,
        beat("a", GENERATION, 2, ClaimState::Stopping, &[]),
    );
    assert_eq!(start(&mut guard, 2), Err(Assertion::S7));
    receive(
        &mut guard,
        3,
        beat("a", GENERATION, 3, ClaimState::Idle, &[]),
    );
    assert_eq!(issue_job(&mut guard, 4, 2, JobKind::Stop), Ok(()));
    assert_eq!(
        start(&mut guard, 5),
        Err(Assertion::S7),
        "our own stop is under way"
    );
    ended(
        &mut guard,
        6,
        2,
        JobOutcome::Stuck {
            why: "it hangs".into(),
        },
    );
    assert_eq!(
        start(&mut guard, 7),
        Err(Assertion::S7),
        "and did not end well"
    );
    assert_eq!(issue_job(&mut guard, 8, 3, JobKind::Stop), Ok(()));
    ended(&mut guard, 9, 2, JobOutcome::Done);
    assert_eq!(
        start(&mut guard, 10),
        Err(Assertion::S7),
        "that was another job"
    );
    ended(&mut guard, 11, 3, JobOutcome::Done);
    assert_eq!(start(&mut guard, 12), Ok(()));
}

#[test]
fn m1_each_voluntary_stop_needs_consent_or_force() {
    use systole_types::switchover::{MoveId, MoveReport, MoveStage};
    use systole_types::{ClusterRequest, GroupSelection, MoveRequest, RequestId};

    let mut guard = guard(&[]);
    let group = GroupId::of_key(KEY);
    let stop = |guard: &mut Guard| {
        guard
            .allow_voluntary_stop(group, at(0))
            .map_err(|violation| violation.rule)
    };

    for (number, stage, expected) in [
        (1, MoveStage::Preparing, Err(Assertion::M1)),
        (2, MoveStage::Prepared, Ok(())),
    ] {
        let mut message = beat("a", GENERATION, number, ClaimState::Idle, &[]);
        if let MessageBody::Status {
            beat: Some(beat), ..
        } = &mut message.body
        {
            let report = MoveReport {
                group,
                id: MoveId(1),
                peer: name("b"),
                stage,
                detail: String::new(),
            };
            std::sync::Arc::make_mut(beat).moves.push(report);
        }
        receive(&mut guard, 0, message);
        assert_eq!(stop(&mut guard), expected);
    }
    assert_eq!(stop(&mut guard), Err(Assertion::M1));

    let ask = ClusterRequest::Force(MoveRequest::Standby {
        which: GroupSelection::All,
    });
    guard.record_input(
        at(0),
        &Input::Requested {
            id: RequestId(1),
            request: ask,
        },
    );
    assert_eq!(stop(&mut guard), Ok(()));
    assert_eq!(stop(&mut guard), Err(Assertion::M1));
}

#[test]
fn s11_numbers_grow_and_repeats_are_as_they_were() {
    let mut guard = guard(&[]);
    let mut send = |generation, number, state| {
        let violation =
            guard.check_output(&Output::Send(beat("b", generation, number, state, &[])));
        violation.map(|b| (b.rule, b.veto))
    };
    let bad = Some((Assertion::S11, true));
    for number in 5..600 {
        assert_eq!(send(3, number, ClaimState::Idle), None);
    }
    assert_eq!(
        send(3, 300, ClaimState::Idle),
        None,
        "an exact retransmission"
    );
    assert_eq!(send(3, 300, ClaimState::Running), bad, "different content");
    assert_eq!(send(3, 599, ClaimState::Want), bad);
    assert_eq!(send(3, 4, ClaimState::Idle), bad, "never sent");
    assert_eq!(send(2, 700, ClaimState::Idle), bad, "an older generation");
    assert_eq!(
        send(4, 1, ClaimState::Idle),
        None,
        "a newer one begins anywhere"
    );
    assert_eq!(send(3, 599, ClaimState::Idle), bad);
}

#[test]
fn s12_an_old_or_repeated_beat_changes_nothing_that_is_known() {
    let mut guard = guard(&[(name("a"), Generation(GENERATION), Sequence(10))]);
    let left = Output::Report(Event::PeerLeft { node: name("a") });
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 10, ClaimState::Running, &[]),
    );
    assert_eq!(
        start(&mut guard, 1),
        Ok(()),
        "a recording from before this node was started"
    );
    receive(
        &mut guard,
        2,
        beat("a", GENERATION, 12, ClaimState::Running, &[]),
    );
    assert!(
        guard
            .check_output(&Output::Send(beat(
                "b",
                3,
                1,
                ClaimState::Idle,
                &[(GENERATION, 12)]
            )))
            .is_none()
    );
    for (generation, number) in [(GENERATION, 12), (GENERATION, 12), (GENERATION - 1, 900)] {
        receive(
            &mut guard,
            3,
            beat("a", generation, number, ClaimState::Idle, &[]),
        );
        assert_eq!(
            guard.check_output(&left).map(|b| b.rule),
            Some(Assertion::S12)
        );
    }
    receive(
        &mut guard,
        4,
        beat("a", GENERATION, 11, ClaimState::Idle, &[]),
    );
    assert!(
        guard.check_output(&left).is_none(),
        "late, but heard for the first time"
    );
    assert_eq!(issue_job(&mut guard, 5, 2, JobKind::Stop), Ok(()));
    ended(&mut guard, 6, 2, JobOutcome::Done);
    assert_eq!(
        start(&mut guard, 7),
        Err(Assertion::S4),
        "none of them withdrew the claim"
    );
}

#[test]
fn s12_acknowledged_and_persisted_numbers_match_those_received() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 5, ClaimState::Idle, &[]),
    );
    let mut sent = 0;
    let mut acknowledge = |guard: &mut Guard, generation, number| {
        sent += 1;
        let violation = guard.check_output(&Output::Send(beat(
            "b",
            3,
            sent,
            ClaimState::Idle,
            &[(generation, number)],
        )));
        violation.map(|b| (b.rule, b.veto))
    };
    assert_eq!(acknowledge(&mut guard, GENERATION, 5), None);
    assert_eq!(
        acknowledge(&mut guard, GENERATION, 6),
        Some((Assertion::S12, false))
    );
    assert_eq!(
        acknowledge(&mut guard, GENERATION, 5),
        Some((Assertion::S12, false)),
        "less than was said before"
    );
    let remember = |number| Output::PersistPeer {
        node: name("a"),
        generation: Generation(GENERATION),
        sequence: Sequence(number),
        unstopped: Default::default(),
    };
    let mut check = |number| {
        guard
            .check_output(&remember(number))
            .map(|b| (b.rule, b.veto))
    };
    assert_eq!(
        (check(5), check(4), check(6)),
        (
            None,
            Some((Assertion::S12, true)),
            Some((Assertion::S12, true))
        )
    );
}

#[test]
fn idle_candidate_incarnation_causes_no_violation() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        1,
        beat("a", GENERATION + 1, 1, ClaimState::Idle, &[]),
    );
    assert!(guard.check_start(&guard.groups[0], at(2)).is_ok());
    receive(
        &mut guard,
        3,
        beat("a", GENERATION, 2, ClaimState::Running, &[]),
    );
    assert_eq!(
        start(&mut guard, 4),
        Err(Assertion::S4),
        "the current incarnation continues"
    );
    receive(
        &mut guard,
        5,
        beat("a", GENERATION + 1, 2, ClaimState::Stopping, &[]),
    );
    assert_eq!(
        start(&mut guard, 10_004),
        Err(Assertion::S7),
        "the newer incarnation outlasts the older one"
    );
}

#[test]
fn forged_incarnation_does_not_hide_the_real_one() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        1,
        beat("a", GENERATION + 1_000_000, 1, ClaimState::Running, &[]),
    );
    assert_eq!(
        guard
            .check_start(&guard.groups[0], at(2))
            .map_err(|b| b.rule),
        Err(Assertion::S4)
    );
    receive(
        &mut guard,
        3,
        beat("a", GENERATION + 1, 7, ClaimState::Idle, &[]),
    );
    assert!(guard.check_start(&guard.groups[0], at(4)).is_ok());
    assert!(
        guard
            .check_output(&Output::Send(beat(
                "b",
                3,
                1,
                ClaimState::Idle,
                &[(GENERATION + 1, 7)]
            )))
            .is_none()
    );
    receive(
        &mut guard,
        5,
        beat("a", GENERATION + 1, 8, ClaimState::Running, &[]),
    );
    assert_eq!(
        start(&mut guard, 6),
        Err(Assertion::S4),
        "the acknowledged incarnation is current"
    );
}

/// The restarted peer stops the group and shuts down before its new incarnation is accepted.
#[test]
fn candidates_shutdown_notice_does_not_hide_a_late_heartbeat() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        1000,
        beat("a", GENERATION + 1, 50, ClaimState::Stopping, &[]),
    );
    receive(
        &mut guard,
        1200,
        Message {
            body: MessageBody::ShutDone,
            ..beat("a", GENERATION + 1, 52, ClaimState::Idle, &[])
        },
    );
    assert_eq!(start(&mut guard, 1201), Err(Assertion::S4));
    receive(
        &mut guard,
        1202,
        beat("a", GENERATION + 1, 51, ClaimState::Idle, &[]),
    );
    assert_eq!(start(&mut guard, 1203), Ok(()));
}

/// The peer's real messages arrive after a forged one, with lower sequence numbers, and must not be
/// ignored.
#[test]
fn forged_number_does_not_hide_a_candidates_messages() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        1,
        beat("a", GENERATION + 1, 1_000_001, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        2,
        beat("a", GENERATION + 1, 1, ClaimState::Running, &[]),
    );
    assert_eq!(
        guard
            .check_start(&guard.groups[0], at(3))
            .map_err(|b| b.rule),
        Err(Assertion::S4)
    );
    receive(
        &mut guard,
        4,
        beat("a", GENERATION + 1, 2, ClaimState::Idle, &[]),
    );
    assert!(
        guard
            .check_output(&Output::Send(beat(
                "b",
                3,
                1,
                ClaimState::Idle,
                &[(GENERATION + 1, 2)]
            )))
            .is_none()
    );
    assert!(guard.check_start(&guard.groups[0], at(5)).is_ok());
    receive(
        &mut guard,
        6,
        beat("a", GENERATION + 1, 3, ClaimState::Running, &[]),
    );
    assert_eq!(
        start(&mut guard, 7),
        Err(Assertion::S4),
        "the real incarnation continues"
    );
}

/// A clone of the peer sends messages with an older generation and widely spaced numbers.
#[test]
fn forged_messages_do_not_evict_the_real_candidate() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    (1..3).for_each(|n| {
        receive(
            &mut guard,
            1,
            beat("a", GENERATION + 2, n, ClaimState::Idle, &[]),
        )
    });
    (1..9).for_each(|n| {
        receive(
            &mut guard,
            2,
            beat("a", GENERATION + 1, n * 1000, ClaimState::Running, &[]),
        )
    });
    assert!(
        guard
            .check_output(&Output::Send(beat(
                "b",
                3,
                1,
                ClaimState::Idle,
                &[(GENERATION + 2, 2)]
            )))
            .is_none()
    );
    receive(
        &mut guard,
        3,
        beat("a", GENERATION + 1, 9000, ClaimState::Running, &[]),
    );
    assert!(
        guard.check_start(&guard.groups[0], at(4)).is_ok(),
        "the newer incarnation is current"
    );
}

#[test]
fn acknowledged_candidate_becomes_current_despite_a_later_request() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    receive(
        &mut guard,
        1,
        beat("a", GENERATION + 1, 7, ClaimState::Idle, &[]),
    );
    receive(
        &mut guard,
        2,
        Message {
            body: MessageBody::ReqNodes,
            ..beat("a", GENERATION + 1, 8, ClaimState::Idle, &[])
        },
    );
    assert!(
        guard
            .check_output(&Output::Send(beat(
                "b",
                3,
                1,
                ClaimState::Idle,
                &[(GENERATION + 1, 7)]
            )))
            .is_none()
    );
    receive(
        &mut guard,
        3,
        beat("a", GENERATION, 2, ClaimState::Running, &[]),
    );
    assert!(
        guard.check_start(&guard.groups[0], at(4)).is_ok(),
        "the previous incarnation is ignored"
    );
}

/// A request that arrives before the first heartbeat still raises the highest sequence number.
#[test]
fn overtaken_heartbeat_does_not_restart_the_timeout() {
    let mut guard = guard(&[]);
    let question = Message {
        body: MessageBody::ReqNodes,
        ..beat("a", GENERATION, 9, ClaimState::Idle, &[])
    };
    receive(&mut guard, 0, question);
    receive(
        &mut guard,
        1,
        beat("a", GENERATION, 1, ClaimState::Idle, &[]),
    );
    receive(
        &mut guard,
        100,
        beat("a", GENERATION, 5, ClaimState::Running, &[]),
    );
    assert_eq!(
        guard
            .check_start(&guard.groups[0], at(10_000))
            .map_err(|b| b.rule),
        Err(Assertion::S4)
    );
    assert!(
        guard.check_start(&guard.groups[0], at(10_001)).is_ok(),
        "a dead time after the last sign of life"
    );
}

#[test]
fn repeated_violation_is_rate_limited() {
    let mut guard = guard(&[]);
    receive(
        &mut guard,
        0,
        beat("a", GENERATION, 1, ClaimState::Running, &[]),
    );
    let violation = guard.check_start(&guard.groups[0], at(1)).unwrap_err();
    assert!(guard.should_report(&violation, at(1)));
    assert!(!guard.should_report(&violation, at(2)));
    assert!(guard.should_report(&violation, at(60_001)));
}
