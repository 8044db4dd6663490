//! Tests for the import cycle rule.

use super::check;
use crate::tidy::testing::{places, tree};

fn found(files: &[(&str, &str)]) -> Vec<String> {
    let files: Vec<(String, &str)> =
        files.iter().map(|(path, text)| (format!("crates/core/src/{path}"), *text)).collect();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), *text)).collect();
    places(&check(&tree(&files)))
}

const LIB: (&str, &str) = ("lib.rs", "mod a;\nmod b;\nmod c;\n");

#[test]
fn cycle_of_four_is_found_through_reexports() {
    let files = [
        LIB,
        ("a.rs", "pub(crate) use below::Thing;\nmod below;\nuse crate::b::{Other, more::Kind};\n"),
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
        ("a.rs", "mod below;\npub(crate) use below::Thing;\npub(crate) use crate::b::B;\n"),
        ("a/below.rs", "use crate::b::B;\nuse serde::Serialize;\n"),
        ("b.rs", "use crate::c::C;\n"),
        ("c.rs", "use crate::a::{B, Thing};\n#[cfg(test)]\nmod tests {\n    use crate::a::Owner;\n}\n"),
    ];
    assert_eq!(found(&files), [""; 0]);
}

#[test]
fn outside_the_core_cycles_are_counted_by_component() {
    let cycle = |last: &str| {
        let next = |module: &str| format!("use crate::commands::{}::Thing;\n", module.replace('/', "::"));
        let ring = [("a", "b"), ("b/mod", "c"), ("c", "d"), ("d", last), (last, "a")];
        let files = ring.map(|(file, to)| (format!("crates/systole/src/commands/{file}.rs"), next(to)));
        places(&check(&tree(&files.each_ref().map(|(path, text)| (path.as_str(), text.as_str())))))
    };
    assert_eq!(cycle("e"), ["crates/systole/src/commands/a.rs:1"]);
    assert_eq!(cycle("d/below"), [""; 0]);
}
