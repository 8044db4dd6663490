//! Starts and restarts the hands process and exchanges messages with it, without ever blocking.

mod end;

use end::EndCause;
use std::ffi::OsString;
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use systole_config::Configuration;
use systole_core::record::RecordingEntry;
use systole_protocol::Finding;
use systole_protocol::bridge::{
    self, LINE_MAX, LogLevel, StartupMessage, ToHands, ToHeart, take_lines,
};
use systole_types::{Event, Generation};

/// A child with this many unread bytes is considered hung, and is restarted.
const UNREAD_MAX: usize = 8 << 20;
/// The restart delay after an early exit, which prevents a tight crash loop.
const RESTART_DELAY_NS: u64 = 1_000_000_000;
/// The polling interval while waiting for a killed child to exit.
const REAP_NS: u64 = 10_000_000;
/// The allocator settings of the hands process. By default glibc keeps freed memory for each thread,
/// so a process whose jobs take turns on a thread pool grows for hours. It reads these only from the
/// environment, which services do not inherit.
const MALLOC_TUNABLES: &str = "glibc.malloc.arena_max=1:glibc.malloc.tcache_count=0";

/// The hands process, a child that starts and stops resources, and the buffers of the socket that
/// leads to it.
pub struct HandsProcess {
    startup: StartupMessage,
    child: Option<Child>,
    socket: Option<UnixStream>,
    outgoing: Vec<u8>,
    /// True if `outgoing` contains more than recording entries.
    urgent: bool,
    incoming: Vec<u8>,
    started_at_ns: u64,
    /// The serial number of the current child.
    serial_number: u64,
    start_again_at_ns: Option<u64>,
    /// A message for the next hands process to log. Printing it here could block on a stopped
    /// terminal.
    note: Option<String>,
    /// Why the last child ended, until its successor has been told.
    end_cause: Option<EndCause>,
    /// When the core reported that end. There is no child then that could log and notify it.
    down_at_ms: Option<u64>,
}

/// The result of reading from the child.
pub enum HandsInput {
    Messages(Vec<ToHeart>),
    /// The child has exited or sent a malformed message.
    Gone,
}

impl HandsProcess {
    /// Creates the handle without starting the child.
    pub fn new(startup: StartupMessage) -> HandsProcess {
        HandsProcess {
            startup,
            child: None,
            socket: None,
            outgoing: Vec::new(),
            urgent: false,
            incoming: Vec::new(),
            started_at_ns: 0,
            serial_number: 0,
            start_again_at_ns: None,
            note: None,
            end_cause: None,
            down_at_ms: None,
        }
    }

    /// Starts the child. After a failure, heartbeats continue and the start is retried.
    pub fn start(&mut self, now_ns: u64) {
        if !self.reap() {
            // The killed child has not exited yet, so it may still hold the lock and run jobs.
            self.start_again_at_ns = Some(now_ns + REAP_NS);
            return;
        }
        self.started_at_ns = now_ns;
        self.serial_number += 1;
        self.start_again_at_ns = None;
        if let Err(e) = self.try_start() {
            self.note = Some(format!(
                "An earlier attempt to start the process that runs the resources failed: {e}. It is running now."
            ));
            self.start_again_at_ns = Some(now_ns + RESTART_DELAY_NS);
            return;
        }
        let startup = ToHands::Begin(Box::new(self.startup.clone()));
        self.startup.restarted = true;
        self.outgoing.clear();
        self.incoming.clear();
        self.queue(&startup);
        if let Some(text) = self.note.take() {
            self.log(LogLevel::Error, text);
        }
        self.report_previous_end();
    }

    fn report_previous_end(&mut self) {
        if let Some(cause) = self.end_cause.take() {
            self.log(LogLevel::Error, cause.to_string());
        }
        if let Some(at_ms) = self.down_at_ms.take() {
            let event = Event::HandsDown;
            self.queue(&ToHands::Event { at_ms, event });
        }
    }

