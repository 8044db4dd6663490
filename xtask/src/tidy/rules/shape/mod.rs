//! Checks the length of files and functions, and that every file has a header.

#[cfg(test)]
mod tests;

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::{RustSource, is_whole_word, item_end, line_of};
use crate::tidy::tree::{SourceTree, TextFile};

/// The maximum length of a file in lines. Rust comments do not count, so that the limit never discourages an
/// explanation.
const FILE_MAX: usize = 400;
/// The maximum length in lines of a function that is not a test.
const FUNCTION_MAX: usize = 100;

/// Reports files and functions that are too long, and Rust files without a header comment.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for file in tree.files.iter().filter(|file| file.rust.is_some() || file.path.ends_with(".sh")) {
        let lines = file.text.lines().filter(|line| !line.trim_start().starts_with("//")).count();
        if lines > FILE_MAX {
            findings.push(TidyViolation {
                path: file.path.clone(),
                line: FILE_MAX + 1,
                what: format!("the file has {lines} lines, {FILE_MAX} are allowed"),
                why: "a file should be read in one go",
                fix: "split it by theme".to_owned(),
            });
        }
    }
    for (file, source) in tree.rust() {
        if !file.text.starts_with("//!") {
            findings.push(TidyViolation {
                path: file.path.clone(),
                line: 1,
                what: "the file does not open with //!".to_owned(),
                why: "a reader should first learn what the file is for",
                fix: "start it with a short summary".to_owned(),
            });
        }
        functions(file, source, &mut findings);
    }
    findings
}

fn functions(file: &TextFile, source: &RustSource, findings: &mut Vec<TidyViolation>) {
    let code = source.code.join("\n");
    for (start, word) in code.match_indices("fn ") {
        let first = line_of(&code, start);
        if !is_whole_word(&code, start, "fn") || source.is_test(first + 1) {
            continue;
        }
        let lines = line_of(&code, item_end(&code, start)) - first + 1;
        if lines > FUNCTION_MAX {
            let name = code.get(start + word.len()..).unwrap_or_default();
            let name = name.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default();
            findings.push(TidyViolation {
                path: file.path.clone(),
                line: first + 1,
                what: format!("fn {name} has {lines} lines, {FUNCTION_MAX} are allowed"),
                why: "a function should fit on one screen",
                fix: "extract part of it into a function".to_owned(),
            });
        }
    }
}
