//! `cargo xtask same COMMIT SEEDS`: records simulated nodes with the core of that commit, and
//! checks that the current core makes the same decisions. Use it to verify refactorings.

use crate::earlier::{self, run};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// An upper bound on the number of nodes in a randomly generated cluster.
const NODES_MAX: u64 = 8;

/// Records and replays every seed, stopping at the first difference.
///
/// # Errors
/// The commit does not exist, or either version fails to build.
pub fn main(root: &Path, arguments: &[String]) -> Result<ExitCode> {
    let [commit, seeds] = arguments else {
        bail!("usage: cargo xtask same COMMIT SEEDS")
    };
    let seeds: u64 = seeds
        .parse()
        .with_context(|| format!("invalid number of seeds: {seeds:?}"))?;
    let directory = root.join("target/same");
    fs::create_dir_all(&directory)?;
    let recorder = earlier::program(root, commit, "systole-sim")?;
    let replayer =
        earlier::build(root, &directory.join("today"), &["systole-sim"])?.join("systole-sim");
    let next = AtomicU64::new(0);
    let recordings = AtomicU64::new(0);
    let differs = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let work = || -> Result<()> {
            while !differs.load(Ordering::Relaxed) {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= seeds {
                    break;
                }
                for node in 0..NODES_MAX {
                    let output_directory = directory.join(format!("{seed}-{node}"));
                    let _ = fs::remove_dir_all(&output_directory);
                    run(Command::new(&recorder)
                        .args(["record", &seed.to_string(), &node.to_string()])
                        .arg(&output_directory))?;
                    let files: Vec<PathBuf> = fs::read_dir(&output_directory)?
                        .flatten()
                        .map(|entry| entry.path())
                        .collect();
                    for file in &files {
                        let replay = Command::new(&replayer).arg("replay").arg(file).output()?;
                        if !replay.status.success() {
                            differs.store(true, Ordering::Relaxed);
                            print!("{}{}", text(&replay.stdout), text(&replay.stderr));
                            return Ok(());
                        }
                    }
                    fs::remove_dir_all(&output_directory)?;
                    recordings.fetch_add(files.len() as u64, Ordering::Relaxed);
                    if files.is_empty() {
                        break;
                    }
                }
            }
            Ok(())
        };
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|thread| {
            thread
                .join()
                .unwrap_or_else(|_| bail!("a replay thread panicked"))
        })
    })?;
    if differs.into_inner() {
        return Ok(ExitCode::FAILURE);
    }
    println!(
        "{} recordings from {seeds} seeds: the same decisions as {commit}",
        recordings.into_inner()
    );
    Ok(ExitCode::SUCCESS)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
