//! Tests round trips, damage and merging of the state file `peers`.
#![allow(clippy::unwrap_used)]

use super::{StoredPeer, StoredPeers, join, parse, text};
use systole_types::{Generation, GroupId, NodeName, Sequence};

fn entry(name: &str, generation: u64, sequence: u64, unstopped: &[u32]) -> (NodeName, StoredPeer) {
    let unstopped = unstopped.iter().copied().map(GroupId).collect();
    (
        NodeName::new(name).unwrap(),
        StoredPeer { generation: Generation(generation), sequence: Sequence(sequence), unstopped },
    )
}

fn two() -> StoredPeers {
    [entry("alpha", 1_795_370_102, 70_001, &[]), entry("beta.test.local", 7, u64::MAX, &[10, u32::MAX])].into()
}

#[test]
fn what_is_written_is_read() {
    let written = text(&two());
    assert!(written.starts_with("alpha 1795370102 70001 "), "{written}");
    assert_eq!(parse(written.as_bytes()), (two(), None));
    assert_eq!(parse(b""), (StoredPeers::new(), None));
}

#[test]
fn damaged_lines_are_named_and_the_others_kept() {
    let good = text(&two());
    let (first, second) = good.split_once('\n').unwrap();
    let bad = second.replace('7', "8");
    let (peers, damage) = parse(format!("{first}\n\n\u{fffd}\nalpha 1 2\n{bad}{second}").as_bytes());
    assert_eq!(peers, two());
    assert_eq!(damage.as_deref(), Some("cannot parse line 2, 3, 4, 5"));
    let (peers, damage) = parse(&[b'\n'; 64]);
    assert_eq!(peers, StoredPeers::new());
    assert!(damage.unwrap().ends_with("9, 10, ..."));
}

#[test]
fn merge_keeps_the_newer_entry() {
    let mut peers: StoredPeers =
        [entry("beta", 500, 9, &[3]), entry("gamma", 1, 1, &[3]), entry("delta", 2, 2, &[3])].into();
    join(&mut peers, [entry("beta", 499, 1000, &[]), entry("gamma", 1, 2, &[4]), entry("delta", 2, 2, &[])].into());
    assert_eq!(peers, [entry("beta", 500, 9, &[3]), entry("gamma", 1, 2, &[4]), entry("delta", 2, 2, &[])].into());
}
