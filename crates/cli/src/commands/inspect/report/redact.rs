//! Removes secrets from a report, in two ways: by their place, such as a script's argument, and by
//! their value, because a script may print what it was given.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use systole_config::{redact_line, without_comment};

const HIDDEN: &str = "(hidden)";
/// The resources whose arguments are never secret.
const PUBLIC_RESOURCES: [&str; 8] = [
    "IPaddr", "IPaddr2", "IPv6addr", "IProute", "IPrule", "drbd", "mirror", "systemd",
];
/// The rest of a line after one of these is passed to a program.
const PROGRAM_INPUT: [&str; 4] = ["args=", "respawn ", "failfast ", "env "];
/// A `NAME=VALUE` is secret if the name contains one of these.
const SECRET_NAMES: [&str; 5] = ["pass", "secret", "token", "key", "credential"];
/// A shorter value is hidden only by its place, because it also occurs by chance.
const VALUE_MIN: usize = 4;

/// The secret values of one node.
#[derive(Debug, Clone, Default)]
pub(super) struct Redactor {
    values: BTreeSet<String>,
}

impl Redactor {
    pub(super) fn learn(&mut self, value: &str) {
        if value.len() >= VALUE_MIN && value.parse::<IpAddr>().is_err() {
            self.values.insert(value.to_owned());
        }
    }

    /// Learns the secret of each `NUMBER METHOD SECRET` line.
    pub(super) fn learn_keys(&mut self, authkeys: &str) {
        for line in authkeys.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let [number, _, secret @ ..] = &words[..]
                && number.parse::<u8>().is_ok()
            {
                self.learn(&secret.join(" "));
            }
        }
    }

    /// Learns the values that [`configuration`] hides.
    pub(super) fn learn_configuration(&mut self, text: &str) {
        let shown = configuration(text);
        let public: BTreeSet<&str> = values(&shown).collect();
        for line in settings(text) {
            values(&line)
                .filter(|value| !public.contains(value))
                .for_each(|value| self.learn(value));
        }
        // `systole check` shows whole lines in its corrections.
        for line in text.lines() {
            self.learn(split_comment(line).1.trim_end());
        }
    }

    /// Redacts a log, or the output of a command.
    pub(super) fn apply(&self, text: &str) -> String {
        let lines = text
            .split_inclusive('\n')
            .filter(|line| !is_quoted_source(line));
        self.hide_values(lines.map(hide_by_place).collect())
    }

    /// Hides the known secrets, wherever they are.
    pub(super) fn hide_values(&self, mut text: String) -> String {
        let mut values: Vec<&String> = self.values.iter().collect();
        values.sort_by_key(|value| std::cmp::Reverse(value.len()));
        for value in values {
            text = hide_value(&text, value);
        }
        text
    }
}

/// Redacts ha.cf or haresources.
pub(super) fn configuration(text: &str) -> String {
    let mut shown = String::new();
    for mut line in settings(text) {
        let starts = PROGRAM_INPUT
            .iter()
            .filter_map(|word| Some(line.find(word)? + word.len()));
        if let Some(start) = starts.min() {
            line.replace_range(start.., HIDDEN);
        }
        shown += &redact_line(&hide_by_place(&line));
        shown.push('\n');
    }
    shown
}

/// Returns the lines without their comments, where old passwords tend to stay.
pub(super) fn settings(text: &str) -> Vec<String> {
    let code = |line: &str| {
        let words: Vec<&str> = split_comment(line).0.split_whitespace().collect();
        words.join(" ")
    };
    text.lines().map(code).collect()
}

/// Splits a line before its comment, which only in a `#@` setting must begin a word.
fn split_comment(line: &str) -> (&str, &str) {
    let code = without_comment(line);
    let is_comment =
        |at: &usize| code[..*at].ends_with(char::is_whitespace) && !code[*at..].starts_with("#@");
    let mut marks = code.match_indices('#').map(|(at, _)| at);
    line.split_at(marks.find(is_comment).unwrap_or(code.len()))
}

/// Splits a text into words, arguments and parts of URLs, and drops the names of options.
fn values(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|c: char| c.is_whitespace() || "\"':/@?&,".contains(c));
    parts.map(|part| {
        let part = part.trim_end_matches('=');
        part.split_once('=').map_or(part, |(_, value)| value)
    })
}

/// Recognises the `12 | text` with which a diagnostic quotes a file.
fn is_quoted_source(line: &str) -> bool {
    line.split_once(" | ")
        .is_some_and(|(number, _)| number.trim().parse::<u32>().is_ok())
}

