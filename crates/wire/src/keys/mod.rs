//! Signs and verifies frames with the numbered keys of authkeys.
//!
//! See auth/mod.rs for the digests. systole-config parses the file.

use crate::auth::{DigestMethod, DigestText, PreparedSecret, digest};
use crate::reject::DecodeError;
use crate::verified::{AuthProof, FrameFormat};
use systole_types::status::{KeyId, KeyUse};
use zeroize::Zeroizing;

const SLOTS: usize = 16;

/// All keys of a node. Signs with the active one, checks with the one that a frame names.
#[derive(Debug, Clone)]
pub struct KeyRing {
    active: RingKey,
    slots: [Option<RingKey>; SLOTS],
    /// The new key of a rotation in progress.
    next: Option<u8>,
    /// Set by [`KeyRing::crc_only`]: a crc checksum is accepted under any key number.
    crc_only: bool,
}

#[derive(Debug, Clone)]
struct RingKey {
    index: u8,
    method: DigestMethod,
    secret: PreparedSecret,
    /// False for a key that is weaker than the signing key, unless `#@ accept` allows it.
    accepted: bool,
}

/// Why a set of keys cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    #[error("key number {0} is above 15; choose a number from 1 to 15")]
    BadIndex(u8),
    #[error("key number {0} is defined twice; remove one of the two lines")]
    Twice(u8),
    #[error("key number {0} has no secret; every method except crc needs one")]
    NoSecret(u8),
    #[error("`auth {0}` refers to an undefined key; define key {0} or select another")]
    NoActive(u8),
    #[error("`#@ accept {0}` refers to an undefined key; define key {0} or remove the line")]
    NoAccepted(u8),
    #[error("`#@ next {0}` refers to an undefined key; define key {0} or remove the line")]
    NoNext(u8),
}

/// The length of the longest signature: a two-digit key number, a space, and a SHA-1 digest in hex.
const SIGNATURE_MAX: usize = 43;

/// A signature to be written: `INDEX " " HEXDIGEST`, on the stack.
pub(crate) struct Signature {
    text: [u8; SIGNATURE_MAX],
    len: usize,
}

impl Signature {
    fn new(index: u8, digest: &DigestText) -> Signature {
        let tens = (index >= 10).then_some(b'1');
        let index = tens.into_iter().chain([b'0'.wrapping_add(index % 10), b' ']);
        let mut signature = Signature { text: [0; SIGNATURE_MAX], len: 0 };
        for (to, byte) in signature.text.iter_mut().zip(index.chain(digest.as_bytes().iter().copied())) {
            *to = byte;
            signature.len = signature.len.saturating_add(1);
        }
        signature
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.text.get(..self.len).unwrap_or_default()
    }
}

impl KeyRing {
    /// Keys as (number, method, secret bytes as written in authkeys); `active` is the number that signs.
    /// A secret given with crc is ignored, as Heartbeat does. The secret bytes are wiped.
    ///
    /// Frames signed with any of the keys are accepted, so that keys can be rotated one node at a time. Keys weaker
    /// than the signing key are not, because an attacker could use a weak key that was left in authkeys.
    ///
    /// # Errors
    /// [`KeysError`] for the first entry that cannot be used.
    pub fn new(active: u8, keys: impl IntoIterator<Item = (u8, DigestMethod, Vec<u8>)>) -> Result<KeyRing, KeysError> {
        let mut slots: [Option<RingKey>; SLOTS] = Default::default();
        for (index, method, secret) in keys {
            let slot = slots.get_mut(usize::from(index)).ok_or(KeysError::BadIndex(index))?;
            if slot.is_some() {
                return Err(KeysError::Twice(index));
            }
            if method != DigestMethod::Crc && secret.is_empty() {
                return Err(KeysError::NoSecret(index));
            }
            *slot = Some(RingKey { index, method, secret: PreparedSecret::new(method, secret), accepted: true });
        }
        let key = slots.get(usize::from(active)).cloned().flatten().ok_or(KeysError::NoActive(active))?;
        for other in slots.iter_mut().flatten() {
            other.accepted = match other.method {
                DigestMethod::Crc => key.method == DigestMethod::Crc,
                DigestMethod::Md5 | DigestMethod::Sha1 => key.method != DigestMethod::Sealed,
                DigestMethod::Sealed => true,
            };
        }
        Ok(KeyRing { active: key, slots, next: None, crc_only: false })
    }

