//! The authkeys file: numbered keys and the choice of signing key. Secrets are wiped on drop, and
//! lines are masked before they reach a diagnostic. See systole-wire for signing.

mod accept;
mod audit;
mod joined;
mod lines;
mod protection;
mod rotation;

use serde::{Deserialize, Serialize};
use std::fmt;
use zeroize::Zeroizing;

pub(crate) use lines::{MAKE_KEY, parse};
pub use protection::{KeyName, KeySummary};
pub use rotation::{KeyRotation, RotationError};

/// The beginning of a `sealed` key that gives each replica driver its own secret. As a part of the key, it
/// cannot differ between nodes that hear each other, and any version can still use the key for heartbeats.
const SEPARATE_SECRETS: &[u8] = b"5e9a4a7e";

/// The parsed contents of authkeys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthKeys {
    /// The number of the signing key; always present in `keys`.
    pub active: u8,
    /// The keys in file order. Their numbers are unique.
    pub keys: Vec<AuthKey>,
    /// `#@ accept N`: keys that are accepted even though they are weaker than the signing key.
    pub accept: Vec<u8>,
    /// `#@ next N`: the new key of a rotation in progress; always present in `keys`.
    pub next: Option<u8>,
}

/// A numbered authentication key.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthKey {
    /// The key number, 0 to 15.
    pub index: u8,
    pub method: AuthMethod,
    pub(crate) secret: Zeroizing<Vec<u8>>,
}

impl AuthKey {
    /// Creates a key from random bytes. `sealed` uses all 32, `sha1` and `md5` use 20 as in
    /// Heartbeat's manuals, and `crc` uses none.
    pub fn from_random(index: u8, method: AuthMethod, random: &[u8; 32]) -> AuthKey {
        let length = match method {
            AuthMethod::Crc => 0,
            AuthMethod::Md5 | AuthMethod::Sha1 => 20,
            AuthMethod::Sealed => 32,
        };
        let digits = random
            .iter()
            .take(length)
            .flat_map(|byte| [byte >> 4, byte & 0xf]);
        let secret = digits
            .map(|digit| b"0123456789abcdef"[usize::from(digit)])
            .collect();
        AuthKey {
            index,
            method,
            secret: Zeroizing::new(secret),
        }
    }

    /// Marks a new `sealed` key, which keeps 224 random bits. Other keys have none to spare.
    pub fn separate_secrets(&mut self) {
        if self.method == AuthMethod::Sealed
            && let Some(start) = self.secret.get_mut(..SEPARATE_SECRETS.len())
        {
            start.copy_from_slice(SEPARATE_SECRETS);
        }
    }

    /// Returns whether each replica driver gets its own secret from this key.
    pub fn has_separate_secrets(&self) -> bool {
        self.method == AuthMethod::Sealed && self.secret.starts_with(SEPARATE_SECRETS)
    }

    /// Returns the key's line for authkeys, including the secret and the newline.
    pub fn line(&self) -> Zeroizing<Vec<u8>> {
        let blank: &[u8] = if self.secret.is_empty() { b"" } else { b" " };
        Zeroizing::new(
            [
                format!("{} {}", self.index, self.method).as_bytes(),
                blank,
                &self.secret,
                b"\n",
            ]
            .concat(),
        )
    }

    /// Returns the secret, which is empty only for `crc`. A caller that copies it must wipe the
    /// copy.
    pub fn secret(&self) -> &[u8] {
        &self.secret
    }
}

impl fmt::Debug for AuthKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({} {} ***)", self.index, self.method)
    }
}

/// The method used to authenticate frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthMethod {
    /// A checksum, which detects corruption but authenticates nothing.
    Crc,
    Md5,
    Sha1,
    /// Authenticated encryption. Heartbeat does not support it.
    Sealed,
}

impl AuthMethod {
    /// Compares the strength of two methods. Keys weaker than the signing key are rejected by
    /// default, because an attacker could otherwise use a weak key that was left in authkeys.
    pub(crate) fn is_weaker_than(self, other: AuthMethod) -> bool {
        let strength = |method| match method {
            AuthMethod::Crc => 0,
            AuthMethod::Md5 | AuthMethod::Sha1 => 1,
            AuthMethod::Sealed => 2,
        };
        strength(self) < strength(other)
    }
}

impl fmt::Display for AuthMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AuthMethod::Crc => "crc",
            AuthMethod::Md5 => "md5",
            AuthMethod::Sha1 => "sha1",
            AuthMethod::Sealed => "sealed",
        })
    }
}

impl AuthKeys {
    /// Returns the signing key.
    pub fn active_key(&self) -> Option<&AuthKey> {
        self.keys.iter().find(|key| key.index == self.active)
    }
}
