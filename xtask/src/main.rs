//! Development tasks, run as `cargo xtask TASK` so that they need no extra tools.
#![forbid(unsafe_code)]

mod earlier;
mod limits;
mod mutants;
mod same;
mod testing;
mod tidy;

use anyhow::{Result, bail};
use std::path::Path;
use std::process::{Command, ExitCode};

const USAGE: &str = "usage: cargo xtask tidy       check the project rules that rustfmt and clippy do not cover
       cargo xtask test       run the tests of a make target; further arguments (such as sudo) prefix each test program
       cargo xtask timed      run a command, and print the processor time of all that it starts
       cargo xtask mutants    inject bugs into the core, and report which test detects each
       cargo xtask same       replay recordings from another commit, and compare the core's decisions
       cargo xtask earlier    build an executable from another commit
       cargo xtask limits     generate docs/limits.md, and the values that other pages quote, from the constants in the code
       cargo xtask manual     generate docs/reference.md, man pages and shell completions";

fn main() -> Result<ExitCode> {
    let mut arguments = std::env::args().skip(1);
    let task = arguments.next().unwrap_or_default();
    match task.as_str() {
        "earlier" => earlier::main(root()?, &arguments.collect::<Vec<_>>()),
        "limits" => limits::main(root()?),
        "manual" => manual(&arguments.collect::<Vec<_>>()),
        "same" => same::main(root()?, &arguments.collect::<Vec<_>>()),
        "mutants" => mutants::main(root()?, &arguments.collect::<Vec<_>>()),
        "test" => testing::main(root()?, &arguments.collect::<Vec<_>>()),
        "timed" => testing::timed::main(&arguments.collect::<Vec<_>>()),
        "tidy" => tidy::main(root()?),
        _ => bail!("unknown task {task:?}\n{USAGE}"),
    }
}

/// Runs the manual generator. It is a separate crate, so that xtask builds without its
/// dependencies.
fn manual(arguments: &[String]) -> Result<ExitCode> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["run", "--quiet", "--package", "systole-manual", "--"])
        .args(arguments);
    Ok(if cargo.status()?.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The workspace: the directory above this crate.
fn root() -> Result<&'static Path> {
    match Path::new(env!("CARGO_MANIFEST_DIR")).parent() {
        Some(root) => Ok(root),
        None => bail!("cannot find the workspace root"),
    }
}
