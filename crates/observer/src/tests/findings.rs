//! The list of findings, and the schedule of checks.

use super::pair::{ALPHA, BETA, Pair};
use super::{group_id, name};
use crate::schedule::CheckWork;
use crate::state::findings::{CheckedPart, FindingSource};
use systole_protocol::{FindingDetail, ServiceFinding, ServiceState};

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
