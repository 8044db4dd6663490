//! The durable facts about a data directory.

/// A fact about the data, stored as a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataMarker {
    /// A rewind or a rebuild has begun to change the data, which must not be promoted.
    Incomplete,
    /// A rewind has finished, and the data only need to replay the primary's transaction log to be
    /// complete.
    Rewound,
    /// Setup found the user's original data on this node, and the daemon has not yet started the
    /// database.
    Origin,
    /// The newest records of the local transaction log were received from the peer, rather than
    /// written here.
    Replica,
    RebuildRequested,
    /// The server is or was the primary, and its log may end with commits that were waiting for the
    /// replica.
    Unconfirmed,
    /// The tables may not match the transaction log, because of a crash or a replication filter.
    Suspect,
    /// The data may have commits that the primary lacks. This marker moves with them.
    Preserved,
    /// The replica may have confirmed commits that are not on its disk.
    Unsynced,
    /// The server is or was a primary whose commits did not wait for the replica. The write grant says
    /// so too, unless its record was restored.
    Standalone,
}

impl DataMarker {
    /// Every marker.
    pub const ALL: [DataMarker; 10] = [
        DataMarker::Incomplete,
        DataMarker::Rewound,
        DataMarker::Origin,
        DataMarker::Replica,
        DataMarker::RebuildRequested,
        DataMarker::Unconfirmed,
        DataMarker::Suspect,
        DataMarker::Preserved,
        DataMarker::Unsynced,
        DataMarker::Standalone,
    ];
}

/// The state of all markers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MarkerSet([bool; DataMarker::ALL.len()]);

impl MarkerSet {
    /// Reads every marker. One that cannot be read is an error, and never counts as absent.
    pub fn load<E>(mut read: impl FnMut(DataMarker) -> Result<bool, E>) -> Result<MarkerSet, E> {
        let mut markers = MarkerSet::default();
        for marker in DataMarker::ALL {
            markers = markers.with(marker, read(marker)?);
        }
        Ok(markers)
    }

    /// Returns this state with one marker changed.
    pub fn with(mut self, marker: DataMarker, is_set: bool) -> MarkerSet {
        self.0[marker as usize] = is_set;
        self
    }

    /// Whether the marker is set.
    pub fn has(self, marker: DataMarker) -> bool {
        self.0[marker as usize]
    }
}
