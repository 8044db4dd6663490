//! Generates replica and fencing inputs from fuzz bytes.

use super::clusters::{KEYS, NAMES, name};
use super::invariants::{OutputChecker};
use arbitrary::{Result, Unstructured};
use systole_types::replication::{DataState, DetailKind, LogPosition, ReplicaDetail, ReplicaFacts, ReplicaReport};
use systole_types::grant::{Arbiter, Asking, CopyWord, Fit, Line, Record, Right, Sight};
use systole_types::vote::{Seat};
use systole_types::{GroupId, Input};
use systole_core::{Reply};

fn line(bytes: &mut Unstructured<'_>, numbers: &[u64]) -> Result<Line> {
    let arbiter = *bytes.choose(&[Arbiter::Nobody, Arbiter::Witness(1), Arbiter::Fence, Arbiter::Silence])?;
    let right = *bytes.choose(&[Right::Both(arbiter), Right::Of(Seat(0)), Right::Of(Seat(1))])?;
    Ok(Line { number: *bytes.choose(numbers)?, right })
}

/// Generates a persisted write grant record.
pub fn record(bytes: &mut Unstructured<'_>) -> Result<Record> {
    let asks = *bytes.choose(&[Asking::Nobody, Asking::AsTaker, Asking::AsWriter, Asking::Arbiter])?;
    Ok(Record { line: line(bytes, &[0, 1, 2, 3, Line::NUMBER_MAX - 1])?, asks, aside: bytes.arbitrary()? })
}

/// Generates the write grant entries of a heartbeat.
pub fn words(bytes: &mut Unstructured<'_>) -> Result<Vec<CopyWord>> {
    let count = bytes.int_in_range(0..=KEYS.len())?;
    let word = |key: &&str| {
        let line = line(bytes, &[0, 1, 2, 3, 4, Line::NUMBER_MAX - 1, u64::MAX])?;
        let asks = record(bytes)?.asks;
        Ok(CopyWord { copy: GroupId::of_key(key), line, asks, complete: bytes.arbitrary()? })
    };
    KEYS.iter().take(count).map(word).collect()
}

fn facts(bytes: &mut Unstructured<'_>) -> Result<ReplicaFacts> {
    let position = LogPosition { timeline: bytes.int_in_range(0..=2)?, offset: *bytes.choose(&[0, 1, u64::MAX])? };
    let data = DataState {
        identity: *bytes.choose(&[None, Some(1), Some(2)])?,
        position: bytes.ratio(3, 4)?.then_some(position),
        origin: bytes.ratio(1, 4)?,
        follower: bytes.arbitrary()?,
    };
    let kind = bytes.choose(&[None, Some(DetailKind::Step), Some(DetailKind::Blocker), Some(DetailKind::Risk)])?;
    Ok(ReplicaFacts { data, details: kind.iter().map(|&kind| ReplicaDetail { kind, text: "é".repeat(99) }).collect() })
}

/// Generates the replica reports of a heartbeat.
pub fn reports(bytes: &mut Unstructured<'_>) -> Result<Vec<ReplicaReport>> {
    let count = bytes.int_in_range(0..=KEYS.len())?;
    let report = |key: &&str| {
        let ReplicaFacts { data, mut details } = facts(bytes)?;
        let data = bytes.ratio(3, 4)?.then_some(data);
        Ok(ReplicaReport { copy: GroupId::of_key(key), primary: bytes.arbitrary()?, data, detail: details.pop() })
    };
    KEYS.iter().take(count).map(report).collect()
}

/// Generates a replica or fencing report from the hands process.
pub fn input(bytes: &mut Unstructured<'_>, watch: &OutputChecker) -> Result<Input> {
    let group = GroupId::of_key(bytes.choose(&KEYS)?);
    Ok(match bytes.int_in_range(0..=5)? {
        0 => Input::Reply(Reply::Right { copy: group, line: Some((1, line(bytes, &[1, 2, 3, 4, u64::MAX])?)) }),
        1 => {
            let off = if bytes.arbitrary()? { Ok(()) } else { Err("dark".to_owned()) };
            Input::Reply(Reply::Fenced { node: name(NAMES[1]), off })
        }
        2 => {
            let fit =
                bytes.choose(&[Ok(Fit::Complete), Ok(Fit::Behind(0)), Ok(Fit::Unknown), Err(String::new())])?.clone();
            Input::Sighted {
                group,
                sight: Sight {
                    serial: bytes.int_in_range(0..=4)?,
                    writes: bytes.arbitrary()?,
                    fit,
                    facts: Box::new(facts(bytes)?),
                },
            }
        }
        _ => Input::RightsWritten { records: watch.records.clone() },
    })
}
