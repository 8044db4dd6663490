//! Runs each test in a process of its own, so that its time can be measured.

use super::outcome::TestResults;
use super::program::TestProgram;
use super::slots::{Slot, Slots};
use super::times::TestTime;
use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// How many tests of a program that starts processes are under way at once. Most of them just wait,
/// because `systole_lab::TestPermit` admits them by the machine's load.
const WAITING_TESTS: usize = 32;
/// How many unit tests that start processes run at once. They take no permit, so more of them would
/// starve the daemons of other tests.
const WAITING_UNIT_TESTS: usize = 6;
/// A test that has not ended after this time is named, in case it hangs.
const OVERDUE: Duration = Duration::from_secs(600);
/// Marks the end of a program in its output. No test prints this line.
const END_MARK: &str = "\0ended";

// All programs share these, because they start together if they are built already.
static WAITING_UNIT_SLOTS: LazyLock<Slots> = LazyLock::new(|| Slots::new(WAITING_UNIT_TESTS));
static COMPUTING_SLOTS: LazyLock<Slots> = LazyLock::new(|| Slots::new(processors()));

/// Starts tests.
#[derive(Debug, Clone)]
pub struct Launcher {
    /// The command that wraps each test, such as `sudo xtask timed`.
    prefix: Vec<String>,
    environment: Vec<(&'static str, String)>,
}

impl Launcher {
    /// Creates a launcher that measures each test. `prefix` is a command such as `sudo`, or empty.
    ///
    /// # Errors
    /// The path of this program is unknown.
    pub fn new(prefix: &[String]) -> Result<Launcher> {
        let xtask = std::env::current_exe()?.display().to_string();
        Ok(Launcher {
            prefix: [prefix, &[xtask, "timed".to_owned()]].concat(),
            environment: Vec::new(),
        })
    }

    /// Adds an environment variable.
    pub fn with(mut self, variable: (&'static str, String)) -> Launcher {
        self.environment.push(variable);
        self
    }

    /// Runs the named tests side by side. Prints each result at once, with the output of a failure.
    ///
    /// # Errors
    /// The program does not start.
    pub fn run_together(&self, program: &TestProgram, names: &[String]) -> Result<TestResults> {
        let next = AtomicUsize::new(0);
        let work = || -> Result<TestResults> {
            let mut outcome = TestResults::default();
            while let Some(name) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
                let _slot = take_slot(program);
                outcome.add(self.run_quietly(program, name)?);
            }
            Ok(outcome)
        };

        let mut outcome = TestResults::default();
        std::thread::scope(|scope| -> Result<()> {
            let workers: Vec<_> = (0..width(program)).map(|_| scope.spawn(work)).collect();
            for worker in workers {
                let Ok(results) = worker.join() else {
                    bail!("a thread that ran tests panicked")
                };
                outcome.add(results?);
            }
            Ok(())
        })?;
        if !names.is_empty() {
            println!("==> {}: {}", program.name, outcome.counts());
        }
        Ok(outcome)
    }

    /// Runs one test, and prints its output as it comes.
    ///
    /// # Errors
    /// The program does not start.
    pub fn run_alone(&self, program: &TestProgram, name: &str) -> Result<TestResults> {
        self.run(program, name, |line| !line.starts_with("test result: "))
    }

    fn run_quietly(&self, program: &TestProgram, name: &str) -> Result<TestResults> {
        let outcome = std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                if ended.recv_timeout(OVERDUE) == Err(RecvTimeoutError::Timeout) {
                    println!("test {name} is still running, or waits to run alone");
                }
            });
            self.run(program, name, |_| false)
        })?;

        if outcome.passed > 0 {
            println!("test {name} ... ok");
        }
        for (name, output) in &outcome.failed {
            println!("\n---- {name}\n{output}\n");
        }
        Ok(outcome)
    }

    fn run(
        &self,
        program: &TestProgram,
        name: &str,
        is_shown: impl Fn(&str) -> bool,
    ) -> Result<TestResults> {
        let started = Instant::now();
        let (status, output) = capture(self.command(program, name)?, is_shown)?;
        let name = format!("{}: {name}", program.name);
        let time = TestTime::of(name.clone(), started.elapsed(), &output);

        let mut outcome = TestResults::of_one_test(name, status, &output);
        outcome.times.push(time);
        Ok(outcome)
    }

    fn command(&self, program: &TestProgram, name: &str) -> Result<Command> {
        let mut arguments: Vec<&str> = self.prefix.iter().map(String::as_str).collect();
        if !program.starts_processes() {
            arguments.extend(["nice", "-n", "10"]);
        }
        arguments.push(
            program
                .path
                .to_str()
                .context("the path of the test program is not UTF-8")?,
        );
        let (first, rest) = arguments.split_first().context("no program")?;
        let mut command = Command::new(first);
        command
            .args(rest)
            .args(["--color", "never", "--nocapture", "--include-ignored"])
            .args(["--exact", name])
            .current_dir(&program.directory)
            .env("CARGO_MANIFEST_DIR", &program.directory)
            .envs(self.environment.iter().cloned());
        Ok(command)
    }
}

