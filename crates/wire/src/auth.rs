//! Heartbeat's three digests (CRC, HMAC-MD5, HMAC-SHA1) in their text form, and key derivation for
//! encrypted frames.
//!
//! See keys.rs for key selection, and netstring.rs and text.rs for which bytes are signed.

use hmac::{Hmac, KeyInit, Mac};
use md5::Md5;
use serde::Serialize;
use sha1::Sha1;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::{Zeroize, Zeroizing};

/// Block size of MD5, SHA-1 and SHA-256; HMAC hashes longer keys first and fills shorter ones with
/// zeros.
const BLOCK: usize = 64;
/// Longest digest text: SHA-1.
const DIGEST_MAX: usize = 40;
/// Domain separation for the two uses of a `sealed` key, so that a published digest is never an
/// encryption key.
const FOR_SEAL: &[u8] = b"systole seal 1 ";
const FOR_DIGEST: &[u8] = b"systole digest ";

/// An authentication method in authkeys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DigestMethod {
    /// A checksum without a key. It detects corruption but does not authenticate the sender.
    Crc,
    /// HMAC-MD5.
    Md5,
    /// HMAC-SHA1.
    Sha1,
    /// ChaCha20-Poly1305, which also encrypts. Heartbeat does not support it.
    Sealed,
}

impl DigestMethod {
    /// The method's name in authkeys.
    pub fn as_str(self) -> &'static str {
        match self {
            DigestMethod::Crc => "crc",
            DigestMethod::Md5 => "md5",
            DigestMethod::Sha1 => "sha1",
            DigestMethod::Sealed => "sealed",
        }
    }
}

/// A key with its HMAC padding blocks already hashed, which halves the work for a short frame. It
/// is never printed, and the `zeroize` features of the hash crates wipe it on drop.
#[derive(Clone)]
pub(crate) enum PreparedSecret {
    /// Crc has no key.
    None,
    Md5(Hmac<Md5>),
    Sha1(Hmac<Sha1>),
    /// The master key, from which the encryption keys are derived.
    Sealed(Hmac<Sha256>),
}

impl PreparedSecret {
    /// Prepares a key from authkeys for `method`, and wipes the input.
    pub(crate) fn new(method: DigestMethod, mut key: Vec<u8>) -> PreparedSecret {
        let mut block = [0; BLOCK];
        let fill = |block: &mut [u8; BLOCK], bytes: &[u8]| {
            block
                .iter_mut()
                .zip(bytes)
                .for_each(|(to, from)| *to = *from)
        };
        match method {
            DigestMethod::Crc => {}
            DigestMethod::Md5 if key.len() > BLOCK => {
                fill(&mut block, &<Md5 as md5::Digest>::digest(&key))
            }
            DigestMethod::Sha1 if key.len() > BLOCK => {
                fill(&mut block, &<Sha1 as sha1::Digest>::digest(&key))
            }
            DigestMethod::Sealed if key.len() > BLOCK => {
                fill(&mut block, &<Sha256 as sha2::Digest>::digest(&key))
            }
            DigestMethod::Md5 | DigestMethod::Sha1 | DigestMethod::Sealed => fill(&mut block, &key),
        }
        key.zeroize();
        let secret = match method {
            DigestMethod::Crc => PreparedSecret::None,
            DigestMethod::Md5 => PreparedSecret::Md5(Hmac::new((&block).into())),
            DigestMethod::Sha1 => PreparedSecret::Sha1(Hmac::new((&block).into())),
            DigestMethod::Sealed => PreparedSecret::Sealed(Hmac::new((&block).into())),
        };
        block.zeroize();
        secret
    }

    /// Derives the encryption key for one sender and session. `None` unless this is a `sealed` key.
    pub(crate) fn derive(&self, origin: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
        let PreparedSecret::Sealed(mac) = self else {
            return None;
        };
        Some(Zeroizing::new(
            mac.clone()
                .chain_update(FOR_SEAL)
                .chain_update(origin)
                .finalize()
                .into_bytes()
                .into(),
        ))
    }
}

impl std::fmt::Debug for PreparedSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

/// A digest as printed in a frame: lower-case hex, on the stack.
#[derive(Clone, Copy)]
pub(crate) struct DigestText {
    text: [u8; DIGEST_MAX],
    len: usize,
}

impl DigestText {
    fn of_bytes(digest: &[u8]) -> Self {
        let mut text = [0; DIGEST_MAX];
        for (two, byte) in text.as_chunks_mut().0.iter_mut().zip(digest) {
            *two = [hex_digit(byte >> 4), hex_digit(byte & 0xf)];
        }
        DigestText {
            text,
            len: digest.len().saturating_mul(2).min(DIGEST_MAX),
        }
    }

    /// Formats a number like C's `%x`, without padding.
    fn of_number(number: u32) -> Self {
        let mut text = [0; DIGEST_MAX];
        let zeros = number.leading_zeros().checked_div(4).unwrap_or(0).min(7);
        let digits = (zeros..8).map(|i| {
            let shift = 7u32.saturating_sub(i).saturating_mul(4);
            hex_digit((number.checked_shr(shift).unwrap_or(0) & 0xf) as u8)
        });
        let mut len = 0usize;
        for (to, digit) in text.iter_mut().zip(digits) {
            *to = digit;
            len = len.saturating_add(1);
        }
        DigestText { text, len }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.text.get(..self.len).unwrap_or_default()
    }

