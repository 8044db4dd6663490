//! Compares the two disks by their histories before DRBD may connect them, because it resyncs at once.
//!
//! Each node's packet filter admits a connection only after that node's own comparison.

use super::drbd::status::DeviceStatus;
use super::error::Result;
use super::history_service::{self, PeerAnswer};
use super::state::Volume;
use super::tunnel::{self, Admission};
use super::{drbd, history, outdated};
use systole_replication::history::Relation;
use systole_replication::volume::disks::DiskState;

/// The result of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// DRBD is connected, or may connect.
    Admitted,
    /// A disk cannot be examined at the moment.
    Pending,
    /// The peer is reachable, but cannot read its disk.
    PeerStalled,
    Differs(Difference),
}

/// Why DRBD must not connect until one disk has been given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Difference {
    pub relation: Relation,
    pub is_peer_primary: bool,
}

/// Lets a disconnected DRBD connect, if its incremental resync would be right.
pub fn admit_peer(volume: &Volume) -> Result<Comparison> {
    let status = drbd::status(volume)?;
    if status.is_connected() {
        return Ok(Comparison::Admitted);
    }
    let comparison = compare(volume, &status)?;

    // A resync may have begun under an earlier admission, and changed a history.
    let after = drbd::status(volume)?;
    if after.is_connected() || after.disk != status.disk {
        return Ok(Comparison::Pending);
    }
    match comparison {
        Comparison::Admitted => tunnel::set_admission(volume, Admission::Open)?,
        Comparison::Pending | Comparison::PeerStalled => {}
        Comparison::Differs(difference) => {
            tunnel::set_admission(volume, Admission::Closed)?;
            if difference.relation == Relation::RolledBack && !after.is_primary {
                outdated::mark(volume)?;
            }
        }
    }
    Ok(comparison)
}

fn compare(volume: &Volume, status: &DeviceStatus) -> Result<Comparison> {
    match status.disk {
        DiskState::Outdated | DiskState::Consistent | DiskState::UpToDate => {}
        DiskState::Inconsistent => return Ok(Comparison::Admitted),
        DiskState::Absent if status.is_primary => return Ok(Comparison::Admitted),
        // The disk may be about to attach.
        DiskState::Absent | DiskState::Unknown => return Ok(Comparison::Pending),
    }

    let peer = match history_service::ask_peer(volume)? {
        PeerAnswer::Copy(peer) => peer,
        PeerAnswer::NoService => return Ok(Comparison::Admitted),
        PeerAnswer::Stalled => return Ok(Comparison::PeerStalled),
        PeerAnswer::Silent => return Ok(Comparison::Pending),
    };
    let Some(theirs) = &peer.history else {
        return Ok(Comparison::Admitted);
    };
    Ok(match history::read_below(volume)?.compare(theirs) {
        Relation::Continuous => Comparison::Admitted,
        relation => Comparison::Differs(Difference {
            relation,
            is_peer_primary: peer.is_primary,
        }),
    })
}
