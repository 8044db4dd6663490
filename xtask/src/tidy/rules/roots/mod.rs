//! Confines `unsafe` to systole-sys: every other crate root must forbid it, and no other file may use it.

#[cfg(test)]
mod tests;

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::has_word;
use crate::tidy::tree::SourceTree;

const WHY: &str = "memory safety is reviewed in one small crate";

/// Reports uses of `unsafe` outside systole-sys, and other crates' roots that do not forbid it.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for (file, source) in tree.rust().filter(|(file, _)| !file.path.starts_with("crates/sys/")) {
        let mut add = |line: usize, what: &str, fix: &str| {
            findings.push(TidyViolation {
                path: file.path.clone(),
                line,
                what: what.into(),
                why: WHY,
                fix: fix.into(),
            });
        };
        if is_crate_root(&file.path) && !source.code.iter().any(|line| line.trim() == "#![forbid(unsafe_code)]") {
            add(1, "the crate root does not forbid unsafe code", "add #![forbid(unsafe_code)] below the header");
        }
        for (index, _) in source.code.iter().enumerate().filter(|(_, code)| has_word(code, "unsafe")) {
            add(index + 1, "unsafe outside of systole-sys", "add a safe wrapper to crates/sys");
        }
    }
    findings
}

fn is_crate_root(path: &str) -> bool {
    path.ends_with("/src/lib.rs") || path.ends_with("/src/main.rs") || path.contains("/src/bin/")
}
