//! Keeps heavy or test-only packages out of the daemon, even as indirect dependencies.

use super::dependencies::{dependencies, is_ours};
use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::{SourceTree, TextFile};
use std::collections::{BTreeSet, VecDeque};

const REBUILDS: &str = "each edit of a rule would compile this large crate again";

/// A package, the packages that it must not link, and the reason.
const FORBIDDEN: [(&str, &[&str], &str); 5] = [
    (
        "systoled",
        &["systole-sim", "systole-lab"],
        "the daemon runs as root and is locked in memory",
    ),
    (
        "systole-heart",
        &["tokio", "clap", "reqwest"],
        "the heart process is one real-time loop",
    ),
    (
        "systole-protocol",
        &["tokio", "clap"],
        "the heart process links this crate",
    ),
    ("systole-drivers", &["systole-core"], REBUILDS),
    ("systole-hands", &["systole-core"], REBUILDS),
];

/// Reports packages that depend, even indirectly, on a package that `FORBIDDEN` lists for them.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for (root, forbidden, why) in FORBIDDEN {
        let Some(file) = manifest(tree, root) else {
            continue;
        };
        let mut visited = BTreeSet::new();
        let mut queue = VecDeque::from([(
            Linked {
                name: root.to_owned(),
                with_features: false,
            },
            root.to_owned(),
        )]);
        while let Some((package, chain)) = queue.pop_front() {
            if !visited.insert(package.clone()) {
                continue;
            }
            if forbidden.contains(&package.name.as_str()) {
                findings.push(TidyViolation {
                    path: file.path.clone(),
                    line: 1,
                    what: format!("forbidden dependency: {chain}"),
                    why,
                    fix: "move the code that needs it to another crate".to_owned(),
                });
                continue;
            }
            for next in linked_by(tree, &package) {
                let chain = format!("{chain} -> {}", next.name);
                queue.push_back((next, chain));
            }
        }
    }
    findings
}

/// A package that is linked into another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Linked {
    name: String,
    /// Whether any feature is requested. All its optional dependencies then count as enabled.
    with_features: bool,
}

fn manifest<'a>(tree: &'a SourceTree, package: &str) -> Option<&'a TextFile> {
    tree.file(&format!(
        "crates/{}/Cargo.toml",
        package.trim_start_matches("systole-")
    ))
}

/// Returns a package's direct dependencies. For workspace crates they come from Cargo.toml, because
/// Cargo.lock also lists test dependencies.
fn linked_by(tree: &SourceTree, package: &Linked) -> Vec<Linked> {
    if !is_ours(&package.name) {
        return locked_dependencies(tree, &package.name);
    }
    let Some(file) = manifest(tree, &package.name) else {
        return Vec::new();
    };
    let with_optional = package.with_features || file.text.contains("\ndefault =");
    let mut linked = Vec::new();
    for dependency in dependencies(&file.text) {
        let line = file
            .text
            .lines()
            .nth(dependency.line - 1)
            .unwrap_or_default();
        if dependency.is_normal && (with_optional || !line.contains("optional = true")) {
            linked.push(Linked {
                name: dependency.name,
                with_features: line.contains("features"),
            });
        }
    }
    linked
}

fn locked_dependencies(tree: &SourceTree, package: &str) -> Vec<Linked> {
    let lock = tree.file("Cargo.lock").map_or("", |file| &file.text);
    let heading = format!("name = \"{package}\"\n");
    lock.split("[[package]]\n")
        .filter(|entry| entry.starts_with(&heading))
        .flat_map(str::lines)
        .filter_map(|line| line.strip_prefix(" \"")?.split(['"', ' ']).next())
        .map(|name| Linked {
            name: name.to_owned(),
            with_features: false,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::tidy::testing::tree;

    fn chains(files: &[(&str, &str)]) -> Vec<String> {
        let findings = super::check(&tree(files));
        findings
            .iter()
            .map(|finding| finding.what.replace("forbidden dependency: ", ""))
            .collect()
    }

    #[test]
    fn indirect_dependency_is_reported_with_its_chain() {
        let files = [
            (
                "crates/heart/Cargo.toml",
                "[dependencies]\nsystole-host.workspace = true\n",
            ),
            (
                "crates/host/Cargo.toml",
                "[dependencies]\nzbus = \"6\"\n[dev-dependencies]\nclap = \"4\"\n",
            ),
            (
                "Cargo.lock",
                "[[package]]\nname = \"zbus\"\ndependencies = [\n \"tokio 1.0.0\",\n]\n",
            ),
        ];
        assert_eq!(
            chains(&files),
            ["systole-heart -> systole-host -> zbus -> tokio"]
        );
    }

    #[test]
    fn optional_dependency_counts_only_with_a_feature() {
        let drivers = (
            "crates/drivers/Cargo.toml",
            "[dependencies]\nsystole-lab = { optional = true }\n",
        );
        let with = |daemon| chains(&[drivers, ("crates/systoled/Cargo.toml", daemon)]);
        assert_eq!(
            with("[dependencies]\nsystole-drivers.workspace = true\n"),
            [""; 0]
        );
        assert_eq!(
            with("[dependencies]\nsystole-drivers = { features = [\"testing\"] }\n"),
            ["systoled -> systole-drivers -> systole-lab"]
        );
    }
}
