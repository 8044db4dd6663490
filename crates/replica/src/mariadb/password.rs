//! The password of the driver's accounts. It follows the primary's signing key, so during a key
//! rotation a node knows several.

use super::error::{Error, Result};
use crate::account::{Account, as_root};
use crate::error::IoContext;
use crate::files;
use crate::protocol::VerbEnvironment;
use std::path::Path;

/// An option file with the password, which MariaDB's programs can read too.
pub const PASSWORD_FILE: &str = "/etc/mysql/systole-client.cnf";
/// The longest password that `CHANGE MASTER` accepts in every version.
const LENGTH: usize = 32;
const CURRENT: &str = "password=";
const PREVIOUS: &str = "# previous=";
const EXPECTED: &str = "# expected=";

/// Returns the password that both nodes derive from a shared secret.
pub fn derive(secret: &str) -> String {
    secret
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(LENGTH)
        .collect()
}

/// The content of [`PASSWORD_FILE`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Passwords {
    /// What the primary was last seen to accept.
    current: String,
    /// What a replica accepts until it has applied the change.
    previous: Option<String>,
    /// Those of this node's keys.
    expected: Vec<String>,
}

impl Passwords {
    /// Reads the file.
    pub fn read() -> Result<Passwords> {
        // Root owns the file for a moment while it is replaced.
        let text = as_root(|| files::read_text(PASSWORD_FILE))?;
        Passwords::parse(&text).ok_or(Error::NoPassword(PASSWORD_FILE))
    }

    fn parse(text: &str) -> Option<Passwords> {
        let values = |prefix| {
            text.lines()
                .filter_map(move |line| line.strip_prefix(prefix))
                .filter(|value| !value.is_empty())
                .map(str::to_owned)
        };
        Some(Passwords {
            current: values(CURRENT).next()?,
            previous: values(PREVIOUS).next(),
            expected: values(EXPECTED).collect(),
        })
    }

    fn text(&self) -> String {
        let mut text = format!("[client]\nuser=systole\n{CURRENT}{}\n", self.current);
        text.extend(
            self.previous
                .iter()
                .map(|value| format!("{PREVIOUS}{value}\n")),
        );
        text.extend(
            self.expected
                .iter()
                .map(|value| format!("{EXPECTED}{value}\n")),
        );
        text
    }

    fn write(&self) -> Result<()> {
        let owner = Account::current().uid;
        Ok(as_root(|| {
            files::write(Path::new(PASSWORD_FILE), self.text(), 0o600)?;
            rustix::fs::chown(PASSWORD_FILE, Some(owner), None)
                .context("change the owner of", PASSWORD_FILE)
        })?)
    }

    /// Returns the password to try first.
    pub fn current(&self) -> &str {
        &self.current
    }

    /// Returns the passwords to try if that one is refused.
    pub fn others(&self) -> impl Iterator<Item = &String> {
        let previous = self
            .previous
            .iter()
            .filter(|value| !self.expected.contains(value));
        self.expected
            .iter()
            .chain(previous)
            .filter(|value| **value != self.current)
    }
}

/// Records the password that the primary accepts. This also repairs the file.
pub fn adopt(password: &str) -> Result<()> {
    let text = as_root(|| Ok(files::read_optional_text(PASSWORD_FILE)?))?;
    let mut stored = text
        .as_deref()
        .and_then(Passwords::parse)
        .unwrap_or_default();
    if stored.current == password {
        return Ok(());
    }

    let replaced = std::mem::replace(&mut stored.current, password.to_owned());
    stored.previous = Some(replaced).filter(|value| !value.is_empty());
    stored.write()
}

/// Records the passwords of this node's keys, for the actions that get no secrets.
pub fn learn(request: &VerbEnvironment) -> Result<()> {
    if request.secret.is_empty() {
        return Ok(());
    }

    let stored = Passwords::read()?;
    let secrets = [&request.secret].into_iter().chain(&request.other_secrets);
    let expected: Vec<_> = secrets.map(|secret| derive(secret)).collect();
    // The usual case needs no write, so that it works on a full disk.
    let is_usual = stored.expected.is_empty() && expected == [stored.current()];
    if is_usual || expected == stored.expected {
        return Ok(());
    }
    Passwords { expected, ..stored }.write()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_missing_password_is_not_an_empty_one() {
        assert!(Passwords::parse("[client]\npassword=\n").is_none());
        assert!(Passwords::parse("[client]\nuser=systole\n").is_none());
    }

    #[test]
    fn each_known_password_is_tried_once() {
        let released = "[client]\nuser=systole\npassword=b\n";
        for (comments, others) in [
            ("", vec![]),
            ("# previous=a\n# expected=b\n# expected=c\n", vec!["c", "a"]),
            ("# previous=a\n# expected=b\n# expected=a\n", vec!["a"]),
        ] {
            let text = format!("{released}{comments}");
            let passwords = Passwords::parse(&text).unwrap();
            assert_eq!(passwords.current(), "b");
            assert_eq!(passwords.others().collect::<Vec<_>>(), others);
            assert_eq!(passwords.text(), text);
        }
    }
}
