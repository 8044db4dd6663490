//! `#@ notify`: who is told when something happens, by mail or by a web hook.
//! Not here: what is told, and how it gets there (systole, hands/notices).

use crate::diagnostic::{Diagnostic, Page, Severity};
use crate::words::Word;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Nobody reads a list that is longer.
const RECEIVERS: usize = 16;

/// One of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Receiver {
    Mail(String),
    /// Gets JSON by POST.
    Hook(String),
}

impl fmt::Display for Receiver {
    /// Leaves out the path of a web hook, which is its secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Receiver::Mail(address) => f.write_str(address),
            Receiver::Hook(url) => {
                let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
                let place = rest.split(['/', '?', '#']).next().unwrap_or_default();
                write!(f, "{scheme}://{}", place.rsplit('@').next().unwrap_or_default())
            }
        }
    }
}

/// The receivers of one line. `None` for a line with a fault, which is told.
pub(super) fn ha_cf(
    page: Page<'_>,
    word: &Word,
    values: &[Word],
    found: &mut Vec<Diagnostic>,
) -> Option<Vec<Receiver>> {
    let example = "for example: #@ notify ops@example.org https://chat.example.org/hook";
    if values.is_empty() || values.len() > RECEIVERS {
        let message = format!("`#@ notify` names 1 to {RECEIVERS} receivers");
        found.push(page.at(Severity::Error, "missing-value", &word.span, message).label("who?").note(example));
        return None;
    }
    let faults = found.len();
    let mut all = Vec::new();
    for value in values {
        match receiver(value.text.trim_end_matches([',', ';'])) {
            Ok(receiver) => all.push(receiver),
            Err(why) => {
                // The line may hold the secret of a web hook.
                let message = format!("`#@ notify` tells nobody here: {why}");
                found.push(page.at_masked(Severity::Error, "bad-value", &value.span, message).note(example));
            }
        }
    }
    (found.len() == faults).then_some(all)
}

fn receiver(word: &str) -> Result<Receiver, &'static str> {
    let scheme = word.split_once(':').map(|(scheme, _)| scheme.to_ascii_lowercase());
    match scheme.as_deref() {
        Some("http" | "https") => {
            let rest = word.split_once("://").map_or("", |(_, rest)| rest);
            let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
            let plain = word.chars().all(|c| !c.is_control() && !matches!(c, '"' | '\\' | '<' | '>' | '{' | '}'));
            if host.is_empty() || !plain {
                return Err("a web hook is https://HOST/PATH");
            }
            Ok(Receiver::Hook(word.to_owned()))
        }
        Some("mailto") => mail(word.split_once(':').map_or("", |(_, address)| address)),
        Some(_) => Err("it takes mail addresses, and web hooks that begin with http:// or https://"),
        None => mail(word),
    }
}

fn mail(word: &str) -> Result<Receiver, &'static str> {
    let (user, host) = word.rsplit_once('@').unwrap_or((word, "localhost"));
    let plain = |c: char| !c.is_control() && !c.is_whitespace() && !"<>()[]\",;:\\/@".contains(c);
    if user.is_empty() || host.is_empty() || !user.chars().chain(host.chars()).all(plain) {
        return Err("a mail address is NAME@HOST, or a user of this machine");
    }
    Ok(Receiver::Mail(word.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_is_known_by_its_form_and_shown_without_its_secret() {
        for (word, shown) in [
            ("root", "root"),
            ("ops@example.org", "ops@example.org"),
            ("mailto:ops@example.org", "ops@example.org"),
            ("https://chat.example.org/services/T0/secret", "https://chat.example.org"),
            ("HTTP://me:pass@10.0.0.1:8080?key=secret", "HTTP://10.0.0.1:8080"),
        ] {
            assert_eq!(receiver(word).map(|receiver| receiver.to_string()), Ok(shown.to_owned()), "{word}");
        }
        for word in
            ["", "@example.org", "a@", "a@b@c", "ftp://x/y", "https://", "https:///path", "https://x/\"y", "a/b"]
        {
            assert!(receiver(word).is_err(), "{word}: {:?}", receiver(word));
        }
    }
}