    fn try_start(&mut self) -> std::io::Result<()> {
        let (ours, theirs) = systole_sys::spawn::bridge_pair()?;
        ours.set_nonblocking(true)?;
        // Use the same executable even if the file was replaced, so that both ends speak the same
        // protocol. A separate process group keeps Ctrl-C from the child, so that the shutdown is
        // orderly.
        let child = Command::new("/proc/self/exe")
            .arg0("systole")
            .arg("hands")
            .stdin(Stdio::from(theirs))
            // Only the heart process may notify systemd. Services must not inherit that ability.
            .env_remove("NOTIFY_SOCKET")
            .env_remove("WATCHDOG_USEC")
            .env_remove("WATCHDOG_PID")
            .env("GLIBC_TUNABLES", glibc_tunables())
            .process_group(0)
            .spawn()?;
        self.child = Some(child);
        self.socket = Some(ours);
        Ok(())
    }

    /// Returns the state directory.
    pub fn state_dir(&self) -> &Path {
        &self.startup.state_dir
    }

    /// Replaces the configuration with which the next child starts.
    pub fn use_configuration(&mut self, mut configuration: Configuration) {
        configuration.protection = self.startup.configuration.protection.take();
        self.startup.configuration = configuration;
    }

    /// Returns true if recording is enabled.
    pub fn is_recording(&self) -> bool {
        self.startup.record.is_some()
    }

