//! Checks the dependencies between workspace crates against docs/develop/architecture.md.
//! cargo-deny checks third-party crates.

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::has_word;
use crate::tidy::tree::{SourceTree, TextFile};

const WHY: &str = "one-way dependencies keep each crate small and testable";

/// Each crate's directory, and the workspace crates that it may depend on, without the prefix
/// `systole-`. An unlisted crate is a violation.
const ALLOWED: [(&str, &[&str]); 29] = [
    ("crates/types", &[]),
    ("crates/guard", &["types"]),
    ("crates/core", &["types", "guard"]),
    ("crates/supervisor", &["types", "config"]),
    (
        "crates/observer",
        &["types", "config", "protocol", "supervisor"],
    ),
    ("crates/wire", &["types"]),
    ("crates/config", &["types"]),
    ("crates/sys", &[]),
    ("crates/io", &[]),
    ("crates/replication", &[]),
    ("crates/keepalived", &["io"]),
    ("crates/protocol", &["types", "config", "sys"]),
    (
        "crates/host",
        &[
            "types",
            "wire",
            "config",
            "sys",
            "io",
            "protocol",
            "keepalived",
        ],
    ),
    (
        "crates/heart",
        &[
            "types", "core", "wire", "config", "sys", "io", "protocol", "host",
        ],
    ),
    // The lab is optional, for the feature `testing`.
    (
        "crates/drivers",
        &[
            "types",
            "observer",
            "supervisor",
            "config",
            "sys",
            "io",
            "protocol",
            "host",
            "replication",
            "lab",
        ],
    ),
    (
        "crates/hands",
        &[
            "types",
            "observer",
            "supervisor",
            "wire",
            "config",
            "sys",
            "io",
            "protocol",
            "host",
            "drivers",
        ],
    ),
    (
        "crates/systoled",
        &[
            "types", "observer", "core", "wire", "config", "sys", "io", "protocol", "host",
            "heart", "drivers", "hands",
        ],
    ),
    ("crates/recording", &["types", "core"]),
    (
        "crates/sim",
        &[
            "types",
            "core",
            "supervisor",
            "observer",
            "wire",
            "config",
            "protocol",
            "snapshot",
            "replication",
        ],
    ),
    (
        "crates/seeds",
        &["types", "core", "config", "recording", "sim"],
    ),
    ("crates/snapshot", &["types", "core"]),
    ("crates/lab", &["sys"]),
    (
        "crates/cli",
        &[
            "types",
            "core",
            "wire",
            "config",
            "sys",
            "io",
            "protocol",
            "host",
            "drivers",
            "hands",
            "systoled",
            "lab",
            "keepalived",
        ],
    ),
    (
        "crates/rehearse",
        &[
            "config",
            "protocol",
            "host",
            "systoled",
            "recording",
            "sim",
            "cli",
        ],
    ),
    ("crates/systole", &["cli", "rehearse"]),
    ("crates/replica", &["sys", "io", "replication"]),
    ("crates/manual", &["config"]),
    ("xtask", &[]),
    (
        "fuzz",
        &[
            "types",
            "core",
            "wire",
            "config",
            "sys",
            "protocol",
            "keepalived",
            "replica",
            "replication",
        ],
    ),
];

/// Further dependencies that only a crate's tests may have.
const ALLOWED_IN_TESTS: [(&str, &[&str]); 6] = [
    ("crates/hands", &["lab"]),
    ("crates/replica", &["lab"]),
    ("crates/seeds", &["supervisor"]),
    ("crates/host", &["core", "drivers"]),
    ("crates/rehearse", &["sys", "lab"]),
    (
        "crates/systole",
        &[
            "types",
            "core",
            "wire",
            "sys",
            "host",
            "supervisor",
            "lab",
            "manual",
        ],
    ),
];

/// The only command that may use the lab.
const DEMO: &str = "crates/cli/src/commands/demo.rs";

/// Reports dependencies between workspace crates that the architecture does not allow.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for file in &tree.files {
        if let Some(directory) = file.path.strip_suffix("/Cargo.toml") {
            manifest(directory, file, &mut findings);
        }
    }
    for (file, source) in tree.rust() {
        if !file.path.starts_with("crates/cli/src/") || file.path == DEMO {
            continue;
        }
        for (line, _) in source
            .shipped()
            .filter(|(_, code)| has_word(code, "systole_lab"))
        {
            findings.push(TidyViolation {
                path: file.path.clone(),
                line,
                what: "uses systole_lab".to_owned(),
                why: "commands that operate a real cluster must not depend on the lab",
                fix: format!("use it only in {DEMO}"),
            });
        }
    }
    findings
}

