//! The lasting problems of a volume.

use super::error::VolumeError;
use crate::protocol::{Bytes, DriverSeverity, Finding, RiskKey};
use std::path::PathBuf;

/// A problem that `fit` and `check` report.
#[derive(Debug, thiserror::Error)]
pub enum VolumeFinding {
    /// A start on this node would fail, or give the services wrong files.
    #[error(transparent)]
    NotReady(#[from] VolumeError),
    #[error(
        "the volume is nearly full: {0} are free. Delete files, or enlarge both devices and run: systole replica grow"
    )]
    NearlyFull(Bytes),
    #[error(
        "the volume has few free inodes. Delete files, or enlarge both devices and run: systole replica grow"
    )]
    FewInodes,
    #[error(
        "{0} is not on the volume yet. It moves there when you run: systole group restart volume"
    )]
    AwaitsRestart(PathBuf),
    #[error("{0} is not on the volume: {1}. Then run: systole group restart volume")]
    MoveFailed(PathBuf, String),
    #[error(
        "the settings of the volume in haresources are not applied. Run on the active node, then on the standby: systole replica setup"
    )]
    NotApplied,
    #[error("the volume's disk on this node has completed no request for {0} s; see dmesg")]
    DiskHangs(u64),
    #[error("the volume's disk on the other node does not respond; see dmesg there")]
    PeerDiskHangs,
    #[error(
        "the volume takes no writes. If a backup has left it frozen, run: fsfreeze --unfreeze {0}"
    )]
    WritesBlocked(PathBuf),
    #[error(
        "the standby's disk or network keeps holding up writes, so the volume is not replicated for {0} s"
    )]
    SlowStandby(u64),
    #[error(
        "{0} has holes, so a full disk would break the volume. Run: fallocate --length $(stat -c %s {0}) {0}"
    )]
    SparseFile(PathBuf),
    #[error(
        "the mount {0} depends on the volume, so a move removes it. Add its mount unit to the group, after the volume, and accept this"
    )]
    ForeignMount(PathBuf),
    #[error(
        "{0} is exported by NFS, which blocks a move unless nfs-server is in the group. Add it after the volume, and accept this"
    )]
    Exported(PathBuf),
    #[error(
        "{0} links to a directory outside the volume. Put that on the volume too, or accept this if the peer has it"
    )]
    LeavingLink(String),
    #[error("{0}")]
    DrbdSetup(String),
    #[error(
        "the kernel {0} lacks DRBD 8.4 or WireGuard, so the volume would not start after a reboot. Install its \
         modules (on Ubuntu, linux-modules-extra) and remove any drbd-dkms, or accept this if you boot another"
    )]
    UnfitKernel(String),
    #[error(
        "{0} unmounts the volume's directories when it starts, so containers could write to the local disk. \
         Upgrade to 24.0.6 or later"
    )]
    UnfitDocker(String),
}

impl Finding for VolumeFinding {
    fn severity(&self) -> DriverSeverity {
        match self {
            Self::NotReady(_) | Self::DiskHangs(_) => DriverSeverity::Blocker,
            _ => DriverSeverity::Risk,
        }
    }

    fn key(&self) -> Option<RiskKey<'_>> {
        match self {
            Self::ForeignMount(_) => Some(RiskKey::Setting("mounts")),
            Self::Exported(_) => Some(RiskKey::Setting("exports")),
            Self::LeavingLink(_) => Some(RiskKey::Setting("links")),
            Self::UnfitKernel(_) => Some(RiskKey::Setting("kernel")),
            _ => None,
        }
    }

    fn is_backlog(&self) -> bool {
        false
    }
}
