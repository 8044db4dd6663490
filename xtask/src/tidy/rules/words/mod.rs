//! Rejects markers of unfinished work, and paths that exist on only one machine.

#[cfg(test)]
mod tests;

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::{has_word, is_whole_word};
use crate::tidy::tree::{SourceTree, TextFile};

/// Macros that mark unfinished code; looked for in code only.
const IN_CODE: [(&str, &str); 3] =
    [("todo!", "write the code"), ("unimplemented!", "write the code"), ("dbg!", "remove it")];
const WHY_LEFTOVER: &str = "untracked work is never finished";
const WHY_PATH: &str = "it exists on one machine only";

/// Reports markers of unfinished work, and absolute paths that exist on only one machine.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    // Build the forbidden strings from parts, so that this file does not contain them itself.
    let markers = [["FIX", "ME"].concat(), ["XX", "X"].concat()];
    let directories = ["work", "root"].map(|name| format!("/{name}/"));
    let mut findings = Vec::new();
    for file in &tree.files {
        if let Some(source) = &file.rust {
            for (index, code) in source.code.iter().enumerate() {
                for (word, fix) in IN_CODE.iter().filter(|(word, _)| has_word(code, word)) {
                    findings.push(finding(file, index, word, WHY_LEFTOVER, fix));
                }
            }
        }
        for (index, line) in file.text.lines().enumerate() {
            for word in markers.iter().filter(|word| has_word(line, word)) {
                findings.push(finding(
                    file,
                    index,
                    word,
                    WHY_LEFTOVER,
                    "finish the work, or file an issue and remove the marker",
                ));
            }
            let starts_a_path = |directory: &&String| {
                line.match_indices(directory.as_str()).any(|(at, _)| starts_absolute_path(line, at, directory))
            };
            for directory in directories.iter().filter(starts_a_path) {
                findings.push(finding(file, index, directory, WHY_PATH, "use a path relative to the workspace"));
            }
        }
    }
    findings
}

/// Returns whether `directory` starts an absolute path at this offset, rather than continuing one.
fn starts_absolute_path(line: &str, at: usize, directory: &str) -> bool {
    let before = line.get(..at).and_then(|text| text.chars().last());
    let continues_path =
        before.is_some_and(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/' | '}' | ')' | '$'));
    is_whole_word(line, at, directory) && !continues_path
}

fn finding(file: &TextFile, index: usize, word: &str, why: &'static str, fix: &str) -> TidyViolation {
    TidyViolation {
        path: file.path.clone(),
        line: index + 1,
        what: format!("found {word:?}"),
        why,
        fix: fix.to_owned(),
    }
}
