//! Tests the merging of histories from nodes whose clocks differ.
#![allow(clippy::unwrap_used, clippy::panic)]
use super::*;
use systole_protocol::HistoryEntry;

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// Creates an entry that was written when the peer's latest known entry was number `heard`.
fn entry(number: u64, at_ms: u64, text: &str, (peer, heard): (&str, u64)) -> HistoryEntry {
    HistoryEntry {
        routine: false,
        number,
        at_ms,
        text: text.into(),
        heard: BTreeMap::from([(node(peer), heard)]),
    }
}

/// Beta's clock is ten minutes ahead. Alpha loses power after its second entry and returns later.
fn stories() -> NodeHistories {
    let minute = 60_000;
    let alpha = vec![
        entry(1, minute, "alpha is ready", ("beta", 0)),
        entry(2, 2 * minute, "shop runs on alpha", ("beta", 11)),
        entry(3, 6 * minute, "alpha is ready again", ("beta", 11)),
        entry(4, 7 * minute, "beta is ready", ("beta", 14)),
    ];
    let beta = vec![
        entry(11, 11 * minute, "beta is ready", ("alpha", 1)),
        entry(12, 13 * minute, "alpha is dead", ("alpha", 2)),
        entry(13, 13 * minute, "shop runs on beta", ("alpha", 2)),
        entry(14, 16 * minute + 1, "alpha is back", ("alpha", 2)),
    ];
    let build = |ahead_ms, entries| NodeHistory::Received { ahead_ms, entries };
    BTreeMap::from([
        (node("alpha"), build(0, alpha)),
        (node("beta"), build(10 * 60_000, beta)),
    ])
}

#[test]
fn causal_order_takes_precedence_over_timestamps() {
    let histories = stories();
    let lines = order::merge(&histories);
    let message: Vec<(&str, bool)> = lines
        .iter()
        .map(|line| (line.entry.text.as_str(), line.order_known))
        .collect();
    assert_eq!(
        message,
        [
            ("alpha is ready", true),
            ("beta is ready", true),
            ("shop runs on alpha", true),
            ("alpha is dead", false),
            ("shop runs on beta", false),
            ("alpha is ready again", false),
            ("alpha is back", true),
            ("beta is ready", true),
        ]
    );
    let text = page(&histories, &lines);
    assert!(
        text.contains("the clock of beta is 600 s ahead of ours; check NTP on both nodes\n")
            && text.contains("\n~ "),
        "{text}"
    );
}

#[test]
fn reinstalled_or_unreachable_node_hides_no_events() {
    let mut histories = stories();
    // The reinstalled node restarts its numbering below the number that beta remembers.
    let again = NodeHistory::Received {
        ahead_ms: 0,
        entries: vec![entry(1, 0, "alpha is new", ("beta", 99))],
    };
    histories.insert(node("alpha"), again);
    assert_eq!(order::merge(&histories).len(), 5);
    histories.insert(
        node("beta"),
        NodeHistory::Unknown {
            why: "beta does\nnot answer".into(),
        },
    );
    let lines = order::merge(&histories);
    let text = page(&histories, &lines);
    assert_eq!(lines.len(), 1);
    assert!(
        text.contains("the events of beta are missing: beta does"),
        "{text}"
    );
    assert_eq!(text.lines().count(), 3, "{text}");
    let object: serde_json::Value = serde_json::from_str(&object(&histories, &lines)).unwrap();
    assert_eq!(
        (&object["events"][0]["text"], &object["nodes"][1]["node"]),
        (&"alpha is new".into(), &"beta".into())
    );
}

#[test]
fn default_output_starts_at_the_beginning_of_an_incident() {
    let build = |n| {
        entry(
            n,
            if n == 0 { 0 } else { 60_000 + n },
            if n == 1 { "beta is dead" } else { "x" },
            ("beta", 0),
        )
    };
    let histories = BTreeMap::from([(
        node("alpha"),
        NodeHistory::Received {
            ahead_ms: 0,
            entries: (0..52).map(build).collect(),
        },
    )]);
    assert_eq!(newest(&histories, None)[0].entry.text, "beta is dead");
    assert_eq!(newest(&histories, Some(5)).len(), 5);
}
