//! Pseudo-terminals in place of serial lines: the lab's null-modem cable.
//! Not here: the line as the heartbeat uses it (`serial.rs`), carrying bytes from one end to the other.

use rustix::fs::{Mode, OFlags};
use rustix::pty::OpenptFlags;
use rustix::termios::{ControlModes, OptionalActions, tcgetattr, tcsetattr};
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// A raw pseudo-terminal: what a program writes into `path` is read from `master`, and the other way.
#[derive(Debug)]
pub struct Pty {
    /// Blocking; the end of the cable.
    pub master: OwnedFd,
    /// What a program opens as its serial line.
    pub path: PathBuf,
    /// Kept open, so that the line does not hang up between two programs that use it one after the other.
    pub(crate) _line: OwnedFd,
}

impl Pty {
    pub fn open() -> io::Result<Pty> {
        let master = rustix::pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
        rustix::pty::grantpt(&master)?;
        rustix::pty::unlockpt(&master)?;
        let path = PathBuf::from(OsString::from_vec(rustix::pty::ptsname(&master, Vec::new())?.into_bytes()));
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let line = rustix::fs::open(&path, flags, Mode::empty())?;
        // Otherwise it would echo what comes in until a program makes it raw.
        let mut settings = tcgetattr(&line)?;
        settings.make_raw();
        tcsetattr(&line, OptionalActions::Now, &settings)?;
        Ok(Pty { master, path, _line: line })
    }
}

/// What a serial port does when the signal at its other end falls: it hangs up for all who have it open, `line` included, and is
/// there again at once. Not where its user has said that signals mean nothing (CLOCAL); false then. Needs CAP_SYS_ADMIN.
///
/// # Errors
/// What the kernel said.
pub fn lose_carrier(line: &impl AsFd) -> io::Result<bool> {
    if tcgetattr(line)?.control_modes.contains(ControlModes::CLOCAL) {
        return Ok(false);
    }
    // SAFETY: TIOCVHANGUP takes no argument.
    let done = unsafe { libc::ioctl(line.as_fd().as_raw_fd(), libc::TIOCVHANGUP, 0) };
    if done == 0 { Ok(true) } else { Err(io::Error::last_os_error()) }
}

/// The two ends of a null-modem cable. The cable is plugged while the caller copies bytes between the two masters,
/// and pulled while it does not.
pub fn null_modem() -> io::Result<[Pty; 2]> {
    Ok([Pty::open()?, Pty::open()?])
}
