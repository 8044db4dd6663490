//! Tests verdicts, exit statuses and the detailed status against sample statuses.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod exit_status;
mod summary;
mod warm;

use super::detailed::StatusStyle;
use super::{StatusArgs, StatusReport, render_for_top};
use serde_json::json;
use systole_config::{AuthMethod, KeyName, KeySummary};
use systole_protocol::health::{StatusProblem, worst};
use systole_protocol::level::LevelDetail;
use systole_protocol::samples::{status, status_with_ping};
use systole_protocol::{
    ControlReply, ControlResponse, FindingDetail, ServiceFinding, ServiceState,
};
use systole_types::status::{
    FollowStatus, HostProbeStatus, MaintenanceStatus, PeerProblem, PingStatus, SilenceStatus,
    TimeoutReason, UptimePeriod,
};
use systole_types::{
    ClaimState, ClusterResponse, ClusterStatus, Fitness, HostProbeProtocol, LeaderState, LinkName,
    NodeName, NodeState, UnknownLocation, WarmState, WarmStatus,
};

fn report_of(status: &ClusterStatus, age_ms: u64) -> StatusReport {
    let reply = ControlReply {
        age_ms,
        answer: ClusterResponse::Status(Box::new(status.clone())),
    };
    StatusReport::of(ControlResponse {
        version: Some(systole_protocol::VERSION.to_owned()),
        ..ControlResponse::from_reply(reply)
    })
    .unwrap()
}

fn problems(status: &ClusterStatus, age_ms: u64) -> Vec<StatusProblem> {
    report_of(status, age_ms).problems()
}

/// The page of `status --verbose`.
fn page(
    status: &ClusterStatus,
    age_ms: u64,
    problems: &[StatusProblem],
    keys: Option<&KeySummary>,
    colour: bool,
) -> String {
    let status_report = StatusReport {
        protection: keys.cloned(),
        ..report_of(status, age_ms)
    };
    super::detailed::page(
        &status_report,
        problems,
        StatusStyle {
            colour,
            verbose: true,
        },
    )
}

/// Changes the sample group to one that runs where its service's leader is (`follow=`), with this
/// node not the leader.
fn follows(status: &mut ClusterStatus, lead: LeaderState, active_node: Option<&str>) {
    let group = &mut status.groups[0];
    group.active_nodes = active_node
        .map(|active_node| NodeName::new(active_node).unwrap())
        .into_iter()
        .collect();
    group.here = ClaimState::Idle;
    group.fitness = Fitness::Unable;
    group.follows = Some(FollowStatus {
        lead,
        said: "PAGE answers 503".into(),
    });
}

#[test]
fn a_node_that_does_not_lead_is_well_while_another_one_does() {
    let mut snapshot = status();
    follows(&mut snapshot, LeaderState::NotHere, Some("beta"));
    assert_eq!(problems(&snapshot, 0), []);
    let text = page(&snapshot, 12, &[], None, false);
    assert!(
        text.contains("  on beta  follows a leader  ") && text.contains("not the leader"),
        "{text}"
    );
}

/// Makes an unknown machine answer for the group's address while no reachable node runs the group.
fn answers(status: &mut ClusterStatus, serves: Option<bool>) {
    let address = "192.168.1.236".into();
    let by = "02:00:00:00:00:01".into();
    status.groups[0].active_nodes.clear();
    status.groups[0].elsewhere = Some(UnknownLocation::Answers {
        address,
        by,
        serves,
    });
}

#[test]
fn group_whose_address_answers_is_not_reported_down() {
    let mut snapshot = status();
    answers(&mut snapshot, Some(true));
    snapshot.groups[0].here = ClaimState::Want;
    let text = page(&snapshot, 12, &problems(&snapshot, 12), None, false);
    assert!(
        text.contains("\n  IPaddr2::192.168.1.236/24/eth0:0  on another machine  "),
        "{text}"
    );
    assert!(!text.contains("not running"), "{text}");
}

/// Returns the status of a service that should run on all nodes, but is down on beta and unchecked
/// on this node.
fn cold() -> WarmStatus {
    WarmStatus {
        here: WarmState::Unknown,
        others: vec![(NodeName::new("beta").unwrap(), false)],
    }
}

