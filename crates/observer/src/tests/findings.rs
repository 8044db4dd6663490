//! The list of findings, and the schedule of checks.

use super::pair::{ALPHA, BETA, Pair};
use super::{group_id, name};
use crate::route::publication::{NameProof, ZoneFacts};
use crate::schedule::CheckWork;
use crate::state::findings::{CheckedPart, FindingSource};
use std::time::Duration;
use systole_protocol::health::{VerdictInput, headline, verdict};
use systole_protocol::{Finding, FindingDetail, FindingKind, ServiceFinding, ServiceState};
use systole_supervisor::route::publication::ReaderAnswer;
use systole_types::readiness::node::{GroupReadiness, ReadinessReason};
use systole_types::{Input, Moment};

#[test]
fn relisting_a_slow_start_does_not_reset_its_age() {
    let mut pair = Pair::serving();
    let state = ServiceState::Starting {
        for_ms: 0,
        unasked: false,
    };
    let detail = FindingDetail::Service(ServiceFinding {
        group: group_id(),
        service: "shop".into(),
        state,
    });
    for expected in [None, Some("shop has been starting for 12 s")] {
        pair.nodes[ALPHA].list_details(FindingSource::Job((group_id(), 0)), vec![detail.clone()]);
        pair.run(6);
        assert_eq!(pair.findings()[ALPHA].as_deref(), expected);
    }
}

#[test]
fn result_of_a_check_from_before_a_reload_is_ignored() {
    let mut pair = Pair::serving();
    let outdated = pair.start_check(ALPHA, &CheckWork::Machine).unwrap();
    assert_eq!(
        pair.start_check(ALPHA, &CheckWork::Machine),
        None,
        "it still runs"
    );
    pair.reload(&["nginx", "worker"]);
    let current = pair.start_check(ALPHA, &CheckWork::Machine).unwrap();

    for (id, counts) in [(outdated, false), (current, true)] {
        pair.nodes[ALPHA].record_machine(id, Vec::new());
        assert_eq!(pair.nodes[ALPHA].has_checked(CheckedPart::Node), counts);
    }
}

#[test]
fn unfinished_checks_hide_no_warning_of_the_active_node() {
    let mut pair = Pair::serving();
    pair.reload(&["nginx", "worker"]);
    pair.nodes[ALPHA].open_finding(Finding::new(FindingKind::Configuration, "changed"));

    let warning = GroupReadiness::Warning(ReadinessReason {
        key: Finding::new(FindingKind::Configuration, "").key(),
        text: "changed".into(),
    });
    for (active, readiness) in [(ALPHA, warning), (BETA, GroupReadiness::Pending)] {
        pair.start_on(active);
        pair.start_check(ALPHA, &CheckWork::Machine);
        assert!(pair.nodes[ALPHA].has_changed());
        let inputs = pair.nodes[ALPHA].take_readiness();
        assert_eq!(
            inputs,
            [Input::ReadinessChecked {
                group: group_id(),
                readiness
            }]
        );
    }
}

#[test]
fn unmonitored_service_gives_both_nodes_the_same_headline() {
    let mut pair = Pair::serving();
    let detail = FindingDetail::Service(ServiceFinding {
        group: group_id(),
        service: "shop".into(),
        state: ServiceState::NotWatched,
    });
    for (details, expected) in [
        (vec![detail], "not everything is monitored"),
        (Vec::new(), "everything is fine"),
    ] {
        pair.nodes[ALPHA].list_details(FindingSource::Job((group_id(), 0)), details);
        pair.send_facts_to_beta();

        for node in [ALPHA, BETA] {
            let (status, found) = (pair.status(node), pair.nodes[node].findings());
            let notes = pair.nodes[node].notes(&status, |_| None);
            let input = VerdictInput {
                notes: Some(&notes),
                ..VerdictInput::new(&status, &found, 0)
            };
            assert_eq!(headline(&verdict(input).problems), expected);
        }
    }
}

#[test]
fn split_brain_outlives_a_restart_and_its_repeated_report_undoes_no_cleanup() {
    let mut pair = Pair::serving();
    pair.nodes[ALPHA].record_split_brain(group_id(), name("beta"), 1000);
    pair.nodes[BETA].receive_split_brain(group_id(), name("alpha"), 1000);
    pair.restart_daemon(ALPHA);
    assert_eq!(pair.has_findings(), [true, true]);

    assert!(pair.nodes[BETA].forget_split_brains(None));
    pair.nodes[BETA].receive_split_brain(group_id(), name("alpha"), 1000);
    assert!(!pair.has_findings()[BETA]);
}

#[test]
fn failed_delivery_or_forwarding_outlives_a_restart_until_it_passes() {
    for kind in [FindingKind::Notifications, FindingKind::Forwarding] {
        let mut pair = Pair::serving();
        pair.other_subjects.push(kind.of("www"));
        pair.nodes[ALPHA].open_finding(Finding::new(kind.of("www"), "refused"));
        pair.restart_daemon(ALPHA);
        assert!(pair.has_findings()[ALPHA], "{kind:?}");

        pair.nodes[ALPHA].set_finding(kind.of("www"), None);
        pair.restart_daemon(ALPHA);
        assert!(!pair.has_findings()[ALPHA], "{kind:?}");
    }
}

#[test]
fn stale_name_server_outlives_a_restart_until_it_shows_the_last_write() {
    const LAST_WRITE: u64 = 7;
    let about = FindingKind::SecondaryDns.of("www");
    let now = Moment::default();
    let mut pair = Pair::serving();
    pair.route_subject = Some("www");
    pair.other_subjects.push(about.clone());
    pair.nodes[ALPHA].open_finding(Finding::new(about, "stale"));
    pair.restart_daemon(ALPHA);

    for (counter, is_reported) in [
        (None, true),
        (Some(LAST_WRITE - 1), true),
        (Some(LAST_WRITE), false),
    ] {
        let observer = &mut pair.nodes[ALPHA];
        let mut proof = NameProof::new(now, false);
        if counter.is_some() {
            let answer = ReaderAnswer {
                counter,
                cached_for: Duration::ZERO,
            };
            let answers = [("ns2".to_owned(), Some(answer))].into();
            proof
                .readers
                .record_servers(now, LAST_WRITE, answers, Duration::from_secs(60));
        }
        observer.route(group_id()).names.insert("www".into(), proof);

        let zone = ZoneFacts {
            now,
            is_active: true,
            is_api: false,
            dependency: None,
            old_answers_left: None,
        };
        observer.judge_publication(group_id(), zone);
        assert_eq!(pair.has_findings()[ALPHA], is_reported, "{counter:?}");
    }
}
