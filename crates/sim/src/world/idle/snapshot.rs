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
pub(super) struct Stream {
    /// Variants, flags, lengths and strings.
    pub(super) shape: Vec<u8>,
    /// Moments, sequence numbers, durations and counters.
    pub(super) numbers: Vec<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Snapshot {
    pub(super) state: Stream,
    /// The records of recent heartbeats. They are kept apart because they grow while nothing happens.
    pub(super) log: Stream,
    /// Each with the position of its field among all fields of all structs.
    exceptions: Vec<(usize, Exception)>,
}

/// The core holds a value that this format cannot express. Its idle time is then simulated in full.
#[derive(Debug, Error)]
#[error("the state of the core does not fit a snapshot")]
pub(super) struct Unsupported;

impl Snapshot {
    pub(super) fn of(core: &Cluster) -> Result<Snapshot, Unsupported> {
        let state = Stream { shape: Vec::with_capacity(2048), numbers: Vec::with_capacity(256) };
        let mut writer = writer::Writer { snapshot: Snapshot { state, ..Snapshot::default() }, fields: 0 };
        core.serialize(&mut writer)?;
        Ok(writer.snapshot)
    }

    /// Do the two differ only in numbers and logs?
    pub(super) fn has_shape_of(&self, other: &Snapshot) -> bool {
        self.state.shape == other.state.shape && self.exceptions == other.exceptions
    }

    pub(super) fn restore(&self) -> Result<Cluster, Unsupported> {
        Cluster::deserialize(&mut reader::Reader::new(self))
    }
}

impl serde::ser::Error for Unsupported {
    fn custom<T: Display>(_: T) -> Unsupported {
        Unsupported
    }
}

impl serde::de::Error for Unsupported {
    fn custom<T: Display>(_: T) -> Unsupported {
        Unsupported
    }
}
