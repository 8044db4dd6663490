//! A serial line as a medium of the heartbeat: raw bytes, eight bits, never waiting (WIRE 10).
//! Not here: frames, the pace of writing, what to do when the line is stuck.

mod lock;
mod power;
mod reader;

use lock::Lock;
pub use lock::users;
pub use power::Signals;
use reader::Incoming;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::termios::{
    ControlModes, InputModes, OptionalActions, QueueSelector, SpecialCodeIndex, Termios, tcflush, tcgetattr, tcsetattr,
};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

/// The speeds that Heartbeat accepts.
pub const BAUDS: [u32; 7] = [9600, 19200, 38400, 57600, 115_200, 230_400, 460_800];

/// An open line; ours alone among programs that respect lock files. Readable in the sense of `poll` when something came; it
/// never says when there is room to write.
#[derive(Debug)]
pub struct SerialLink {
    fd: OwnedFd,
    /// What came, without waiting for the kernel.
    incoming: Incoming,
    path: PathBuf,
    baud: u32,
    /// `None` where there is no lock directory to write to.
    lock: Option<Lock>,
}

impl SerialLink {
    /// Opens `path` at `baud` (one of [`BAUDS`]) and throws away what older owners left in both directions. Lines
    /// without a modem's carrier are fine, but do not report power. Hardware handshake is asked for, as Heartbeat does. No break is sent:
    /// it would hold the caller up for a quarter of a second.
    pub fn open(path: &Path, baud: u32) -> io::Result<SerialLink> {
        SerialLink::open_locking(path, baud, &lock::DIRECTORIES)
    }

    fn open_locking<D: AsRef<Path>>(path: &Path, baud: u32, lock_dirs: &[D]) -> io::Result<SerialLink> {
        if !BAUDS.contains(&baud) {
            let text = format!("{baud} is no speed of a serial line here; take one of {BAUDS:?}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let lock = Lock::take(path, lock_dirs)?;
        SerialLink::begin(path.to_owned(), baud, lock, false)
    }

    fn begin(path: PathBuf, baud: u32, lock: Option<Lock>, again: bool) -> io::Result<SerialLink> {
        let in_words = |e: io::Error| in_words(&path, &e);
        let fd = open(&path, OFlags::RDWR).map_err(in_words)?;
        settle(&fd, baud).map_err(in_words)?;
        tcflush(&fd, QueueSelector::IOFlush).map_err(|e| in_words(e.into()))?;
        let incoming = reader::start(fd.try_clone()?, again)?;
        Ok(SerialLink { fd, incoming, path, baud, lock })
    }

    /// The same line once more after it has hung up. Its power signal is trusted again a little later, so that a loose contact
    /// costs no more than a hang-up every two seconds.
    ///
    /// # Errors
    /// As [`SerialLink::open`]; the line is free then.
    pub fn open_again(self) -> io::Result<SerialLink> {
        let SerialLink { fd, incoming, path, baud, lock } = self;
        // An adapter that comes back gets its old name only when nobody holds that any more.
        drop((fd, incoming));
        SerialLink::begin(path, baud, lock, true)
    }

    /// The line hangs up when the machine at the other end loses its power, or when the cable is pulled. Known from its opening
    /// on if the signal is up then, and otherwise with the first bytes that come while it is.
    pub fn reports_power(&self) -> bool {
        self.incoming.powered.load(Ordering::Relaxed)
    }

    /// How many bytes came; `None` when there are none now. A hang-up (the other machine without power, adapter or cable
    /// unplugged, other end of a pseudo-terminal closed) is an error: open the line anew.
    pub fn read(&mut self, buf: &mut [u8]) -> io::Result<Option<usize>> {
        match rustix::io::read(&self.incoming.bytes, &mut *buf) {
            Ok(0) if buf.is_empty() => Ok(None),
            Ok(0) => Err(self.hung_up()),
            Ok(n) => Ok(Some(n)),
            Err(Errno::AGAIN | Errno::INTR) => Ok(None),
            Err(e) => Err(e.into()),
        }
    }

    /// Takes as many bytes as have room now; 0 when there is none.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match rustix::io::write(&self.fd, bytes) {
            Ok(n) => Ok(n),
            Err(Errno::AGAIN | Errno::INTR) => Ok(0),
            Err(Errno::IO) => Err(self.hung_up()),
            Err(e) => Err(e.into()),
        }
    }

