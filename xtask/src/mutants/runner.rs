//! Runs one check against a mutant: scenarios, the core's unit tests, or simulator seeds.

use super::catalogue::MutantCheck;
use super::inject::{MUTATED_CRATES, VARIABLE};
use anyhow::{Context, Result, bail, ensure};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A check that exceeds its time budget by this much is assumed to be in an endless loop.
const GRACE: Duration = Duration::from_secs(300);
/// The suffix of a failure message if the core's built-in safety check (the guard) detected the
/// mutant first.
pub const GUARD: &str = ", by the guard)";

/// The limits of a simulator run.
#[derive(Debug, Clone, Copy)]
pub struct MutantBudget {
    pub seeds: u64,
    pub seconds: u64,
    pub jobs: u64,
}

/// The test executables built from the mutated code.
#[derive(Debug)]
pub struct MutantRunner {
    simulator: PathBuf,
    scenarios: PathBuf,
    /// Each mutated crate, and the executable of its unit tests.
    tests: Vec<(&'static str, PathBuf)>,
    pub budget: MutantBudget,
}

impl MutantRunner {
    /// Builds the executables in the workspace copy. An `optimised` simulator is worth its build
    /// time only for long runs.
    ///
    /// # Errors
    /// The mutated code does not compile. The error includes cargo's output.
    pub fn build(copy: &Path, budget: MutantBudget, optimised: bool) -> Result<MutantRunner> {
        let target = copy.with_file_name("mutants-build");
        let cargo = |arguments: &str| {
            let mut command =
                Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
            command
                .args(arguments.split(' '))
                .arg("--locked")
                .current_dir(copy)
                .env("CARGO_TARGET_DIR", &target);
            let output = command.output().context("cannot run cargo")?;
            let printed = String::from_utf8_lossy(&output.stderr).into_owned();
            ensure!(
                output.status.success(),
                "the mutated code does not build:\n{printed}"
            );
            Ok(printed)
        };
        let program = |printed: String| {
            let path = printed
                .rsplit_once('(')
                .and_then(|(_, rest)| rest.split(')').next());
            path.map(PathBuf::from)
                .context("cannot find the test executable in cargo's output")
        };
        let scenarios = program(cargo(
            "test --no-run --package systole-sim --test scenarios",
        )?)?;
        let mut tests = Vec::new();
        for name in MUTATED_CRATES {
            tests.push((
                name,
                program(cargo(&format!(
                    "test --no-run --package systole-{name} --lib"
                ))?)?,
            ));
        }
        let profile = if optimised { "sim" } else { "dev" };
        cargo(&format!(
            "build --profile {profile} --package systole-seeds"
        ))?;
        let simulator = target
            .join(if optimised { "sim" } else { "debug" })
            .join("systole-sim");
        Ok(MutantRunner {
            simulator,
            scenarios,
            tests,
            budget,
        })
    }

    fn commands(&self, check: &MutantCheck) -> Vec<Command> {
        let (program, arguments) = match check {
            MutantCheck::Scenarios(_) => (
                &self.scenarios,
                "every_scenario --nocapture --quiet".to_owned(),
            ),
            MutantCheck::Tests(filter) => return self.unit_tests(filter),
            MutantCheck::Data(count) => (
                &self.simulator,
                format!("hunt --data --seeds {count} --jobs {}", self.budget.jobs),
            ),
            MutantCheck::Ready(count) => (
                &self.simulator,
                format!("hunt --ready --seeds {count} --jobs {}", self.budget.jobs),
            ),
            MutantCheck::Accidents(count) => (
                &self.simulator,
                format!(
                    "hunt --accidents --seeds {count} --jobs {}",
                    self.budget.jobs
                ),
            ),
            MutantCheck::Changes(count) => (
                &self.simulator,
                format!("hunt --changes --seeds {count} --jobs {}", self.budget.jobs),
            ),
            MutantCheck::Observer(count) => (
                &self.simulator,
                format!(
                    "hunt --observer --seeds {count} --jobs {}",
                    self.budget.jobs
                ),
            ),
            MutantCheck::Seeds(seeds) => {
                let from = seeds.start;
                let count = seeds.end - seeds.start;
                let MutantBudget { jobs, seconds, .. } = self.budget;
                (
                    &self.simulator,
                    format!("hunt --from {from} --seeds {count} --jobs {jobs} --seconds {seconds}"),
                )
            }
        };
        let mut command = Command::new(program);
        command
            .args(arguments.split_whitespace())
            .env_remove("SCENARIOS");
        if let MutantCheck::Scenarios(filter) = check {
            command.env("SCENARIO", filter);
        }
        vec![command]
    }

    fn unit_tests(&self, filter: &str) -> Vec<Command> {
        let mut commands = Vec::new();
        for (name, program) in &self.tests {
            // A filter may start with the name of a crate, which is not part of its test names.
            let (first, rest) = filter.split_once("::").unwrap_or((filter, ""));
            let mut command = Command::new(program);
            command.args(if first == *name { rest } else { filter }.split_whitespace());
            commands.push(command);
        }
        commands
    }

    /// Runs a check with the given mutants enabled, until its first failure. Returns what failed,
    /// in the syntax of a `check:` line.
    ///
    /// # Errors
    /// The check cannot be run.
    pub fn run(&self, check: &MutantCheck, enabled: &[usize]) -> Result<Option<String>> {
        self.commands(check)
            .into_iter()
            .find_map(|command| self.run_command(command, enabled).transpose())
            .transpose()
    }

    fn run_command(&self, mut command: Command, enabled: &[usize]) -> Result<Option<String>> {
        let enabled: Vec<String> = enabled.iter().map(usize::to_string).collect();
        let log = self
            .simulator
            .with_file_name(format!("mutant-{}.log", enabled.join("-")));
        let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        command
            .env(VARIABLE, enabled.join(","))
            .stdin(Stdio::null())
            .stdout(file)
            .stderr(Stdio::null());
        let mut child = command
            .spawn()
            .with_context(|| format!("cannot run {command:?}"))?;
        let end = Instant::now() + Duration::from_secs(self.budget.seconds) + GRACE;
        let failure = loop {
            let ended = child.try_wait()?;
            let printed = std::fs::read(&log).unwrap_or_default();
            match (
                String::from_utf8_lossy(&printed)
                    .lines()
                    .find_map(parse_failure),
                ended,
            ) {
                (Some(failure), _) => break Some(failure),
                (None, Some(status)) if status.success() => break None,
                (None, Some(status)) if status.code() == Some(101) => {
                    break Some("a panic".to_owned());
                }
                (None, Some(status)) => bail!("{command:?} ended with {status}"),
                (None, None) if Instant::now() > end => break Some("a timeout".to_owned()),
                (None, None) => std::thread::sleep(Duration::from_millis(20)),
            }
        };
        child
            .kill()
            .and_then(|()| child.wait())
            .context("cannot stop the test process")?;
        Ok(failure)
    }
}

fn parse_failure(line: &str) -> Option<String> {
    if let Some(failed) = line.strip_suffix(" ... FAILED") {
        return Some(
            failed
                .replacen("test ", "tests ", 1)
                .replace("cluster::tests::", ""),
        );
    }
    let (seed, rest) = line.strip_prefix("seed ")?.split_once(": ")?;
    let (rule, what) = rest.split_once(" broken ")?;
    Some(format!(
        "seed {seed} ({rule}{}",
        if what.contains("the guard of") {
            GUARD
        } else {
            ")"
        }
    ))
}
