//! Measures outages with continuous HTTP requests. Each uses a new connection and a short timeout, and several may be
//! in flight, so that TCP retransmissions neither hide nor lengthen an outage.

use crate::instrument;
use crate::namespace::{Namespace, enter_network};
use crate::stop::timespec;
use crate::timeline::{Answer, Timeline};
use anyhow::Result;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fd::{AsFd, OwnedFd};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, connect, recv, send, socket_with, sockopt,
};
use std::fs::File;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The default interval between requests.
pub const PERIOD: Duration = Duration::from_millis(10);
/// The default request timeout. It is shorter than the first SYN retransmission (1 s).
pub const LIMIT: Duration = Duration::from_millis(250);
/// A client that waits longer than [`LIMIT`] adds no request while this many are in flight. On a busy machine they would pile up,
/// overflow the server's listen backlog, and take the processors from the daemons.
const PATIENT_IN_FLIGHT: usize = 8;
/// The maximum response size. The lab's pages are much smaller.
const PAGE_MAX: usize = 16 * 1024;
const REQUEST: &[u8] = b"GET / HTTP/1.0\r\nHost: cluster\r\nConnection: close\r\n\r\n";

/// Sends requests until dropped. The default value sends none.
#[derive(Debug, Default)]
pub struct Prober {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    timeline: Mutex<Timeline>,
    ending: AtomicBool,
    limit: Duration,
}

impl Prober {
    /// Requests `http://address/` from `client` once per `period`, with `limit` as the timeout.
    pub(crate) fn start(client: &Namespace, address: IpAddr, period: Duration, limit: Duration) -> Result<Prober> {
        let shared = Arc::new(Shared { timeline: Mutex::default(), ending: AtomicBool::new(false), limit });
        let network = File::open(client.path("net"))?;
        let worker = Arc::clone(&shared);
        let target = SocketAddr::new(address, 80);
        let thread = std::thread::Builder::new().name("prober".into()).spawn(move || {
            if let Err(error) = enter_network(&network) {
                eprintln!("systole lab: cannot start the HTTP client: {error:#}");
                return;
            }
            instrument::goes_first();
            worker.run(target, period);
        })?;
        Ok(Prober { shared, thread: Some(thread) })
    }

    /// Returns whether the prober was started.
    pub fn is_asking(&self) -> bool {
        self.thread.is_some()
    }

    /// Runs a query on the responses recorded so far.
    pub fn look<T>(&self, question: impl FnOnce(&Timeline) -> T) -> T {
        question(&self.shared.timeline())
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.shared.ending.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// A request in flight.
#[derive(Debug)]
struct Request {
    socket: OwnedFd,
    asked: Instant,
    sent: bool,
    page: Vec<u8>,
}

impl Shared {
    fn timeline(&self) -> MutexGuard<'_, Timeline> {
        self.timeline.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn note(&self, asked: Instant, who: Option<String>) {
        self.timeline().answers.push(Answer { asked, done: Instant::now(), who });
    }

    fn run(&self, target: SocketAddr, period: Duration) {
        let mut flying: Vec<Request> = Vec::new();
        let mut next = Instant::now();
        while !self.ending.load(Ordering::SeqCst) {
            let now = Instant::now();
            if now >= next {
                // Do not catch up after a delay. A thread that is always late would never sleep, and its real-time
                // priority would starve all others.
                next = if now - next < period { next + period } else { now + period };
                if self.limit <= LIMIT || flying.len() < PATIENT_IN_FLIGHT {
                    match ask(target) {
                        Ok(request) => flying.push(request),
                        Err(_) => self.note(now, None),
                    }
                }
            }
            let ready = wait(&flying, next);
            let each = flying.into_iter().zip(ready);
            flying = each.filter_map(|(request, ready)| self.step(request, ready)).collect();
        }
    }

    /// Advances a request. Once it has finished, records the result and returns `None`.
    fn step(&self, mut request: Request, ready: bool) -> Option<Request> {
        match if ready { request.advance() } else { Step::Waiting } {
            Step::Waiting if request.asked.elapsed() < self.limit => return Some(request),
            Step::Waiting | Step::Failed => self.note(request.asked, None),
            Step::Complete => self.note(request.asked, name_on(&request.page)),
        }
        None
    }
}

/// Waits until a socket is ready or the next request is due. Returns which sockets are ready.
fn wait(flying: &[Request], next: Instant) -> Vec<bool> {
    let mut fds: Vec<PollFd<'_>> = flying
        .iter()
        .map(|r| PollFd::from_borrowed_fd(r.socket.as_fd(), if r.sent { PollFlags::IN } else { PollFlags::OUT }))
        .collect();
    // An interrupted poll is harmless, because the caller loops.
    let _ = poll(&mut fds, Some(&timespec(next.saturating_duration_since(Instant::now()))));
    fds.iter().map(|fd| !fd.revents().is_empty()).collect()
}

fn ask(target: SocketAddr) -> Result<Request, Errno> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let family = if target.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let socket = socket_with(family, SocketType::STREAM, flags, None)?;
    // Close with a reset, so that finished requests do not pile up in `TIME_WAIT`.
    sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
    match connect(&socket, &target) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(Request { socket, asked: Instant::now(), sent: false, page: Vec::new() }),
        Err(error) => Err(error),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Waiting,
    Complete,
    Failed,
}

impl Request {
    fn advance(&mut self) -> Step {
        if !self.sent {
            match send(&self.socket, REQUEST, SendFlags::NOSIGNAL | SendFlags::DONTWAIT) {
                Ok(_) => self.sent = true,
                // Not connected yet.
                Err(Errno::AGAIN | Errno::NOTCONN | Errno::INPROGRESS) => return Step::Waiting,
                Err(_) => return Step::Failed,
            }
        }
        let mut buffer = [0u8; 4096];
        loop {
            match recv(&self.socket, &mut buffer, RecvFlags::DONTWAIT) {
                Ok((_, 0)) => return Step::Complete,
                Ok((_, count)) if self.page.len() + count <= PAGE_MAX => {
                    self.page.extend_from_slice(buffer.get(..count).unwrap_or_default());
                }
                Ok(_) => return Step::Failed,
                Err(Errno::AGAIN) => return Step::Waiting,
                Err(Errno::INTR) => {}
                Err(_) => return Step::Failed,
            }
        }
    }
}

/// The machine's name on a page that came with status 200.
fn name_on(page: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(page).ok()?;
    let (first, rest) = text.split_once("\r\n")?;
    if first.split(' ').nth(1) != Some("200") {
        return None;
    }
    let (_, rest) = rest.split_once("<h1>")?;
    Some(rest.split_once("</h1>")?.0.to_owned())
}

#[cfg(test)]
mod tests;