    /// Compares with a received digest in constant time.
    pub(crate) fn matches(&self, given: &[u8]) -> bool {
        self.as_bytes().ct_eq(given).into()
    }
}

fn hex_digit(nibble: u8) -> u8 {
    if nibble < 10 {
        b'0'.wrapping_add(nibble)
    } else {
        b'a'.wrapping_add(nibble.wrapping_sub(10))
    }
}

/// Computes the digest of `data` with the secret's method.
pub(crate) fn digest(secret: &PreparedSecret, data: &[u8]) -> DigestText {
    match secret {
        PreparedSecret::None => DigestText::of_number(crc(data)),
        PreparedSecret::Md5(mac) => {
            DigestText::of_bytes(&mac.clone().chain_update(data).finalize().into_bytes())
        }
        PreparedSecret::Sha1(mac) => {
            DigestText::of_bytes(&mac.clone().chain_update(data).finalize().into_bytes())
        }
        // A digest made with a `sealed` key is never accepted as a signature. It is used only in
        // echo requests to ping nodes and for key fingerprints.
        PreparedSecret::Sealed(mac) => DigestText::of_bytes(
            &mac.clone()
                .chain_update(FOR_DIGEST)
                .chain_update(data)
                .finalize()
                .into_bytes(),
        ),
    }
}

/// CRC-32 with polynomial 0x04C11DB7, most significant bit first, initial value 0, complemented at
/// the end. Not the `crc32` of zlib, and not `cksum`, which appends the length.
fn crc(data: &[u8]) -> u32 {
    let mut value: u32 = 0;
    for byte in data {
        let [top, ..] = value.to_be_bytes();
        #[allow(
            clippy::indexing_slicing,
            reason = "a u8 is always a valid index into 256 entries"
        )]
        let entry = CRC_TABLE[usize::from(top ^ byte)];
        value = (value << 8) ^ entry;
    }
    !value
}

const CRC_TABLE: [u32; 256] = crc_table();

#[allow(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "runs at compile time only"
)]
const fn crc_table() -> [u32; 256] {
    let mut table = [0u32; 256];
    let mut i = 0;
    while i < 256 {
        let mut value = (i as u32) << 24;
        let mut bit = 0;
        while bit < 8 {
            value = if value & 0x8000_0000 != 0 {
                (value << 1) ^ 0x04c1_1db7
            } else {
                value << 1
            };
            bit += 1;
        }
        table[i] = value;
        i += 1;
    }
    table
}

#[cfg(test)]
mod tests {
    //! Checks the digests against `tests/vectors/digests.json`, which Heartbeat computed.
    #![allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing
    )]

    use super::*;

    fn unhex(text: &str) -> Vec<u8> {
        (0..text.len())
            .step_by(2)
            .map(|i| u8::from_str_radix(&text[i..i + 2], 16).unwrap())
            .collect()
    }

    #[test]
    fn digests_are_those_of_the_original() {
        let json: serde_json::Value =
            serde_json::from_str(include_str!("../tests/vectors/digests.json")).unwrap();
        let mut methods = std::collections::BTreeMap::new();
        for entry in json.as_array().unwrap() {
            let method = match entry["method"].as_str().unwrap() {
                "crc" => DigestMethod::Crc,
                "md5" => DigestMethod::Md5,
                "sha1" => DigestMethod::Sha1,
                other => panic!("unknown method {other}"),
            };
            let secret =
                PreparedSecret::new(method, entry["key"].as_str().unwrap().as_bytes().to_vec());
            let text = digest(&secret, &unhex(entry["data_hex"].as_str().unwrap()));
            let expected = entry["digest"].as_str().unwrap();
            assert_eq!(
                std::str::from_utf8(text.as_bytes()).unwrap(),
                expected,
                "{entry}"
            );
            assert!(text.matches(expected.as_bytes()));
            *methods.entry(method.as_str()).or_insert(0) += 1;
        }
        assert_eq!(methods.len(), 3);
        assert!(methods.values().all(|n| *n > 3), "{methods:?}");
    }

    #[test]
    fn a_number_prints_as_c_prints_it() {
        for number in [
            0,
            1,
            0xf,
            0x10,
            0x1f_fff,
            0x0e3b_5da3,
            0x8000_0000,
            u32::MAX,
        ] {
            assert_eq!(
                DigestText::of_number(number).as_bytes(),
                format!("{number:x}").as_bytes()
            );
        }
    }

    #[test]
    fn a_digest_matches_only_itself() {
        let text = digest(
            &PreparedSecret::new(DigestMethod::Crc, Vec::new()),
            b"123456789",
        );
        assert!(text.matches(b"765e7680"));
        for other in [
            &b"765E7680"[..],
            b"0765e7680",
            b"765e768",
            b"765e76801",
            b"",
            b"765e7681",
        ] {
            assert!(!text.matches(other));
        }
    }

    #[test]
    fn a_secret_is_not_shown() {
        let shown = format!(
            "{:?}",
            PreparedSecret::new(DigestMethod::Md5, b"AB".to_vec())
        );
        assert!(!shown.contains("AB") && !shown.contains("65"), "{shown}");
    }
}