#[test]
fn groups_with_the_same_problem_share_a_message_and_come_first() {
    let mut snapshot = status();
    snapshot.groups = vec![snapshot.groups[0].clone(); 50];
    for (n, group) in snapshot.groups.iter_mut().enumerate() {
        group.name = Some(format!("g{n}"));
        group.active_nodes.retain(|_| n < 30);
    }
    let text = page(&snapshot, 0, &problems(&snapshot, 0), None, false);
    assert!(
        text.contains(
            "! g30 (and g31, g32 and 17 more) is not running on any node; for details, run: systole \
             why\n\nGroups\n  20 groups"
        ),
        "{text}"
    );
}

#[test]
fn the_worst_comes_first() {
    let mut snapshot = status();
    snapshot.nodes[1].state = NodeState::Dead;
    snapshot.groups[0].active_nodes.clear();
    let found = problems(&snapshot, 0);
    assert!(
        found[0].text.contains("is not running on any node") && found[1].text.contains("is dead"),
        "{found:?}"
    );
}

#[test]
fn unmonitored_service_is_not_called_fine() {
    let mut status_report = report_of(&status(), 0);
    let service = |state| ServiceFinding {
        group: status_report.status.groups[0].group,
        service: "shop".into(),
        state,
    };
    let starts = |unasked| {
        service(ServiceState::Starting {
            for_ms: 12_000,
            unasked,
        })
    };
    for (service, verdict, code) in [
        (starts(true), "degraded", 1),
        (starts(false), "everything is fine", 0),
        (
            service(ServiceState::NotWatched),
            "not everything is monitored",
            0,
        ),
    ] {
        status_report.node_findings.findings = vec![FindingDetail::Service(service).into()];
        let text = render_for_top(&status_report, false);
        assert!(
            text.contains(&format!(" alpha: {verdict} "))
                && worst(&status_report.problems()) == code,
            "{text}"
        );
    }
    status_report.node_findings.findings[0].text = "reworded".into();
    assert!(
        status_report.problems()[0].is_unmonitored(),
        "the verdict must not depend on the wording"
    );
    assert!(
        status_report
            .json(&status_report.problems(), None)
            .contains("\"not_watched\": [\n    \"shop\"")
    );
}

#[test]
fn the_page_of_a_healthy_pair() {
    let mut snapshot = status();
    snapshot.groups[0].name = Some("shop".into());
    snapshot.groups[0].period = Some(UptimePeriod {
        on: Some(snapshot.node.clone()),
        for_ms: 7_500_000,
        exact: false,
    });
    snapshot.nodes[1].version = Some("0.2.0".into());
    let text = page(&snapshot, 12, &problems(&snapshot, 12), None, false);
    let expected = "\
● alpha: everything is fine   (updated just now)

Groups
  shop  on alpha  on its home node  for at least 2 h 5 min
    last change: home node and beta agreed

Nodes
  alpha  online  Systole        this node, up for 3 d 4 h
  beta   online  Systole 0.2.0  last heartbeat 0.4 s ago, receives our heartbeats

Links
  beta:eth0        up  last heartbeat 0.4 s ago
  beta:/dev/ttyS0  up  last heartbeat 0.9 s ago

Links of this node
  eth0        open  broadcast, port 694
  /dev/ttyS0  open  19200 baud
";
    assert_eq!(text.replacen('*', "●", 1), expected);
}

