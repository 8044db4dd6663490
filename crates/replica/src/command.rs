//! Runs external programs with a deadline, as root or as the database's account.

use crate::account::{Account, as_root};
use crate::error::{IoContext, Result, SystemError};
use crate::wait::Deadline;
use std::collections::VecDeque;
use std::ffi::OsStr;
use std::io::{PipeReader, PipeWriter, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use systole_io::process::{ProcessError, Runner, Running, STDOUT_MAX};

/// Where programs are looked for.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The number of final output lines that an error quotes.
const QUOTED_LINES: usize = 3;

/// Returns the path of an installed program.
pub fn find(program: &str) -> Option<PathBuf> {
    std::env::split_paths(PATH)
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}

/// Prepares a command with a clean environment and the C locale.
pub fn clean(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", PATH)
        .env("LC_ALL", "C")
        .current_dir("/");
    command
}

/// A command with a clean environment, the C locale and a timeout.
#[derive(Debug)]
pub struct ExternalProgram {
    name: String,
    command: Command,
    timeout: Duration,
    input: Option<String>,
}

impl ExternalProgram {
    /// Prepares a program that runs as root.
    pub fn privileged(path: impl AsRef<Path>) -> ExternalProgram {
        ExternalProgram::new(path.as_ref(), clean(path.as_ref()))
    }

    /// Prepares a program that runs as the current account, with its supplementary groups and no
    /// way back to root.
    pub fn unprivileged(path: impl AsRef<Path>) -> ExternalProgram {
        let Account { uid, gid } = Account::current();
        let mut command = clean("setpriv");
        command.args([
            format!("--reuid={}", uid.as_raw()),
            format!("--regid={}", gid.as_raw()),
        ]);
        command.arg("--init-groups").arg(path.as_ref());
        ExternalProgram::new(path.as_ref(), command)
    }

    /// Wraps a command that ends up running the program at `path`.
    pub fn new(path: &Path, command: Command) -> ExternalProgram {
        ExternalProgram {
            name: crate::files::name(path),
            command,
            timeout: Duration::from_secs(60),
            input: None,
        }
    }

    /// Appends one argument. No shell interprets it.
    pub fn arg(self, argument: impl AsRef<OsStr>) -> ExternalProgram {
        self.args([argument])
    }

    /// Appends several arguments.
    pub fn args(mut self, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> ExternalProgram {
        self.command.args(arguments);
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: &str) -> ExternalProgram {
        self.command.env(name, value);
        self
    }

    /// Sets the standard input of a program whose output is read by lines.
    pub fn input(mut self, text: String) -> ExternalProgram {
        self.input = Some(text);
        self
    }

    /// Sets how long the program may print nothing before it is killed.
    pub fn timeout(self, timeout: Duration) -> ExternalProgram {
        ExternalProgram { timeout, ..self }
    }

    /// Starts a program that may outlive this process, and discards its output.
    pub fn spawn(self) -> Result<Child> {
        self.spawn_with(Stdio::null())
    }

    fn spawn_with(mut self, input: Stdio) -> Result<Child> {
        as_root(|| {
            self.command
                .stdin(input)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .context("run", &self.name)
        })
    }

    /// Runs the program and returns its standard output and error.
    pub fn output(self) -> Result<String> {
        self.output_until(|_| false)
    }

    /// Returns the output up to the first line that matches `is_last`, then kills the program.
    pub fn output_until(self, is_last: impl Fn(&str) -> bool) -> Result<String> {
        let program = self.name.clone();
        let mut text = String::new();
        self.run(|line| {
            text.extend([line, "\n"]);
            if is_last(line) || text.len() > STDOUT_MAX {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;

        if text.len() > STDOUT_MAX {
            return Err(ProcessError::TooMuchOutput { program }.into());
        }
        text.pop();
        Ok(text)
    }

    /// Runs the program and passes each line to `consume` as it is printed.
    pub fn each_line(self, mut consume: impl FnMut(&str)) -> Result<()> {
        self.run(|line| {
            consume(line);
            ControlFlow::Continue(())
        })
    }

    /// Feeds this program's output to `sink`, and passes the number of bytes so far to `progress`.
    /// Both are killed if nothing flows for the timeout of `sink`.
    pub fn pipe_into(self, sink: ExternalProgram, mut progress: impl FnMut(u64)) -> Result<()> {
        let mut deadline = Deadline::new("the transfer of data", sink.timeout);
        let (mut producer, mut output) = self.with_output_pipe()?;
        let (mut consumer, mut input) = sink.with_input_pipe()?;

        let total = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&total);
        let copy = move || -> std::io::Result<()> {
            while let bytes @ 1.. = std::io::copy(&mut (&mut output).take(1 << 16), &mut input)? {
                counter.fetch_add(bytes, Ordering::Relaxed);
            }
            Ok(())
        };
        let copier = std::thread::Builder::new()
            .spawn(copy)
            .context("read the output of", &producer.name)?;

        // Ask both each time, because that also empties their error pipes.
        while [producer.is_running()?, consumer.is_running()?].contains(&true) {
            let bytes = total.load(Ordering::Relaxed);
            progress(bytes);
            deadline.extend_on(&bytes.to_string());
            deadline.pause()?;
        }

        // The failure of one program makes the other fail too. A broken pipe shows that the sink
        // was first.
        match copier.join() {
            Ok(Err(error)) => {
                let broken = Err(error).context("write to", &consumer.name);
                consumer.finish().and(broken)
            }
            _ => producer.finish().and(consumer.finish()),
        }
    }

    /// Starts the program without a timeout, and returns its standard output.
    pub fn with_output_pipe(mut self) -> Result<(PipedProgram, PipeReader)> {
        let (output, writer) = pipe().context("run", &self.name)?;
        let running = self.start(Runner::new(Duration::MAX).stdout(writer))?;
        Ok((
            PipedProgram {
                name: self.name,
                running,
            },
            output,
        ))
    }

    /// Starts the program without a timeout, and returns its standard input.
    pub fn with_input_pipe(mut self) -> Result<(PipedProgram, PipeWriter)> {
        let (reader, input) = pipe().context("run", &self.name)?;
        let running = self.start(
            Runner::new(Duration::MAX)
                .stdin(reader)
                .stdout(Stdio::null()),
        )?;
        Ok((
            PipedProgram {
                name: self.name,
                running,
            },
            input,
        ))
    }

    fn start(&mut self, runner: Runner<'_>) -> Result<Running> {
        as_root(|| Ok(runner.name(&self.name).start(&mut self.command)?))
    }

    fn run(mut self, mut consume: impl FnMut(&str) -> ControlFlow<()>) -> Result<()> {
        let input = self.input.take();
        let mut runner = Runner::new(self.timeout)
            .output_extends_timeout()
            .merge_stderr();
        if let Some(text) = &input {
            runner = runner.input(text.as_bytes());
        }
        let mut last = VecDeque::new();
        let status = self.start(runner)?.each_line(|line| {
            last.push_back(line.trim().to_owned());
            if last.len() > QUOTED_LINES {
                last.pop_front();
            }
            consume(line)
        })?;
        let Some(status) = status.filter(|status| !status.success()) else {
            return Ok(());
        };

        let output = if last.is_empty() {
            status.to_string()
        } else {
            Vec::from(last).join(" ")
        };
        Err(SystemError::Failed {
            program: self.name,
            output,
        })
    }
}

fn pipe() -> std::io::Result<(PipeReader, PipeWriter)> {
    let ends = std::io::pipe()?;
    // A larger buffer only saves context switches.
    let _ = rustix::pipe::fcntl_setpipe_size(&ends.0, 1 << 20);
    Ok(ends)
}

/// One program of a pipeline. Dropping this kills it.
#[derive(Debug)]
pub struct PipedProgram {
    name: String,
    running: Running,
}

impl PipedProgram {
    /// Whether it has yet to exit. This also empties its error pipe.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.running.try_wait()?.is_none())
    }

    /// Waits for its exit, and quotes its last line if it has failed.
    pub fn finish(self) -> Result<()> {
        let output = self.running.wait()?;
        if output.status.success() {
            return Ok(());
        }

        let errors = String::from_utf8_lossy(&output.stderr);
        let last = errors.lines().rfind(|line| !line.is_empty());
        Err(SystemError::Failed {
            program: self.name,
            output: last.map_or_else(|| output.status.to_string(), str::to_owned),
        })
    }
}

/// Runs this executable again in a new session, so that it survives if the daemon kills the script
/// action that started it.
pub fn in_background(arguments: &[&str]) -> Result<()> {
    in_background_with(arguments, Stdio::null())
}

/// Like [`in_background`], with this standard input.
pub fn in_background_with(arguments: &[&str], input: Stdio) -> Result<()> {
    let executable = std::env::current_exe().context("read", "/proc/self/exe")?;
    let mut setsid = ExternalProgram::privileged("setsid")
        .arg("--fork")
        .arg(executable)
        .args(arguments)
        .spawn_with(input)?;
    let status = setsid.wait().context("wait for", "setsid")?;
    if !status.success() {
        // The action that starts the job has succeeded, so this must not fail it.
        crate::protocol::print(format_args!("cannot start a background job: {status}"));
    }
    Ok(())
}
