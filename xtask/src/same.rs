//! `cargo xtask same COMMIT SEEDS`: records simulated nodes with the core of that commit, and checks that the current
//! core makes the same decisions. Use it to verify refactorings.

use crate::earlier::{self, run};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// More nodes than any seed has.
const NODES_MAX: u64 = 8;

/// Records and replays every seed, stopping at the first difference.
///
/// # Errors
/// The commit does not exist, or either version fails to build.
pub fn main(root: &Path, words: &[String]) -> Result<ExitCode> {
    let [commit, seeds] = words else { bail!("usage: cargo xtask same COMMIT SEEDS") };
    let seeds: u64 = seeds.parse().with_context(|| format!("invalid number of seeds: {seeds:?}"))?;
    let place = root.join("target/same");
    fs::create_dir_all(&place)?;
    let recorder = earlier::program(root, commit, "systole-sim")?;
    let player = earlier::build(root, &place.join("today"), "systole-sim")?;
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
                    let tapes = place.join(format!("{seed}-{node}"));
                    let _ = fs::remove_dir_all(&tapes);
                    run(Command::new(&recorder).args(["record", &seed.to_string(), &node.to_string()]).arg(&tapes))?;
                    let files: Vec<PathBuf> = fs::read_dir(&tapes)?.flatten().map(|entry| entry.path()).collect();
                    for file in &files {
                        let played = Command::new(&player).arg("replay").arg(file).output()?;
                        if !played.status.success() {
                            differs.store(true, Ordering::Relaxed);
                            print!("{}{}", text(&played.stdout), text(&played.stderr));
                            return Ok(());
                        }
                    }
                    fs::remove_dir_all(&tapes)?;
                    recordings.fetch_add(files.len() as u64, Ordering::Relaxed);
                    if files.is_empty() {
                        break;
                    }
                }
            }
            Ok(())
        };
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let begun: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        begun.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|_| bail!("a replay thread panicked")))
    })?;
    if differs.into_inner() {
        return Ok(ExitCode::FAILURE);
    }
    println!("{} recordings from {seeds} seeds: the same decisions as {commit}", recordings.into_inner());
    Ok(ExitCode::SUCCESS)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
