//! Whether a serial port tells of the power of the machine at its other end: the DTR of that one is our DCD, which falls with
//! its power and stays while it is frozen or busy. While a line is trusted so the kernel hangs it up when DCD falls, and
//! nobody has to look but at USB adapters. Not here: hearing the hang-up (reader.rs), what follows from it.

use rustix::io::Errno;
use rustix::termios::{ControlModes, OptionalActions, tcgetattr, tcsetattr};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

/// The major numbers of pseudo terminals.
const PSEUDO: std::ops::RangeInclusive<u32> = 136..=143;
/// Those of USB adapters: ttyUSB and ttyACM.
const ADAPTERS: [u32; 2] = [188, 166];

/// What the other machine, or the plug, puts on the lines of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signals {
    pub dcd: bool,
    pub dsr: bool,
    pub cts: bool,
}

/// `None` where a port has no such lines.
pub(super) fn signals(line: &impl AsFd) -> io::Result<Option<Signals>> {
    let mut bits: libc::c_int = 0;
    // SAFETY: TIOCMGET writes one int, which lives through the call.
    let done = unsafe { libc::ioctl(line.as_fd().as_raw_fd(), libc::TIOCMGET, &raw mut bits) };
    if done == 0 {
        let up = |bit| bits & bit != 0;
        return Ok(Some(Signals { dcd: up(libc::TIOCM_CAR), dsr: up(libc::TIOCM_DSR), cts: up(libc::TIOCM_CTS) }));
    }
    match io::Error::last_os_error() {
        e if matches!(e.raw_os_error(), Some(libc::ENOTTY | libc::EINVAL)) => Ok(None),
        e => Err(e),
    }
}

/// From now on the line hangs up when its signal falls, if it is up; false where it is not. `heard`: somebody has just spoken
/// on it. A pseudo terminal has no signals: that is its only sign that somebody is there, and its hang-up that he is gone.
pub(super) fn trust(line: &impl AsFd, heard: bool) -> bool {
    let is_up = || match signals(line) {
        Ok(Some(signals)) => signals.dcd,
        Ok(None) => heard && is_pseudo(line),
        Err(_) => false,
    };
    if !is_up() || set_local(line, false).is_err() {
        return false;
    }
    // It may have fallen before the kernel looked after it, which would never hang up then.
    let trusted = is_up();
    if !trusted {
        // Fails only on a line that is gone, which shows by itself.
        let _ = set_local(line, true);
    }
    trusted
}

/// CLOCAL: the signals mean nothing.
fn set_local(line: &impl AsFd, local: bool) -> Result<(), Errno> {
    let mut settings = tcgetattr(line)?;
    settings.control_modes.set(ControlModes::CLOCAL, local);
    tcsetattr(line, OptionalActions::Now, &settings)
}

fn is_pseudo(line: &impl AsFd) -> bool {
    major(line).is_some_and(|major| PSEUDO.contains(&major))
}

fn major(line: &impl AsFd) -> Option<u32> {
    rustix::fs::fstat(line).ok().map(|facts| rustix::fs::major(facts.st_rdev))
}

/// Polls whether the signal of a trusted line has fallen.
pub(super) type Fallen = Box<dyn Fn(&OwnedFd) -> bool + Send>;

/// The kernel hangs up every port of a mainboard. With USB adapters that is left to the driver, and some never do (cp210x), so their
/// signal is asked for as well.
pub(super) fn asked(line: &impl AsFd) -> Option<Fallen> {
    let fallen = |line: &OwnedFd| matches!(signals(line), Ok(Some(signals)) if !signals.dcd);
    major(line).filter(|major| ADAPTERS.contains(major)).map(|_| Box::new(fallen) as Fallen)
}
