//! Limits the size of import cycles within a crate. The unit is a component: a module together with
//! its submodules. The crate root is a component of its own, and may be in no cycle.

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::{RustSource, has_word};
use crate::tidy::tree::SourceTree;
use std::collections::{BTreeMap, BTreeSet};

/// The crates with a stricter limit on import cycles: each file counts separately, and a cycle may
/// only link a piece of decision logic with its types.
const CORE: [&str; 3] = ["crates/types", "crates/guard", "crates/core"];

/// The module path of a crate root.
const ROOT: &str = "";

/// Source files by module path.
type Modules<'a> = BTreeMap<String, &'a RustSource>;
/// The components that each component imports.
type ImportGraph = BTreeMap<String, BTreeSet<String>>;

/// Reports import cycles that span too many modules.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut crates: BTreeMap<&str, Modules<'_>> = BTreeMap::new();
    for (file, source) in tree
        .rust()
        .filter(|(_, source)| source.shipped().next().is_some())
    {
        let Some((name, path)) = file.path.split_once("/src/") else {
            continue;
        };
        let module = path
            .trim_end_matches(".rs")
            .trim_end_matches("/mod")
            .replace('/', "::");
        let is_root = module == root_file(tree, name);
        let modules = crates.entry(name).or_default();
        modules.insert(if is_root { ROOT.to_owned() } else { module }, source);
    }
    crates
        .iter()
        .flat_map(|(name, modules)| check_crate(name, root_file(tree, name), modules))
        .collect()
}

/// Returns the name of a crate's root file, without its extension.
fn root_file(tree: &SourceTree, name: &str) -> &'static str {
    match tree.file(&format!("{name}/src/lib.rs")) {
        Some(_) => "lib",
        None => "main",
    }
}

fn check_crate(name: &str, root: &str, modules: &Modules<'_>) -> Vec<TidyViolation> {
    let mut graph = ImportGraph::new();
    for module in modules.keys() {
        graph
            .entry(component(name, module))
            .or_default()
            .extend(imports(module, modules).map(|other| component(name, &other)));
    }
    let reached: BTreeMap<_, _> = graph
        .keys()
        .map(|component| (component.as_str(), reached_from(component, &graph)))
        .collect();
    let limit = match name {
        _ if CORE.contains(&name) => 3,
        // The simulator needs a large import cycle, because its files all extend `SimWorld`. This
        // limit may only decrease.
        "crates/sim" => 22,
        // The drivers are layers.
        "crates/drivers" => 1,
        _ => 4,
    };
    let mut findings = Vec::new();
    for (component, reaches) in &reached {
        let back = |other: &&str| {
            reached
                .get(other)
                .is_some_and(|theirs| theirs.contains(component))
        };
        let mut cycle: Vec<&str> = reaches.iter().copied().filter(back).collect();
        // A root gives an overview of its modules, so they never depend on it in turn.
        let limit = if *component == ROOT { 1 } else { limit };
        if cycle.len() > limit && cycle.first() == Some(component) {
            if *component == ROOT {
                cycle[0] = root;
            }
            findings.push(TidyViolation {
                path: format!("{name}/src/{}.rs", cycle[0].replace("::", "/")),
                line: 1,
                what: format!(
                    "{} modules form an import cycle: {}",
                    cycle.len(),
                    cycle.join(", ")
                ),
                why: "none of them can be understood without reading all the others",
                fix: "move the type that closes the cycle to the module that owns it".to_owned(),
            });
        }
    }
    findings
}

/// Returns the unit that a module counts as in an import cycle: usually its top-level module, but
/// each submodule of `commands` counts separately.
fn component(name: &str, module: &str) -> String {
    let is_command = module.split("::").next() == Some("commands");
    let depth = if CORE.contains(&name) {
        usize::MAX
    } else {
        1 + usize::from(is_command)
    };
    module
        .split("::")
        .take(depth)
        .collect::<Vec<_>>()
        .join("::")
}

/// Returns the components that `component` imports, directly or indirectly.
fn reached_from<'a>(component: &'a str, graph: &'a ImportGraph) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut next = vec![component];
    while let Some(component) = next.pop() {
        next.extend(
            graph
                .get(component)
                .into_iter()
                .flatten()
                .map(String::as_str)
                .filter(|other| reached.insert(*other)),
        );
    }
    reached
}

/// The files that define what a file imports.
fn imports(module: &str, modules: &Modules<'_>) -> impl Iterator<Item = String> {
    let uses = imported_paths(module, modules).filter(|(is_reexport, _)| !is_reexport);
    let paths = uses
        .map(|(_, path)| path)
        .chain(paths_in_code(module, modules));
    paths.filter_map(|path| defining_module(path, modules))
}

/// Returns the crate-relative paths that a module's code spells out without importing them. The root
/// needs no prefix for that.
fn paths_in_code(module: &str, modules: &Modules<'_>) -> Vec<String> {
    let Some(source) = modules.get(module) else {
        return Vec::new();
    };

    let mut paths = Vec::new();
    let mut is_in_import = false;
    for (_, code) in source.shipped() {
        is_in_import |= has_word(code, "use");
        if is_in_import {
            is_in_import = !code.contains(';');
            continue;
        }
        // A visibility names a module without using it.
        let code = code.replace("(in crate::", "(in ");
        for word in code.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)) {
            if word.starts_with("crate::") || module == ROOT && word.contains("::") {
                paths.extend(from_root(module, word.trim_end_matches(':'), modules));
            }
        }
    }
    paths
}

