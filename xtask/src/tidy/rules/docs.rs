//! Checks that local links and make targets in the documentation exist.

use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::{SourceTree, TextFile};

const WHY: &str = "readers stop trusting documentation with broken references";

/// Reports broken local links and unknown make targets in Markdown files.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let targets = make_targets(tree);
    let mut findings = Vec::new();
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        let mut fenced = false;
        for (index, line) in file.text.lines().enumerate() {
            if line.trim_start().starts_with("```") {
                fenced = !fenced;
                continue;
            }
            if !fenced {
                let missing = links(line)
                    .into_iter()
                    .filter(|link| !link_resolves(tree, file, link));
                findings.extend(missing.map(|link| {
                    finding(
                        file,
                        index,
                        format!("broken link to {link}"),
                        "correct the path or the heading, or add the page",
                    )
                }));
            }
            if let Some(target) =
                command(line, fenced, "make ").filter(|target| !targets.contains(target))
            {
                let what = format!("there is no make target {target}");
                findings.push(finding(file, index, what, "name one that the Makefile has"));
            }
        }
    }
    findings
}

fn finding(file: &TextFile, index: usize, what: String, fix: &str) -> TidyViolation {
    TidyViolation {
        path: file.path.clone(),
        line: index + 1,
        what,
        why: WHY,
        fix: fix.to_owned(),
    }
}

/// The targets of `[text](target)` and `[text](target "title")`.
fn links(line: &str) -> Vec<&str> {
    line.split("](")
        .skip(1)
        .filter_map(|rest| rest.split([')', ' ']).next())
        .collect()
}

fn link_resolves(tree: &SourceTree, file: &TextFile, link: &str) -> bool {
    if link.contains("://") || link.starts_with("mailto:") {
        return true;
    }
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    if path.is_empty() {
        return has_heading(file, anchor);
    }

    let directory = file
        .path
        .rsplit_once('/')
        .map_or("", |(directory, _)| directory);
    let mut parts: Vec<&str> = directory
        .split('/')
        .filter(|part| !part.is_empty())
        .collect();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            name => parts.push(name),
        }
    }
    let target = parts.join("/");
    if !anchor.is_empty() {
        return tree
            .file(&target)
            .is_some_and(|page| has_heading(page, anchor));
    }
    tree.has(&target)
        || tree
            .files
            .iter()
            .any(|file| file.path.starts_with(&format!("{target}/")))
}

/// Returns whether the page has a heading with this anchor, as GitHub derives it.
fn has_heading(page: &TextFile, anchor: &str) -> bool {
    let mut fenced = false;
    for line in page.text.lines() {
        fenced ^= line.trim_start().starts_with("```");
        if fenced || !line.starts_with('#') {
            continue;
        }
        let mut derived = line.trim_start_matches('#').trim().to_lowercase();
        derived.retain(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        if derived.replace(' ', "-") == anchor {
            return true;
        }
    }
    false
}

/// Returns the first argument of the command `name` at the start of a code block line or code span.
fn command<'a>(line: &'a str, fenced: bool, name: &str) -> Option<&'a str> {
    let arguments = if fenced {
        line.trim_start()
            .trim_start_matches("$ ")
            .strip_prefix(name)
    } else {
        line.split('`')
            .skip(1)
            .step_by(2)
            .find_map(|span| span.strip_prefix(name))
    };
    arguments?
        .split(|c: char| !c.is_alphanumeric() && c != '-')
        .next()
        .filter(|word| !word.is_empty())
}

fn make_targets(tree: &SourceTree) -> Vec<&str> {
    let makefile = tree.file("Makefile");
    let lines = makefile.map(|file| file.text.lines()).into_iter().flatten();
    lines
        .filter(|line| !line.starts_with(['\t', '#', '.', ' ']))
        .filter_map(|line| line.split_once(':').map(|(targets, _)| targets))
        .flat_map(str::split_whitespace)
        .collect()
}

#[cfg(test)]
mod tests {
    //! Tests of the rules about documentation.

    use super::check;
    use crate::tidy::testing::{places, tree};

    #[test]
    fn a_link_to_a_missing_file_is_found() {
        let page = "[a](other.md) [b](../README.md#x) [c](https://example.org/x) [d](#here)\n[e](missing.md)\n# Here\n";
        let files = [
            ("docs/page.md", page),
            ("docs/other.md", "[up](guide/) \n"),
            ("README.md", "# X\n"),
            ("docs/guide/x.md", ""),
        ];
        assert_eq!(places(&check(&tree(&files))), ["docs/page.md:2"]);
    }

    #[test]
    fn a_link_to_a_missing_heading_is_found() {
        let page = "[a](b.md#2-the-check-line)\n[b](b.md#gone)\n[c](#gone)\n[d](b.md#comment)\n";
        let other = "## 2. The `check=` line\n\n```sh\n# comment\n```\n";
        assert_eq!(
            places(&check(&tree(&[("a.md", page), ("b.md", other)]))),
            ["a.md:2", "a.md:3", "a.md:4"]
        );
    }

    #[test]
    fn a_link_inside_a_fence_is_text() {
        assert_eq!(
            places(&check(&tree(&[(
                "a.md",
                "```\n[a](missing)\n```\n[b](missing)\n"
            )]))),
            ["a.md:4"]
        );
    }

    #[test]
    fn a_make_target_that_does_not_exist_is_found() {
        let page = "Run `make test`.\n\n```sh\nmake demo\n$ make dance\n```\n\nThen `make sing`, and make peace.\n";
        let files = [
            ("README.md", page),
            (
                "Makefile",
                ".PHONY: test\n# make dance: no\ndemo test: setup\n\tcargo test\n",
            ),
        ];
        assert_eq!(
            places(&check(&tree(&files))),
            ["README.md:5", "README.md:8"]
        );
    }
}
