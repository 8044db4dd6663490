//! Lists the tests of one test program.

use crate::earlier::run;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

/// Crates whose tests start real processes and wait for them. Tests that only compute run at a
/// lower priority. A test that configures a network must not: while it waits for a processor, it
/// may hold the kernel's routing lock (RTNL), which the daemons in all namespaces need.
const STARTS_PROCESSES: [&str; 10] = [
    "crates/sys ",
    "crates/cli ",
    "crates/systole ",
    "crates/systoled ",
    "crates/host ",
    "crates/heart ",
    "crates/drivers ",
    "crates/hands ",
    "crates/lab ",
    "crates/replica ",
];

/// A test program that cargo has built.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestProgram {
    /// The test program's crate directory and cargo target, such as `crates/systole daemons` or
    /// `crates/core lib`.
    pub name: String,
    pub path: PathBuf,
    /// The directory of its crate.
    pub directory: PathBuf,
}

/// The names of a program's tests.
#[derive(Debug)]
pub struct TestList {
    pub ordinary: Vec<String>,
    pub ignored: Vec<String>,
}

impl TestProgram {
    /// Returns whether the program's tests start real processes.
    pub fn starts_processes(&self) -> bool {
        STARTS_PROCESSES
            .iter()
            .any(|directory| self.name.starts_with(directory))
    }

    /// Returns whether the tests may start an executable of the workspace. Cargo builds those of a
    /// crate for each of its integration tests.
    pub fn needs_executables(&self) -> bool {
        self.starts_processes() || !self.has_unit_tests()
    }

    /// Returns false for integration tests.
    pub fn has_unit_tests(&self) -> bool {
        self.name.ends_with(" lib") || self.name.ends_with(" bin")
    }

    /// Lists the program's tests.
    ///
    /// # Errors
    /// The program does not start.
    pub fn list(&self) -> Result<TestList> {
        let names = |options: &[&str]| -> Result<Vec<String>> {
            let listed = run(Command::new(&self.path)
                .args(["--list", "--format", "terse"])
                .args(options))?;
            Ok(listed
                .lines()
                .filter_map(|line| line.strip_suffix(": test"))
                .map(str::to_owned)
                .collect())
        };
        let mut ordinary = names(&[])?;
        let ignored = names(&["--ignored"])?;
        ordinary.retain(|name| !ignored.contains(name));
        Ok(TestList { ordinary, ignored })
    }

    /// The tests that are marked `#[ignore = "make TARGET"]` for one of `targets`.
    ///
    /// # Errors
    /// The program does not start.
    pub fn ignored_for(&self, targets: &[&str]) -> Result<Vec<String>> {
        let ignored = self.list()?.ignored;
        if ignored.is_empty() {
            return Ok(ignored);
        }
        // Ask the harness to run the ignored tests. It skips them, but only then prints each test's
        // `#[ignore]` reason.
        let declined = run(Command::new(&self.path)
            .args(["--color", "never", "--exact"])
            .args(ignored))?;
        let marked = declined.lines().filter_map(|line| {
            line.strip_prefix("test ")?
                .split_once(" ... ignored, make ")
        });
        Ok(marked
            .filter(|(_, target)| targets.contains(target))
            .map(|(name, _)| name.to_owned())
            .collect())
    }
}
