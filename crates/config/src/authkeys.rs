//! authkeys: numbered keys and which of them signs. Keys are wiped on drop and never shown: lines are masked before
//! they reach a diagnostic.
//! Not here: signing (systole-wire).

mod accept;
mod apart;
mod lines;
mod protection;
mod rotation;
mod verdict;

use serde::{Deserialize, Serialize};
use std::fmt;
use zeroize::Zeroizing;

pub(crate) use lines::{MAKE_KEY, parse};
pub use protection::{KeyName, Protection};
pub use rotation::Rotation;

/// All keys of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthKeys {
    /// Number of the key that signs; always one of `keys`.
    pub active: u8,
    /// In the order of the file; no number twice.
    pub keys: Vec<Key>,
    /// `#@ accept N`: numbers of `keys` that are accepted although a stronger key signs.
    pub accept: Vec<u8>,
    /// `#@ next N`: the key that is being changed to; always one of `keys`.
    pub next: Option<u8>,
}

/// One key.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    /// 0 to 15.
    pub index: u8,
    pub method: Method,
    pub(crate) secret: Zeroizing<Vec<u8>>,
}

impl Key {
    /// A new key from 32 random bytes. `crc` uses none of them, and `sha1` as many as Heartbeat's manuals do.
    pub fn drawn(index: u8, method: Method, random: &[u8; 32]) -> Key {
        let length = match method {
            Method::Crc => 0,
            Method::Md5 | Method::Sha1 => 20,
            Method::Sealed => 32,
        };
        let digits = random.iter().take(length).flat_map(|byte| [byte >> 4, byte & 0xf]);
        let secret = digits.map(|digit| b"0123456789abcdef"[usize::from(digit)]).collect();
        Key { index, method, secret: Zeroizing::new(secret) }
    }

    /// Its line in authkeys, secret and line end included.
    pub fn line(&self) -> Zeroizing<Vec<u8>> {
        let blank: &[u8] = if self.secret.is_empty() { b"" } else { b" " };
        Zeroizing::new([format!("{} {}", self.index, self.method).as_bytes(), blank, &self.secret, b"\n"].concat())
    }

    /// The secret; empty for `crc`, else never. A caller that copies it must wipe the copy.
    pub fn secret(&self) -> &[u8] {
        &self.secret
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({} {} ***)", self.index, self.method)
    }
}

/// How frames are protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Method {
    /// A check sum: finds damage, keeps nobody out.
    Crc,
    Md5,
    Sha1,
    /// Encrypted too. Only Systole knows it.
    Sealed,
}

impl Method {
    /// A key is refused while a stronger one signs, because a forgotten line would undo what that one protects.
    pub(crate) fn is_weaker_than(self, other: Method) -> bool {
        let strength = |method| match method {
            Method::Crc => 0,
            Method::Md5 | Method::Sha1 => 1,
            Method::Sealed => 2,
        };
        strength(self) < strength(other)
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Method::Crc => "crc",
            Method::Md5 => "md5",
            Method::Sha1 => "sha1",
            Method::Sealed => "sealed",
        })
    }
}

impl AuthKeys {
    /// The key that signs.
    pub fn active_key(&self) -> Option<&Key> {
        self.keys.iter().find(|key| key.index == self.active)
    }
}
