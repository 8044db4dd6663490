//! The password of the driver's accounts. It follows the primary's signing key, so during a key
//! rotation a node knows several. The local account may do everything, so it has a password of its
//! own, which never leaves the machine.

use super::error::{Error, Result};
use crate::account::{Account, as_root};
use crate::error::IoContext;
use crate::files;
use crate::protocol::VerbEnvironment;
use sha2::{Digest, Sha256};
use std::path::Path;

/// An option file with the password, which MariaDB's programs can read too.
pub const PASSWORD_FILE: &str = "/etc/mysql/systole-client.cnf";
/// The longest password that `CHANGE MASTER` accepts in every version.
const LENGTH: usize = 32;
const CURRENT: &str = "password=";
const PREVIOUS: &str = "# previous=";
const EXPECTED: &str = "# expected=";
const LOCAL: &str = "# local=";

/// Returns the password that both nodes derive from a shared secret.
pub fn derive(secret: &str) -> String {
    secret
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(LENGTH)
        .collect()
}

/// Returns the password of the local account. It cannot be computed from that of [`derive()`].
pub fn derive_local(secret: &str) -> String {
    let digest = Sha256::digest(format!("systole local account\0{secret}"));
    let digits: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    derive(&digits)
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
    /// The local account's for this node's keys, and for the one before.
    local: Vec<String>,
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
            local: values(LOCAL).collect(),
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
        text.extend(self.local.iter().map(|value| format!("{LOCAL}{value}\n")));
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

    /// Returns the passwords that only the nodes know. The previous one may have been rotated because
    /// somebody else has it.
    pub fn valid(&self) -> impl Iterator<Item = &String> {
        [&self.current].into_iter().chain(&self.expected)
    }

    /// Returns the passwords of the accounts between the nodes, in the order in which to try them.
    pub fn shared(&self) -> Vec<&str> {
        let mut passwords = Vec::new();
        for password in self.valid().chain(&self.previous) {
            if !passwords.contains(&password.as_str()) {
                passwords.push(password.as_str());
            }
        }
        passwords
    }

    /// Returns the separate passwords that the local account may have.
    pub fn local(&self) -> Vec<&str> {
        self.local.iter().map(String::as_str).collect()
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
    let secrets = || [&request.secret].into_iter().chain(&request.other_secrets);
    let mut learned = stored.clone();

    let expected: Vec<_> = secrets().map(|secret| derive(secret)).collect();
    if !stored.expected.is_empty() || expected != [stored.current()] {
        learned.expected = expected;
    }
    learned.local = secrets().map(|secret| derive_local(secret)).collect();
    let earlier = stored.local.iter().find(|old| !learned.local.contains(old));
    learned.local.extend(earlier.cloned());

    // The usual case needs no write, so that it works on a full disk.
    if learned == stored {
        return Ok(());
    }
    learned.write()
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
            ("# local=d\n", vec![]),
            ("# previous=a\n# expected=b\n# expected=c\n", vec!["c", "a"]),
            ("# previous=a\n# expected=b\n# expected=a\n", vec!["a"]),
        ] {
            let text = format!("{released}{comments}");
            let passwords = Passwords::parse(&text).unwrap();
            assert_eq!(passwords.current(), "b");
            assert_eq!(passwords.shared()[1..], others);
            assert_eq!(passwords.text(), text);
        }
    }
}