fn hide_by_place(line: &str) -> String {
    let ends_word = |c: char| c.is_whitespace() || c == '"';
    let mut shown = String::new();
    for piece in line.split_inclusive(ends_word) {
        // A backslash before a quote belongs to the JSON around the word.
        let word = piece.trim_end_matches(ends_word).trim_end_matches('\\');
        match secret_start(word).filter(|start| *start < word.len()) {
            Some(start) => shown.extend([&word[..start], HIDDEN, &piece[word.len()..]]),
            None => shown += piece,
        }
    }
    shown
}

/// Returns where the URL, arguments or password in a word begin.
fn secret_start(word: &str) -> Option<usize> {
    let url = word.find("://").map(|at| at + 3);
    let arguments = word
        .find("::")
        .filter(|_| !has_public_arguments(word))
        .map(|at| at + 2);
    let password = word.match_indices('=').map(|(at, _)| at + 1).find(|end| {
        let name = word[..*end].to_ascii_lowercase();
        SECRET_NAMES.iter().any(|secret| name.contains(secret))
    });
    [url, arguments, password].into_iter().flatten().min()
}

fn has_public_arguments(word: &str) -> bool {
    let word = word.trim_start_matches(['(', '[', '`', '\'']);
    let address = word
        .split(['/', '%', ']', ')', ',', ';'])
        .next()
        .unwrap_or_default();
    let resource = word.split("::").next().unwrap_or_default();
    PUBLIC_RESOURCES.contains(&resource) || address.parse::<Ipv6Addr>().is_ok()
}

/// Hides a value, unless it is a common word within a longer one.
fn hide_value(text: &str, value: &str) -> String {
    let is_common = value.len() < 8;
    let mut shown = String::new();
    let mut copied = 0;
    for (start, _) in text.match_indices(value) {
        let end = start + value.len();
        let is_within = text[..start].ends_with(char::is_alphanumeric)
            || text[end..].starts_with(char::is_alphanumeric);
        if !(is_common && is_within) {
            shown.extend([&text[copied..start], HIDDEN]);
            copied = end;
        }
    }
    shown + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const FILES: &str = "node alpha beta # was s3cretA
#@ fence alpha agent fence_ipmilan ip=10.0.0.9 password=s3cretB
stonith_host * apcmaster 10.0.0.8 admin s3cretC
#@ notify https://chat.example.org/hooks/s3cretD?token=s3cretE
env\tAPI=s3cretF
alpha IPaddr2::10.0.0.100/24 2001:db8::7/64 db::s3cretG \\
    Filesystem:://nas/a::/mnt::cifs::user=me,password=s3cretH nginx
#@ needs=cmd=/bin/probe args=\"-p s3cretI\"
#@ nginx: check=http://me:s3cretJ@localhost/ # s3cretL
deadtime 5#s3cretM
";

    #[test]
    fn configuration_keeps_its_structure_and_loses_its_secrets() {
        let shown = configuration(FILES);
        assert!(!shown.contains("s3cret"), "{shown}");
        assert!(
            shown.contains("alpha IPaddr2::10.0.0.100/24 2001:db8::7/64 db::(hidden)"),
            "{shown}"
        );
        assert_eq!(shown.lines().count(), FILES.lines().count());
    }

    #[test]
    fn secrets_are_removed_wherever_they_are_printed() {
        let mut redactor = Redactor::default();
        redactor.learn_configuration(FILES);
        redactor.learn_keys("auth 1\n1 sha1 s3cretK\n");
        for letter in 'B'..='K' {
            let shown = redactor.apply(&format!("alpha: nginx says 's3cret{letter}' to fe80::1"));
            assert_eq!(shown, "alpha: nginx says '(hidden)' to fe80::1");
        }

        let removed_since = r#"{"why": "old::pw, \"PASS=x\""}"#;
        assert_eq!(
            redactor.apply(removed_since),
            r#"{"why": "old::(hidden) \"PASS=(hidden)\""}"#
        );
        assert_eq!(redactor.apply(" 1 | node alpha # s3cretA\n"), "");
        assert_eq!(
            redactor.apply("ha.cf:1: node alpha beta # was s3cretA\n"),
            "ha.cf:1: node alpha beta (hidden)\n"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_scripts_argument_is_hidden_in_any_text(before in "[é:=/\" \\\\a]{0,12}", secret in "[A-Z0-9]{8,20}") {
            let mut redactor = Redactor::default();
            redactor.learn_configuration(&format!("{before}\nalpha app::{secret}"));
            let shown = redactor.apply(&format!("{before}{secret}{before}"));
            prop_assert!(!shown.contains(&secret));
        }
    }
}
