//! What may wait (for a name service, a driver, a lock of the kernel, a module that is looked for) happens in a thread of its own,
//! and a bell wakes the loop when it is done. Not here: what that is.

use rustix::event::{EventfdFlags, eventfd};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// Small, because the memory of heart is locked; the resolver of the C library needs some tens of KiB.
const STACK: usize = 256 * 1024;

/// Readable when something is done.
#[derive(Debug, Clone)]
pub struct Bell(Arc<OwnedFd>);

impl Bell {
    pub fn new() -> io::Result<Bell> {
        Ok(Bell(Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)))
    }

    fn ring(&self) {
        // It fails only where it rings already.
        let _ = rustix::io::write(&*self.0, &1_u64.to_ne_bytes());
    }

    /// To be called before looking what is done.
    pub fn quiet(&self) {
        let _ = rustix::io::read(&*self.0, &mut [0; 8]);
    }
}

impl AsFd for Bell {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Work under way. Dropped, its result is dropped too.
#[derive(Debug)]
pub struct Background<T, E = super::LinkError>(Receiver<Result<T, E>>);

impl<T: Send + 'static, E: From<io::Error> + Send + 'static> Background<T, E> {
    /// # Errors
    /// There is no thread to be had.
    pub fn begin(bell: Option<&Bell>, work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<Self, E> {
        let (tell, result) = channel();
        let bell = bell.cloned();
        let work = move || {
            // Nobody listens any more when it was given up; that is fine.
            let _ = tell.send(work());
            bell.iter().for_each(Bell::ring);
        };
        let thread = std::thread::Builder::new().name("background".into()).stack_size(STACK).spawn(work);
        thread.map(|_| Background(result)).map_err(|e| io::Error::other(format!("cannot start a thread: {e}")).into())
    }

    /// `None` while it goes on.
    pub fn take(&self) -> Option<Result<T, E>> {
        match self.0.try_recv() {
            Ok(result) => Some(result),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => {
                Some(Err(io::Error::other("a background thread exited without a result").into()))
            }
        }
    }
}
