//! `cargo xtask test`: all test programs of the workspace side by side, most of them as soon as each is built. Most wait most of the
//! time, and `cargo test` runs one after the other.
//! Here: which there are, and what is printed. Not here: what is made of a test that failed (testing/again.rs), how many machines of
//! the lab live at once (the lab's turn.rs).

mod again;

use again::Found;
use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

/// What runs real daemons is waited for by people and by clocks. What only computes gives way to it.
const REAL: [&str; 2] = ["crates/systole", "crates/lab"];
/// What takes longest is built first.
const LONGEST: [&str; 2] = ["--test", "daemons"];
/// The number of daemon tests that start at once. The lab admits as many as the processors bear, and tests that measure wait
/// until the others are done.
const UNDER_WAY: &str = "32";
/// No test prints this line.
const ENDED: &str = "\0ended";

/// How a program ended, and which of its tests failed.
#[derive(Debug, Default)]
struct Ended {
    passed: bool,
    failed: Vec<Failure>,
}

/// A test that failed, and what it said.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Failure {
    name: String,
    words: String,
}

/// A test program that cargo has built.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Program {
    path: PathBuf,
    /// Of its crate.
    directory: PathBuf,
}

/// Builds and runs them, each behind the words of `runner`, which may be `sudo`.
///
/// # Errors
/// Something does not compile or start. A failed test is no error but a non-zero exit status.
pub fn main(root: &Path, runner: &[String]) -> Result<ExitCode> {
    let ended = std::thread::scope(|scope| {
        let mut begun: Vec<(Program, _)> = Vec::new();
        let mut begin = |program: Program| {
            if begun.iter().all(|(known, _)| *known != program) {
                let running = program.clone();
                begun.push((program, scope.spawn(move || running.run(root, runner, &[]))));
            }
        };
        // If one does not compile, the others are heard all the same.
        let built = build(root, &LONGEST, &mut begin).and_then(|()| build(root, &[], &mut begin));
        let ended: Vec<_> = begun.into_iter().map(|(program, thread)| (program, thread.join())).collect();
        built.map(|()| ended)
    })?;
    if ended.is_empty() {
        bail!("cargo has built no test program");
    }
    let mut found = Vec::new();
    for (program, ended) in ended {
        let named = || program.path.display().to_string();
        let ended = ended.unwrap_or_else(|_| bail!("its thread ended")).with_context(named)?;
        if !ended.passed {
            let again = |names: &[String]| program.run(root, runner, names).with_context(named);
            found.extend(again::judge(&program.name(root), program.is_real(root), ended, again)?);
        }
    }
    print!("{}", again::summary(&found));
    Ok(if found.iter().any(Found::is_red) { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Builds the programs of those targets, or of all, and hands over each as soon as it is there; those with real processes at the end,
/// because cargo builds what they start beside them.
fn build(root: &Path, targets: &[&str], mut begin: impl FnMut(Program)) -> Result<()> {
    // Compiling gives way to the tests that run meanwhile: they wait most of the time, and the lab would let in few of them beside it.
    let mut command = Command::new("nice");
    // Which says what it is doing.
    command.args(["-n", "10"]).arg(root.join("packaging/rust.sh"));
    // The whole workspace each time: for a part of it cargo would build libraries anew, with fewer features.
    command
        .args(["test", "--locked", "--workspace", "--no-run", "--message-format=json-render-diagnostics"])
        .args(targets);
    let mut cargo = command.current_dir(root).stdout(Stdio::piped()).spawn().context("cargo does not start")?;
    let mut real = Vec::new();
    for line in BufReader::new(cargo.stdout.take().context("no output")?).lines() {
        match program(&line?) {
            Some(program) if program.is_real(root) => real.push(program),
            computes => computes.into_iter().for_each(&mut begin),
        }
    }
    let built = cargo.wait()?.success();
    real.into_iter().for_each(&mut begin);
    if !built {
        bail!("the tests do not compile");
    }
    Ok(())
}

/// The test program that a line of cargo's messages tells of.
fn program(line: &str) -> Option<Program> {
    let text = |name: &str| {
        let (_, rest) = line.split_once(&format!("\"{name}\":\""))?;
        rest.split_once('"').map(|(text, _)| PathBuf::from(text))
    };
    // The target has a field "test" too, which says only that it has tests.
    let (_, profile) = line.split_once("\"profile\":{")?;
    let is_test = profile.split_once('}')?.0.contains("\"test\":true");
    let directory = text("manifest_path")?.parent()?.to_owned();
    is_test.then_some(Program { path: text("executable")?, directory })
}

impl Program {
    /// As `crates/systole: daemons`.
    fn name(&self, root: &Path) -> String {
        let stem = self.path.file_stem().unwrap_or_default().to_string_lossy();
        let crate_name = self.directory.strip_prefix(root).unwrap_or(&self.directory).display();
        format!("{crate_name}: {}", stem.rsplit_once('-').map_or(&*stem, |(name, _)| name))
    }

    /// Does it run real daemons?
    fn is_real(&self, root: &Path) -> bool {
        REAL.iter().any(|real| self.directory == root.join(real))
    }

    /// Runs all its tests, or those that are named, a few at a time.
    fn run(&self, root: &Path, runner: &[String], named: &[String]) -> Result<Ended> {
        let mut words: Vec<&str> = runner.iter().map(String::as_str).collect();
        let real = self.is_real(root);
        if !real {
            words.extend(["nice", "-n", "10"]);
        }
        words.push(self.path.to_str().context("a path that is no text")?);
        let (first, more) = words.split_first().context("no program")?;
        let mut command = Command::new(first);
        command
            .args(more)
            .current_dir(&self.directory)
            .env("CARGO_MANIFEST_DIR", &self.directory)
            .env("EVERY_SEED", "1");
        if !named.is_empty() {
            command.args(["--test-threads", "2", "--exact"]).args(named);
        } else if real && std::env::var_os("RUST_TEST_THREADS").is_none() {
            command.env("RUST_TEST_THREADS", UNDER_WAY);
        }
        let (passed, kept, failed) = attend(command)?;
        // In one piece, whatever else is printed meanwhile.
        print!("\n{}{kept}", self.name(root));
        let failed = failed.into_iter().map(|name| Failure { words: words_of(&name, &kept), name }).collect();
        Ok(Ended { passed, failed })
    }
}

/// Runs a test program to its end. A process that a failed test has left behind may keep the output open for ever, so the end of the
/// program is marked there.
fn attend(mut command: Command) -> Result<(bool, String, Vec<String>)> {
    let (output, mut input) = std::io::pipe()?;
    let mut child = command.stdin(Stdio::null()).stdout(input.try_clone()?).spawn()?;
    let ended = std::thread::spawn(move || {
        let status = child.wait();
        writeln!(input, "\n{ENDED}").and(status)
    });
    let (kept, failed) = follow(output)?;
    let Ok(status) = ended.join() else { bail!("the thread that waited for it ended") };
    Ok((status?.success(), kept, failed))
}

/// What that test said as it failed.
fn words_of(name: &str, kept: &str) -> String {
    let said = kept.split_once(&format!("---- {name} stdout ----\n")).map_or("", |(_, rest)| rest);
    let end = said.find("\n---- ").into_iter().chain(said.find("\nfailures:\n")).min();
    said.get(..end.unwrap_or(said.len())).unwrap_or_default().trim().to_owned()
}

/// Prints each test as it ends, and gives the rest, which belongs together: how tests failed, and the sum; then the names of
/// those that failed.
fn follow(output: impl Read) -> Result<(String, Vec<String>)> {
    let (mut kept, mut failed) = (String::new(), Vec::new());
    for line in BufReader::new(output).split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        if line == ENDED {
            break;
        }
        match line.strip_prefix("test ").filter(|rest| !rest.starts_with("result: ")) {
            Some(rest) if rest.contains(" ... ignored") => {}
            Some(rest) => {
                println!("{line}");
                failed.extend(rest.strip_suffix(" ... FAILED").map(str::to_owned));
            }
            None => kept.extend([&*line, "\n"]),
        }
    }
    Ok((kept, failed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_programs_are_told_from_what_they_are_built_of() {
        let line = |test: bool, executable: &str| {
            format!(
                "{{\"reason\":\"compiler-artifact\",\"manifest_path\":\"/w/crates/core/Cargo.toml\",\"target\":{{\"name\":\"c\",\
                 \"test\":true}},\"profile\":{{\"opt_level\":\"0\",\"test\":{test}}},\"executable\":{executable}}}"
            )
        };
        let built = program(&line(true, "\"/w/target/debug/deps/c-1f\""));
        let expected = Program { path: "/w/target/debug/deps/c-1f".into(), directory: "/w/crates/core".into() };
        assert_eq!(built.as_ref(), Some(&expected));
        assert_eq!(expected.name(Path::new("/w")), "crates/core: c");
        assert_eq!(program(&line(false, "\"/w/target/debug/c\"")), None);
        assert_eq!(program(&line(true, "null")), None);
        assert_eq!(program("{\"reason\":\"build-finished\",\"success\":true}"), None);
    }

    #[test]
    fn a_process_that_was_left_behind_holds_nobody_up() {
        let mut command = Command::new("sh");
        // It writes until nobody reads any more.
        command.args(["-c", "while sleep 1; do echo; done & echo 'failures:'; exit 1"]);
        assert!(attend(command).is_ok_and(|(passed, kept, _)| !passed && kept.contains("failures:")));
    }

    #[test]
    fn a_failed_test_keeps_its_words_together() {
        let said = "\nrunning 2 tests\ntest a ... ok\ntest b ... FAILED\n\nfailures:\n\n---- b stdout ----\nwhy\n\ntest result: FAILED.\n";
        let kept = "\nrunning 2 tests\n\nfailures:\n\n---- b stdout ----\nwhy\n\ntest result: FAILED.\n".to_owned();
        assert_eq!(words_of("b", &kept), "why\n\ntest result: FAILED.");
        assert_eq!(words_of("b", "---- b stdout ----\nwhy\n\n---- c stdout ----\nnot\n\nfailures:\n    b"), "why");
        assert_eq!(words_of("c", "---- b stdout ----\nwhy\n"), "");
        assert_eq!(follow(said.as_bytes()).ok(), Some((kept, vec!["b".to_owned()])));
    }
}
