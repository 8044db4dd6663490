//! Generates replica and fencing inputs from fuzz bytes.

use super::clusters::{KEYS, NAMES, name};
use super::invariants::OutputChecker;
use arbitrary::{Result, Unstructured};
use systole_types::grant::{
    GrantAnnouncement, GrantArbiter, GrantRecord, GrantRequest, GrantTerm, ReplicaObservation,
    SyncState, WriteGrant,
};
use systole_types::replication::{
    DataState, DetailKind, LogPosition, ReplicaDetail, ReplicaFacts, ReplicaReport,
};
use systole_types::vote::NodeIndex;
use systole_types::{GroupId, Input, NetworkResponse};

fn term(bytes: &mut Unstructured<'_>, numbers: &[u64]) -> Result<GrantTerm> {
    let arbiter = *bytes.choose(&[
        GrantArbiter::Nobody,
        GrantArbiter::Witness(1),
        GrantArbiter::Fence,
        GrantArbiter::Silence,
    ])?;
    let grant = *bytes.choose(&[
        WriteGrant::Both(arbiter),
        WriteGrant::Of(NodeIndex(0)),
        WriteGrant::Of(NodeIndex(1)),
    ])?;
    Ok(GrantTerm {
        number: *bytes.choose(numbers)?,
        grant,
    })
}

/// Generates a saved record of a write grant (the permission to commit without a replica).
pub fn record(bytes: &mut Unstructured<'_>) -> Result<GrantRecord> {
    let asks = *bytes.choose(&[
        GrantRequest::Nobody,
        GrantRequest::AsStandby,
        GrantRequest::AsPrimary,
        GrantRequest::Arbiter,
    ])?;
    Ok(GrantRecord {
        term: term(bytes, &[0, 1, 2, 3, GrantTerm::NUMBER_MAX - 1])?,
        request: asks,
        aside: bytes.arbitrary()?,
    })
}

/// Generates the write grant entries of a heartbeat.
pub fn announcements(bytes: &mut Unstructured<'_>) -> Result<Vec<GrantAnnouncement>> {
    let count = bytes.int_in_range(0..=KEYS.len())?;
    let announcement = |key: &&str| {
        let term = term(bytes, &[0, 1, 2, 3, 4, GrantTerm::NUMBER_MAX - 1, u64::MAX])?;
        let asks = record(bytes)?.request;
        Ok(GrantAnnouncement {
            replica: GroupId::of_key(key),
            term,
            request: asks,
            in_sync: bytes.arbitrary()?,
        })
    };
    KEYS.iter().take(count).map(announcement).collect()
}

fn facts(bytes: &mut Unstructured<'_>) -> Result<ReplicaFacts> {
    let position = LogPosition {
        timeline: bytes.int_in_range(0..=2)?,
        offset: *bytes.choose(&[0, 1, u64::MAX])?,
    };
    let data = DataState {
        identity: *bytes.choose(&[None, Some(1), Some(2)])?,
        position: bytes.ratio(3, 4)?.then_some(position),
        origin: bytes.ratio(1, 4)?,
        follower: bytes.arbitrary()?,
    };
    let kind = bytes.choose(&[
        None,
        Some(DetailKind::Step),
        Some(DetailKind::Blocker),
        Some(DetailKind::Risk),
    ])?;
    let details = kind
        .iter()
        .map(|&kind| ReplicaDetail {
            kind,
            text: "é".repeat(99),
        })
        .collect();
    Ok(ReplicaFacts {
        data,
        details,
        backlogs: usize::from(data.follower),
        incomplete: data.follower && data.position.is_none(),
    })
}

/// Generates the replica reports of a heartbeat.
pub fn reports(bytes: &mut Unstructured<'_>) -> Result<Vec<ReplicaReport>> {
    let count = bytes.int_in_range(0..=KEYS.len())?;
    let report = |key: &&str| {
        let ReplicaFacts {
            data, mut details, ..
        } = facts(bytes)?;
        let data = bytes.ratio(3, 4)?.then_some(data);
        Ok(ReplicaReport {
            replica: GroupId::of_key(key),
            primary: bytes.arbitrary()?,
            data,
            detail: details.pop(),
        })
    };
    KEYS.iter().take(count).map(report).collect()
}

/// Generates a replica or fencing report from the hands process.
pub fn input(bytes: &mut Unstructured<'_>, checker: &OutputChecker) -> Result<Input> {
    let group = GroupId::of_key(bytes.choose(&KEYS)?);
    Ok(match bytes.int_in_range(0..=5)? {
        0 => Input::Reply(NetworkResponse::Grant {
            group,
            latest_term: Some((1, term(bytes, &[1, 2, 3, 4, u64::MAX])?)),
        }),
        1 => {
            let off = if bytes.arbitrary()? {
                Ok(())
            } else {
                Err("dark".to_owned())
            };
            Input::Reply(NetworkResponse::Fenced {
                node: name(NAMES[1]),
                off,
            })
        }
        2 => {
            let fit = bytes
                .choose(&[
                    Ok(SyncState::InSync),
                    Ok(SyncState::Behind(0)),
                    Ok(SyncState::Unknown),
                    Err(String::new()),
                ])?
                .clone();
            Input::ReplicaObserved {
                group,
                observation: ReplicaObservation {
                    serial: bytes.int_in_range(0..=4)?,
                    is_primary: bytes.arbitrary()?,
                    fit,
                    facts: Box::new(facts(bytes)?),
                },
            }
        }
        _ => Input::GrantsWritten {
            records: checker.records.clone(),
        },
    })
}
