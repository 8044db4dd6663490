//! `cargo xtask test TARGET`: runs the tests of one make target, each exactly once.
//!
//! Test programs run side by side, most of them as soon as they are built, because tests with real
//! daemons mostly wait and `cargo test` would run one program after the other.

mod build;
mod outcome;
mod program;
mod tiers;

use crate::earlier;
use anyhow::{Context, Result, bail, ensure};
use outcome::TestResults;
use program::{Launcher, TestProgram};
use std::path::Path;
use std::process::ExitCode;
use tiers::Tier;

/// The make target whose tests need the programs of the released versions.
const UPGRADE: &str = "upgrade";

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
    let launcher = Launcher {
        prefix: prefix.to_vec(),
        environment: Vec::new(),
    };
    let outcome = match target.as_str() {
        "test" => run_tier(root, &launcher, Tier::Quick)?.0,
        "test-full" => run_full_tier(root, launcher)?,
        UPGRADE => run_ignored(
            &build::all(root)?,
            &launcher.with(released_programs(root)?),
            &[UPGRADE],
        )?,
        _ => run_long_tests(&build::all(root)?, &launcher, target)?,
    };
    ensure!(!outcome.is_empty(), "no test belongs to `make {target}`");
    print!("{}", outcome.summary(target));
    Ok(if outcome.failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Builds all test programs and runs the tests of `tier` in each. Returns the programs too.
fn run_tier(
    root: &Path,
    launcher: &Launcher,
    tier: Tier,
) -> Result<(TestResults, Vec<TestProgram>)> {
    let run = |program: &TestProgram| -> Result<TestResults> {
        let names = tier.select(&program.name, program.list()?.ordinary)?;
        launcher.run_together(program, &names)
    };
    let finished = std::thread::scope(|scope| {
        let mut running = Vec::new();
        let built = build::each(root, tier, |program| {
            running.push((program.clone(), scope.spawn(move || run(&program))))
        });
        let finished: Vec<_> = running
            .into_iter()
            .map(|(program, thread)| (program, thread.join()))
            .collect();
        built.map(|()| finished)
    })?;
    let mut outcome = TestResults::default();
    let mut programs = Vec::new();
    for (program, result) in finished {
        outcome.add(
            result
                .unwrap_or_else(|_| bail!("the test thread panicked"))
                .with_context(|| program.name.clone())?,
        );
        programs.push(program);
    }
    tiers::check_programs(
        &programs
            .iter()
            .map(|program| program.name.as_str())
            .collect::<Vec<_>>(),
    )?;
    Ok((outcome, programs))
}

/// Runs `make test-full`. Released versions are built while the other tests run, and then tested
/// against the current version.
fn run_full_tier(root: &Path, launcher: Launcher) -> Result<TestResults> {
    let launcher = launcher.with(("EVERY_SEED", "1".to_owned()));
    let (tested, released) = std::thread::scope(|scope| {
        let released = scope.spawn(|| released_programs(root));
        (run_tier(root, &launcher, Tier::Full), released.join())
    });
    let (mut outcome, programs) = tested?;
    match released.unwrap_or_else(|_| bail!("the build thread panicked")) {
        Ok(released) => outcome.add(run_ignored(
            &programs,
            &launcher.with(released),
            &["test-full", UPGRADE],
        )?),
        Err(error) => outcome.fail("the released versions".to_owned(), format!("{error:#}")),
    }
    Ok(outcome)
}

/// Builds the commits in `RELEASED`, and returns the variable by which tests find their programs.
fn released_programs(root: &Path) -> Result<(&'static str, String)> {
    let commits =
        std::env::var("RELEASED").context("RELEASED is not set; run this through make")?;
    let programs = commits
        .split_whitespace()
        .map(|commit| earlier::program(root, commit, "systole"));
    let programs = std::env::join_paths(programs.collect::<Result<Vec<_>>>()?)?;
    Ok(("SYSTOLE_RELEASED", programs.to_string_lossy().into_owned()))
}

/// Runs the tests that are marked `#[ignore = "make TARGET"]` for one of `targets`, side by side.
fn run_ignored(
    programs: &[TestProgram],
    launcher: &Launcher,
    targets: &[&str],
) -> Result<TestResults> {
    let mut outcome = TestResults::default();
    for program in programs {
        outcome.add(launcher.run_together(program, &program.ignored_for(targets)?)?);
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
