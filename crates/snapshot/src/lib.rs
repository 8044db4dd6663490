//! Captures a core's state as a flat list of typed numbers, using only its serde implementation.
//! Comparing two snapshots shows which numbers change with every heartbeat, so that idle time can
//! be skipped by advancing them.
//!
//! This is apart from the simulator, because serde generates much code for it, which the
//! simulator's own tests would compile again.
#![forbid(unsafe_code)]

mod reader;
mod writer;

use serde::{Deserialize, Serialize};
use std::fmt::Display;
use systole_core::Cluster;
use systole_types::{Moment, Sequence};
use thiserror::Error;

/// Marks a struct field that is missing from a snapshot's `state`: it was either skipped or written
/// to `log`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exception {
    Skipped,
    InLog,
}

/// An integer in a core's state, with the type that the core declares for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Number {
    Moment(Moment),
    Sequence(Sequence),
    /// A counter, duration or ID. Skipping idle time never changes it.
    Other(u64),
}

impl Number {
    fn value(self) -> u64 {
        match self {
            Number::Moment(Moment(value))
            | Number::Sequence(Sequence(value))
            | Number::Other(value) => value,
        }
    }
}

/// Serialized values, with the integers apart from everything else.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotStream {
    /// Variants, flags, lengths and strings.
    pub shape: Vec<u8>,
    pub numbers: Vec<Number>,
}

/// A core's state at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CoreSnapshot {
    pub state: SnapshotStream,
    /// The records of recent heartbeats. They are kept apart because they grow while nothing
    /// happens.
    pub log: SnapshotStream,
    /// The fields that were skipped or written to `log`, each with its position among all
    /// serialised fields.
    exceptions: Vec<(usize, Exception)>,
}

/// The error for a core whose state contains a value that a snapshot cannot express. Idle time is
/// then simulated in full.
#[derive(Debug, Error)]
#[error("the state of the core does not fit a snapshot")]
pub struct UnsupportedState;

impl CoreSnapshot {
    /// Takes a snapshot.
    ///
    /// # Errors
    /// The state has a kind of value that snapshots lack.
    pub fn of(core: &Cluster) -> Result<CoreSnapshot, UnsupportedState> {
        let state = SnapshotStream {
            shape: Vec::with_capacity(2048),
            numbers: Vec::with_capacity(256),
        };
        let mut writer = writer::SnapshotWriter {
            snapshot: CoreSnapshot {
                state,
                ..CoreSnapshot::default()
            },
            fields: 0,
        };
        core.serialize(&mut writer)?;
        Ok(writer.snapshot)
    }

    /// Returns whether two snapshots have the same structure, and so differ only in their integers
    /// and heartbeat logs.
    pub fn has_shape_of(&self, other: &CoreSnapshot) -> bool {
        self.state.shape == other.state.shape && self.exceptions == other.exceptions
    }

    /// Returns whether every list that is expected to grow with each heartbeat was found in the
    /// core.
    pub fn has_all_growing_lists(&self) -> bool {
        let found = self
            .exceptions
            .iter()
            .filter(|(_, exception)| *exception == Exception::InLog);
        found.count() == writer::GROWING_LISTS.len()
    }

    /// Builds a core with this state.
    ///
    /// # Errors
    /// A number no longer fits its type.
    pub fn restore(&self) -> Result<Cluster, UnsupportedState> {
        Cluster::deserialize(&mut reader::SnapshotReader::new(self))
    }
}

impl serde::ser::Error for UnsupportedState {
    fn custom<T: Display>(_: T) -> UnsupportedState {
        UnsupportedState
    }
}

impl serde::de::Error for UnsupportedState {
    fn custom<T: Display>(_: T) -> UnsupportedState {
        UnsupportedState
    }
}
