//! Runs a program and waits for it: [`run`] for the usual case, [`Runner`] for the others.
//!
//! The program stays in the caller's process group, so Ctrl-C and a signal to that group reach it.
//! A timeout kills it with its descendants. The run ends when the program exits, even if a daemon
//! that it started keeps the output pipes open.

pub mod credentials;
pub mod proc_file;
pub mod tree;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::{Errno, ioctl_fionread};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::fs::File;
use std::io::{self, PipeReader, Read, Seek, Write};
use std::ops::ControlFlow;
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

/// The most standard output that is held in memory. More is an error, because a truncated answer
/// would look like a complete one.
pub const STDOUT_MAX: usize = 16 << 20;
/// How much of the end of standard error is kept.
const STDERR_MAX: usize = 64 << 10;
/// How often to look for the exit on a kernel without pidfds.
const EXIT_INTERVAL: Duration = Duration::from_millis(5);
/// How long to wait for a killed program, which may be stuck on a dead disk.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a program gave no result. An unsuccessful exit status is a result.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error("cannot run {program}: {error}")]
    Io { program: String, error: io::Error },
    #[error("timed out after {} s waiting for {program}", .after.as_secs())]
    Timeout { program: String, after: Duration },
    #[error("{program} printed more than {} MiB", STDOUT_MAX >> 20)]
    TooMuchOutput { program: String },
}

impl From<ProcessError> for io::Error {
    fn from(error: ProcessError) -> io::Error {
        let kind = match &error {
            ProcessError::Io { error, .. } => error.kind(),
            ProcessError::Timeout { .. } => io::ErrorKind::TimedOut,
            ProcessError::TooMuchOutput { .. } => io::ErrorKind::InvalidData,
        };
        io::Error::new(kind, error)
    }
}

/// Runs a program without input, and returns its exit status and output.
pub fn run(command: &mut Command, timeout: Duration) -> Result<Output, ProcessError> {
    Runner::new(timeout).run(command)
}

/// How to run a program. It overrides the three standard streams of the command.
#[derive(Debug, Default)]
pub struct Runner<'a> {
    name: Option<&'a str>,
    timeout: Duration,
    output_extends_timeout: bool,
    input: Option<&'a [u8]>,
    stdin: Option<Stdio>,
    stdout: Option<Stdio>,
    stderr: Option<Stdio>,
    merge_stderr: bool,
}

impl<'a> Runner<'a> {
    /// Limits the whole run. `Duration::MAX` is no limit, for a program that waits for a person.
    pub fn new(timeout: Duration) -> Self {
        Runner {
            timeout,
            ..Runner::default()
        }
    }

    /// Restarts the timeout whenever the program prints something.
    pub fn output_extends_timeout(mut self) -> Self {
        self.output_extends_timeout = true;
        self
    }

    /// Sets the name in errors, for a program that is started through a wrapper.
    pub fn name(mut self, name: &'a str) -> Self {
        self.name = Some(name);
        self
    }

    /// Gives these bytes as standard input.
    pub fn input(mut self, bytes: &'a [u8]) -> Self {
        self.input = Some(bytes);
        self
    }

    /// Connects standard input, which is otherwise empty.
    pub fn stdin(mut self, stdin: impl Into<Stdio>) -> Self {
        self.stdin = Some(stdin.into());
        self
    }

    /// Connects standard output instead of capturing it.
    pub fn stdout(mut self, stdout: impl Into<Stdio>) -> Self {
        self.stdout = Some(stdout.into());
        self
    }

    /// Captures standard error as part of standard output, in the order printed.
    pub fn merge_stderr(mut self) -> Self {
        self.merge_stderr = true;
        self
    }

    /// Lets the program use the caller's three streams. [`Runner::input`] takes precedence.
    pub fn on_terminal(mut self) -> Self {
        self.stderr = Some(Stdio::inherit());
        self.stdin(Stdio::inherit()).stdout(Stdio::inherit())
    }

    /// Runs the program, and returns its exit status and output.
    pub fn run(self, command: &mut Command) -> Result<Output, ProcessError> {
        self.start(command)?.wait()
    }

    /// Starts the program.
    pub fn start(self, command: &mut Command) -> Result<Running, ProcessError> {
        let program = match self.name {
            Some(name) => name.to_owned(),
            None => command.get_program().to_string_lossy().into_owned(),
        };
        let running = self.spawn(command, program.clone());

        // The command holds the program's ends of the pipes, which would prevent end of file.
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        running.map_err(|error| ProcessError::Io { program, error })
    }

    fn spawn(self, command: &mut Command, program: String) -> io::Result<Running> {
        let stdin = match self.input {
            Some(bytes) => memory_file(bytes)?.into(),
            None => self.stdin.unwrap_or_else(Stdio::null),
        };
        let (stdout, stdout_writer) = io::pipe()?;
        let (stderr, mut stderr_writer) = io::pipe()?;
        if self.merge_stderr {
            stderr_writer = stdout_writer.try_clone()?;
        }

        let child = command
            .stdin(stdin)
            .stdout(self.stdout.unwrap_or(stdout_writer.into()))
            .stderr(self.stderr.unwrap_or(stderr_writer.into()))
            .spawn()?;
        Ok(Running {
            program,
            pidfd: pidfd_open(Pid::from_child(&child), PidfdFlags::empty()).ok(),
            child,
            stdout: Capture::new(stdout),
            stderr: Capture::new(stderr),
            timeout: self.timeout,
            output_extends_timeout: self.output_extends_timeout,
            since: Instant::now(),
        })
    }
}

