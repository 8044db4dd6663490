//! Checks that the manual's timers and limits match the code's constants.

use crate::limits::{PAGE, TEMPLATE, quotation, render};
use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::SourceTree;
use anyhow::{Context, Result};

/// Reports a page whose values are outdated, or cannot be generated.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let limits = match generated_page(tree) {
        Ok(limits) => limits,
        Err(error) => {
            let fix = "correct xtask/limits-template";
            return vec![violation(PAGE, format!("{error:#}"), fix)];
        }
    };

    let mut violations = Vec::new();
    for file in &tree.files {
        let expected = match file.path.as_str() {
            PAGE => Ok(limits.clone()),
            path if quotation::is_manual_page(path) => quotation::update(&file.text, &limits),
            _ => continue,
        };
        let (what, fix) = match expected {
            Ok(text) if text == file.text => continue,
            Ok(_) => ("a value is outdated".to_owned(), "run cargo xtask limits"),
            Err(error) => (
                format!("{error:#}"),
                "give the link a title that is part of one row of docs/limits.md",
            ),
        };
        violations.push(violation(&file.path, what, fix));
    }
    violations
}

fn violation(path: &str, what: String, fix: &str) -> TidyViolation {
    TidyViolation {
        path: path.to_owned(),
        line: 1,
        what,
        why: "users plan with these values",
        fix: fix.to_owned(),
    }
}

fn generated_page(tree: &SourceTree) -> Result<String> {
    let read = |path: &str| -> Result<String> {
        let file = tree.file(path);
        let file = file.with_context(|| format!("there is no file {path}"))?;
        Ok(file.text.clone())
    };
    render(&read(TEMPLATE)?, read)
}

#[cfg(test)]
mod tests {
    use super::{PAGE, TEMPLATE, check};
    use crate::tidy::testing::{places, tree};

    #[test]
    fn changed_or_renamed_constant_is_reported() {
        let findings = |code| {
            places(&check(&tree(&[
                (TEMPLATE, "at most {core/a LIMIT}\n"),
                (PAGE, "at most 3\n"),
                ("crates/core/src/a.rs", code),
            ])))
        };
        assert!(findings("const LIMIT: u8 = 3;").is_empty());
        assert_eq!(findings("const LIMIT: u8 = 4;"), ["docs/limits.md:1"]);
        assert_eq!(findings("const MAX: u8 = 3;"), ["docs/limits.md:1"]);
    }

    #[test]
    fn outdated_or_hidden_value_on_another_page_is_reported() {
        let findings = places(&check(&tree(&[
            (TEMPLATE, "| nodes | {core/a LIMIT} |\n"),
            (PAGE, "| nodes | 3 |\n"),
            ("crates/core/src/a.rs", "const LIMIT: u8 = 3;"),
            ("docs/current.md", "[3](limits.md#sizes \"nodes\")"),
            ("docs/hidden.md", "[a few](limits.md#sizes)"),
            ("docs/outdated.md", "[2](limits.md#sizes \"nodes\")"),
        ])));
        assert_eq!(findings, ["docs/hidden.md:1", "docs/outdated.md:1"]);
    }
}