#[test]
fn failure_detection_appears_in_text_and_json() {
    let mut snapshot = status();
    snapshot.nodes[1].silence = Some(SilenceStatus {
        host_probe: Some(HostProbeStatus {
            answers: Some(HostProbeProtocol::Icmp),
            verdict_ms: Some(1200),
            worst_gap_ms: 500,
        }),
        verdict_ms: 2565,
        verdict: TimeoutReason::Early,
        worst_gap_ms: 2050,
        watched_s: 7 * 86_400,
        lost: 12,
        near_misses: 3,
        own_stalls: 2,
        worst_stall_ms: 450,
        better_deadtime_ms: Some(10_300),
    });
    let text = page(&snapshot, 12, &[], None, false);
    let lines = "    beta: failure timeout 2565ms (fast failure detection); worst gap 2050ms in 7 d, 12 heartbeats \
         lost, 3 near timeouts, 2 stalls of this node (longest 450ms)\n    beta: also monitored by ICMP, and \
         declared dead after 1200ms without a reply if another host on the network still answers; worst gap this \
         week 500ms\n    ! the measured heartbeat gaps of beta suggest a different heartbeat timeout; set \
         `deadtime 10300ms` in ha.cf on all nodes\n";
    assert!(text.contains(lines), "{text}");
    let value: serde_json::Value =
        serde_json::from_str(&report_of(&snapshot, 3).json(&[], None)).unwrap();
    let wanted = serde_json::json!({
        "verdict_ms": 2565, "verdict": "early", "worst_gap_ms": 2050, "watched_s": 604_800, "lost": 12, "near_misses": 3,
        "own_stalls": 2, "worst_stall_ms": 450, "better_deadtime_ms": 10_300,
        "pulse": { "answers": "icmp", "verdict_ms": 1200, "worst_gap_ms": 500 }
    });
    assert_eq!(value["nodes"][1]["silence"], wanted);
}

#[test]
fn ping_nodes_are_on_the_page_and_in_the_json() {
    let mut snapshot = status_with_ping();
    let text = page(&snapshot, 12, &[], None, false);
    assert!(
        text.ends_with("\n\nPing nodes\n  192.168.1.100  answers  last answer 0.0 s ago\n"),
        "{text}"
    );
    snapshot.pings[0] = PingStatus {
        alive: false,
        last_answer_ms: None,
        ..snapshot.pings[0].clone()
    };
    let text = page(&snapshot, 12, &[], None, false);
    assert!(
        text.ends_with("  192.168.1.100  dead  never answered\n"),
        "{text}"
    );
    let value: serde_json::Value =
        serde_json::from_str(&report_of(&snapshot, 3).json(&[], None)).unwrap();
    let wanted =
        serde_json::json!([{ "name": "192.168.1.100", "alive": false, "last_answer_ms": null }]);
    assert_eq!(value["pings"], wanted);
}

#[test]
fn a_status_of_a_version_without_ping_nodes_is_read() {
    let mut value = serde_json::to_value(status()).unwrap();
    assert!(value.as_object_mut().unwrap().remove("pings").is_some());
    assert_eq!(
        serde_json::from_value::<ClusterStatus>(value).unwrap(),
        status()
    );
}

#[test]
fn colour_changes_no_letter_and_the_page_escapes_what_it_shows() {
    let mut snapshot = status();
    snapshot.groups[0].why = "evil \x1b[2J".into();
    let found = problems(&snapshot, 0);
    let coloured = page(&snapshot, 0, &found, None, true);
    let mut bare = String::new();
    let mut parts = coloured.split('\x1b');
    bare.push_str(parts.next().unwrap());
    for part in parts {
        bare.push_str(part.split_once('m').unwrap().1);
    }
    assert_eq!(bare, page(&snapshot, 0, &found, None, false));
    assert!(bare.contains("evil \\u{1b}[2J"), "{bare}");
}

#[test]
fn json_holds_verdict_age_and_the_whole_picture() {
    let mut snapshot = status();
    snapshot.groups[0].active_nodes.clear();
    let found = problems(&snapshot, 3);
    let derived = LevelDetail {
        level: 1,
        means: "some".into(),
        missing: "why".into(),
        now: None,
    };
    let value: serde_json::Value =
        serde_json::from_str(&report_of(&snapshot, 3).json(&found, Some(&derived))).unwrap();
    assert_eq!(
        (&value["verdict"], &value["exit"], &value["age_ms"]),
        (&"down".into(), &2.into(), &3.into())
    );
    assert_eq!(
        (&value["level"], &value["level_detail"]["missing"]),
        (&1.into(), &"why".into())
    );
    assert_eq!(value["nodes"][1]["name"], "beta");
    assert_eq!(
        value["groups"][0]["key"],
        "IPaddr2::192.168.1.236/24/eth0:0"
    );
    assert!(
        value["troubles"][0]
            .as_str()
            .unwrap()
            .contains("is not running on any node")
    );
}

