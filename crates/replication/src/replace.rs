//! The order in which old data make way for a copy. A crash may follow any step, and the next
//! rejoin then has only the markers to go by.

use crate::markers::DataMarker;
use crate::rejoin::{OldData, SafeToDiscard};

/// The durable operations on a data directory.
pub trait DataStore {
    type Error;

    /// Creates a marker.
    fn set(&mut self, marker: DataMarker) -> Result<(), Self::Error>;
    /// Removes a marker, if it is set.
    fn clear(&mut self, marker: DataMarker) -> Result<(), Self::Error>;
    /// Deletes the data.
    fn delete(&mut self, proof: &SafeToDiscard) -> Result<(), Self::Error>;
    /// Moves the data aside. If `is_reported`, they keep [`DataMarker::Preserved`].
    fn move_aside(&mut self, is_reported: bool) -> Result<(), Self::Error>;
}

/// Deletes the old data, or moves them aside.
pub fn retire<S: DataStore>(store: &mut S, old_data: &OldData) -> Result<(), S::Error> {
    // Incomplete data without this marker count as disposable.
    if !old_data.is_discarded() {
        store.set(DataMarker::Preserved)?;
    }
    store.clear(DataMarker::Rewound)?;
    store.set(DataMarker::Incomplete)?;

    match old_data {
        OldData::Discard(proof) => store.delete(proof),
        OldData::Preserve => store.move_aside(true),
        OldData::Replace => store.move_aside(false),
    }
}

/// Records that a whole copy of the primary is in place.
pub fn complete<S: DataStore>(store: &mut S) -> Result<(), S::Error> {
    for marker in [
        DataMarker::Origin,
        DataMarker::Standalone,
        DataMarker::Unconfirmed,
        DataMarker::Suspect,
        DataMarker::Unsynced,
        DataMarker::RebuildRequested,
        DataMarker::Preserved,
    ] {
        store.clear(marker)?;
    }
    store.set(DataMarker::Replica)?;
    store.clear(DataMarker::Incomplete)
}
