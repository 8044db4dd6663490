//! `cargo xtask earlier COMMIT PACKAGE`: builds a program as it was at that commit, and prints where it is.
//! Not here: what is tried with it (same.rs, testing.rs).

use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// # Errors
/// No such commit, or it does not build.
pub fn main(root: &Path, words: &[String]) -> Result<ExitCode> {
    let [commit, package] = words else { bail!("a commit and a package are wanted") };
    println!("{}", program(root, commit, package)?.display());
    Ok(ExitCode::SUCCESS)
}

/// The program of a package at a commit.
///
/// # Errors
/// No such commit, or it does not build.
pub fn program(root: &Path, commit: &str, package: &str) -> Result<PathBuf> {
    // By its full number, as a name may mean another one tomorrow; what that builds never changes.
    let number = run(git(root).args(["rev-parse", "--verify", &format!("{commit}^{{commit}}")]))?;
    let commit = number.trim();
    let earlier = root.join("target/earlier");
    let place = earlier.join(commit);
    let kept = place.join(package);
    if kept.exists() {
        return Ok(kept);
    }
    let tree = place.join("tree");
    fs::create_dir_all(&place)?;
    // Left over from one that was ended early.
    let _ = run(git(root).args(["worktree", "remove", "--force"]).arg(&tree));
    run(git(root).args(["worktree", "add", "--force", "--detach"]).arg(&tree).arg(commit))?;
    // All commits share one target directory, so their dependencies are built once. Cargo builds our own crates again, because
    // the files of a new checkout are newer than what it built before.
    let built = build(&tree, &earlier.join("target"), package);
    run(git(root).args(["worktree", "remove", "--force"]).arg(&tree))?;
    fs::rename(built?, &kept)?;
    Ok(kept)
}

/// Builds a package of a tree, quickly.
///
/// # Errors
/// It does not build.
pub fn build(tree: &Path, target: &Path, package: &str) -> Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // Tests may run beside it.
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(cargo).args(["build", "--locked", "--package", package]).current_dir(tree);
    run(command.env("CARGO_TARGET_DIR", target).env("CARGO_INCREMENTAL", "0"))?;
    Ok(target.join("debug").join(package))
}

fn git(root: &Path) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root);
    command
}

/// What it said.
///
/// # Errors
/// It does not start, or fails; with what it said.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?} failed:\n{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