    /// A byte goes between a start and a stop bit.
    pub fn bytes_per_s(&self) -> u32 {
        self.baud / 10
    }

    /// Bytes taken by [`SerialLink::write`] that have not left yet. One that does not fall means that the other end
    /// does not take them (cable pulled with handshake on, or nobody there).
    pub fn queued_output(&self) -> io::Result<usize> {
        let mut queued: libc::c_int = 0;
        // SAFETY: TIOCOUTQ writes one int, which lives through the call.
        let done = unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::TIOCOUTQ, &raw mut queued) };
        if done != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(usize::try_from(queued).unwrap_or(0))
    }

    /// Throws away what has not left yet, so that a stuck line does not deliver old beats later.
    pub fn discard_output(&mut self) -> io::Result<()> {
        Ok(tcflush(&self.fd, QueueSelector::OFlush)?)
    }

    /// False when there was no directory for the lock file, so that another program may use the line too.
    pub fn locked(&self) -> bool {
        self.lock.is_some()
    }

    fn hung_up(&self) -> io::Error {
        let text = format!("the serial line {} has hung up", self.path.display());
        io::Error::new(io::ErrorKind::BrokenPipe, text)
    }
}

impl AsFd for SerialLink {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.incoming.bytes.as_fd()
    }
}

/// What the other machine, or the plug, puts on the lines of that port now; `None` where it has no such lines. A program that
/// uses the port is not disturbed.
///
/// # Errors
/// In words: the port cannot be opened.
pub fn look(path: &Path) -> io::Result<Option<Signals>> {
    open(path, OFlags::RDONLY).and_then(|line| power::signals(&line)).map_err(|e| in_words(path, &e))
}

fn open(path: &Path, how: OFlags) -> io::Result<OwnedFd> {
    let flags = how | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?)
}

fn settle(fd: &OwnedFd, baud: u32) -> io::Result<()> {
    let mut line = tcgetattr(fd)?;
    make_raw(&mut line, baud)?;
    match tcsetattr(fd, OptionalActions::Now, &line) {
        Ok(()) => Ok(()),
        Err(Errno::INVAL) => {
            // Some adapters have no handshake wires and say so.
            line.control_modes.remove(ControlModes::CRTSCTS);
            Ok(tcsetattr(fd, OptionalActions::Now, &line)?)
        }
        Err(e) => Err(e.into()),
    }
}

fn make_raw(line: &mut Termios, baud: u32) -> io::Result<()> {
    line.make_raw();
    // A break and a byte with a framing fault say nothing: dropped here, the frame's digest finds the gap.
    line.input_modes |= InputModes::IGNBRK | InputModes::IGNPAR;
    let off = ControlModes::CSTOPB | ControlModes::PARENB | ControlModes::HUPCL | ControlModes::CSIZE;
    line.control_modes.remove(off);
    line.control_modes |= ControlModes::CS8 | ControlModes::CLOCAL | ControlModes::CREAD | ControlModes::CRTSCTS;
    line.special_codes[SpecialCodeIndex::VMIN] = 1;
    line.special_codes[SpecialCodeIndex::VTIME] = 0;
    Ok(line.set_speed(baud)?)
}

fn in_words(path: &Path, e: &io::Error) -> io::Error {
    let cure = match e.raw_os_error() {
        Some(libc::ENOENT) => "there is no such device; is the adapter plugged?",
        Some(libc::EACCES | libc::EPERM) => "run as root or join the group dialout",
        Some(libc::EBUSY) => "another program has it to itself",
        Some(libc::ENOTTY | libc::EIO) => "it is no working serial line; a port without hardware looks like this too",
        _ => "look at it with `stty -F`",
    };
    io::Error::new(e.kind(), format!("cannot use {} as a serial line: {e}; {cure}", path.display()))
}

#[cfg(test)]
mod tests;
