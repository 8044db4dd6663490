//! Tests the text and JSON output of `systole why` against sample records.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::{object, page};
use systole_protocol::GroupCounters;
use systole_protocol::decision::{
    DecisionKind, DecisionOutcome, DecisionRecord, DecisionStage, GroupDecisions, RefusedAction,
    StageKind,
};
use systole_protocol::samples::status;
use systole_types::status::TimeoutReason;
use systole_types::{ClaimState, NodeName};

fn stage(mark: StageKind, of: Option<&str>, at_us: u64, took_us: Option<u64>) -> DecisionStage {
    let ns = |us: u64| us * 1000;
    DecisionStage {
        mark,
        of: of.map(str::to_owned),
        at_ns: ns(7_000_000 + at_us),
        took_ns: took_us.map(ns),
    }
}

/// A takeover of Apache whose stages were recorded out of order.
fn taken() -> DecisionRecord {
    let apache = Some("apache2");
    DecisionRecord {
        what: DecisionKind::Taken,
        at_ms: 0,
        why: "beta is silent on all links".into(),
        from: Some(NodeName::new("beta").unwrap()),
        limit: Some(TimeoutReason::Learning),
        outcome: Some(DecisionOutcome::Done),
        refused: vec![RefusedAction {
            at_ms: 0,
            why: "service alive".into(),
        }],
        stages: vec![
            stage(StageKind::Started, apache, 2_019_400, Some(18_100)),
            stage(StageKind::Decided, None, 2_000_000, None),
            stage(StageKind::Verdict, None, 2_000_000, None),
            stage(StageKind::LastBeat, None, 0, None),
            stage(StageKind::AddressUp, Some("192.0.2.7"), 2_000_300, None),
            stage(StageKind::Answered, apache, 2_020_000, None),
        ],
    }
}

#[test]
fn takeover_is_explained_with_stage_times() {
    let mut snapshot = status();
    snapshot.groups[0].why = "beta is silent on all links".into();
    let group_decisions = GroupDecisions {
        group: snapshot.groups[0].group,
        records: vec![taken()],
        refused: Vec::new(),
        tally: GroupCounters::default(),
    };
    let text = page(
        &snapshot,
        3,
        &[(&snapshot.groups[0], Some(&group_decisions))],
        &[],
    );
    let dated = undated(&text);
    let expected = "\
IPaddr2::192.168.1.236/24/eth0:0 runs here, on alpha (for 2 h 5 min): beta is silent on all links.

  Taken over from beta DATE: beta is silent on all links.
  beta was declared dead after 2.0 s without a heartbeat (failover waits for deadtime; a shorter timeout needs a day of heartbeat measurements first).
  Refused before that, DATE: service alive.
         0.0 ms             last heartbeat received from beta
      2000.0 ms    +2000.0  beta declared dead
      2000.0 ms       +0.0  decided to run the group here; peers informed
      2000.3 ms       +0.3  192.0.2.7 up
      2019.4 ms      +19.1  apache2 started, in 18.1 ms
      2020.0 ms       +0.6  apache2 passed its first health check
  From failure detection to the first successful health check: 20.0 ms.
";
    assert_eq!(dated, expected);
}

/// Masks dates, which depend on the time zone.
fn undated(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find("on 19") {
        out.push_str(&rest[..at]);
        out.push_str("DATE");
        rest = &rest[at + "on 1970-01-01 at 00:00:00".len()..];
    }
    out + rest
}

#[test]
fn programs_get_the_newest_decision_first_and_times_from_its_first_stage() {
    let snapshot = status();
    let release = DecisionRecord {
        what: DecisionKind::Released,
        from: None,
        limit: None,
        stages: Vec::new(),
        ..taken()
    };
    let group_decisions = GroupDecisions {
        group: snapshot.groups[0].group,
        records: vec![release, taken()],
        refused: Vec::new(),
        tally: GroupCounters::default(),
    };
    let value = object(&snapshot.groups[0], Some(&group_decisions));
    let newest = &value["decisions"][0];
    assert_eq!(
        (&newest["what"], &newest["from"], &newest["verdict"]),
        (&"taken".into(), &"beta".into(), &"learning".into())
    );
    assert_eq!(newest["stages"][0]["stage"], "last_beat");
    assert_eq!(
        newest["stages"][4],
        serde_json::json!({ "stage": "started", "of": "apache2", "at_ms": 2019.4, "took_ms": 18.1 })
    );
    assert_eq!(newest["verdict_to_answer_ms"], 20.0);
    assert_eq!(value["decisions"][1]["what"], "released");
}

#[test]
fn what_does_not_run_here_says_why() {
    let mut snapshot = status();
    let group = &mut snapshot.groups[0];
    group.here = ClaimState::Idle;
    group.active_nodes = vec![NodeName::new("beta").unwrap()];
    group.why = "asked for by the operator, to beta".into();
    let text = page(&snapshot, 0, &[(&snapshot.groups[0], None)], &[]);
    let message =
        "runs on beta. Inactive on alpha for 2 h 5 min: asked for by the operator, to beta.\n";
    assert!(
        text.contains(message) && text.contains("has made no decision"),
        "{text}"
    );
    let group = &mut snapshot.groups[0];
    group.active_nodes.clear();
    group.why = "peer daemon silent, address alive".into();
    let text = page(&snapshot, 5000, &[(&snapshot.groups[0], None)], &[]);
    assert!(
        text.starts_with(
            "The daemon's main process is not responding; this information is 5.0 s old."
        ),
        "{text}"
    );
    assert!(
        text.contains("is not running on any reachable node")
            && text.contains("! ")
            && text.contains("address alive")
    );
}
