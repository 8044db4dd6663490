//! The manuals of the released versions, read from Git, and whether today's program understands
//! their commands. `install/released_guides.rs` and `site/upgrade.rs` type them on real pairs.

use super::{TODAY, released, released_commits};
use crate::commands::documents::{blocks, parses};
use std::collections::BTreeSet;
use std::process::Command;

/// The options whose placeholders in a synopsis need a value of a certain form. Any word will do
/// for the others.
const PLACEHOLDERS: [(&str, &str); 14] = [
    ("ACTION", "rotate"),
    ("ADDRESS:PORT", "127.0.0.1:8694"),
    ("DATABASE", "mariadb"),
    ("FORM", "text"),
    ("FORMAT", "json"),
    ("IP", "192.168.1.2"),
    ("LINES", "5"),
    ("LOG", "syslog"),
    ("METHOD", "sha1"),
    ("PORT", "694"),
    ("SECONDS", "5"),
    ("TIME", "5m"),
    ("TIMES", "5"),
    ("WHICH", "all"),
];

/// The user manual of one released version.
pub struct ReleasedManual {
    pub commit: String,
}

impl ReleasedManual {
    /// Returns the manuals of all released versions, oldest first.
    pub fn all() -> Vec<ReleasedManual> {
        released_commits()
            .iter()
            .map(|commit| ReleasedManual::of(commit))
            .collect()
    }

    pub fn of(commit: &str) -> ReleasedManual {
        ReleasedManual {
            commit: commit.to_owned(),
        }
    }

    /// Returns the release's `systole`, if this run has built it.
    fn program(&self) -> Option<String> {
        released()
            .into_iter()
            .find(|path| path.contains(&self.commit))
    }

    /// Returns the text of a page, such as `docs/install.md`.
    pub fn page(&self, name: &str) -> String {
        git(&["show", &format!("{}:{name}", self.commit)])
    }

    /// Returns the names of the README and of all pages for users.
    pub fn pages(&self) -> Vec<String> {
        let options = ["ls-tree", "--full-tree", "--name-only", &self.commit];
        let listed = git(&[&options[..], &["README.md", "docs/", "docs/guide/"]].concat());
        listed
            .lines()
            .filter(|name| name.ends_with(".md"))
            .map(str::to_owned)
            .collect()
    }
}

fn git(arguments: &[&str]) -> String {
    let output = Command::new("git")
        .args(["-C", env!("CARGO_MANIFEST_DIR")])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "git {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the calls of `systole` in a page's shell blocks, as a shell would split them.
fn block_examples(page: &str) -> Vec<Vec<String>> {
    let text = [blocks(page, "sh"), blocks(page, "console")].concat();
    let mut examples = Vec::new();
    for line in text.concat().replace("\\\n", " ").lines() {
        let without_prompt = line
            .trim_start_matches("alpha#")
            .trim_start_matches("beta#");
        let command = without_prompt.split(" #").next().unwrap().trim();
        if command.starts_with("systole ") {
            examples.push(shell_words(command));
        }
    }
    examples
}

/// Splits at blanks outside double quotes, which are the only quotes in the examples.
fn shell_words(command: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (index, part) in command.split('"').enumerate() {
        if index % 2 == 1 {
            words.push(part.to_owned());
        } else {
            words.extend(part.split_whitespace().map(str::to_owned));
        }
    }
    words
}

/// Returns the calls of `systole` in a page's running text and tables. A synopsis yields one call
/// for each of its optional parts.
fn inline_examples(page: &str) -> Vec<Vec<String>> {
    let mut examples = Vec::new();
    for line in page.lines().filter(|line| !line.contains("```")) {
        for span in line.split('`').skip(1).step_by(2) {
            if span.starts_with("systole ") && !span.contains(" | ") {
                examples.extend(expand_synopsis(span));
            }
        }
    }
    examples
}

fn expand_synopsis(synopsis: &str) -> Vec<Vec<String>> {
    let synopsis = synopsis.replace("[=", "=").replace("...", "");
    let mut required = String::new();
    let mut optional = vec![""];
    for (index, part) in synopsis.split('[').enumerate() {
        match part.rsplit_once(']') {
            Some((inside, after)) if index > 0 => {
                optional.extend(inside.trim_end_matches(']').split("\\|"));
                required.push_str(after);
            }
            _ => required.push_str(part),
        }
    }

    let mut calls = Vec::new();
    for part in optional {
        let call = format!("{required} {part}");
        calls.push(call.split_whitespace().map(fill_placeholder).collect());
    }
    calls
}

fn fill_placeholder(word: &str) -> String {
    if let Some((option, placeholder)) = word.split_once('=') {
        return format!("{option}={}", fill_placeholder(placeholder));
    }
    match PLACEHOLDERS.iter().find(|(name, _)| *name == word) {
        Some((_, value)) => (*value).to_owned(),
        None => word.to_owned(),
    }
}

/// Returns whether a program accepts these words, without running the command: `--help` takes
/// effect only after the words before it have been accepted.
fn accepts(program: &str, words: &[String]) -> bool {
    let options = words[1..].iter().take_while(|word| *word != "--");
    let output = Command::new(program).args(options).arg("--help").output();
    output.unwrap().status.success()
}

#[test]
#[ignore = "make test-full"]
fn every_command_of_a_released_manual_is_understood() {
    let mut refused = Vec::new();
    let mut tried = BTreeSet::new();
    for manual in ReleasedManual::all() {
        let mut examples = 0;
        for name in manual.pages() {
            let page = manual.page(&name);
            for words in block_examples(&page) {
                examples += 1;
                if tried.insert(words.clone())
                    && let Err(printed) = parses(&words)
                {
                    refused.push(format!("{} {name}: {words:?}\n{printed}", manual.commit));
                }
            }

            for words in inline_examples(&page) {
                examples += 1;
                // Running text also has fragments, which the release itself does not accept.
                if let Some(program) = manual.program()
                    && !accepts(TODAY, &words)
                    && accepts(&program, &words)
                {
                    refused.push(format!("{} {name}: {words:?}", manual.commit));
                }
            }
        }
        assert!(examples >= 10, "{}: {examples} examples", manual.commit);
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

#[test]
fn examples_are_found_in_blocks_and_synopses() {
    let page = "```console\nalpha# systole init beta \\\n --witness \"pi 192.0.2.3\"  # why\n```\n\
        | `systole status [--json] [--wait[=TIME]]` | `systole decode [--form FORM] FILE...` |";
    assert_eq!(
        block_examples(page),
        [["systole", "init", "beta", "--witness", "pi 192.0.2.3"]]
    );

    let inline = inline_examples(page);
    let lines: Vec<String> = inline.iter().map(|words| words.join(" ")).collect();
    assert_eq!(
        lines,
        [
            "systole status",
            "systole status --json",
            "systole status --wait=5m",
            "systole decode FILE",
            "systole decode FILE --form text",
        ]
    );
    assert!(inline.iter().all(|words| accepts(TODAY, words)));
    assert!(!accepts(TODAY, &shell_words("systole status --jsno")));
}
