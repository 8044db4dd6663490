//! How many rooms of a crate import each other in a circle. A room is a module with all that lies below it.
//! Not here: the order of the crates (arrows.rs), and that of heart, hands and commands (walls.rs).

#[cfg(test)]
mod tests;

use super::walls::WINGS;
use crate::tidy::finding::Finding;
use crate::tidy::source::Source;
use crate::tidy::tree::Tree;
use std::collections::{BTreeMap, BTreeSet};

/// The core is held tighter: each file is a room, and only a rule and its types may know each other.
const CORE: &str = "crates/core";

/// Files by their module, `peer::life` for example.
type Modules<'a> = BTreeMap<String, &'a Source>;
/// For each room, the rooms that it imports.
type Arrows = BTreeMap<String, BTreeSet<String>>;

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut crates: BTreeMap<&str, Modules<'_>> = BTreeMap::new();
    for (file, source) in tree.rust().filter(|(_, source)| source.shipped().next().is_some()) {
        let Some((name, path)) = file.path.split_once("/src/") else { continue };
        let module = path.trim_end_matches(".rs").trim_end_matches("/mod").replace('/', "::");
        crates.entry(name).or_default().insert(if module == "lib" { String::new() } else { module }, source);
    }
    crates.iter().flat_map(|(name, modules)| of_crate(name, modules)).collect()
}

fn of_crate(name: &str, modules: &Modules<'_>) -> Vec<Finding> {
    let mut arrows = Arrows::new();
    for module in modules.keys() {
        arrows.entry(room(name, module)).or_default().extend(imports(module, modules).map(|other| room(name, &other)));
    }
    let reached: BTreeMap<_, _> = arrows.keys().map(|room| (room.as_str(), reached_from(room, &arrows))).collect();
    let most = match name {
        CORE => 3,
        // Its files each add methods to the one `World`, and state that it holds. This circle may only shrink.
        "crates/sim" => 22,
        _ => 4,
    };
    let mut findings = Vec::new();
    for (room, reaches) in &reached {
        let back = |other: &&str| reached.get(other).is_some_and(|theirs| theirs.contains(room));
        let circle: Vec<&str> = reaches.iter().copied().filter(back).collect();
        if circle.len() > most && circle.first() == Some(room) {
            findings.push(Finding {
                path: format!("{name}/src/{}.rs", room.replace("::", "/")),
                line: 1,
                what: format!("{} rooms import each other in a circle: {}", circle.len(), circle.join(", ")),
                why: "to follow one of them one has to read them all",
                mend: "move the type that closes the circle to the file that owns it".to_owned(),
            });
        }
    }
    findings
}

/// The room of a module. Heart, hands and the commands have rooms of their own.
fn room(name: &str, module: &str) -> String {
    let in_wing = module.split("::").next().is_some_and(|first| WINGS.contains(&first));
    let depth = if name == CORE { usize::MAX } else { 1 + usize::from(in_wing) };
    module.split("::").take(depth).collect::<Vec<_>>().join("::")
}

/// All that a room imports, directly or not.
fn reached_from<'a>(room: &'a str, arrows: &'a Arrows) -> BTreeSet<&'a str> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![room]);
    while let Some(room) = next.pop() {
        next.extend(arrows.get(room).into_iter().flatten().map(String::as_str).filter(|other| reached.insert(*other)));
    }
    reached
}

/// The files that define what a file imports.
fn imports(module: &str, modules: &Modules<'_>) -> impl Iterator<Item = String> {
    let uses = named(module, modules).filter(|(shared, _)| !shared);
    uses.filter_map(|(_, path)| home(path, modules))
}

/// What the `use` lines of a file name, from the root; and whether others find it there too, by `pub use`.
fn named(module: &str, modules: &Modules<'_>) -> impl Iterator<Item = (bool, String)> {
    let source = modules.get(module);
    let uses = source.into_iter().flat_map(|source| source.uses.iter().filter(|(line, _)| !source.is_test(*line)));
    uses.filter_map(move |(line, path)| {
        let shared = source?.code.get(line - 1)?.trim_start().starts_with("pub");
        Some((shared, from_root(module, path, modules)?))
    })
}

fn from_root(module: &str, path: &str, modules: &Modules<'_>) -> Option<String> {
    if let Some(path) = path.strip_prefix("crate::") {
        return Some(path.to_owned());
    }
    let (mut module, mut rest) = (module, path.strip_prefix("self::").unwrap_or(path));
    while let Some(above) = rest.strip_prefix("super::") {
        (module, rest) = (module.rsplit_once("::").map_or("", |(parent, _)| parent), above);
    }
    // A crate looks like a module of this file.
    let first = rest.split("::").next()?;
    (rest != path || modules.contains_key(&join(module, first))).then(|| join(module, rest))
}

fn join(module: &str, path: &str) -> String {
    if module.is_empty() { path.to_owned() } else { format!("{module}::{path}") }
}

/// The file in which a path ends, behind every `pub use`.
fn home(path: String, modules: &Modules<'_>) -> Option<String> {
    if modules.contains_key(&path) {
        return Some(path);
    }
    let (module, name) = path.rsplit_once("::")?;
    let shared = named(module, modules).find(|(shared, path)| *shared && path.ends_with(&format!("::{name}")));
    match shared {
        Some((_, path)) => home(path, modules),
        None => home(module.to_owned(), modules),
    }
}