    /// Returns the socket to poll, if a child is connected.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.socket.as_ref().map(|s| s.as_fd())
    }

    /// Returns true if output is queued.
    pub fn wants_to_write(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns when to start the next child, if one is needed.
    pub fn start_again_at_ns(&self) -> Option<u64> {
        self.start_again_at_ns
    }

    /// Queues a log line.
    pub fn log(&mut self, level: LogLevel, text: String) {
        self.queue(&ToHands::Log { level, text });
    }

    /// Reports a lasting problem to the hands process, and remembers it in case that process
    /// restarts.
    pub fn report_finding(&mut self, finding: Finding) {
        self.queue(&ToHands::Found(finding));
    }

    /// Queues a message for the next [`HandsProcess::send`], so that all output for one input
    /// arrives together. Without a child the message is dropped; the next child gets the current
    /// state instead.
    pub fn queue(&mut self, message: &ToHands) {
        // Keep the start-up message current for the next child.
        match message {
            ToHands::PersistGeneration { generation } => {
                self.startup.identity.1 = Generation(*generation)
            }
            ToHands::Keys {
                read: Ok(protection),
            } => self.startup.configuration.protection.clone_from(protection),
            ToHands::Resolved { about } => self
                .startup
                .findings
                .retain(|finding| finding.about != *about),
            ToHands::Found(finding) => self.startup.findings.push(finding.clone()),
            ToHands::Event {
                at_ms,
                event: Event::HandsDown,
            } if self.socket.is_none() => self.down_at_ms = Some(*at_ms),
            _ => {}
        }
        if self.socket.is_none() {
            return;
        }
        match serde_json::to_vec(message) {
            Ok(mut bytes) => {
                bytes.push(b'\n');
                self.outgoing.extend_from_slice(&bytes);
                self.urgent = true;
            }
            Err(e) => {
                self.note = Some(format!(
                    "Cannot encode a message for the daemon's worker process: {e}. Please report this bug."
                ))
            }
        }
    }

    /// Returns the serial number of the latest child, starting at 1.
    pub fn serial_number(&self) -> u64 {
        self.serial_number
    }

    /// Returns the serial number of the child, if one is connected.
    pub fn child(&self) -> Option<u64> {
        self.socket.as_ref().map(|_| self.serial_number)
    }

    /// Kills a child that has not responded for `for_ns`.
    pub fn kill_hung(&mut self, for_ns: u64) {
        let pid = self.child.as_ref().map(Child::id);
        self.end_cause = Some(EndCause::hung(pid, for_ns));
        self.kill();
    }

    /// Returns the number of queued bytes, or `None` without a child.
    pub fn unread(&self) -> Option<usize> {
        self.socket.as_ref().map(|_| self.outgoing.len())
    }

    /// Queues a recording entry and returns its length. It is sent with the next message or at the
    /// end of the iteration.
    ///
    /// # Errors
    /// The line is too long; nothing was queued.
    pub fn record(&mut self, entry: &RecordingEntry) -> std::io::Result<usize> {
        let line = bridge::record_line(entry)?;
        self.outgoing.extend_from_slice(&line);
        Ok(line.len())
    }

    /// Flushes the queue, unless it contains only recording entries.
    pub fn send(&mut self) {
        if self.urgent {
            self.write();
        }
    }

    /// Writes as much as the socket accepts. Kills a child that has stopped reading.
    pub fn write(&mut self) {
        self.urgent = false;
        let Some(socket) = &mut self.socket else {
            return;
        };
        while !self.outgoing.is_empty() {
            match socket.write(&self.outgoing) {
                Ok(n) => drop(self.outgoing.drain(..n)),
                Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                // The reading side detects the child's exit.
                Err(_) => self.outgoing.clear(),
            }
        }
        if self.outgoing.len() > UNREAD_MAX {
            self.end_cause = Some(EndCause::NotReading);
            self.kill();
        }
    }

    /// Reads all available messages.
    pub fn receive(&mut self) -> HandsInput {
        let Some(socket) = &mut self.socket else {
            return HandsInput::Messages(Vec::new());
        };
        let mut chunk = [0_u8; 16 * 1024];
        let limit = self.incoming.len() + LINE_MAX;
        loop {
            match socket.read(&mut chunk) {
                Ok(0) => return HandsInput::Gone,
                Ok(n) => self
                    .incoming
                    .extend_from_slice(chunk.get(..n).unwrap_or_default()),
                Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(_) => return HandsInput::Gone,
            }
            if self.incoming.len() > limit {
                break;
            }
        }
        let Some(messages) = take_lines(&mut self.incoming) else {
            self.end_cause = Some(EndCause::InvalidMessage);
            return HandsInput::Gone;
        };
        HandsInput::Messages(messages)
    }

    /// Disposes of a dead or broken child and schedules the restart.
    pub fn gone(&mut self, now_ns: u64) {
        self.kill();
        self.socket = None;
        let early = now_ns.saturating_sub(self.started_at_ns) < RESTART_DELAY_NS;
        self.start_again_at_ns = Some(if early {
            now_ns + RESTART_DELAY_NS
        } else {
            now_ns
        });
    }

    /// Detaches the child, so that it can outlive this process.
    pub fn detach(&mut self) {
        self.child = None;
    }

    fn kill(&mut self) {
        if let Some(child) = &mut self.child {
            // Ignore the error if the child has already exited; it is reaped below or with the next
            // SIGCHLD.
            let _ = child.kill();
        }
        self.reap();
    }

    /// Reaps the child if it has exited. Returns true if no child remains.
    pub fn reap(&mut self) -> bool {
        let Some(child) = &mut self.child else {
            return true;
        };
        match child.try_wait() {
            Ok(None) => return false,
            // If this process has killed the child, its reason says more than the signal.
            Ok(Some(status)) => {
                self.end_cause.get_or_insert(EndCause::Exited(status));
            }
            Err(_) => {}
        }
        self.child = None;
        true
    }
}

/// Puts an administrator's own tunables last, where they take precedence.
fn glibc_tunables() -> OsString {
    let mut tunables = OsString::from(MALLOC_TUNABLES);
    if let Some(own) = std::env::var_os("GLIBC_TUNABLES") {
        tunables.push(":");
        tunables.push(own);
    }
    tunables
}
