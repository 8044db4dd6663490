//! `cl_respawn`: runs a program and restarts it until it exits with a designated status.

use super::log_line;
use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, test_kill_process};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus};
use std::time::{Duration, Instant};
use systole_io::files;
use systole_sys::signals::{Signal, SignalPipe};
use systole_sys::spawn::kill_group;
use systole_sys::wait::{PollFd, PollFlags, poll};

/// The exit status with which a program asks not to be restarted, as in Heartbeat.
const MAGIC: u8 = 100;
/// A program that exits within this time is restarted only after the same delay, to limit the load
/// of a crash loop.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

const USAGE: &str = "\
Usage: cl_respawn [-m code] [-i ms] [-w ms] [-p pidfile] program [arguments]
  -m code     exit status after which the program is not restarted (default: 100)
  -p pidfile  holds the process id of cl_respawn while it runs
  -i, -w      intervals for apphbd; accepted and ignored
Exit status: 0 after that exit status or a signal, 1 cannot start, 2 invalid arguments.
";

/// The parsed command line.
#[derive(Debug, PartialEq, Eq)]
struct RespawnOptions {
    magic: u8,
    pidfile: Option<PathBuf>,
    program: Vec<String>,
}

/// The entry point when the program is called as `cl_respawn`.
pub fn main() -> ExitCode {
    let args = super::arguments();
    if args
        .iter()
        .take_while(|word| word.starts_with('-'))
        .any(|word| matches!(word.as_str(), "-h" | "--help"))
    {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let options = match read(&args) {
        Ok(options) => options,
        Err(why) => {
            log_line::error("cl_respawn", &format!("{why:#}"));
            eprint!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match run(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            log_line::error("cl_respawn", &format!("{why:#}"));
            ExitCode::from(1)
        }
    }
}

/// Parses options up to the first other argument. The remaining arguments belong to the program.
fn read(args: &[String]) -> Result<RespawnOptions> {
    let mut options = RespawnOptions {
        magic: MAGIC,
        pidfile: None,
        program: Vec::new(),
    };
    let mut args = args.iter();
    while let Some(word) = args.next() {
        let mut value = || args.next().with_context(|| format!("{word} needs a value"));
        match word.as_str() {
            "-m" => {
                let text = value()?;
                options.magic = text
                    .parse()
                    .map_err(|_| anyhow!("invalid exit status {text}: expected 0 to 255"))?;
            }
            "-p" => options.pidfile = Some(value()?.into()),
            "-i" | "-w" => {
                let text = value()?;
                text.parse::<u64>()
                    .map_err(|_| anyhow!("invalid interval {text}: expected milliseconds"))?;
            }
            "--" => {
                options.program = args.cloned().collect();
                break;
            }
            option if option.starts_with('-') => bail!("unknown option {option}"),
            program => {
                options.program = std::iter::once(program.to_owned())
                    .chain(args.cloned())
                    .collect();
                break;
            }
        }
    }
    if options.program.is_empty() {
        Err(anyhow!("no program was given"))
    } else {
        Ok(options)
    }
}

fn run(options: &RespawnOptions) -> Result<()> {
    let mut signals = SignalPipe::open(&[
        Signal::Terminate,
        Signal::Interrupt,
        Signal::HangUp,
        Signal::Child,
    ])
    .context("cannot set up signal handling")?;
    let _pidfile = options.pidfile.as_deref().map(Pidfile::write).transpose()?;
    loop {
        let started_at = Instant::now();
        let mut child = spawn(options)?;
        match wait(&mut child, &mut signals)? {
            ProgramExit::Terminated => return Ok(()),
            ProgramExit::Itself(status) if status.code() == Some(options.magic.into()) => {
                return Ok(());
            }
            ProgramExit::Itself(status) => {
                let name = options
                    .program
                    .first()
                    .map(String::as_str)
                    .unwrap_or_default();
                log_line::error(
                    "cl_respawn",
                    &format!("{name} exited ({status}); restarting it"),
                );
            }
        }
        if started_at.elapsed() < PAUSE && is_terminated_within(&mut signals, PAUSE)? {
            return Ok(());
        }
    }
}

/// Spawns the program in its own process group, so that signals also reach its children.
fn spawn(options: &RespawnOptions) -> Result<Child> {
    let Some((program, arguments)) = options.program.split_first() else {
        bail!("no program was given")
    };
    Command::new(program)
        .args(arguments)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot run {program}"))
}

enum ProgramExit {
    Itself(ExitStatus),
    /// A signal asked `cl_respawn` to exit, and the program was stopped.
    Terminated,
}

fn wait(child: &mut Child, signals: &mut SignalPipe) -> Result<ProgramExit> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(ProgramExit::Itself(status));
        }
        if wait_for_signal(signals, None)? {
            end(child, signals);
            return Ok(ProgramExit::Terminated);
        }
    }
}

/// Sends SIGTERM, and SIGKILL after a timeout.
fn end(child: &mut Child, signals: &mut SignalPipe) {
    let _ = kill_group(child.id(), Signal::Terminate);
    let until = Instant::now() + STOP_TIMEOUT;
    while let Ok(None) = child.try_wait() {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        let _ = wait_for_signal(signals, Some(left));
    }
    // Also kill any processes that the program left in its group.
    let _ = kill_group(child.id(), Signal::Kill);
    let _ = child.wait();
}

/// Waits up to `limit` for a signal. Returns true for a termination signal, and false for SIGCHLD
/// or a timeout.
fn wait_for_signal(signals: &mut SignalPipe, limit: Option<Duration>) -> Result<bool> {
    poll(
        &mut [PollFd::from_borrowed_fd(signals.as_fd(), PollFlags::IN)],
        limit,
    )?;
    let mut terminate = false;
    while let Some(signal) = signals.next() {
        terminate |= signal != Signal::Child;
    }
    Ok(terminate)
}

/// Returns true if a termination signal arrives within `limit`.
fn is_terminated_within(signals: &mut SignalPipe, limit: Duration) -> Result<bool> {
    let until = Instant::now() + limit;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(false);
        }
        if wait_for_signal(signals, Some(left))? {
            return Ok(true);
        }
    }
}

/// A pid file that is removed on drop.
struct Pidfile(PathBuf);

impl Pidfile {
    fn write(path: &Path) -> Result<Pidfile> {
        let held = files::read_text(path)?
            .and_then(|text| text.trim().parse().ok())
            .and_then(Pid::from_raw);
        if let Some(pid) = held.filter(|pid| test_kill_process(*pid).is_ok()) {
            return Err(anyhow!(
                "{} belongs to process {}, which is still running",
                path.display(),
                pid.as_raw_pid()
            ));
        }
        std::fs::write(path, format!("{}\n", std::process::id()))
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Pidfile(path.to_owned()))
    }
}

impl Drop for Pidfile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn task(line: &str) -> Result<RespawnOptions> {
        read(
            &line
                .split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn options_end_where_the_program_begins() {
        let options = task("-m 7 -i 100 -w 200 -p /run/x.pid prog -m 9 -z").unwrap();
        assert_eq!(options.magic, 7);
        assert_eq!(options.pidfile.as_deref(), Some(Path::new("/run/x.pid")));
        assert_eq!(options.program, ["prog", "-m", "9", "-z"]);
        assert_eq!(self::task("prog").unwrap().magic, 100);
    }

    #[test]
    fn wrong_words_are_refused() {
        for line in [
            "",
            "-m 7",
            "-m 300 prog",
            "-m x prog",
            "-q prog",
            "-i soon prog",
            "-p",
        ] {
            assert!(task(line).is_err(), "{line}");
        }
    }
}
