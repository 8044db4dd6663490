//! The rules, one per module. Each is a function from the file tree to its violations.

mod comments;
mod cycles;
mod dependencies;
mod docs;
mod headers;
mod ignored;
mod isolation;
mod limits;
mod mutants;
mod purity;
mod roots;
mod rustdoc;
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
        limits::check,
        mutants::check,
        purity::check,
        roots::check,
        headers::check,
        isolation::check,
        rustdoc::check,
        words::check,
    ];
    let mut findings: Vec<TidyViolation> = rules.iter().flat_map(|rule| rule(tree)).collect();
    findings.sort_by(|a, b| (&a.path, a.line, &a.what).cmp(&(&b.path, b.line, &b.what)));
    findings
}
