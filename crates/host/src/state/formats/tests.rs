//! Tests round trips, bit flips and truncation of the generation file, the UUID file and their backup.
#![allow(clippy::unwrap_used)]

use super::{
    StoredIdentity, checksum, generation, generation_text, identity_text, parse_identity, uuid, verify_checksum,
};
use systole_types::{Generation, Uuid};

const KNOWN: StoredIdentity =
    StoredIdentity { uuid: Uuid(*b"sixteen of bytes"), generation: Generation(1_795_368_773) };

#[test]
fn the_generation_is_sixteen_bytes_as_heartbeat_writes_it() {
    assert_eq!(generation_text(KNOWN.generation), "     1795368773\n");
    assert_eq!(generation(b"     1795368773\n"), Some(KNOWN.generation));
    assert_eq!(generation(b"7\n"), Some(Generation(7)), "as a person writes it");
    for damaged in ["", "\n", "     17953687", "+7\n", "-7\n", "7 8\n", "18446744073709551615\n", "x\n"] {
        assert_eq!(generation(damaged.as_bytes()), None, "{damaged:?}");
    }
}

#[test]
fn a_uuid_is_sixteen_bytes_and_not_nothing() {
    assert_eq!(uuid(&KNOWN.uuid.0), Some(KNOWN.uuid));
    assert_eq!(uuid(&[0; 16]), None);
    assert_eq!(uuid(&[1; 15]), None);
    assert_eq!(uuid(&[1; 17]), None);
}

#[test]
fn corrupt_or_truncated_identity_is_rejected() {
    let text = identity_text(&KNOWN);
    assert_eq!(checksum(b"123456789"), 0xcbf4_3926, "the check value of CRC-32");
    assert_eq!(parse_identity(text.as_bytes()), Some(KNOWN), "{text}");
    for bit in 0..text.len() * 8 {
        let mut bytes = text.clone().into_bytes();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(parse_identity(&bytes), None, "bit {bit}");
    }
    for length in 0..text.len() {
        assert_eq!(parse_identity(&text.as_bytes()[..length]), None, "{length} bytes");
    }
}

#[test]
fn upper_case_or_missing_checksum_is_rejected() {
    let line = super::with_checksum("beta 1 2");
    assert_eq!(verify_checksum(line.trim_end()), Some("beta 1 2"));
    assert_eq!(verify_checksum(&line.trim_end().to_uppercase()), None);
    assert_eq!(verify_checksum("beta"), None);
}
