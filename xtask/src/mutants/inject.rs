//! Creates a copy of the workspace with every mutant compiled in but disabled. An environment
//! variable enables them, so one build serves all mutants.

use super::catalogue::Mutant;
use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The variable that lists the numbers of the enabled mutants, separated by commas.
pub const VARIABLE: &str = "SYSTOLE_MUTANTS";
/// The parts of the workspace to copy. Cargo requires every member to exist, and unit tests read the manual.
const COPIED: [&str; 6] = [
    "crates",
    "docs",
    "scenarios",
    "xtask",
    "Cargo.toml",
    "Cargo.lock",
];
/// The crates that may contain mutants, by their directory in `crates`.
pub const MUTATED_CRATES: [&str; 7] = [
    "types",
    "guard",
    "core",
    "supervisor",
    "observer",
    "protocol",
    "replication",
];

/// Generates the module that tells the mutated code which mutants are enabled.
fn switch() -> String {
    format!(
        "//! Which mutants are enabled. Written by `cargo xtask mutants`.\n\
         use std::sync::LazyLock;\n\
         static ENABLED: LazyLock<Vec<usize>> = LazyLock::new(|| {{\n    \
             let list = std::env::var(\"{VARIABLE}\").unwrap_or_default();\n    \
             list.split(',').filter_map(|n| n.parse().ok()).collect()\n\
         }});\n\
         pub(crate) fn enabled(number: usize) -> bool {{\n    ENABLED.contains(&number)\n}}\n"
    )
}

/// Creates or updates the copy. Unchanged files are not rewritten, so that cargo does not rebuild
/// them.
///
/// # Errors
/// A mutant does not match the code, two mutants overlap, or a file cannot be written.
pub fn make(root: &Path, copy: &Path, mutants: &[Mutant]) -> Result<()> {
    let mut wanted = BTreeSet::new();
    for name in COPIED {
        collect(root, name, &mut wanted)?;
    }
    for path in &wanted {
        let bytes = fs::read(root.join(path)).with_context(|| format!("cannot read {path}"))?;
        let bytes = match String::from_utf8(bytes) {
            Ok(text) => mutated(path, text, mutants)?.into_bytes(),
            Err(bytes) => bytes.into_bytes(),
        };
        write(&copy.join(path), &bytes)?;
    }
    for name in MUTATED_CRATES {
        let switch_path = format!("crates/{name}/src/mutant.rs");
        write(&copy.join(&switch_path), switch().as_bytes())?;
        wanted.insert(switch_path);
    }
    let mut existing = BTreeSet::new();
    for name in COPIED {
        collect(copy, name, &mut existing)?;
    }
    for stale in existing.difference(&wanted) {
        let stale = copy.join(stale);
        fs::remove_file(&stale).with_context(|| format!("cannot remove {}", stale.display()))?;
        // Remove the stale file's directory if it is now empty, because it would be mistaken for a
        // scenario.
        let _ = stale.parent().map(fs::remove_dir);
    }
    Ok(())
}

/// The text of a file with its mutants in it.
fn mutated(path: &str, mut text: String, mutants: &[Mutant]) -> Result<String> {
    if MUTATED_CRATES
        .iter()
        .any(|name| path == format!("crates/{name}/src/lib.rs"))
    {
        text = format!("#![allow(warnings, unused_must_use)]\n{text}mod mutant;\n");
    }
    let mut ranges = Vec::new();
    for (index, mutant) in mutants.iter().enumerate().filter(|(_, m)| m.file == path) {
        let range = mutant
            .locate(&text)
            .map_err(|why| anyhow::anyhow!("{}: {why}", mutant.name))?;
        ranges.push((range, index + 1, mutant));
    }
    ranges.sort_by_key(|(range, ..)| (range.start, range.end));
    // Several mutants may replace exactly the same range; any other overlap is an error.
    let mut last = text.len();
    let mut index = ranges.len();
    while index > 0 {
        let range = ranges[index - 1].0.clone();
        if range.end > last {
            bail!(
                "mutant {} overlaps another mutant",
                ranges[index - 1].2.name
            );
        }
        last = range.start;
        let mut code = text[range.clone()].to_owned();
        let is_statement = code.ends_with(';');
        while index > 0 && ranges[index - 1].0 == range {
            let (_, number, mutant) = &ranges[index - 1];
            code = format!(
                "if crate::mutant::enabled({number}) {{ {} }} else {{ {code} }}",
                mutant.new
            );
            index -= 1;
        }
        text.replace_range(
            range,
            &if is_statement {
                code
            } else {
                format!("({code})")
            },
        );
    }
    Ok(text)
}

fn collect(root: &Path, path: &str, files: &mut BTreeSet<String>) -> Result<()> {
    let full = root.join(path);
    if full.is_dir() {
        for entry in fs::read_dir(&full).with_context(|| format!("cannot list {path}"))? {
            if let Ok(name) = entry?.file_name().into_string()
                && name != "target"
            {
                collect(root, &format!("{path}/{name}"), files)?;
            }
        }
    } else if full.is_file() {
        files.insert(path.to_owned());
    }
    Ok(())
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