fn manifest(directory: &str, file: &TextFile, findings: &mut Vec<TidyViolation>) {
    let mut add = |line: usize, what: String, fix: String| {
        findings.push(TidyViolation {
            path: file.path.clone(),
            line,
            what,
            why: WHY,
            fix,
        });
    };
    let Some((_, allowed)) = ALLOWED
        .iter()
        .find(|(crate_directory, _)| *crate_directory == directory)
    else {
        add(
            1,
            "this crate has no list of allowed dependencies".to_owned(),
            "add it to the table in xtask/src/tidy/rules/dependencies.rs".to_owned(),
        );
        return;
    };
    for Dependency {
        line,
        name,
        is_normal,
    } in dependencies(&file.text)
    {
        let short_name = name.trim_start_matches("systole-");
        let for_tests = !is_normal
            && ALLOWED_IN_TESTS
                .iter()
                .any(|(user, names)| *user == directory && names.contains(&short_name));
        if is_ours(&name) && !allowed.contains(&short_name) && !for_tests {
            add(
                line,
                format!("{directory} uses {name}"),
                format!(
                    "remove the dependency; allowed: {}",
                    if allowed.is_empty() {
                        "none".into()
                    } else {
                        allowed.join(", ")
                    }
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

/// Returns whether a package belongs to this workspace.
pub fn is_ours(package: &str) -> bool {
    package == "xtask" || package.starts_with("systole")
}

/// One dependency in a manifest.
pub struct Dependency {
    /// The line number, starting at 1.
    pub line: usize,
    pub name: String,
    /// False for a dependency of tests or build scripts.
    pub is_normal: bool,
}

/// Returns the dependencies in a manifest, whether written inline or as tables.
pub fn dependencies(text: &str) -> Vec<Dependency> {
    let mut is_normal = true;
    let mut found = Vec::new();
    let mut inside = false;
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if let Some(section) = line.strip_prefix('[') {
            let section = section.trim_end_matches(']');
            inside = section.ends_with("dependencies");
            is_normal = !section.contains("-dependencies");
            if let Some((table, name)) = section.rsplit_once('.')
                && table.ends_with("dependencies")
            {
                found.push(Dependency {
                    line: index + 1,
                    name: name.trim_matches('"').to_owned(),
                    is_normal,
                });
                inside = false;
            }
        } else if let Some((key, value)) = line.split_once('=') {
            // A renamed dependency has its real name in `package`, either inline or in its own
            // table.
            if let Some((_, renamed)) = line.split_once("package") {
                found.extend(renamed.split('"').nth(1).map(|name| Dependency {
                    line: index + 1,
                    name: name.to_owned(),
                    is_normal,
                }));
            }
            if inside && !value.is_empty() {
                let name = key
                    .split('.')
                    .next()
                    .unwrap_or_default()
                    .trim()
                    .trim_matches('"');
                found.push(Dependency {
                    line: index + 1,
                    name: name.to_owned(),
                    is_normal,
                });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    //! Tests for the crate dependency rule.

    use super::check;
    use crate::tidy::testing::{places, tree};

    const LINTS: &str = "[lints]\nworkspace = true\n";

    #[test]
    fn a_dependency_that_is_listed_passes() {
        let manifest =
            format!("{LINTS}[dependencies]\nsystole-types.workspace = true\nserde = \"1\"\n");
        assert_eq!(
            places(&check(&tree(&[("crates/wire/Cargo.toml", &manifest)]))),
            [""; 0]
        );
    }

    #[test]
    fn a_dependency_that_is_not_listed_is_found_however_it_is_written() {
        for dependency in [
            "[dependencies]\nsystole-sys.workspace = true\n",
            "[dependencies]\nsystole-sys = { path = \"../sys\" }\n",
            "[dev-dependencies]\n\"systole-sys\" = { path = \"../sys\" }\n",
            "[target.'cfg(unix)'.dependencies]\nsystole-sys = { path = \"../sys\" }\n",
            "[dependencies]\ninnocent = { package = \"systole-sys\", path = \"../sys\" }\n",
        ] {
            let manifest = format!("{LINTS}{dependency}");
            assert_eq!(
                places(&check(&tree(&[("crates/core/Cargo.toml", &manifest)]))),
                ["crates/core/Cargo.toml:4"]
            );
        }
        let table = format!("{LINTS}[dependencies.systole-sys]\npath = \"../sys\"\n");
        assert_eq!(
            places(&check(&tree(&[("crates/core/Cargo.toml", &table)]))),
            ["crates/core/Cargo.toml:3"]
        );
    }

    #[test]
    fn a_new_crate_must_state_its_dependencies() {
        assert_eq!(
            places(&check(&tree(&[("crates/new/Cargo.toml", LINTS)]))),
            ["crates/new/Cargo.toml:1"]
        );
    }

    #[test]
    fn a_crate_without_the_workspace_lints_is_found() {
        assert_eq!(
            places(&check(&tree(&[("xtask/Cargo.toml", "[package]\n")]))),
            ["xtask/Cargo.toml:1"]
        );
    }

    #[test]
    fn the_laboratory_is_used_by_the_demo_only() {
        let text = "//! x\nuse systole_lab::Pair;\n";
        let files = [
            ("crates/cli/src/commands/demo.rs", text),
            ("crates/cli/src/commands/status.rs", text),
        ];
        assert_eq!(
            places(&check(&tree(&files))),
            ["crates/cli/src/commands/status.rs:2"]
        );
    }
}
