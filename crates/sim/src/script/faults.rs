//! Maps each lasting fault to the kind under which it is counted.

use super::{LastingFault, SimAgentFault};
use crate::fault::SimFaultKind;

impl LastingFault {
    pub(super) fn fault(&self) -> SimFaultKind {
        match self {
            LastingFault::Loss { .. } => SimFaultKind::Loss,
            LastingFault::Duplicate { .. } => SimFaultKind::Duplicate,
            LastingFault::Corrupt { .. } => SimFaultKind::Corrupt,
            LastingFault::Noise { .. } => SimFaultKind::SerialNoise,
            LastingFault::Delay { .. } => SimFaultKind::Delay,
            LastingFault::Silent { .. } => SimFaultKind::Burst,
            LastingFault::Alone { .. } => SimFaultKind::Partition,
            LastingFault::Filtered { .. } | LastingFault::FilteredTo { .. } => SimFaultKind::Filter,
            LastingFault::OneWay { .. } | LastingFault::OneWayOn { .. } => SimFaultKind::OneWay,
            LastingFault::Pair { .. } => SimFaultKind::Partial,
            LastingFault::Carrier { .. } => SimFaultKind::Carrier,
            LastingFault::Port { .. } => SimFaultKind::Port,
            LastingFault::Witness(_) | LastingFault::Fence { .. } => SimFaultKind::Witness,
            LastingFault::Router => SimFaultKind::Router,
            LastingFault::Agent {
                misdeed: SimAgentFault::StartFails,
                ..
            } => SimFaultKind::StartFails,
            LastingFault::Agent {
                misdeed: SimAgentFault::StopFails,
                ..
            } => SimFaultKind::StopFails,
            LastingFault::Agent {
                misdeed: SimAgentFault::Hangs,
                ..
            } => SimFaultKind::Hang,
            LastingFault::Agent {
                misdeed: SimAgentFault::Slow | SimAgentFault::Overloaded,
                ..
            } => SimFaultKind::Slow,
            LastingFault::Agent {
                misdeed: SimAgentFault::StartLies,
                ..
            } => SimFaultKind::StartLies,
            LastingFault::Agent {
                misdeed: SimAgentFault::StatusLies | SimAgentFault::Stray,
                ..
            } => SimFaultKind::StatusLies,
            LastingFault::Agent {
                misdeed:
                    SimAgentFault::PreflightFails
                    | SimAgentFault::PrepareFails
                    | SimAgentFault::PrepareSlow
                    | SimAgentFault::PrepareHangs
                    | SimAgentFault::HandOverFails
                    | SimAgentFault::VerifyHangs
                    | SimAgentFault::Firewalled
                    | SimAgentFault::ProbesLost
                    | SimAgentFault::ProbesLate
                    | SimAgentFault::ProbesLie
                    | SimAgentFault::AdmitsOnlyPeer
                    | SimAgentFault::WitnessProbesLost
                    | SimAgentFault::WitnessProbesLate
                    | SimAgentFault::WitnessProbesLie,
                ..
            } => SimFaultKind::Move,
            LastingFault::Tail { .. } => SimFaultKind::Tail,
            LastingFault::Reorder { .. } => SimFaultKind::Reorder,
            LastingFault::Bursts { .. } => SimFaultKind::Bursts,
            LastingFault::Flapping { .. } => SimFaultKind::Flapping,
            LastingFault::Leaderless { .. } => SimFaultKind::Leaderless,
            LastingFault::Mute { .. } | LastingFault::CheckFails { .. } => SimFaultKind::Mute,
            LastingFault::Unanswered { .. } => SimFaultKind::Unanswered,
            LastingFault::Starved { .. } => SimFaultKind::Starved,
            LastingFault::Flood { .. } => SimFaultKind::Flood,
            LastingFault::Clone { .. } => SimFaultKind::Clone,
            LastingFault::OutOfMemory { .. } => SimFaultKind::OutOfMemory,
            LastingFault::ForkFails { .. } => SimFaultKind::ForkFails,
            LastingFault::DiskFull { .. } => SimFaultKind::DiskFull,
            LastingFault::DiskUnreadable { .. } => SimFaultKind::DiskUnreadable,
            LastingFault::DiskHangs { .. } => SimFaultKind::DiskHangs,
            LastingFault::WrongKey { .. } => SimFaultKind::WrongKey,
            LastingFault::Agent {
                misdeed: SimAgentFault::Dies,
                ..
            } => SimFaultKind::Dies,
            LastingFault::Agent {
                misdeed: SimAgentFault::ServiceDies | SimAgentFault::DiskDetaches,
                ..
            } => SimFaultKind::ServiceDies,
            LastingFault::Agent {
                misdeed: SimAgentFault::ServiceHangs | SimAgentFault::PortRefuses,
                ..
            } => SimFaultKind::ServiceHangs,
            LastingFault::Agent {
                misdeed: SimAgentFault::Unreachable,
                ..
            } => SimFaultKind::Port,
        }
    }
}
