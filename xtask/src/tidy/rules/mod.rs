//! The rules, one per module. Each is a function from the file tree to its violations.

mod comments;
mod cycles;
mod dependencies;
mod directories;
mod docs;
mod ignored;
mod isolation;
mod mutants;
mod phrases;
mod purity;
mod roots;
mod rustdoc;
mod shape;
mod words;

use super::finding::TidyViolation;
use super::tree::SourceTree;

/// Runs all rules, and sorts the violations by location.
pub fn all(tree: &SourceTree) -> Vec<TidyViolation> {
    let rules = [
        dependencies::check,
        cycles::check,
        comments::check,
        docs::check,
        ignored::check,
        mutants::check,
        phrases::check,
        purity::check,
        roots::check,
        shape::check,
        isolation::check,
        directories::check,
        rustdoc::check,
        words::check,
    ];
    let mut findings: Vec<TidyViolation> = rules.iter().flat_map(|rule| rule(tree)).collect();
    findings.sort_by(|a, b| (&a.path, a.line, &a.what).cmp(&(&b.path, b.line, &b.what)));
    findings
}
