//! The few things done to the state directory, so that a test can put a model of a disk in the kernel's place.
//! Not here: in which order they are done (`Store`), what the files say.

use rustix::fs::{OFlags, StatVfsMountFlags};
use rustix::io::Errno;
use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// A file longer than this is none of ours.
pub const LENGTH_MAX: u64 = 256 * 1024;

/// One directory. Names are plain file names in it; every error is the file system's.
pub trait Disk {
    /// A file that is being written.
    type File;
    /// The whole content; a file beyond [`LENGTH_MAX`] and whatever is no plain file are errors.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// A new file to write to; an error when the name is taken.
    fn create(&self, name: &str) -> io::Result<Self::File>;
    /// Appends all of it.
    fn write(&self, file: &mut Self::File, bytes: &[u8]) -> io::Result<()>;
    /// Returns when the content is on the medium. After an error nobody knows what is: such a file must not be used.
    fn sync(&self, file: &mut Self::File) -> io::Result<()>;
    /// A second name for the same file; an error when that is taken.
    fn link(&self, from: &str, to: &str) -> io::Result<()>;
    /// Takes the place of whatever had the second name, in one step.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Takes the name away.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes the directory when it is not there.
    fn make_directory(&self) -> io::Result<()>;
    /// Returns when all names are on the medium.
    fn sync_directory(&self) -> io::Result<()>;
    /// Is there room for what is to be written next? Nothing is written to find that out.
    fn has_room(&self) -> io::Result<()>;
}

/// A real directory, always reached by its path: an operator may move it away and make a new one.
#[derive(Debug, Clone)]
pub struct Directory {
    path: PathBuf,
    /// Mode, user and group of the files that are made there.
    mode: u32,
    owner: Option<(u32, u32)>,
    /// Its files have to survive a power cut.
    durable: bool,
}

impl Directory {
    pub fn new(path: &Path) -> Directory {
        Directory { path: path.to_owned(), mode: 0o644, owner: None, durable: true }
    }

    /// What is made there is for its owner alone.
    pub fn of_secrets(path: &Path) -> Directory {
        Directory { mode: 0o600, ..Directory::new(path) }
    }

    /// The run directory. A boot empties it, so no write waits for a disk. Lines of haresources may hold secrets.
    pub fn until_boot(path: &Path) -> Directory {
        Directory { durable: false, ..Directory::of_secrets(path) }
    }

    /// Its new files get this user and group, and exactly this mode.
    pub fn owned_by(self, user: u32, group: u32, mode: u32) -> Directory {
        Directory { mode, owner: Some((user, group)), ..self }
    }
}

impl Disk for Directory {
    type File = File;

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        // A pipe in the place of a file must not hold the start up.
        let flags = i32::try_from(OFlags::NONBLOCK.bits()).unwrap_or(0);
        let file = OpenOptions::new().read(true).custom_flags(flags).open(self.path.join(name))?;
        if !file.metadata()?.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "not a regular file"));
        }
        let mut bytes = Vec::new();
        file.take(LENGTH_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > LENGTH_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "file too large"));
        }
        Ok(bytes)
    }

    fn create(&self, name: &str) -> io::Result<File> {
        // Nobody else may open it before it has its group.
        let mode = if self.owner.is_some() { 0o600 } else { self.mode };
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(self.path.join(name))?;
        if let Some((user, group)) = self.owner {
            fchown(&file, Some(user), Some(group))?;
            file.set_permissions(Permissions::from_mode(self.mode))?;
        }
        Ok(file)
    }

    fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()> {
        file.write_all(bytes)
    }

    fn sync(&self, file: &mut File) -> io::Result<()> {
        if self.durable { file.sync_all() } else { Ok(()) }
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::hard_link(self.path.join(from), self.path.join(to))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.path.join(name))
    }

    fn make_directory(&self) -> io::Result<()> {
        if !self.durable || self.path.is_dir() {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o755).create(&self.path)?;
        // Its own name lives in the directory above.
        self.path.parent().map_or(Ok(()), |above| File::open(above)?.sync_all())
    }

    fn sync_directory(&self) -> io::Result<()> {
        if self.durable { File::open(&self.path)?.sync_all() } else { Ok(()) }
    }

    fn has_room(&self) -> io::Result<()> {
        let system = rustix::fs::statvfs(&self.path)?;
        if system.f_flag.contains(StatVfsMountFlags::RDONLY) {
            return Err(Errno::ROFS.into());
        }
        // Some file systems count no files.
        let full = system.f_bfree == 0 && system.f_blocks > 0 || system.f_ffree == 0 && system.f_files > 0;
        if full { Err(Errno::NOSPC.into()) } else { Ok(()) }
    }
}
