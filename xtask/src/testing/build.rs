//! Builds the test programs of the workspace with cargo.

use super::program::TestProgram;
use super::tiers::Tier;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The tests with real daemons take longest and mostly wait, so they are built first and run while
/// the others compile. Building the test `executable` builds the `systoled` that they run.
const DAEMON_TESTS: &[&str] = &["--test", "daemons", "--test", "executable"];
/// Building this test also builds the database drivers' executable, which the daemon tests in
/// `make test-full` need.
const DRIVER_TESTS: &[&str] = &["--test", "driver"];

/// Builds all test programs.
///
/// # Errors
/// As [`each`].
pub fn all(root: &Path) -> Result<Vec<TestProgram>> {
    let mut programs = Vec::new();
    each(root, Tier::Full, |program| programs.push(program))?;
    Ok(programs)
}

/// Builds all test programs, and passes each to `ready` as soon as it can run.
///
/// # Errors
/// Cargo does not start, or something does not compile.
pub fn each(root: &Path, tier: Tier, mut ready: impl FnMut(TestProgram)) -> Result<()> {
    let mut known = Vec::new();
    let mut once = |program: TestProgram| {
        if !known.contains(&program.path) {
            known.push(program.path.clone());
            ready(program);
        }
    };
    match tier {
        Tier::Quick => build(root, DAEMON_TESTS, &mut once)?,
        Tier::Full | Tier::Extended => {
            build(root, &[DAEMON_TESTS, DRIVER_TESTS].concat(), &mut once)?
        }
    }
    build(root, &[], &mut once)
}

fn build(root: &Path, targets: &[&str], mut ready: impl FnMut(TestProgram)) -> Result<()> {
    // Build at low priority: tests wait for spare CPU capacity before they start, and ignore the
    // load of niced processes.
    let mut command = Command::new("nice");
    command
        .args(["-n", "10"])
        .arg(root.join("scripts/build.sh"));
    // Always the whole workspace: for a part of it cargo would build the libraries again, with
    // fewer features.
    command.args([
        "test",
        "--locked",
        "--workspace",
        "--no-run",
        "--message-format=json-render-diagnostics",
    ]);
    command
        .args(targets)
        .current_dir(root)
        .stdout(Stdio::piped());
    // Cargo has set these for xtask itself. ring's build script watches them, so everything above
    // it would be rebuilt.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        }) {
            command.env_remove(name);
        }
    }
    let mut cargo = command.spawn().context("cannot start cargo")?;
    // Cargo does not make a test wait for the executables that it starts, and may still be linking
    // them. So such tests are held back until the build ends.
    let mut with_processes = Vec::new();
    for line in BufReader::new(cargo.stdout.take().context("no output")?).lines() {
        match test_program(root, &line?) {
            Some(program) if program.needs_executables() => with_processes.push(program),
            Some(program) => ready(program),
            None => {}
        }
    }
    ensure!(cargo.wait()?.success(), "the tests do not compile");
    with_processes.into_iter().for_each(ready);
    Ok(())
}

/// The test program that a line of cargo's JSON messages announces, if it does.
fn test_program(root: &Path, line: &str) -> Option<TestProgram> {
    let after = |key: &str| Some(line.split_once(key)?.1.split_once('"')?.0);
    // Read "test" from the "profile" object. The field of the same name under "target" only says
    // that the target has tests.
    let (_, profile) = line.split_once("\"profile\":{")?;
    if !profile.split_once('}')?.0.contains("\"test\":true") {
        return None;
    }
    let directory = Path::new(after("\"manifest_path\":\"")?)
        .parent()?
        .to_owned();
    let kind = after("\"kind\":[\"")?;
    let target = if kind == "test" {
        after("\"name\":\"")?
    } else {
        kind
    };
    let name = format!(
        "{} {target}",
        directory.strip_prefix(root).unwrap_or(&directory).display()
    );
    Some(TestProgram {
        name,
        path: PathBuf::from(after("\"executable\":\"")?),
        directory,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn artifact(kind: &str, test: bool, executable: &str) -> Option<TestProgram> {
        let line = format!(
            "{{\"reason\":\"compiler-artifact\",\"manifest_path\":\"/w/crates/core/Cargo.toml\",\"target\":{{\"kind\":[\"{kind}\"],\
             \"name\":\"c\",\"test\":true}},\"profile\":{{\"opt_level\":\"0\",\"test\":{test}}},\"executable\":{executable}}}"
        );
        test_program(Path::new("/w"), &line)
    }

    #[test]
    fn a_test_program_is_named_by_its_crate_and_target() {
        let expected = TestProgram {
            name: "crates/core lib".into(),
            path: "/w/t/c-1f".into(),
            directory: "/w/crates/core".into(),
        };
        assert_eq!(artifact("lib", true, "\"/w/t/c-1f\""), Some(expected));
        assert_eq!(
            artifact("test", true, "\"/w/t/c-2e\"").map(|program| program.name),
            Some("crates/core c".into())
        );
    }

    #[test]
    fn an_integration_test_of_any_crate_waits_for_the_executables() {
        let waits = |kind| artifact(kind, true, "\"/w/t/c\"").map(|it| it.needs_executables());
        assert_eq!((waits("test"), waits("lib")), (Some(true), Some(false)));
    }

    #[test]
    fn other_messages_announce_no_test_program() {
        assert_eq!(artifact("bin", false, "\"/w/t/c\""), None);
        assert_eq!(artifact("lib", true, "null"), None);
        assert_eq!(
            test_program(
                Path::new("/w"),
                "{\"reason\":\"build-finished\",\"success\":true}"
            ),
            None
        );
    }
}
