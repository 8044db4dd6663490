//! Checks the dependencies between workspace crates against docs/develop/architecture.md. cargo-deny checks third-party
//! crates.

#[cfg(test)]
mod tests;

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::has_word;
use crate::tidy::tree::{SourceTree, TextFile};

const WHY: &str = "one-way dependencies keep each crate small and testable";

/// Each crate's directory, and the workspace crates that it may depend on. An unlisted crate is a violation.
const ALLOWED: [(&str, &[&str]); 12] = [
    ("crates/core", &[]),
    ("crates/wire", &["systole-core"]),
    ("crates/config", &["systole-core"]),
    ("crates/sys", &[]),
    ("crates/replica", &[]),
    ("crates/recording", &["systole-core"]),
    ("crates/sim", &["systole-core", "systole-wire", "systole-config", "systole-recording"]),
    ("crates/lab", &["systole-wire", "systole-config", "systole-sys"]),
    ("crates/manual", &["systole-config"]),
    (
        "crates/systole",
        &[
            "systole-core",
            "systole-wire",
            "systole-config",
            "systole-sys",
            "systole-recording",
            "systole-sim",
            "systole-lab",
            "systole-manual",
        ],
    ),
    ("xtask", &[]),
    ("fuzz", &["systole-core", "systole-wire", "systole-config", "systole-sys"]),
];

/// Crates that systole may use only under the given path.
const RESTRICTED: [(&str, &str); 3] = [
    ("systole_lab", "crates/systole/src/ctl/demo"),
    ("systole_sim", "crates/systole/src/ctl/rehearse"),
    ("systole_manual", "crates/systole/tests"),
];

/// Returns the violations of this rule.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for file in &tree.files {
        if let Some(directory) = file.path.strip_suffix("/Cargo.toml") {
            manifest(directory, file, &mut findings);
        }
    }
    for (name, home) in RESTRICTED {
        let outside = |file: &&TextFile| file.path.starts_with("crates/systole/src/") && !file.path.starts_with(home);
        for file in tree.files.iter().filter(outside) {
            let Some(source) = &file.rust else { continue };
            for (line, _) in source.shipped().filter(|(_, code)| has_word(code, name)) {
                findings.push(TidyViolation {
                    path: file.path.clone(),
                    line,
                    what: format!("uses {name}"),
                    why: "the daemon must not depend on the lab or the simulator",
                    fix: format!("use it only under {home}"),
                });
            }
        }
    }
    findings
}

fn manifest(directory: &str, file: &TextFile, findings: &mut Vec<TidyViolation>) {
    let mut add = |line: usize, what: String, fix: String| {
        findings.push(TidyViolation { path: file.path.clone(), line, what, why: WHY, fix });
    };
    let Some((_, allowed)) = ALLOWED.iter().find(|(crate_directory, _)| *crate_directory == directory) else {
        add(
            1,
            "this crate has no list of allowed dependencies".to_owned(),
            "add it to the table in xtask/src/tidy/rules/arrows.rs".to_owned(),
        );
        return;
    };
    for (line, name) in dependencies(&file.text) {
        let ours = name == "systole" || name == "xtask" || name.starts_with("systole-");
        if ours && !allowed.contains(&name.as_str()) {
            add(
                line,
                format!("{directory} uses {name}"),
                format!(
                    "remove the dependency; allowed: {}",
                    if allowed.is_empty() { "none".into() } else { allowed.join(", ") }
                ),
            );
        }
    }
    if !file.text.contains("[lints]\nworkspace = true") {
        findings.push(TidyViolation {
            path: file.path.clone(),
            line: 1,
            what: "the crate does not inherit the workspace lints".to_owned(),
            why: "clippy would not enforce the project's lints on it",
            fix: "add [lints] with workspace = true".to_owned(),
        });
    }
}

/// Names of the packages a manifest depends on, in whichever of the ways TOML offers, with their lines.
fn dependencies(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut inside = false;
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if let Some(section) = line.strip_prefix('[') {
            let section = section.trim_end_matches(']');
            inside = section.ends_with("dependencies");
            if let Some((table, name)) = section.rsplit_once('.')
                && table.ends_with("dependencies")
            {
                found.push((index + 1, name.trim_matches('"').to_owned()));
                inside = false;
            }
        } else if let Some((key, value)) = line.split_once('=') {
            // A renamed dependency has its real name in `package`, either inline or in its own table.
            if let Some((_, renamed)) = line.split_once("package") {
                found.extend(renamed.split('"').nth(1).map(|name| (index + 1, name.to_owned())));
            }
            if inside && !value.is_empty() {
                let name = key.split('.').next().unwrap_or_default().trim().trim_matches('"');
                found.push((index + 1, name.to_owned()));
            }
        }
    }
    found
}
