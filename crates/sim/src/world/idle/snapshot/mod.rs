//! A core as a flat list of numbers, taken through its serde implementation. Two snapshots show what a core renews with every
//! heartbeat, and a core can be rebuilt with those numbers advanced. The core needs no code for this.

mod reader;
mod writer;

use serde::{Deserialize, Serialize};
use std::fmt::Display;
use systole_core::Cluster;
use thiserror::Error;

/// A field of a struct that is not written to the state like all others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exception {
    Skipped,
    InLog,
}

/// Serialized values, with the integers apart from everything else.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SnapshotStream {
    /// Variants, flags, lengths and strings.
    pub(super) shape: Vec<u8>,
    /// Moments, sequence numbers, durations and counters.
    pub(super) numbers: Vec<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct CoreSnapshot {
    pub(super) state: SnapshotStream,
    /// The records of recent heartbeats. They are kept apart because they grow while nothing happens.
    pub(super) log: SnapshotStream,
    /// Each with the position of its field among all fields of all structs.
    exceptions: Vec<(usize, Exception)>,
}

/// The core holds a value that this format cannot express. Its idle time is then simulated in full.
#[derive(Debug, Error)]
#[error("the state of the core does not fit a snapshot")]
pub(super) struct UnsupportedState;

impl CoreSnapshot {
    pub(super) fn of(core: &Cluster) -> Result<CoreSnapshot, UnsupportedState> {
        let state = SnapshotStream { shape: Vec::with_capacity(2048), numbers: Vec::with_capacity(256) };
        let mut writer =
            writer::SnapshotWriter { snapshot: CoreSnapshot { state, ..CoreSnapshot::default() }, fields: 0 };
        core.serialize(&mut writer)?;
        Ok(writer.snapshot)
    }

    /// Do the two differ only in numbers and logs?
    pub(super) fn has_shape_of(&self, other: &CoreSnapshot) -> bool {
        self.state.shape == other.state.shape && self.exceptions == other.exceptions
    }

    pub(super) fn restore(&self) -> Result<Cluster, UnsupportedState> {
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
