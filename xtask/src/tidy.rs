//! `cargo xtask tidy`: checks every source and text file of the workspace against the project's
//! rules.

mod finding;
mod rules;
mod source;
mod tree;

#[cfg(test)]
mod testing;

use anyhow::Result;
use std::path::Path;
use std::process::ExitCode;
pub use tree::SourceTree;

/// Applies every rule to the files under `root`, and prints one line per violation.
///
/// # Errors
/// The files cannot be read. Violations give a non-zero exit status instead.
pub fn main(root: &Path) -> Result<ExitCode> {
    let tree = SourceTree::read(root)?;
    let findings = rules::all(&tree);
    for finding in &findings {
        println!("{finding}");
    }
    println!(
        "tidy: {} files read, {} of them Rust with a median of {} lines; {} findings",
        tree.files.len(),
        tree.rust().count(),
        tree.median_rust_lines(),
        findings.len()
    );
    Ok(if findings.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
