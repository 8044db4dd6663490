//! Tells from the states of a volume's two disks which of them has every write.

/// The state of a node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskState {
    /// It is not attached, or has failed.
    Absent,
    Inconsistent,
    Outdated,
    /// It is whole, but the peer's may be newer.
    Consistent,
    UpToDate,
    Unknown,
}

impl DiskState {
    /// Whether the disk has a usable file system, of any age.
    pub fn is_whole(self) -> bool {
        matches!(self, Self::Outdated | Self::Consistent | Self::UpToDate)
    }
}

/// Both disks, as one node sees them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskPair {
    pub is_primary: bool,
    /// The nodes have compared their disks, and exchange writes.
    pub is_connected: bool,
    pub own: DiskState,
    pub peer: DiskState,
}

impl DiskPair {
    /// Whether both disks have every write.
    pub fn is_in_sync(self) -> bool {
        self.is_connected && [self.own, self.peer] == [DiskState::UpToDate; 2]
    }

    /// Whether this is a primary that confirms writes which its own disk does not get. That disk is
    /// outdated from then on, although it will look current when it returns.
    pub fn writes_only_to_peer(self) -> bool {
        self.is_primary && self.own == DiskState::Absent && self.peer == DiskState::UpToDate
    }

    /// Whether a resync has begun, so that DRBD itself knows what an outdated disk lacks.
    pub fn has_resync_begun(self) -> bool {
        self.is_in_sync() || self.own == DiskState::Inconsistent
    }
}
