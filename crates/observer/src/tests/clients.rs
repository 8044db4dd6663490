//! Where the verdict differs from the state of the services.

use super::pair::{ALPHA, BETA, Pair};
use super::{KEY, group_id, name};
use crate::ObserverMessage;
use crate::clients::StartSample;
use crate::incidents::{InterruptionKind, ReportedEvent, ServiceInterruption};
use crate::schedule::CheckWork;
use crate::unanswered::MonitorReport;
use std::time::Duration;
use systole_protocol::exit::{DEGRADED, DOWN};
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::web::{Answer, ClientRequest, Observation, Transport};
use systole_protocol::{Finding, FindingKind};
use systole_types::api::cause::{GroupCause, StopCause};
use systole_types::api::output::GroupChange;
use systole_types::node_check::{CheckFailures, NodeCheckStatus};
use systole_types::status::{ClientService, PeerProblem};
use systole_types::{ClusterStatus, Event, Fitness};

pub fn codes(pair: &Pair, node: usize, mut status: ClusterStatus) -> Vec<u8> {
    let observer = &pair.nodes[node];
    observer.complete(&mut status);
    let problems = verdict(VerdictInput::new(&status, &observer.findings(), 0)).problems;
    problems.iter().map(|problem| problem.code).collect()
}

#[test]
fn only_a_page_or_a_trusted_port_shows_service() {
    for (statuses, trusts_ports, expected) in [
        (&[301, 200][..], false, true),
        (&[301], true, false),
        (&[200, 502], true, false),
        (&[], true, true),
        (&[], false, false),
    ] {
        let answers = statuses.iter().copied().map(Answer::Status).collect();
        let sample = StartSample {
            is_listening: true,
            trusts_ports,
            answers,
        };
        assert_eq!(sample.shows_service(), expected, "{sample:?}");
        assert!(
            !StartSample {
                is_listening: false,
                ..sample
            }
            .shows_service()
        );
    }
}

#[test]
fn word_of_the_active_node_expires() {
    let mut pair = Pair::serving();
    let mut status = pair.status(BETA);
    status.groups[0].starting.push(name("alpha"));
    pair.nodes[BETA].receive_clients(
        name("alpha"),
        vec![(group_id(), ClientService::Served { for_ms: u64::MAX })],
    );
    for code in [DEGRADED, DOWN] {
        pair.run(4);
        assert_eq!(codes(&pair, BETA, status.clone()), [code]);
    }
}

#[test]
fn half_of_an_apply_is_one_line_unless_the_group_has_failed() {
    let mut pair = Pair::serving();
    let mut status = pair.status(BETA);
    status.groups[0].active_nodes.clear();
    status.nodes[1].same_configuration = Some(false);
    assert_eq!(codes(&pair, BETA, status.clone()), [DOWN, DEGRADED]);

    pair.nodes[BETA].open_finding(Finding {
        remark: true,
        ..Finding::new(FindingKind::OpenChange, "in progress")
    });
    assert_eq!(codes(&pair, BETA, status.clone()), [DEGRADED]);
    status.groups[0].fitness = Fitness::Failed;
    assert_eq!(codes(&pair, BETA, status)[0], DOWN);
}

#[test]
fn group_is_not_down_while_a_restarted_daemon_inspects_it() {
    let mut pair = Pair::serving();
    let mut status = pair.status(BETA);
    status.groups[0].active_nodes.clear();
    status.nodes[1].problems = vec![PeerProblem::Restarting { left_ms: 20_000 }];
    status.groups[0].adopting = Some(name("alpha"));
    assert_eq!(codes(&pair, BETA, status.clone()), [DEGRADED, DEGRADED]);

    // No node is known to have run a group whose key has changed.
    status.groups[0].adopting = None;
    assert_eq!(codes(&pair, BETA, status.clone()), [DOWN, DEGRADED]);
    pair.nodes[BETA].open_finding(Finding {
        remark: true,
        ..Finding::new(FindingKind::OpenChange, "in progress")
    });
    assert_eq!(codes(&pair, BETA, status), [DEGRADED]);
}

#[test]
fn accepted_preference_degrades_nothing_but_a_failed_need_does() {
    let mut pair = Pair::serving();
    for (accepted, needs, lines) in [
        ("preference:other", 0, 1),
        ("preference:backup", 0, 0),
        ("preference", 1, 1),
    ] {
        let mut status = pair.status(ALPHA);
        let failures = Some(CheckFailures {
            needs,
            prefers: 1,
            weight: None,
        });
        status.groups[0].name = Some("backup".into());
        status.groups[0].checks = vec![NodeCheckStatus {
            node: name("beta"),
            me: false,
            failures,
        }];
        pair.nodes[ALPHA]
            .findings
            .set_accepted(vec![accepted.into()]);
        assert_eq!(codes(&pair, ALPHA, status).len(), lines, "{accepted}");
    }
}

