//! The errors of the volume's driver. Each says what to do.

use crate::error::SystemError;
use crate::protocol::Bytes;
use std::path::PathBuf;
use systole_io::files::FileError;

/// The result of an operation on a volume.
pub type Result<T> = std::result::Result<T, VolumeError>;

/// A failure of the volume's driver.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    #[error(transparent)]
    System(#[from] SystemError),
    #[error("the volume is not set up on this node. Run: systole replica setup")]
    NotSetUp,
    #[error("the removal of the volume was interrupted. Repeat that command.")]
    HalfRemoved,
    #[error(
        "the volume has no settings. Add a line such as: #@ volume: device=/dev/sdb sync=/var/www"
    )]
    NoSettings,
    #[error("a volume needs programs that are missing here. Run: apt-get install {0}")]
    NotInstalled(String),
    #[error(
        "this kernel cannot load the module {0}, which a volume needs. Reboot if the kernel was upgraded. Otherwise \
         install one that has it, such as Debian's linux-image-amd64, or add Ubuntu's linux-modules-extra. A \
         container cannot have a volume."
    )]
    NoModule(&'static str),
    #[error(
        "a volume needs the kernel's own DRBD 8.4, but this is DRBD {0}. Remove drbd-dkms, or see drbd.md."
    )]
    OtherDrbd(String),
    #[error(
        "the key in authkeys has no secret, so the volume cannot be encrypted. Run: systole keys rotate"
    )]
    NoSecret,
    #[error(
        "the address of {0} is unknown. Add a `ucast` line for it to ha.cf, or its name to /etc/hosts."
    )]
    NoPeerAddress(String),
    #[error("UDP port {0} is in use. Choose another on both nodes, with: #@ volume: port=NUMBER")]
    PortInUse(u16),

    #[error(
        "{0} does not exist on this node; `lsblk` lists its disks. If the nodes' devices differ, name both, as in \
         /dev/sdb,beta=/dev/vdc."
    )]
    NoDevice(PathBuf),
    #[error("{0} is not a disk, partition, logical volume or file; `lsblk` lists the devices.")]
    NotADevice(PathBuf),
    #[error(
        "{0} must be on ext4 or XFS. Other file systems can need free space to overwrite a file."
    )]
    UnsuitableFile(PathBuf),
    #[error(
        "{0} is in use: it is mounted, or part of another device. Choose an unused one; see `lsblk`."
    )]
    DeviceInUse(PathBuf),
    #[error(
        "{device} is not empty: it has the signature of {kind}. If its data are not needed, run `wipefs -a \
         {device}`. The setup then wants your confirmation before it erases them for good."
    )]
    NotEmpty { device: PathBuf, kind: String },
    #[error("{device} is too small: it has {size}, and the volume needs at least {needed}.")]
    TooSmall {
        device: PathBuf,
        size: Bytes,
        needed: Bytes,
    },
    #[error(
        "the directories need {needed}, but the volume has {free} free. Enlarge both devices, and run: systole replica grow"
    )]
    NoRoom { needed: Bytes, free: Bytes },
    #[error(
        "the volume's disk is missing; it was {0}. If it is replaced, run: systole replica setup"
    )]
    DiskMissing(PathBuf),
    #[error(
        "the device and the port can be changed only on the standby. First run: systole standby"
    )]
    ChangeOnPrimary,
    #[error("cancelled; nothing was overwritten.")]
    Cancelled,

    #[error(
        "{0} holds files of this machine, and cannot be on a volume. Name the directories with the site's data."
    )]
    MachineFiles(PathBuf),
    #[error("{0} does not exist, or is not a directory. Correct the name, or create it.")]
    NoDirectory(PathBuf),
    #[error(
        "{0} is or leads through a symbolic link or a file. Name the directory by its real path."
    )]
    Link(PathBuf),
    #[error(
        "{0} is a mount point, and cannot move to the volume. Name directories that are inside it or beside it."
    )]
    MountPoint(PathBuf),
    #[error(
        "{0} links to a directory that a failover would leave behind. Put that directory on the volume too."
    )]
    LeavesVolume(PathBuf),
    #[error(
        "other users could replace the files that are set aside in {0}. Run: chown root {0}; chmod go-w {0}"
    )]
    UnsafePlace(PathBuf),
    #[error(
        "{0} is on the volume and is not empty. Keep it in haresources, or first move its files elsewhere."
    )]
    StillHasFiles(PathBuf),
    #[error(
        "{0} is being used by {1}, which is not in the group. Add that service to the group, or stop it"
    )]
    DirectoryInUse(PathBuf, String),
    #[error(
        "too much has changed for a short stop. Run `systole maintenance on`, stop the services, run `systole replica \
         setup`, and end the maintenance"
    )]
    CopyTooLong,
    #[error(
        "{0} has not moved to the volume, so only the node with the originals can run the group. See `systole status` there."
    )]
    NotMovedIn(PathBuf),
    #[error(
        "files on the volume belong to the {kind} {name} with the ID {id}, but on this node {here}. Make the IDs \
         agree (see volume.md), or, after a renaming, run `systole replica setup` on the active node."
    )]
    OtherOwner {
        kind: &'static str,
        name: String,
        id: u32,
        here: String,
    },
    #[error(
        "the volume's list of directories cannot be read. Run `systole replica setup` on the active node."
    )]
    NoManifest,
    #[error(
        "the invitation's description of the volume is damaged. Get a new line with: systole invite"
    )]
    BadRequirements,

    #[error(
        "the site uses its original directories, because the volume did not start. Fix the cause, and run `systole \
         group restart volume`: {0}"
    )]
    FirstStartFailed(String),
    #[error("{0} is not mounted from the volume.")]
    NotMounted(PathBuf),
    #[error("the volume is half started; a setup or a start was interrupted.")]
    HalfStarted,
    #[error("the volume's file system has become read-only after an error; see dmesg.")]
    ReadOnly,
    #[error("the volume's file system needs a repair by hand (see volume.md): {0}")]
    NeedsRepair(String),
    #[error("the volume's DRBD device is down.")]
    Down,
    #[error(
        "the volume's disk has failed on this node. Repair or replace it, and run: systole replica setup"
    )]
    DiskFailed,
    #[error(
        "the volume's disk on this node lacks committed writes, because it failed or was restored, and must be \
         copied from the peer. If the peer's data are lost for good, run: rm {0}"
    )]
    Outdated(PathBuf),
    #[error(
        "the two disks of the volume have different histories. This one is kept until the peer is the primary."
    )]
    AwaitsPrimary,
    #[error(
        "another program uses TCP port {0} on the peer, which the volume needs. Stop it, or change its port."
    )]
    ForeignListener(u16),
    #[error(
        "the volume cannot reach the peer. On both nodes, allow UDP port {port} and all input on {interface}. A new disk may also be too small; see dmesg on the peer."
    )]
    Unreachable { port: u16, interface: String },
    #[error(
        "DRBD refuses the peer's disk: it is too small, or holds another volume. dmesg has the reason."
    )]
    Refused,
    #[error("this needs both nodes, with the volume in sync. See: systole status")]
    NotInSync,

    #[error(
        "the volume stays at {0}, the size of the smaller device. First enlarge the device on both nodes."
    )]
    NotLarger(Bytes),
    #[error(
        "{0} kB differ between the nodes' disks. On the standby, run: systole replica rebuild volume"
    )]
    Differs(u64),
    #[error(
        "this node may have writes that its peer lacks, and needs {needed} free in {place} to save its files. Make \
         room, or see volume.md."
    )]
    NoRoomToSave { place: PathBuf, needed: Bytes },
    #[error(
        "the volume's disk on this node is incomplete or outdated. Keep the data on the other node instead."
    )]
    NotCurrent,
}

impl From<FileError> for VolumeError {
    fn from(error: FileError) -> VolumeError {
        VolumeError::System(error.into())
    }
}