/// Unlike a pipe, a file cannot block its writer if the program does not read.
fn memory_file(bytes: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all(bytes)?;
    file.rewind()?;
    Ok(file)
}

/// A started program. Dropping this before its exit kills it and its descendants.
#[derive(Debug)]
pub struct Running {
    program: String,
    child: Child,
    pidfd: Option<OwnedFd>,
    stdout: Capture,
    stderr: Capture,
    timeout: Duration,
    output_extends_timeout: bool,
    since: Instant,
}

impl Running {
    /// Waits for the exit, and returns the status and the output.
    pub fn wait(mut self) -> Result<Output, ProcessError> {
        loop {
            if let Some(status) = self.try_wait()? {
                return Ok(Output {
                    status,
                    stdout: std::mem::take(&mut self.stdout.bytes),
                    stderr: std::mem::take(&mut self.stderr.bytes),
                });
            }
            self.sleep()?;
        }
    }

    /// Passes each line of standard output to `consume` as it is printed, and returns the exit
    /// status. If `consume` breaks, the program is killed and the result is `None`.
    pub fn each_line(
        self,
        consume: impl FnMut(&str) -> ControlFlow<()>,
    ) -> Result<Option<ExitStatus>, ProcessError> {
        self.each_piece(b"\n", consume)
    }

    /// Like [`Running::each_line`], with any of `endings` as the end of a line.
    pub fn each_piece(
        mut self,
        endings: &[u8],
        mut consume: impl FnMut(&str) -> ControlFlow<()>,
    ) -> Result<Option<ExitStatus>, ProcessError> {
        loop {
            let status = self.try_wait()?;

            let mut consumed = 0;
            for piece in self
                .stdout
                .bytes
                .split_inclusive(|byte| endings.contains(byte))
            {
                let line = match piece {
                    [line @ .., last] if endings.contains(last) => line,
                    _ if status.is_some() => piece,
                    _ => break,
                };
                if consume(&String::from_utf8_lossy(line)).is_break() {
                    return Ok(None);
                }
                consumed += piece.len();
            }
            self.stdout.bytes.drain(..consumed);

            if status.is_some() {
                return Ok(status);
            }
            self.sleep()?;
        }
    }

    /// Collects the output so far without blocking, and returns the status if the program has
    /// exited.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>, ProcessError> {
        let status = self.collect().map_err(|error| self.io_error(error))?;
        if self.stdout.bytes.len() > STDOUT_MAX {
            return Err(ProcessError::TooMuchOutput {
                program: self.program.clone(),
            });
        }
        if status.is_none() && self.since.elapsed() >= self.timeout {
            return Err(ProcessError::Timeout {
                program: self.program.clone(),
                after: self.timeout,
            });
        }
        Ok(status)
    }

    fn collect(&mut self) -> io::Result<Option<ExitStatus>> {
        // Look for the exit first: everything that the program printed is then in the pipes.
        let status = self.child.try_wait()?;
        let printed = self.stdout.read()? + self.stderr.read()?;
        if printed > 0 && self.output_extends_timeout {
            self.since = Instant::now();
        }

        let excess = self.stderr.bytes.len().saturating_sub(STDERR_MAX);
        self.stderr.bytes.drain(..excess);
        Ok(status)
    }

    /// Blocks until there is output, the program exits, or the timeout is over.
    fn sleep(&self) -> Result<(), ProcessError> {
        let mut remaining = self.timeout.saturating_sub(self.since.elapsed());
        if self.pidfd.is_none() {
            remaining = remaining.min(EXIT_INTERVAL);
        }

        let pipes = self.stdout.pipe.iter().chain(&self.stderr.pipe);
        let mut sources: Vec<_> = pipes
            .map(AsFd::as_fd)
            .chain(self.pidfd.as_ref().map(AsFd::as_fd))
            .map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN))
            .collect();
        wait_until_ready(&mut sources, remaining)
            .map(drop)
            .map_err(|error| self.io_error(error))
    }

    fn io_error(&self, error: io::Error) -> ProcessError {
        ProcessError::Io {
            program: self.program.clone(),
            error,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Once the program has been reaped, its PID may belong to another.
        if !matches!(self.child.try_wait(), Ok(None)) {
            return;
        }
        tree::kill(Pid::from_child(&self.child));

        let killed = Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) && killed.elapsed() < KILL_TIMEOUT {
            std::thread::sleep(EXIT_INTERVAL);
        }
    }
}

/// One output stream of a program.
#[derive(Debug)]
struct Capture {
    /// `None` after end of file.
    pipe: Option<PipeReader>,
    bytes: Vec<u8>,
}

impl Capture {
    fn new(pipe: PipeReader) -> Capture {
        Capture {
            pipe: Some(pipe),
            bytes: Vec::new(),
        }
    }

    /// Reads what the pipe holds now, and returns its length.
    fn read(&mut self) -> io::Result<usize> {
        let Some(pipe) = &self.pipe else {
            return Ok(0);
        };
        let is_ready = wait_until_ready(&mut [PollFd::new(pipe, PollFlags::IN)], Duration::ZERO)?;
        let available = ioctl_fionread(pipe)?;
        if is_ready && available == 0 {
            self.pipe = None;
            return Ok(0);
        }
        pipe.take(available).read_to_end(&mut self.bytes)
    }
}

fn wait_until_ready(sources: &mut [PollFd<'_>], timeout: Duration) -> io::Result<bool> {
    // A timeout too long to represent is no timeout.
    match poll(sources, Timespec::try_from(timeout).ok().as_ref()) {
        Ok(ready) => Ok(ready > 0),
        Err(Errno::INTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests;
