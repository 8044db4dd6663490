//! Reads a line in a thread of its own. Looking whether a terminal has bytes (`poll`, `read`) waits for the kernel's worker
//! that brings them, and that one is an ordinary thread: on a busy machine a real-time caller stood still for 0.1 s, with
//! all its networks. Not here: what the bytes mean.

use super::power::{self, Fallen};
use crate::realtime;
use crate::wait::{PollFd, PollFlags, broken, poll, readable};
use rustix::fs::OFlags;
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// As much as a line of 460,800 baud brings in a tenth of a second.
const PORTION: usize = 4096;
/// It calls the kernel and nothing else.
const STACK: usize = 64 * 1024;
/// Between two looks whether the power signal of a line can be trusted. A cable with a loose contact hangs up no more often.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// Between two questions for the signal of a line that the kernel may not hang up.
const ASK: Duration = Duration::from_millis(100);

/// What comes from a line, and whether that line reports the power of the other machine.
#[derive(Debug)]
pub(super) struct Incoming {
    /// A pipe that never keeps anybody waiting. It ends when the line hangs up.
    pub bytes: OwnedFd,
    pub powered: Arc<AtomicBool>,
}

struct Reader {
    line: OwnedFd,
    to: OwnedFd,
    powered: Arc<AtomicBool>,
    look_at: Instant,
    fallen: Option<Fallen>,
    ask_at: Instant,
}

/// Begins to read. The thread ends when the line hangs up, or when nobody holds the pipe any more. `again`: the line has just
/// hung up, and is not trusted at once.
pub(super) fn start(line: OwnedFd, again: bool) -> io::Result<Incoming> {
    let fallen = power::asked(&line);
    start_asking(line, again, fallen)
}

/// The same where `fallen` tells of the signal.
pub(super) fn start_asking(line: OwnedFd, again: bool, fallen: Option<Fallen>) -> io::Result<Incoming> {
    let (read, write) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    rustix::fs::fcntl_setfl(&read, OFlags::NONBLOCK)?;
    let powered = Arc::new(AtomicBool::new(!again && power::trust(&line, false)));
    let look_at = Instant::now() + if again { LOOK_AGAIN } else { Duration::ZERO };
    let ask_at = Instant::now();
    let mut reader = Reader { line, to: write, powered: Arc::clone(&powered), look_at, fallen, ask_at };
    let priority = realtime::fifo_priority();
    std::thread::Builder::new().name("serial".into()).stack_size(STACK).spawn(move || {
        if let Some(priority) = priority {
            // The caller has the right; without it bytes come a little later.
            let _ = realtime::become_fifo(Some(priority));
        }
        while reader.carry() {}
    })?;
    Ok(Incoming { bytes: read, powered })
}

impl Reader {
    /// One portion. False at the end.
    fn carry(&mut self) -> bool {
        let asks = self.fallen.as_ref().filter(|_| self.powered.load(Ordering::Relaxed));
        let mut fds =
            [PollFd::new(&self.line, PollFlags::IN), PollFd::from_borrowed_fd(self.to.as_fd(), PollFlags::empty())];
        if poll(&mut fds, asks.map(|_| ASK)).is_err() || broken(&fds[1]) {
            return false;
        }
        // However much comes meanwhile: what an adapter still has in its buffer is no sign of life.
        if let Some(fallen) = asks.filter(|_| Instant::now() >= self.ask_at) {
            self.ask_at = Instant::now() + ASK;
            if fallen(&self.line) {
                return false;
            }
        }
        if !readable(&fds[0]) {
            return true;
        }
        let mut bytes = [0_u8; PORTION];
        match rustix::io::read(&self.line, &mut bytes) {
            Ok(0) => false,
            Ok(count) => {
                self.look();
                self.put(bytes.get(..count).unwrap_or_default())
            }
            Err(Errno::AGAIN | Errno::INTR) => true,
            Err(_) => false,
        }
    }

    /// A peer that speaks has power: if the signal is up too, its fall will mean something. Asked here because some adapters
    /// take a while to answer; known before the bytes are passed on.
    fn look(&mut self) {
        if !self.powered.load(Ordering::Relaxed) && Instant::now() >= self.look_at {
            self.look_at = Instant::now() + LOOK_AGAIN;
            self.powered.store(power::trust(&self.line, true), Ordering::Relaxed);
        }
    }

    fn put(&self, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            match rustix::io::write(&self.to, bytes) {
                Ok(count) => bytes = bytes.get(count..).unwrap_or_default(),
                Err(Errno::INTR) => {}
                Err(_) => return false,
            }
        }
        true
    }
}
