//! Checks that the manual's page of timers and limits matches the code's constants.

use crate::limits::{PAGE, TEMPLATE, render};
use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::SourceTree;
use anyhow::{Context, Result};

/// Reports a page that is outdated, or that cannot be generated.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let (what, fix) = match is_current(tree) {
        Ok(true) => return Vec::new(),
        Ok(false) => ("a value is outdated".to_owned(), "run cargo xtask limits"),
        Err(error) => (format!("{error:#}"), "correct xtask/limits-template"),
    };
    vec![TidyViolation {
        path: PAGE.to_owned(),
        line: 1,
        what,
        why: "users plan with these values",
        fix: fix.to_owned(),
    }]
}

fn is_current(tree: &SourceTree) -> Result<bool> {
    let read = |path: &str| -> Result<String> {
        let file = tree.file(path);
        let file = file.with_context(|| format!("there is no file {path}"))?;
        Ok(file.text.clone())
    };
    Ok(render(&read(TEMPLATE)?, read)? == read(PAGE)?)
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
}
