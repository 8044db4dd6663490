//! Tests of the default output of `systole status`.

use super::*;
use crate::commands::status::summary::{level, summary};
use systole_protocol::{Finding, FindingKind, ProtectionLevel};
use systole_types::QuorumRule;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::status::{QuorumStatus, VoterStatus};

fn beta() -> NodeName {
    NodeName::new("beta").unwrap()
}

fn pair_with_witness() -> StatusReport {
    let mut status = status_with_ping();
    status.groups[0].name = Some("shop".into());
    status.groups[0].period = Some(UptimePeriod {
        on: Some(status.node.clone()),
        for_ms: 7_500_000,
        exact: false,
    });
    let voter = |name: &str, witness| VoterStatus {
        name: name.into(),
        witness,
        last_response_ms: Some(9),
        out: None,
        trouble: None,
    };
    let quorum = vec![voter("beta", false), voter("pi", true)];
    status.quorum = Some(QuorumStatus {
        rule: QuorumRule::Majority,
        voters: quorum,
        lease_ms: None,
        quorum_lost: false,
        kept_by_grant: Vec::new(),
        vouched: false,
    });
    let subject = "the witness pi".into();
    status.safeguards = vec![SafeguardCheck {
        safeguard: Safeguard::Quorum,
        subject,
        result: SafeguardHealth::Healthy,
        reason: None,
        age_ms: Some(9),
    }];
    StatusReport {
        services: [(status.groups[0].key.clone(), vec!["apache2".to_owned()])].into(),
        protection: Some(KeySummary {
            signs: KeyName {
                index: 1,
                method: AuthMethod::Sealed,
            },
            accepted: Vec::new(),
        }),
        ..report_of(&status, 0)
    }
}

fn with_level(status_report: &StatusReport) -> String {
    let detail = LevelDetail {
        level: 3,
        means: "no partition causes a split brain".into(),
        missing: "a replica".into(),
        now: None,
    };
    summary(status_report, false)
        + &level(&ProtectionLevel {
            number: 3,
            text: "several\nlines".into(),
            detail: Some(detail),
        })
}

#[test]
fn healthy_pair_with_witness() {
    let expected = "\
● alpha: everything is fine

Group:     shop runs on alpha for at least 2 h 5 min; services: apache2
Nodes:     alpha (this node) online, beta online
Quorum:    3 of 3 votes (2 needed); witness pi sees both nodes
Failover:  ready; to check the standby too, run systole status on beta
Protection level 3 of 4: no partition causes a split brain";
    assert_eq!(
        with_level(&pair_with_witness()).replacen('*', "●", 1),
        expected
    );
}

#[test]
fn any_number_of_healthy_groups_fits_in_ten_lines() {
    for count in 0..50 {
        let mut status_report = pair_with_witness();
        status_report.status.groups = vec![status_report.status.groups[0].clone(); count];
        let text = with_level(&status_report);
        assert!(text.lines().count() <= 10, "{text}");
        assert_eq!(
            [
                text.matches("shop").count(),
                text.matches("apache2").count()
            ],
            [count; 2],
            "{text}"
        );
    }
}

#[test]
fn every_fault_is_shown_and_failover_is_not_called_ready() {
    type Fault = fn(&mut ClusterStatus);
    let cases: [(Fault, &str); 12] = [
        (
            |s| s.nodes[1].state = NodeState::Dead,
            "not ready: shop has no working standby",
        ),
        (
            |s| s.nodes[1].state = NodeState::Dead,
            "2 of 3 votes (2 needed); witness pi is reachable",
        ),
        (
            |s| s.groups[0].unfit.push((beta(), Fitness::Failed)),
            "not ready: shop has no working standby",
        ),
        (|s| s.groups[0].warm = Some(cold()), "beta: not ready"),
        (
            |s| s.groups[0].active_nodes.clear(),
            "not ready: shop is down",
        ),
        (
            |s| s.groups[0].only_on = vec![s.node.clone()],
            "not ready: shop is restricted to one node",
        ),
        (
            |s| s.safeguards[0].result = SafeguardHealth::Failed,
            "at risk: the check of the witness pi failed",
        ),
        (
            |s| s.safeguards[0].result = SafeguardHealth::Unknown,
            "not verified: the check of the witness pi",
        ),
        (
            |s| s.quorum.as_mut().unwrap().voters[1].trouble = Some("timeout".into()),
            "2 of 3 votes (2 needed); witness pi does not work",
        ),
        (
            |s| s.nodes[1].links[0].up = false,
            "! link eth0 to beta is down",
        ),
        (|s| s.media[0].open = false, "! link eth0 is not open"),
        (
            |s| {
                s.maintenance = Some(MaintenanceStatus {
                    left_ms: 1,
                    groups: vec![],
                    why: String::new(),
                    unaware: vec![],
                })
            },
            "paused for maintenance",
        ),
    ];
    for (fault, expected) in cases {
        let mut status_report = pair_with_witness();
        fault(&mut status_report.status);
        let text = summary(&status_report, false);
        assert!(
            text.contains(expected) && !text.contains("Failover:  ready"),
            "{expected}\n{text}"
        );
    }
}

#[test]
fn standby_is_ready_until_a_preflight_check_fails() {
    let mut status_report = pair_with_witness();
    status_report.status.groups[0].active_nodes = vec![beta()];
    status_report.status.groups[0].here = ClaimState::Idle;
    assert!(summary(&status_report, false).ends_with("Failover:  ready\n"));
    status_report.node_findings.findings.push(Finding {
        not_ready: true,
        ..Finding::new(FindingKind::DiskSpace, "/run is full")
    });
    let text = summary(&status_report, false);
    assert!(
        text.contains("! /run is full") && text.contains("not ready: shop has no working standby"),
        "{text}"
    );
}

#[test]
fn insecure_key_is_shown_without_verbose() {
    let mut status_report = pair_with_witness();
    status_report.protection.as_mut().unwrap().signs.method = AuthMethod::Crc;
    let warning = status_report
        .protection
        .as_ref()
        .unwrap()
        .crc_warning()
        .unwrap();
    assert!(summary(&status_report, false).contains(&warning));
}
