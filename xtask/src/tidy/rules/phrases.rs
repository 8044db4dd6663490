//! Phrases that make a sentence hard to read, in comments, messages and documents.

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::is_whole_word;
use crate::tidy::tree::SourceTree;

/// Each phrase, with what to write instead.
const PHRASES: [(&str, &str); 5] = [
    ("so many", "name the number or the parameter"),
    ("of before", "write \"earlier\" or \"old\""),
    ("for want of", "write \"without\", or give the reason"),
    ("but for", "write \"except\" or \"apart from\""),
    ("whoever", "name the subject: a node, the caller, an operator"),
];
const WHY: &str = "such a sentence has to be read twice";

/// Reports each use of a hard-to-read phrase from `PHRASES`.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    // Skip recordings (.jsonl), which must keep the wording of the version that wrote them.
    for file in tree.files.iter().filter(|file| file.path != file!() && !file.path.ends_with(".jsonl")) {
        let text = file.text.to_ascii_lowercase();
        let lines: Vec<&str> = text.lines().map(|line| line.trim_matches([' ', '/', '!', '#', '\\'])).collect();
        for (index, line) in lines.iter().enumerate() {
            // A phrase may go on in the next line.
            let both = [line, lines.get(index + 1).copied().unwrap_or_default()].join(" ");
            for (phrase, fix) in PHRASES {
                if both.match_indices(phrase).any(|(at, _)| at < line.len() && is_whole_word(&both, at, phrase)) {
                    let path = file.path.clone();
                    let what = format!("found {phrase:?}");
                    findings.push(TidyViolation { path, line: index + 1, what, why: WHY, fix: fix.to_owned() });
                }
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::testing::{places, tree};

    #[test]
    fn a_phrase_is_found_once_in_any_case_and_across_lines() {
        let code = "//! Fine.\n/// Of before comes so\n/// many.\nconst A: &str = \"for want of it\";\n";
        let files = [("a.rs", code), ("b.md", "Also many, but forty.\nAll but for one.\n"), ("c.jsonl", "whoever")];
        assert_eq!(places(&check(&tree(&files))), ["a.rs:2", "a.rs:2", "a.rs:4", "b.md:2"]);
    }
}