#[test]
fn outage_after_a_failover_includes_the_time_without_answers_on_the_peer() {
    for is_heartbeat_first in [false, true] {
        let mut pair = Pair::serving();
        let serving = pair.status(BETA);
        let mut failed = serving.clone();
        failed.groups[0].active_nodes.clear();
        failed.groups[0].period = None;
        pair.start_on(BETA);
        let moved = pair.status(BETA);

        let standby = &mut pair.nodes[BETA];
        standby.set_time(standby.now, 100_000);
        standby.observe(&serving);
        if is_heartbeat_first {
            standby.observe(&failed);
        }
        standby.record_unanswered(group_id(), 20_000);
        standby.record_unanswered(group_id(), 3_000);
        standby.observe(&failed);
        standby.set_time(standby.now, 106_000);
        standby.observe(&moved);

        let log = standby.incidents().full_log(106_000);
        let outages = log.records.iter().filter_map(|it| it.outage.as_ref());
        assert_eq!(Vec::from_iter(outages.map(|it| it.length_ms)), [26_000]);
    }
}

#[test]
fn outage_lasts_while_the_ports_of_a_started_service_stay_closed() {
    let interruption = |kind, length_ms| ServiceInterruption {
        key: KEY.into(),
        service: "compose".into(),
        length: Duration::from_millis(length_ms),
        kind,
    };

    for (probe_delay_ms, expected_ms) in [(2_000, 6_000), (7_000, 10_000)] {
        let mut pair = Pair::serving();
        let status = pair.status(ALPHA);
        let active = &mut pair.nodes[ALPHA];
        active.set_time(active.now, 100_000);
        active.observe(&status);

        active.set_time(active.now, 106_000);
        active.record_interruption(&interruption(InterruptionKind::Crash, 6_000));
        active.observe(&status);

        let passed_ms = 106_000 + probe_delay_ms;
        active.set_time(active.now, passed_ms);
        active.record_interruption(&interruption(InterruptionKind::Unreachable, 5_000));
        active.observe(&status);

        let log = active.incidents().full_log(passed_ms);
        let outages = log.records.iter().filter_map(|it| it.outage.as_ref());
        assert_eq!(
            Vec::from_iter(outages.map(|it| it.length_ms)),
            [expected_ms]
        );
    }
}

#[test]
fn failed_service_is_reported_since_the_first_unanswered_check_of_its_group() {
    use MonitorReport::{Answered, Began, Failed, Unanswered};

    let page = Observation {
        request: ClientRequest {
            at: ([192, 0, 2, 80], 80).into(),
            transport: Transport::default(),
            host: None,
        },
        answer: Answer::Status(200),
        certificate: None,
    };
    let length = Duration::from_secs(2);

    for (meanwhile, pages, expected_ms) in [
        (Answered { member: 0 }, vec![], 22_000),
        (Unanswered { member: 1, length }, vec![], 22_000),
        (Answered { member: 1 }, vec![], 2_000),
        (Began, vec![], 2_000),
        (Answered { member: 0 }, vec![page], 2_000),
    ] {
        let mut pair = Pair::serving();
        let active = &mut pair.nodes[ALPHA];
        active.set_time(active.now, 100_000);
        active.record_monitoring(group_id(), Unanswered { member: 1, length });

        active.set_time(active.now, 120_000);
        active.facts.listeners.extend([name("beta")]);
        active.record_monitoring(group_id(), meanwhile);
        active.record_spot_check(group_id(), &pages);
        active.record_monitoring(group_id(), Unanswered { member: 0, length });
        active.record_monitoring(group_id(), Failed { member: 0 });

        let report = ObserverMessage::Unanswered(group_id(), expected_ms);
        assert!(
            active.messages.contains(&(name("beta"), report)),
            "{meanwhile:?}, {pages:?}"
        );
    }
}

#[test]
fn failed_group_tells_its_peer_since_when_its_page_has_failed() {
    let request = ClientRequest {
        at: ([192, 0, 2, 80], 80).into(),
        transport: Transport::default(),
        host: None,
    };

    for (answer, cause, is_reported) in [
        (None, StopCause::Failed, true),
        (Some(Answer::Silent), StopCause::Failed, true),
        (Some(Answer::Status(302)), StopCause::Failed, false),
        (None, StopCause::Operator, false),
    ] {
        let mut pair = Pair::serving();
        let check = pair.start_check(ALPHA, &CheckWork::Requests).unwrap();
        let active = &mut pair.nodes[ALPHA];
        active.facts.listeners.extend([name("beta")]);
        let group = active.groups.get_mut(&group_id()).unwrap();
        group.state.profile.client_requests.push(request.clone());
        active.plan_requests(check, 0).unwrap();
        if let Some(answer) = answer {
            let seen = Observation {
                request: request.clone(),
                answer,
                certificate: None,
            };
            active.record_spot_check(group_id(), &[seen]);
        }

        pair.run(20);
        let active = &mut pair.nodes[ALPHA];
        let stop = ReportedEvent::Event(Event::Group {
            group: group_id(),
            key: KEY.into(),
            change: GroupChange::Releasing,
            why: String::new(),
            cause: Some(GroupCause::Stop { cause, to: None }),
        });
        active.record_event(0, &stop, "");
        let report = (
            name("beta"),
            ObserverMessage::Unanswered(group_id(), 20_000),
        );
        let is_sent = active.messages.contains(&report);
        assert_eq!(is_sent, is_reported, "{answer:?}, {cause:?}");
    }
}
