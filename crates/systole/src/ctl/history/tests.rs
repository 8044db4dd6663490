//! Tests the merging of histories from nodes whose clocks differ.
#![allow(clippy::unwrap_used, clippy::panic)]
use super::*;
use crate::protocol::Entry;

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// Creates an entry that was written when the peer's latest known entry was number `heard`.
fn entry(number: u64, at_ms: u64, text: &str, (peer, heard): (&str, u64)) -> Entry {
    Entry { number, at_ms, text: text.into(), heard: BTreeMap::from([(node(peer), heard)]) }
}

/// Beta's clock is ten minutes ahead. Alpha loses power after its second entry and returns later.
fn stories() -> Stories {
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
    let told = |ahead_ms, entries| StoryOf::Told { ahead_ms, entries };
    BTreeMap::from([(node("alpha"), told(0, alpha)), (node("beta"), told(10 * 60_000, beta))])
}

#[test]
fn what_was_heard_of_comes_first_and_clocks_decide_only_what_nobody_heard() {
    let stories = stories();
    let lines = order::of(&stories);
    let said: Vec<(&str, bool)> = lines.iter().map(|line| (line.entry.text.as_str(), line.sure)).collect();
    assert_eq!(
        said,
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
    let text = page(&stories, &lines);
    assert!(text.contains("the clock of beta is 600 s ahead of ours\n") && text.contains("\n~ "), "{text}");
}

#[test]
fn a_node_that_was_set_up_anew_and_one_that_is_silent_hide_nothing() {
    let mut stories = stories();
    // The reinstalled node restarts its numbering below the number that beta remembers.
    let again = StoryOf::Told { ahead_ms: 0, entries: vec![entry(1, 0, "alpha is new", ("beta", 99))] };
    stories.insert(node("alpha"), again);
    assert_eq!(order::of(&stories).len(), 5);
    stories.insert(node("beta"), StoryOf::Unknown { why: "beta does\nnot answer".into() });
    let lines = order::of(&stories);
    let text = page(&stories, &lines);
    assert_eq!(lines.len(), 1);
    assert!(text.contains("the events of beta are missing: beta does"), "{text}");
    assert_eq!(text.lines().count(), 3, "{text}");
    let object: serde_json::Value = serde_json::from_str(&object(&stories, &lines)).unwrap();
    assert_eq!((&object["events"][0]["text"], &object["nodes"][1]["node"]), (&"alpha is new".into(), &"beta".into()));
}

#[test]
fn the_usual_page_begins_with_the_cause_also_where_an_older_node_has_a_line_for_each_group() {
    let told =
        |n| entry(n, if n == 0 { 0 } else { 60_000 + n }, if n == 1 { "beta is dead" } else { "x" }, ("beta", 0));
    let stories =
        BTreeMap::from([(node("alpha"), StoryOf::Told { ahead_ms: 0, entries: (0..52).map(told).collect() })]);
    assert_eq!(newest(&stories, None)[0].entry.text, "beta is dead");
    assert_eq!(newest(&stories, Some(5)).len(), 5);
}