/// Returns how many tests of a program are under way at once.
fn width(program: &TestProgram) -> usize {
    let chosen = std::env::var("RUST_TEST_THREADS").unwrap_or_default();
    match chosen.parse() {
        Ok(count @ 1..) => count,
        _ if program.starts_processes() && program.has_unit_tests() => WAITING_UNIT_TESTS,
        _ if program.starts_processes() => WAITING_TESTS,
        _ => processors(),
    }
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Waits until a test of this program may start. Lab tests wait for their own permit instead.
fn take_slot(program: &TestProgram) -> Option<Slot<'static>> {
    if !program.starts_processes() {
        return Some(COMPUTING_SLOTS.take());
    }
    program.has_unit_tests().then(|| WAITING_UNIT_SLOTS.take())
}

/// Runs a command to its end, prints the lines for which `is_shown` holds, and returns all that it
/// wrote.
///
/// Reading stops at a marker that is written when the command exits, because a process left behind
/// by a failed test may keep the pipe open forever.
fn capture(mut command: Command, is_shown: impl Fn(&str) -> bool) -> Result<(ExitStatus, String)> {
    let (reader, mut writer) = std::io::pipe()?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer.try_clone()?)
        .spawn()?;
    let waiting = std::thread::spawn(move || {
        let status = child.wait();
        writeln!(writer, "\n{END_MARK}").and(status)
    });
    let mut output = String::new();
    for line in BufReader::new(reader).split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        if line == END_MARK {
            break;
        }
        if is_shown(&line) {
            println!("{line}");
        }
        output.extend([&*line, "\n"]);
    }
    let Ok(status) = waiting.join() else {
        bail!("the thread that waited for the test program panicked")
    };
    Ok((status?, output))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_is_left_behind_does_not_block_the_runner() -> Result<()> {
        let mut command = Command::new("sh");
        // The background loop keeps the pipe open after the shell exits, and ends when the pipe's
        // reader closes it.
        command.args([
            "-c",
            "while sleep 1; do echo; done & echo out; echo err >&2; exit 1",
        ]);
        let (status, output) = capture(command, |_| false)?;
        assert_eq!(
            (status.code(), output.split_whitespace().collect()),
            (Some(1), vec!["out", "err"])
        );
        Ok(())
    }

    /// Set for the test below when it is run by itself.
    const NESTED: &str = "XTASK_NESTED_TEST";

    /// Runs this very program, so a change in the output of Rust's test harness is noticed here.
    #[test]
    fn the_real_harness_is_read_correctly() -> Result<()> {
        if let Ok(message) = std::env::var(NESTED) {
            assert!(message.is_empty(), "{message}");
            return Ok(());
        }
        let program = TestProgram {
            name: "xtask bin".into(),
            path: std::env::current_exe()?,
            directory: ".".into(),
        };
        let name = "testing::launcher::tests::the_real_harness_is_read_correctly".to_owned();
        assert!(program.list()?.ordinary.contains(&name));
        for (message, expected) in [
            ("", (1, 0, 0)),
            ("no page", (0, 1, 0)),
            ("SKIPPED: no tool", (0, 0, 1)),
        ] {
            let launcher = Launcher {
                prefix: Vec::new(),
                environment: vec![(NESTED, message.to_owned())],
            };
            let outcome = launcher.run(&program, &name, |_| false)?;
            assert_eq!(
                (outcome.passed, outcome.failed.len(), outcome.skipped.len()),
                expected,
                "{outcome:?}"
            );
        }
        Ok(())
    }
}