    /// Accepts this key even if it is weaker than the signing key (`#@ accept N`). Meant for migration only: accepting
    /// crc opens the cluster to every host on the network.
    ///
    /// # Errors
    /// There is no such key.
    pub fn accept(mut self, index: u8) -> Result<KeyRing, KeysError> {
        let key = self.slots.get_mut(usize::from(index)).and_then(Option::as_mut);
        key.ok_or(KeysError::NoAccepted(index))?.accepted = true;
        Ok(self)
    }

    /// Sets the new key of a rotation (`#@ next N`), which heartbeats then announce.
    ///
    /// # Errors
    /// There is no such key.
    pub fn change_to(self, index: u8) -> Result<KeyRing, KeysError> {
        self.slot(index).ok_or(KeysError::NoNext(index))?;
        Ok(KeyRing { next: Some(index), ..self })
    }

    /// The numbers and fingerprints of the signing key and the next key, which are safe to announce.
    pub fn in_use(&self) -> KeyUse {
        let id = |key: &RingKey| {
            let digest = digest(&key.secret, b"mark");
            let digits = digest.as_bytes().iter().take(8).filter_map(|digit| char::from(*digit).to_digit(16));
            KeyId { index: key.index, mark: digits.fold(0, |mark, digit| (mark << 4) | digit) }
        };
        KeyUse { signs: id(&self.active), next: self.next.and_then(|index| self.slot(index)).map(id) }
    }

    fn slot(&self, index: u8) -> Option<&RingKey> {
        self.slots.get(usize::from(index))?.as_ref()
    }

    /// Derives the encryption key for one sender and session from key number `index`.
    pub(crate) fn derive(&self, index: u8, origin: &[u8]) -> Result<Zeroizing<[u8; 32]>, DecodeError> {
        let missing = if self.crc_only { DecodeError::NoKey(index) } else { DecodeError::UnknownKey(index) };
        self.slot(index).ok_or(missing)?.secret.derive(origin).ok_or(DecodeError::WrongDigest(index))
    }

    /// For tools that look at frames without having the keys: a digest short enough for crc is checked as crc
    /// under any number, every other one is refused with [`DecodeError::NoKey`]. A daemon must never use this.
    pub fn crc_only() -> KeyRing {
        let active = RingKey {
            index: 1,
            method: DigestMethod::Crc,
            secret: PreparedSecret::new(DigestMethod::Crc, Vec::new()),
            accepted: true,
        };
        KeyRing { active, slots: Default::default(), next: None, crc_only: true }
    }

    /// Number and method of the key that signs.
    pub fn active(&self) -> (u8, DigestMethod) {
        (self.active.index, self.active.method)
    }

    pub(crate) fn sign(&self, data: &[u8]) -> Signature {
        Signature::new(self.active.index, &digest(&self.active.secret, data))
    }

    /// Verifies a received signature over `data`, with the key that the signature names. Heartbeat uses its own active
    /// key for netstrings instead, which breaks key rotation.
    pub(crate) fn check(&self, form: FrameFormat, signature: &[u8], data: &[u8]) -> Result<AuthProof, DecodeError> {
        let (index, given) = split_signature(signature).ok_or(DecodeError::BadSignature)?;
        let key = match self.slot(index) {
            Some(key) if key.method == DigestMethod::Sealed => return Err(DecodeError::WrongDigest(index)),
            Some(key) if key.accepted => key,
            Some(key) if key.method == DigestMethod::Crc => return Err(DecodeError::WeakKey(index)),
            Some(_) => return Err(DecodeError::OpenKey(index)),
            None if self.crc_only && given.len() <= 8 => &self.active,
            None if self.crc_only => return Err(DecodeError::NoKey(index)),
            None => return Err(DecodeError::UnknownKey(index)),
        };
        if digest(&key.secret, data).matches(given) {
            Ok(AuthProof { form, method: key.method, key: index })
        } else {
            Err(DecodeError::WrongDigest(index))
        }
    }
}

/// Splits a signature, `INDEX " " HEXDIGEST`, into key number and digest. The number is in unpadded decimal.
fn split_signature(text: &[u8]) -> Option<(u8, &[u8])> {
    let blank = text.iter().take(3).position(|b| *b == b' ')?;
    let (index, digest) = text.split_at_checked(blank)?;
    let digest = digest.get(1..)?;
    let index = match index {
        [one @ b'0'..=b'9'] => one.wrapping_sub(b'0'),
        [b'1', one @ b'0'..=b'5'] => one.wrapping_sub(b'0').wrapping_add(10),
        _ => return None,
    };
    let is_hex = digest.iter().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    (is_hex && (1..=40).contains(&digest.len())).then_some((index, digest))
}

#[cfg(test)]
mod tests;
