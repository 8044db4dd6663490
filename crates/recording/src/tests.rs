//! Tests with recordings of released versions. See seeds/src/record.rs in systole-seeds for
//! recordings of simulated nodes.
#![allow(clippy::panic)]

use super::{
    Input, RecordedTurn, RecordingEntry, RecordingOrigin, ReplayError, ReplaySummary, next, replay,
    write,
};
use systole_types::{ClusterRequest, RequestId};

/// These recordings were written by the first released version. Each starts with a snapshot of a
/// running node.
#[test]
fn format_1_snapshots_replay_identically() {
    for (name, recording) in [
        ("alone", include_str!("../recordings/alone.jsonl")),
        (
            "before a Heartbeat",
            include_str!("../recordings/before-a-heartbeat.jsonl"),
        ),
        ("serving", include_str!("../recordings/serving.jsonl")),
        ("faults", include_str!("../recordings/faults.jsonl")),
    ] {
        let played = replay(recording.as_bytes()).unwrap_or_else(|e| panic!("{name}: {e}"));
        assert_eq!(
            (played.lost, played.inputs),
            (Some(0), recording.lines().count() as u64 - 1),
            "{name}"
        );
    }
}

#[test]
fn a_status_may_have_fields_that_the_recording_lacks() -> Result<(), Box<dyn std::error::Error>> {
    let recording = include_str!("../recordings/serving.jsonl");
    let mut rest = recording.as_bytes();
    let mut bytes = Vec::new();
    let Some(RecordingEntry::Head(head)) = next(&mut rest, 1, &mut bytes)? else {
        panic!("no head")
    };
    let mut cluster = head.origin.cluster();
    while let Some(RecordingEntry::Turn(turn)) = next(&mut rest, 2, &mut bytes)? {
        RecordedTurn::take(&mut cluster, turn.at, turn.input);
        let asked = RecordedTurn::take(
            &mut cluster.clone(),
            turn.at,
            Input::Requested {
                id: RequestId(1),
                request: ClusterRequest::Status,
            },
        );
        let line = serde_json::to_string(&RecordingEntry::Turn(asked))?;
        if line.contains(r#""starting":[""#) {
            let with = |line: String| {
                replay(format!("{}{line}\n", &recording[..recording.len() - rest.len()]).as_bytes())
            };
            with(line.replace(r#""starting":"#, r#""unknown":"#))?;
            assert!(matches!(
                with(line.replace(r#""starting":[""#, r#""starting":["x"#)),
                Err(ReplayError::Differs(_))
            ));
            return Ok(());
        }
    }
    panic!("no group starts in this recording")
}

/// One recording of each released daemon: a node without a peer refuses a group for two reasons,
/// then starts it.
const RELEASED: [&str; 6] = [
    include_str!("../recordings/release-02177fe.jsonl"),
    include_str!("../recordings/release-9753fecf.jsonl"),
    include_str!("../recordings/release-2f61f0ea.jsonl"),
    include_str!("../recordings/release-8a692433.jsonl"),
    include_str!("../recordings/release-4cc5a136.jsonl"),
    include_str!("../recordings/release-daee8445.jsonl"),
];

fn replay_edited(recording: &str, old: &str, new: &str) -> Result<ReplaySummary, ReplayError> {
    assert!(recording.contains(old), "{old}");
    replay(recording.replace(old, new).as_bytes())
}

#[test]
fn recordings_of_released_versions_match_whatever_their_wording() -> Result<(), ReplayError> {
    for recording in RELEASED {
        assert_eq!(
            replay(recording.as_bytes())?.inputs,
            recording.lines().count() as u64 - 1
        );
        replay_edited(recording, "beta is ", "reworded: beta is ")?;
    }
    Ok(())
}

#[test]
fn a_different_decision_is_found_in_recordings_of_released_versions() {
    let differs = |recording, old, new| {
        matches!(
            replay_edited(recording, old, new),
            Err(ReplayError::Differs(_))
        )
    };
    for recording in RELEASED {
        let other_cause = if recording.contains(r#""start":"peer_silent""#) {
            (r#""start":"peer_silent""#, r#""start":"switchover""#)
        } else {
            (
                r#""change":"acquiring""#,
                r#""change":"acquiring","cause":{"start":"switchover"}"#,
            )
        };
        for (old, new) in [
            (r#""change":"refused""#, r#""change":"failed""#),
            other_cause,
            (r#""kind":"start""#, r#""kind":"stop""#),
            (r#""epoch":1"#, r#""epoch":2"#),
            (r#""here":"idle""#, r#""here":"want""#),
        ] {
            assert!(differs(recording, old, new), "{new}");
        }
    }
    assert!(differs(
        RELEASED[2],
        r#"{"refused":{"why":"#,
        r#"{"done":{"said":"#
    ));
}

#[test]
fn a_reworded_refusal_in_a_snapshot_is_not_logged_again() -> Result<(), Box<dyn std::error::Error>>
{
    let mut rest = RELEASED[2].as_bytes();
    let mut bytes = Vec::new();
    let Some(RecordingEntry::Head(head)) = next(&mut rest, 1, &mut bytes)? else {
        panic!("no head")
    };
    let mut cluster = head.origin.clone().cluster();
    let mut reworded = 0;
    while let Some(RecordingEntry::Turn(turn)) = next(&mut rest, 2, &mut bytes)? {
        RecordedTurn::take(&mut cluster, turn.at, turn.input);
        let mut snapshot = Box::new(cluster.clone());
        for (group, text) in cluster.logged_refusals() {
            snapshot.reword_refusal(group, &text, &text.to_uppercase());
            reworded += 1;
        }
        let mut head = head.clone();
        head.origin = RecordingOrigin::Middle {
            lost: 0,
            cluster: snapshot,
        };
        let mut recording = Vec::new();
        write(&[RecordingEntry::Head(head)], &mut recording)?;
        recording.extend_from_slice(rest);
        replay(recording.as_slice())?;
    }
    assert!(reworded > 0);
    Ok(())
}
