//! Enforces the program's layering: only the commands may import heart, hands or the witness.

use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::SourceTree;

const PROGRAM: &str = "crates/systole/src/";
/// The program's subsystems. All other modules are shared code.
pub const SUBSYSTEMS: [&str; 4] = ["ctl", "hands", "heart", "witness"];

/// Returns the violations of this rule.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        let Some(own) = file.path.strip_prefix(PROGRAM).and_then(|path| path.split('/').next()) else { continue };
        let uses = source.uses.iter().filter(|(line, _)| !source.is_test(*line));
        let texts: Vec<_> = uses.map(|(line, path)| (*line, path.as_str())).chain(source.shipped()).collect();
        for wing in SUBSYSTEMS.iter().filter(|wing| own != "ctl" && own != **wing) {
            let path = format!("crate::{wing}");
            findings.extend(texts.iter().find(|(_, text)| text.contains(&path)).map(|(line, _)| TidyViolation {
                path: file.path.clone(),
                line: *line,
                what: format!("{own} uses {wing}"),
                why: "this import would create a cycle between heart, hands and the commands",
                fix: "move the shared code to a top-level module, next to bridge.rs".to_owned(),
            }));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use crate::tidy::testing::{places, tree};

    #[test]
    fn only_commands_and_tests_import_other_subsystems() {
        let files = [
            ("crates/systole/src/bridge.rs", "use crate::{hands::Thing, paths};\n"),
            ("crates/systole/src/ctl/a.rs", "use crate::heart;\n"),
            ("crates/systole/src/hands/a.rs", "use crate::hands::b;\nconst A: u8 = crate::ctl::A;\n"),
            ("crates/systole/src/heart/a.rs", "#[cfg(test)]\nmod tests {\n    use crate::hands;\n}\n"),
        ];
        let found = places(&super::check(&tree(&files)));
        assert_eq!(found, ["crates/systole/src/bridge.rs:1", "crates/systole/src/hands/a.rs:2"]);
    }
}
