//! The kernel's watchdog: once its device is open, it must be written to regularly, or the machine
//! restarts.
//! Not here: how often, and in which thread.

mod driver;
mod look;

pub use driver::{can_be_loaded, load};
pub use look::look;

use rustix::fs::OFlags;
use rustix::ioctl::{Getter, Opcode, Updater, ioctl, opcode};
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;
use thiserror::Error;

/// `struct watchdog_info` of linux/watchdog.h.
#[repr(C)]
struct Support {
    options: u32,
    firmware: u32,
    identity: [u8; 32],
}

const GET_SUPPORT: Opcode = opcode::read::<Support>(b'W', 0);
const SET_TIMEOUT: Opcode = opcode::read_write::<i32>(b'W', 6);
const GET_TIMEOUT: Opcode = opcode::read::<i32>(b'W', 7);
/// `WDIOF_MAGICCLOSE`: without the letter V before the close, the watchdog goes on.
const MAGIC_CLOSE: u32 = 0x0100;

/// Why a device is not what a `watchdog` line promises. Each sentence goes on after the name of the device.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Flaw {
    #[error("does not exist: nothing restarts this machine when it hangs")]
    Missing,
    #[error("is no watchdog device: nothing restarts this machine when it hangs")]
    Other,
    #[error("is a pipe: its reader sees what a device would get, and nothing restarts this machine")]
    Pipe,
    #[error("is in use by systemd, which restarts this machine itself when it hangs")]
    Systemd,
    #[error("is in use by {0}: systoled cannot use it")]
    Busy(String),
    #[error("cannot be opened: {0}")]
    Refused(String),
    #[error("cannot be stopped once it runs (nowayout): this machine restarts soon after systoled was stopped")]
    NoWayOut,
    #[error("also stops when systoled is killed (no magic close): it helps only when the whole machine hangs")]
    NoMagicClose,
}

impl Flaw {
    /// What to do.
    pub fn cure(&self) -> &'static str {
        match self {
            Flaw::Missing => {
                "this kernel has no softdog, which systoled would load itself: load the driver of the mainboard, for every start by \
                 its name in a file of /etc/modules-load.d"
            }
            Flaw::Other | Flaw::Pipe => "name the device of the kernel: watchdog /dev/watchdog",
            Flaw::Systemd => {
                "delete this line; or take the device from systemd (RuntimeWatchdogSec=off in /etc/systemd/system.conf)"
            }
            Flaw::Busy(_) => "end that program, or delete this line",
            Flaw::Refused(_) => "run systoled as root, or delete this line",
            Flaw::NoWayOut => {
                "load its driver with nowayout=0 (options DRIVER nowayout=0 in /etc/modprobe.d), or delete this line"
            }
            Flaw::NoMagicClose => "another driver may know it, softdog does; nothing has to be done",
        }
    }
}

/// An open device: the machine restarts when it is not fed within its timeout.
#[derive(Debug)]
pub struct Watchdog {
    file: File,
    timeout: Duration,
}

impl Watchdog {
    /// Opens and thereby starts it, with that timeout if the driver takes it. A named pipe is taken too: it restarts
    /// nothing, and its reader sees what a device would.
    ///
    /// # Errors
    /// What is wrong with the device; it was not started.
    pub fn open(path: &Path, timeout: Duration) -> Result<Watchdog, Flaw> {
        let kind = path.metadata().map_err(|error| refused(path, &error))?.file_type();
        // A byte written to a disk or a file would be damage.
        if !kind.is_char_device() && !kind.is_fifo() {
            return Err(Flaw::Other);
        }
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let file = OpenOptions::new().write(true).custom_flags(flags).open(path).map_err(|e| refused(path, &e))?;
        if kind.is_fifo() {
            return Ok(Watchdog { file, timeout });
        }
        // SAFETY: the number belongs to this type, which is plain integers.
        unsafe { ioctl(&file, Getter::<GET_SUPPORT, Support>::new()) }.map_err(|_| Flaw::Other)?;
        let mut seconds = i32::try_from(timeout.as_secs()).unwrap_or(i32::MAX);
        // SAFETY: the number belongs to an int, which the driver reads and sets.
        let set = unsafe { ioctl(&file, Updater::<SET_TIMEOUT, i32>::new(&mut seconds)) };
        if set.is_err() {
            // SAFETY: the number belongs to an int, which the driver sets.
            seconds = unsafe { ioctl(&file, Getter::<GET_TIMEOUT, i32>::new()) }.unwrap_or(seconds);
        }
        Ok(Watchdog { file, timeout: Duration::from_secs(u64::try_from(seconds).unwrap_or_default().max(1)) })
    }

    /// The timeout in force, which may be another one than was asked for.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Gives the machine another timeout to live.
    ///
    /// # Errors
    /// Of the driver.
    pub fn feed(&mut self) -> io::Result<()> {
        self.file.write_all(b"\0")
    }

    /// Stops it. Dropped without this it goes on, and the machine restarts.
    ///
    /// # Errors
    /// Of the driver; then it goes on.
    pub fn close(mut self) -> io::Result<()> {
        self.file.write_all(b"V")
    }
}

fn refused(path: &Path, error: &io::Error) -> Flaw {
    match error.kind() {
        ErrorKind::NotFound => Flaw::Missing,
        // The driver's device is there, the driver is not.
        _ if matches!(error.raw_os_error(), Some(libc::ENODEV | libc::ENXIO)) => Flaw::Missing,
        ErrorKind::ResourceBusy => look(path)
            .filter(|flaw| matches!(flaw, Flaw::Systemd | Flaw::Busy(_)))
            .unwrap_or_else(|| Flaw::Busy("another program".into())),
        _ => Flaw::Refused(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
