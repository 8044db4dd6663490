//! `cargo xtask test TARGET`: runs the tests of one make target, each exactly once, and records
//! their times.
//!
//! Test programs run side by side, most of them as soon as they are built, because tests with real
//! daemons mostly wait and `cargo test` would run one program after the other.

mod build;
mod launcher;
mod outcome;
mod program;
mod slots;
mod tiers;
pub mod timed;
mod times;

use crate::earlier;
use anyhow::{Context, Result, bail, ensure};
use launcher::Launcher;
use outcome::TestResults;
use program::TestProgram;
use std::path::Path;
use std::process::ExitCode;
use std::thread::ScopedJoinHandle;
use tiers::Tier;

/// The make target that tests with the newest release.
const FULL: &str = "test-full";
/// The make target that repeats those tests with all releases, and adds its own.
const UPGRADE: &str = "upgrade";
/// The make target whose many tests mostly wait, and so run side by side.
const ACCIDENTS: &str = "test-accidents";

/// Runs the tests of the make target in `arguments[0]`. The remaining arguments, such as `sudo`,
/// prefix each test program.
///
/// # Errors
/// Something does not compile or start, or the tiers name a test that does not exist. A failed test
/// is a non-zero exit status.
pub fn main(root: &Path, arguments: &[String]) -> Result<ExitCode> {
    let Some((target, prefix)) = arguments.split_first() else {
        bail!("name a make target, such as test or test-full")
    };
    let launcher = Launcher::new(prefix)?;
    let every_seed = ("EVERY_SEED", "1".to_owned());
    let outcome = match target.as_str() {
        "test" => run_tier(root, &launcher, Tier::Quick)?,
        FULL => run_full_tier(root, &launcher.with(every_seed))?,
        "test-extended" => run_tier(root, &launcher.with(every_seed), Tier::Extended)?,
        UPGRADE => run_with_releases(root, launcher, &released()?, &[FULL, UPGRADE])?,
        ACCIDENTS => run_marked(root, &launcher, &[ACCIDENTS])?,
        _ => run_long_tests(&build::all(root)?, &launcher, target)?,
    };
    ensure!(!outcome.is_empty(), "no test belongs to `make {target}`");

    let table = root.join(format!("target/test-times/{target}.tsv"));
    std::fs::create_dir_all(root.join("target/test-times"))?;
    std::fs::write(&table, times::table(&outcome.times))?;
    print!("{}", times::slowest(&outcome.times));
    println!("The times of all tests are in {}.", table.display());

    print!("{}", outcome.summary(target));
    Ok(if outcome.failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Builds all test programs and runs the tests of `tier` in each.
fn run_tier(root: &Path, launcher: &Launcher, tier: Tier) -> Result<TestResults> {
    let run = |program: TestProgram| -> Result<TestResults> {
        let names = tier.select(&program.name, program.list()?.ordinary)?;
        launcher.run_together(&program, &names)
    };
    std::thread::scope(|scope| {
        let mut running = Vec::new();
        build::each(root, tier, |program| {
            running.push((program.name.clone(), scope.spawn(move || run(program))));
        })?;
        let programs: Vec<&str> = running.iter().map(|(name, _)| name.as_str()).collect();
        tiers::check_programs(&programs)?;

        let mut outcome = TestResults::default();
        for (name, thread) in running {
            outcome.add(join(thread).context(name)?);
        }
        Ok(outcome)
    })
}

/// Runs `make test-full`. The tests with the newest release join the others as soon as it is built.
fn run_full_tier(root: &Path, launcher: &Launcher) -> Result<TestResults> {
    let all = released()?;
    let newest = &all[all.len().saturating_sub(1)..];
    std::thread::scope(|scope| {
        let mixed = scope.spawn(|| run_with_releases(root, launcher.clone(), newest, &[FULL]));
        let mut outcome = run_tier(root, launcher, Tier::Full)?;
        match join(mixed) {
            Ok(results) => outcome.add(results),
            Err(error) => outcome.fail("the released versions".to_owned(), format!("{error:#}")),
        }
        Ok(outcome)
    })
}

fn join(thread: ScopedJoinHandle<'_, Result<TestResults>>) -> Result<TestResults> {
    thread
        .join()
        .unwrap_or_else(|_| bail!("a thread that ran tests panicked"))
}

/// Returns the released commits, oldest first.
fn released() -> Result<Vec<String>> {
    let commits =
        std::env::var("RELEASED").context("RELEASED is not set; run this through make")?;
    Ok(commits.split_whitespace().map(str::to_owned).collect())
}

/// Builds these commits, and runs the tests of `targets` with them.
fn run_with_releases(
    root: &Path,
    launcher: Launcher,
    commits: &[String],
    targets: &[&str],
) -> Result<TestResults> {
    let mut programs = Vec::new();
    for commit in commits {
        programs.push(earlier::program(root, commit, "systole")?);
    }
    let programs = std::env::join_paths(programs)?;
    let launcher = launcher.with(("SYSTOLE_RELEASED", programs.to_string_lossy().into_owned()));
    run_marked(root, &launcher, targets)
}

/// Runs the tests that are marked `#[ignore = "make TARGET"]` for one of `targets`, side by side.
fn run_marked(root: &Path, launcher: &Launcher, targets: &[&str]) -> Result<TestResults> {
    let mut outcome = TestResults::default();
    for program in build::all(root)? {
        outcome.add(launcher.run_together(&program, &program.ignored_for(targets)?)?);
    }
    Ok(outcome)
}

/// Runs the tests of a long-running target one at a time. They print figures and progress, so their
/// output is shown as it comes.
fn run_long_tests(
    programs: &[TestProgram],
    launcher: &Launcher,
    target: &str,
) -> Result<TestResults> {
    let filter = std::env::var("ONLY").unwrap_or_default();
    let mut outcome = TestResults::default();
    for program in programs {
        for name in program
            .ignored_for(&[target])?
            .iter()
            .filter(|name| name.contains(&filter))
        {
            outcome.add(launcher.run_alone(program, name)?);
        }
    }
    Ok(outcome)
}
