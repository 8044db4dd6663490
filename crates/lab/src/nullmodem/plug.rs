//! One plug of a null-modem cable: a pseudo terminal that hangs up as a real port does when the far machine loses its power.
//! Not here: the bytes between the two.

use anyhow::{Context, Result};
use rustix::fd::OwnedFd;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{ControlModes, OptionalActions, QueueSelector, tcflush, tcgetattr, tcsetattr};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use systole_sys::pty::lose_carrier;

/// The device that a machine sees as /dev/ttyS0.
#[derive(Debug, Clone)]
pub struct SerialEnd {
    port: Arc<Port>,
    far: Arc<Port>,
}

#[derive(Debug)]
pub(super) struct Port {
    path: PathBuf,
    /// Kept open so that the line exists, and stays raw, while no machine has it open.
    line: Mutex<OwnedFd>,
    powered: AtomicBool,
}

impl SerialEnd {
    pub(super) fn new(port: &Arc<Port>, far: &Arc<Port>) -> SerialEnd {
        SerialEnd { port: Arc::clone(port), far: Arc::clone(far) }
    }

    /// The device on the host, to be bound into a machine.
    pub fn path(&self) -> &Path {
        &self.port.path
    }

    /// A machine without power neither sends nor hears, and forgets what it had not read.
    pub fn set_power(&self, on: bool) {
        self.port.powered.store(on, Ordering::SeqCst);
        // Fails only without a terminal, which this is.
        let _ = tcflush(&*self.port.line.lock().unwrap_or_else(PoisonError::into_inner), QueueSelector::IOFlush);
    }

    /// The signal by which the far machine knows that this one has power falls, as with the power itself: after
    /// [`SerialEnd::set_power`], when nothing of this machine can be heard any more on other cables either.
    pub fn drop_signal(&self) {
        self.far.lose_carrier();
    }
}

impl Port {
    /// The master that belongs to it, too.
    pub(super) fn new() -> Result<(OwnedFd, Arc<Port>)> {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)
            .context("no pseudo terminal for the serial line")?;
        rustix::io::ioctl_fionbio(&master, true)?;
        grantpt(&master)?;
        unlockpt(&master)?;
        let name = ptsname(&master, Vec::new())?;
        let path = PathBuf::from(std::ffi::OsStr::from_bytes(name.as_bytes()));
        // Tried here, so that no fault is missed for the want of a right later.
        lose_carrier(&open(&path)?).context("a pseudo terminal cannot be hung up, which needs CAP_SYS_ADMIN")?;
        let line = Mutex::new(open_raw(&path)?);
        Ok((master, Arc::new(Port { path, line, powered: AtomicBool::new(true) })))
    }

    pub(super) fn is_powered(&self) -> bool {
        self.powered.load(Ordering::SeqCst)
    }

    /// A program that has it open and listens to the signal sees a hang-up; the port is there again at once.
    pub(super) fn lose_carrier(&self) {
        let mut line = self.line.lock().unwrap_or_else(PoisonError::into_inner);
        // Both have worked before, on this very line.
        if lose_carrier(&*line).unwrap_or(false)
            && let Ok(again) = open_raw(&self.path)
        {
            *line = again;
        }
    }
}

fn open(path: &Path) -> Result<OwnedFd> {
    let flags = rustix::fs::OFlags::RDWR | rustix::fs::OFlags::NOCTTY | rustix::fs::OFlags::CLOEXEC;
    rustix::fs::open(path, flags, rustix::fs::Mode::empty()).with_context(|| format!("cannot open {}", path.display()))
}

/// Until its user says otherwise, signals mean nothing on a real port either.
fn open_raw(path: &Path) -> Result<OwnedFd> {
    let line = open(path)?;
    let mut settings = tcgetattr(&line)?;
    settings.make_raw();
    settings.control_modes |= ControlModes::CLOCAL;
    tcsetattr(&line, OptionalActions::Now, &settings)?;
    Ok(line)
}