/// Returns the crate-relative path of each import in a module, and whether it is re-exported.
fn imported_paths(module: &str, modules: &Modules<'_>) -> impl Iterator<Item = (bool, String)> {
    let source = modules.get(module);
    let uses = source.into_iter().flat_map(|source| {
        source
            .uses
            .iter()
            .filter(|(line, _)| !source.is_test(*line))
    });
    uses.filter_map(move |(line, path)| {
        let is_reexport = source?.code.get(line - 1)?.trim_start().starts_with("pub");
        Some((is_reexport, from_root(module, path, modules)?))
    })
}

fn from_root(module: &str, path: &str, modules: &Modules<'_>) -> Option<String> {
    if let Some(path) = path.strip_prefix("crate::") {
        return Some(path.to_owned());
    }
    let mut module = module;
    let mut rest = path.strip_prefix("self::").unwrap_or(path);
    while let Some(above) = rest.strip_prefix("super::") {
        module = module.rsplit_once("::").map_or("", |(parent, _)| parent);
        rest = above;
    }
    // An external crate has the same syntax as a child module, so check that the module exists.
    let first = rest.split("::").next()?;
    (rest != path || modules.contains_key(&join(module, first))).then(|| join(module, rest))
}

fn join(module: &str, path: &str) -> String {
    if module.is_empty() {
        path.to_owned()
    } else {
        format!("{module}::{path}")
    }
}

/// Returns the module that defines a path, following re-exports.
fn defining_module(path: String, modules: &Modules<'_>) -> Option<String> {
    if modules.contains_key(&path) {
        return Some(path);
    }
    if path == ROOT {
        return None;
    }
    let (module, name) = path.rsplit_once("::").unwrap_or((ROOT, &path));
    let is_reexport = imported_paths(module, modules)
        .find(|(is_reexport, path)| *is_reexport && path.ends_with(&format!("::{name}")));
    match is_reexport {
        Some((_, path)) => defining_module(path, modules),
        None => defining_module(module.to_owned(), modules),
    }
}

#[cfg(test)]
mod tests {
    //! Tests for the import cycle rule.

    use super::check;
    use crate::tidy::testing::{places, tree};

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let files: Vec<(String, &str)> = files
            .iter()
            .map(|(path, text)| (format!("crates/core/src/{path}"), *text))
            .collect();
        let files: Vec<(&str, &str)> = files
            .iter()
            .map(|(path, text)| (path.as_str(), *text))
            .collect();
        places(&check(&tree(&files)))
    }

    const LIB: (&str, &str) = ("lib.rs", "mod a;\nmod b;\nmod c;\n");

    #[test]
    fn cycle_of_four_is_found_through_reexports() {
        let files = [
            LIB,
            (
                "a.rs",
                "pub(crate) use below::Thing;\nmod below;\nuse crate::b::{Other, more::Kind};\n",
            ),
            ("a/below.rs", "use super::Owner;\n"),
            ("b.rs", "use crate::c::C;\n"),
            ("c.rs", "use crate::a::Thing;\n"),
        ];
        assert_eq!(found(&files), ["crates/core/src/a.rs:1"]);
    }

    #[test]
    fn cycle_of_three_is_allowed_and_reexports_do_not_count() {
        let files = [
            LIB,
            (
                "a.rs",
                "mod below;\npub(crate) use below::Thing;\npub(crate) use crate::b::B;\n",
            ),
            ("a/below.rs", "use crate::b::B;\nuse serde::Serialize;\n"),
            ("b.rs", "use crate::c::C;\n"),
            (
                "c.rs",
                "use crate::a::{B, Thing};\n#[cfg(test)]\nmod tests {\n    use crate::a::Owner;\n}\n",
            ),
        ];
        assert_eq!(found(&files), [""; 0]);
    }

    #[test]
    fn cycle_through_the_crate_root_is_found() {
        let with_root = |name, root, last| found(&[(name, root), ("a.rs", last)]);
        let imports = "use a::A;\nconst LIMIT: u8 = 1;\n";
        let calls = "fn main() {\n    a::run();\n}\n";
        let reexports = "pub use a::{\n    a::Other,\n};\nconst LIMIT: u8 = 1;\n";

        let found_in = |file| [format!("crates/core/src/{file}:1")];
        let import = "use crate::LIMIT;\n";
        assert_eq!(with_root("lib.rs", imports, import), found_in("lib.rs"));
        let spelled_out = "const N: u8 = crate::LIMIT;\n";
        assert_eq!(
            with_root("main.rs", calls, spelled_out),
            found_in("main.rs")
        );
        assert_eq!(with_root("lib.rs", reexports, import), [""; 0]);
    }

    #[test]
    fn reexport_of_the_root_leads_to_its_definition() {
        let files = [
            ("lib.rs", "pub use a::A;\n"),
            ("a.rs", "use crate::b::B;\n"),
            ("b.rs", "use crate::c::C;\n"),
            ("c.rs", "use crate::d::D;\n"),
            ("d.rs", "use crate::A;\n"),
        ];
        assert_eq!(found(&files), ["crates/core/src/a.rs:1"]);
    }

    #[test]
    fn outside_the_core_cycles_are_counted_by_component() {
        let cycle = |last: &str| {
            let next = |module: &str| {
                format!(
                    "use crate::commands::{}::Thing;\n",
                    module.replace('/', "::")
                )
            };
            let ring = [
                ("a", "b"),
                ("b/mod", "c"),
                ("c", "d"),
                ("d", last),
                (last, "a"),
            ];
            let files =
                ring.map(|(file, to)| (format!("crates/cli/src/commands/{file}.rs"), next(to)));
            places(&check(&tree(
                &files
                    .each_ref()
                    .map(|(path, text)| (path.as_str(), text.as_str())),
            )))
        };
        assert_eq!(cycle("e"), ["crates/cli/src/commands/a.rs:1"]);
        assert_eq!(cycle("d/below"), [""; 0]);
    }
}
