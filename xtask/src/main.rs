//! The project's own chores as `cargo xtask CHORE`, so that nobody needs a further tool for them.
//! Here is only the choice of the chore; each one is a module of its own.
#![forbid(unsafe_code)]

mod earlier;
mod mutants;
mod same;
mod testing;
mod tidy;

use anyhow::{Result, bail};
use std::path::Path;
use std::process::{Command, ExitCode};

const USAGE: &str = "usage: cargo xtask tidy       the house rules that format and clippy cannot check
       cargo xtask test       the tests of a make target, such as test or test-full; more words are put before each program (sudo)
       cargo xtask mutants    deliberate mistakes in the core, and which rule finds each
       cargo xtask same       does today's core decide as that of another commit? Recordings of it are played again
       cargo xtask earlier    a program as it was at another commit, built
       cargo xtask manual     docs/reference.md, man pages and completions from what the program says";

fn main() -> Result<ExitCode> {
    let mut words = std::env::args().skip(1);
    let chore = words.next().unwrap_or_default();
    match chore.as_str() {
        "earlier" => earlier::main(root()?, &words.collect::<Vec<_>>()),
        "manual" => manual(&words.collect::<Vec<_>>()),
        "same" => same::main(root()?, &words.collect::<Vec<_>>()),
        "mutants" => mutants::main(root()?, &words.collect::<Vec<_>>()),
        "test" => testing::main(root()?, &words.collect::<Vec<_>>()),
        "tidy" => tidy::main(root()?),
        _ => bail!("there is no chore {chore:?}\n{USAGE}"),
    }
}

/// A program of its own, so that the house rules are built without the libraries that it takes.
fn manual(words: &[String]) -> Result<ExitCode> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["run", "--quiet", "--package", "systole-manual", "--"]).args(words);
    Ok(if cargo.status()?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The workspace: the directory above this crate.
fn root() -> Result<&'static Path> {
    match Path::new(env!("CARGO_MANIFEST_DIR")).parent() {
        Some(root) => Ok(root),
        None => bail!("xtask lies in no workspace"),
    }
}
