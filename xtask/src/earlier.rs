//! `cargo xtask earlier COMMIT PACKAGE`: builds a program as it was at that commit, and prints
//! where it is.

use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The crates that each commit optimises even in a debug build, for its simulations.
const OPTIMISED: [&str; 3] = ["systole-core", "systole-config", "systole-sim"];

/// The packages of the programs that a release installs, and their directories. Early releases
/// have only the first.
const SHIPPED: [(&str, &str); 3] = [
    ("systole", "crates/systole"),
    ("systoled", "crates/systoled"),
    ("systole-replica", "crates/replica"),
];

/// Builds the requested executable and prints its path.
///
/// # Errors
/// No such commit, or it does not build.
pub fn main(root: &Path, arguments: &[String]) -> Result<ExitCode> {
    let [commit, package] = arguments else {
        bail!("usage: cargo xtask earlier COMMIT PACKAGE")
    };
    println!("{}", program(root, commit, package)?.display());
    Ok(ExitCode::SUCCESS)
}

/// Builds a package's executable at a commit, or reuses a cached build. Returns its path.
///
/// The programs in [`SHIPPED`] are built together, and lie beside each other.
///
/// # Errors
/// No such commit, or it does not build.
pub fn program(root: &Path, commit: &str, package: &str) -> Result<PathBuf> {
    // Cache by full hash, because a branch or tag may move.
    let hash = run(git(root).args(["rev-parse", "--verify", &format!("{commit}^{{commit}}")]))?;
    let commit = hash.trim();
    let cache = cache_directory(root);
    let directory = cache.join(commit);
    let cached = directory.join(package);

    // All builds share one target directory, and another process may be making this very one.
    fs::create_dir_all(&directory)?;
    let lock = fs::File::create(cache.join("lock"))?;
    lock.lock()?;
    if cached.exists() {
        return Ok(cached);
    }

    let tree = root.join("target/earlier").join(commit);
    // Remove a worktree that an interrupted build may have left.
    let _ = run(git(root).args(["worktree", "remove", "--force"]).arg(&tree));
    run(git(root)
        .args(["worktree", "add", "--force", "--detach"])
        .arg(&tree)
        .arg(commit))?;
    // All commits share one target directory, so their dependencies are built once. Cargo builds
    // our own crates again, because the files of a new checkout are newer than what it built
    // before.
    let packages = built_together(&tree, package);
    let built = build(&tree, &root.join("target/earlier/target"), &packages);
    run(git(root).args(["worktree", "remove", "--force"]).arg(&tree))?;

    let built = built?;
    for package in packages {
        // An interrupted copy must not count as cached.
        let partial = directory.join("partial");
        fs::copy(built.join(package), &partial)?;
        fs::rename(&partial, directory.join(package))?;
    }
    Ok(cached)
}

/// Returns the directory for finished programs. It outlives the clone, because a commit never
/// changes.
fn cache_directory(root: &Path) -> PathBuf {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(cache) = variable("XDG_CACHE_HOME") {
        return Path::new(&cache).join("systole");
    }
    match variable("HOME") {
        Some(home) => Path::new(&home).join(".cache/systole"),
        None => root.join("target/earlier/programs"),
    }
}

/// Returns the packages to build for `package`. Building the shipped ones one by one would compile
/// their libraries several times, with different features.
fn built_together<'a>(tree: &Path, package: &'a str) -> Vec<&'a str> {
    if !SHIPPED.iter().any(|(name, _)| *name == package) {
        return vec![package];
    }
    // The requested one is always named, so that cargo reports a commit that lacks it. It comes
    // last, so that the others are in the cache once it is.
    let mut packages = Vec::new();
    for (name, directory) in SHIPPED {
        if name != package && tree.join(directory).exists() {
            packages.push(name);
        }
    }
    packages.push(package);
    packages
}

/// Makes a debug build of packages in `tree`, and returns the directory of their executables.
///
/// # Errors
/// They do not build.
pub fn build(tree: &Path, target: &Path, packages: &[&str]) -> Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // Use a low priority, because tests may be running.
    let mut command = Command::new("nice");
    command
        .args(["-n", "19"])
        .arg(cargo)
        .args(["build", "--locked"])
        .current_dir(tree);
    for name in packages {
        // The simulator's program has a crate of its own, except in early commits.
        let is_apart = *name == "systole-sim" && tree.join("crates/seeds").exists();
        command.args(["--package", if is_apart { "systole-seeds" } else { name }]);
    }
    // With the same settings, all commits share the builds of their dependencies.
    for setting in ["debug=false", "lto='off'", "codegen-units=16"] {
        command.arg(format!("--config=profile.dev.{setting}"));
    }
    // A released daemon runs only briefly, and optimising it would take most of the build's time.
    // Versions without the crate systoled need the speed, because their `check` runs a simulation.
    if !packages.contains(&"systole-sim") && tree.join("crates/systoled").exists() {
        command
            .args(OPTIMISED.map(|name| format!("--config=profile.dev.package.{name}.opt-level=0")));
    }

    run(command
        .env("CARGO_TARGET_DIR", target)
        .env("CARGO_INCREMENTAL", "0")
        // The programs of `make coverage` must not enter the cache.
        .env_remove("RUSTC_WORKSPACE_WRAPPER"))?;
    Ok(target.join("debug"))
}

fn git(root: &Path) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root);
    command
}

/// Runs a command and returns its standard output.
///
/// # Errors
/// The command cannot be started, or fails. The error includes its error output.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    if !output.status.success() {
        bail!(
            "{command:?} failed:\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
