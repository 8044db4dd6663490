//! Maps each lasting fault to the kind under which it is counted.

use super::{Misdeed, Trouble};
use crate::fault::Fault;

impl Trouble {
    pub(super) fn fault(&self) -> Fault {
        match self {
            Trouble::Loss { .. } => Fault::Loss,
            Trouble::Duplicate { .. } => Fault::Duplicate,
            Trouble::Corrupt { .. } => Fault::Corrupt,
            Trouble::Noise { .. } => Fault::SerialNoise,
            Trouble::Delay { .. } => Fault::Delay,
            Trouble::Silent { .. } => Fault::Burst,
            Trouble::Alone { .. } => Fault::Partition,
            Trouble::Filtered { .. } | Trouble::FilteredTo { .. } => Fault::Filter,
            Trouble::OneWay { .. } | Trouble::OneWayOn { .. } => Fault::OneWay,
            Trouble::Pair { .. } => Fault::Partial,
            Trouble::Carrier { .. } => Fault::Carrier,
            Trouble::Port { .. } => Fault::Port,
            Trouble::Witness(_) | Trouble::Fence { .. } => Fault::Witness,
            Trouble::Router => Fault::Router,
            Trouble::Agent { misdeed: Misdeed::StartFails, .. } => Fault::StartFails,
            Trouble::Agent { misdeed: Misdeed::StopFails, .. } => Fault::StopFails,
            Trouble::Agent { misdeed: Misdeed::Hangs, .. } => Fault::Hang,
            Trouble::Agent { misdeed: Misdeed::Slow, .. } => Fault::Slow,
            Trouble::Agent { misdeed: Misdeed::StartLies, .. } => Fault::StartLies,
            Trouble::Agent { misdeed: Misdeed::StatusLies | Misdeed::Stray, .. } => Fault::StatusLies,
            Trouble::Tail { .. } => Fault::Tail,
            Trouble::Reorder { .. } => Fault::Reorder,
            Trouble::Bursts { .. } => Fault::Bursts,
            Trouble::Flapping { .. } => Fault::Flapping,
            Trouble::Leaderless { .. } => Fault::Leaderless,
            Trouble::Mute { .. } => Fault::Mute,
            Trouble::Unanswered { .. } => Fault::Unanswered,
            Trouble::Starved { .. } => Fault::Starved,
            Trouble::Flood { .. } => Fault::Flood,
            Trouble::Clone { .. } => Fault::Clone,
            Trouble::OutOfMemory { .. } => Fault::OutOfMemory,
            Trouble::ForkFails { .. } => Fault::ForkFails,
            Trouble::DiskFull { .. } => Fault::DiskFull,
            Trouble::DiskUnreadable { .. } => Fault::DiskUnreadable,
            Trouble::DiskHangs { .. } => Fault::DiskHangs,
            Trouble::WrongKey { .. } => Fault::WrongKey,
            Trouble::Agent { misdeed: Misdeed::Dies, .. } => Fault::Dies,
            Trouble::Agent { misdeed: Misdeed::ServiceDies, .. } => Fault::ServiceDies,
            Trouble::Agent { misdeed: Misdeed::ServiceHangs | Misdeed::PortRefuses, .. } => Fault::ServiceHangs,
            Trouble::Agent { misdeed: Misdeed::Unreachable, .. } => Fault::Port,
        }
    }
}