#[test]
fn key_protection_appears_in_text_and_json() {
    let key = |index, method| KeyName { index, method };
    let sha1 = key(2, AuthMethod::Sha1);
    let crc = key(1, AuthMethod::Crc);
    for (signs, accepted, line, open) in [
        (
            &sha1,
            vec![],
            "    heartbeats are signed with sha1 (key 2)\n",
            false,
        ),
        (
            &crc,
            vec![],
            "  ! crc (key 1) provides no authentication: any host on this network",
            true,
        ),
        (
            &sha1,
            vec![crc.clone()],
            "  ! crc (key 1) is accepted in addition to sha1: any host on this network",
            true,
        ),
    ] {
        let protection = KeySummary {
            signs: signs.clone(),
            accepted,
        };
        let text = page(&status(), 0, &[], Some(&protection), false);
        assert!(text.contains(line), "{text}");
        let status_report = StatusReport {
            protection: Some(protection.clone()),
            ..report_of(&status(), 0)
        };
        let value: serde_json::Value =
            serde_json::from_str(&status_report.json(&[], None)).unwrap();
        assert_eq!(value["protection"]["signs"]["index"], signs.index);
        assert_eq!(value["protection"]["open"].is_string(), open, "{value}");
    }
}

#[test]
fn the_lists_of_a_released_daemon_become_findings_and_are_spelled_again_as_they_were() {
    let conflicting = |address: Option<&str>, unanswered| json!({ "address": address, "by": "X", "for_ms": 65_000, "last_ms": 500, "unanswered": unanswered });
    let lists = json!({
        "rivals": [conflicting(Some("192.0.2.7"), false), conflicting(Some("192.0.2.7"), true), conflicting(None, false)],
        "fixed": [{ "address": "192.0.2.7", "interface": "eth0", "why": "no" }],
        "routes": [{ "route": "default via 192.0.2.1", "address": null, "why": null }],
        "findings": [{ "about": "the disk", "text": "the disk is full" }],
        "services": [{ "group": 1, "service": "shop", "state": { "degraded": { "why": "slow" } } }],
    });
    let status_report = StatusReport {
        node_findings: serde_json::from_value(lists.clone()).unwrap(),
        ..report_of(&status(), 0)
    };
    assert_eq!(json!(status_report.node_findings), lists);
    let beginnings = [
        "X also answers for 192.0.2.7, which is active on this node (address conflict for 1 min 5 s, last seen \
         0.5 s ago);",
        "X answers this node, but not its service address 192.0.2.7",
        "X answers for unused addresses (proxy ARP",
        "192.0.2.7 on eth0 does not expire, because the kernel rejected its lifetime (no).",
        "the default route is gone",
        "the disk is full",
        "shop is running but unhealthy: slow",
    ];
    let problems = status_report.problems();
    for (at, begin) in beginnings.iter().enumerate() {
        assert!(
            problems[at].code == 1 && problems[at].text.starts_with(begin),
            "{problems:?}"
        );
    }
}

#[test]
fn without_a_daemon_the_exit_status_is_three_and_the_socket_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let paths = systole_host::paths::Paths {
        config_dir: None,
        state_dir: dir.path().into(),
        run_dir: dir.path().into(),
    };
    let code = super::run(
        &StatusArgs {
            nagios: false,
            wait: None,
            watch: false,
            json: false,
            verbose: false,
        },
        &paths,
    );
    assert_eq!(
        format!("{code:?}"),
        format!("{:?}", std::process::ExitCode::from(3))
    );
    let error = super::ControlClient::of(&paths)
        .request(super::StatusWithLevelQuery)
        .unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains(&paths.control().display().to_string())
            && text.contains("systoled is not running"),
        "{text}"
    );
}

#[test]
fn outdated_daemon_is_reported_without_degrading() {
    for (version, named) in [
        (None, "an earlier version of systoled"),
        (Some("0.0.9"), "version 0.0.9 of systoled"),
    ] {
        let status_report = StatusReport {
            version: version.map(str::to_owned),
            ..report_of(&status(), 0)
        };
        let problems = status_report.problems();
        assert!(
            problems.iter().any(|problem| problem.text.contains(named)),
            "{problems:?}"
        );
        assert_eq!(worst(&problems), 0);
    }
    assert!(report_of(&status(), 0).problems().is_empty());
}
