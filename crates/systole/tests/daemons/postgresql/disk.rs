//! An in-memory ext4 disk. It can fill up, loses unsynced data in a power failure, and is not
//! slowed by other I/O.

use crate::pair::TestNode;
use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use systole_lab::{require_program, skip};

/// Perl code that imitates a power cut: it calls `EXT4_IOC_SHUTDOWN` without flushing the data or
/// the journal.
pub const SHUT_DOWN: &str = "ioctl(STDIN, 0x8004587d, my $how = pack('I', 2)) or die $!";

/// The space that docs/postgresql.md requires for an hour of failovers. With `discard`, only used
/// blocks take memory.
const SIZE: u64 = 6 << 30;

/// A disk on a loop device. The kernel removes the device when its last user closes it, however the
/// test ends.
pub struct LoopDisk {
    device: File,
    path: PathBuf,
    place: &'static str,
}

fn run(command: &mut Command) -> String {
    let done = command
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .output()
        .unwrap();
    assert!(
        done.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&done.stderr)
    );
    String::from_utf8(done.stdout).unwrap()
}

/// Shuts down the file system of this open directory, as a power cut would.
pub fn drop_unsynced_data(mounted: File) {
    run(Command::new("perl").args(["-e", SHUT_DOWN]).stdin(mounted));
}

impl LoopDisk {
    /// Skips the calling test where no disk can be made.
    pub fn require() {
        ["mkfs.ext4", "losetup", "perl"]
            .into_iter()
            .for_each(require_program);
        if let Err(error) = File::open("/dev/loop-control") {
            skip(format_args!("no loop devices: /dev/loop-control: {error}"));
        }
    }

    /// Creates an empty disk, to be mounted at `place`.
    pub fn new(place: &'static str) -> LoopDisk {
        LoopDisk::attached_by(Command::new("losetup").args(["--find", "--show"]), place)
    }

    /// Like `new`, but each cache flush takes 3 ms.
    pub fn slow(place: &'static str) -> LoopDisk {
        let tools = tempfile::tempdir().unwrap();
        std::fs::write(
            tools.path().join("slow-disk.c"),
            include_str!("slow-disk.c"),
        )
        .unwrap();

        // After the lazy unmount, the FUSE process lives exactly as long as the loop device.
        let script = r#"cc -Wall -O2 -o "$0" "$0.c" $(pkgconf --cflags --libs fuse3)
            "$0" "$1"; trap 'umount --lazy "$1"' EXIT; losetup --find --show "$1""#;
        LoopDisk::attached_by(
            Command::new("unshare")
                .args(["--mount", "sh", "-ec", script])
                .arg(tools.path().join("slow-disk")),
            place,
        )
    }

    /// Like `new`. `attach` gets the image's path as its last argument, and prints the path of a
    /// loop device for it.
    pub fn attached_by(attach: &mut Command, place: &'static str) -> LoopDisk {
        let image = tempfile::NamedTempFile::new_in("/dev/shm").unwrap();
        image.as_file().set_len(SIZE).unwrap();
        run(Command::new("mkfs.ext4")
            .args(["-q", "-E", "lazy_itable_init=1,lazy_journal_init=1"])
            .arg(image.path()));
        let path = run(attach.arg(image.path()));
        let device = File::open(path.trim()).unwrap();
        run(Command::new("losetup").args(["--detach", path.trim()]));
        LoopDisk {
            device,
            path: path.trim().into(),
            place,
        }
    }

    /// Returns the device's path on the host.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether any mount namespace still uses the disk.
    pub fn is_mounted(&self) -> bool {
        rustix::fs::open(&self.path, OFlags::EXCL | OFlags::CLOEXEC, Mode::empty()).is_err()
    }

    /// Two machines that mount one disk see the same files, as on a NAS.
    pub fn mount(&self, member: &TestNode) {
        member.sh(&self.mount_command());
    }

    /// Returns a shell command that mounts the disk on a test machine.
    pub fn mount_command(&self) -> String {
        let number = self.device.metadata().unwrap().rdev();
        let place = self.place;
        let major = rustix::fs::major(number);
        let minor = rustix::fs::minor(number);
        format!(
            "mknod /dev/disk{minor} b {major} {minor} && mkdir -p {place} && mount -o noinit_itable,discard /dev/disk{minor} {place}"
        )
    }

    /// Cuts the power of the node that has mounted the disk, and returns the time.
    pub fn power_cut(&self, member: &mut TestNode) -> Instant {
        // Keep the mount open, or it would be unmounted cleanly when the node's namespace ends.
        let mounted = File::open(format!(
            "/proc/{}/root{}",
            member.node.pid().unwrap(),
            self.place
        ))
        .unwrap();
        member.power_cut();
        let cut = Instant::now();
        // Drop the process that launched the daemon: it is frozen along with the node, and would
        // keep the file system mounted.
        member.daemon = None;
        drop_unsynced_data(mounted);
        cut
    }

    /// Fills the disk completely, including the blocks reserved for root. Frees the space again if
    /// `full` is false.
    pub fn fill(&self, member: &TestNode, full: bool) {
        let file = format!("{}/filler", self.place);
        let fill = format!("fallocate -l {SIZE} {file}; cat /dev/zero >{file}.rest; true");
        // Sync after deleting the filler file, or the next power cut would bring it back.
        member.sh(&if full {
            fill
        } else {
            format!("rm -f {file} {file}.rest; sync -f {}", self.place)
        });
    }
}
