//! What is to be said about keys that can be read: crc, doors left open, secrets that can be guessed.
//! As in lines.rs, no word from here may hold more of the file than numbers and names of methods.

use super::lines::{MAKE_KEY, at};
use super::{Key, Method};
use crate::diagnostic::{Diagnostic, Page, Severity};
use std::collections::BTreeSet;
use std::ops::Range;

/// Shorter secrets can be found by trying.
const SECRET_MIN: usize = 16;
/// Up to this length letters alone are taken for a word, and digits alone for a date or a telephone number.
const WORD_MAX: usize = 24;
/// Secrets with fewer different bytes are a row of one key.
const DIFFERENT_MIN: usize = 6;
/// Keys that manuals and example files have published, in lower case.
const EXAMPLES: [&str; 13] = [
    "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
    "hi!",
    "hello!",
    "key",
    "mysecretkey",
    "secretkey",
    "supersecretkey",
    "somerandomstring",
    "this-is-a-secret-key",
    "put-the-forty-characters-here",
    "mettre-ici-les-quarante-caracteres",
    "put_a_secret_here",
    "changeme",
];

/// Everything that was read of the file.
pub(super) struct Keyring<'a> {
    pub active: u8,
    pub keys: &'a [(Key, Range<usize>)],
    /// `#@ accept N`, each with its place.
    pub accept: &'a [(u8, Range<usize>)],
    pub next: Option<&'a (u8, Range<usize>)>,
}

/// Judges the whole; the signing key must be among the keys.
pub(super) fn judge(page: Page<'_>, ring: &Keyring<'_>, found: &mut Vec<Diagnostic>) {
    let Some((signs, _)) = ring.keys.iter().find(|(key, _)| key.index == ring.active) else { return };
    for (key, span) in ring.keys {
        if key.method.is_weaker_than(signs.method) {
            let accepted = ring.accept.iter().any(|(index, _)| *index == key.index);
            found.push(if accepted {
                weaker_accepted(page, key, signs, span)
            } else {
                weaker_refused(page, key, signs, span)
            });
        } else if key.method == Method::Crc {
            found.push(crc(page, ring, key, span));
        }
    }
    found.extend(ring.next.map(|(index, span)| next(page, ring, *index, span)));
    for (index, span) in ring.accept {
        found.extend(accept(page, ring, signs, *index, span));
    }
    secrets(page, ring.keys, found);
}

/// crc signs, or is one more beside a crc that does.
fn crc(page: Page<'_>, ring: &Keyring<'_>, key: &Key, span: &Range<usize>) -> Diagnostic {
    let message = "crc protects nothing: any sender on this network can move or stop the service";
    let active = key.index == ring.active;
    let label = if active { "a check sum, no key" } else { "accepted too, although another key signs" };
    let diagnostic = at(page, Severity::Warning, "crc", span, message).label(label);
    if !active {
        return diagnostic.note("take this line out");
    }
    diagnostic
        .note(MAKE_KEY)
        .note("both nodes need the same line; --fix leaves crc, because it cannot reach the other node")
        .note("a running pair changes its key without an outage: systole keys rotate")
        .suggest(format!("{} sealed KEY", key.index))
}

fn weaker_accepted(page: Page<'_>, key: &Key, signs: &Key, span: &Range<usize>) -> Diagnostic {
    let (code, who) = match key.method {
        Method::Crc => ("crc-accepted", "any sender on this network"),
        _ => ("open-key-accepted", "anybody who has it"),
    };
    let message = format!(
        "key {} ({}) is accepted beside key {} ({}): {who} can still move or stop the service",
        key.index, key.method, signs.index, signs.method
    );
    at(page, Severity::Warning, code, span, message)
        .label(format!("the door that `#@ accept {}` holds open", key.index))
        .note(format!(
            "when every node has `auth {1}`, take `{0} {2}` and `#@ accept {0}` out on all of them",
            key.index, signs.index, key.method
        ))
}

fn weaker_refused(page: Page<'_>, key: &Key, signs: &Key, span: &Range<usize>) -> Diagnostic {
    let (code, why) = match key.method {
        Method::Crc => ("crc-refused", "a check sum beside it would let everybody in"),
        _ => ("open-key-refused", "an open form beside it would be a way around the seal"),
    };
    let message = format!(
        "key {} ({}) is refused, because key {} ({}) signs: {why}",
        key.index, key.method, signs.index, signs.method
    );
    at(page, Severity::Warning, code, span, message)
        .label("frames signed with it count as silence")
        .note(format!(
            "a node that still signs with it is not heard, and both would serve; while you change keys, add `#@ accept {}`",
            key.index
        ))
        .note("when every node signs with the other key, take this line out")
}

/// An accept line that names nothing, or that changes nothing.
fn accept(page: Page<'_>, ring: &Keyring<'_>, signs: &Key, index: u8, span: &Range<usize>) -> Option<Diagnostic> {
    let Some((key, _)) = ring.keys.iter().find(|(key, _)| key.index == index) else {
        return Some(no_such_key(page, ring, ("accept", "accept-no-such-key"), index, span));
    };
    let message = match (key.method, signs.method) {
        (Method::Crc, Method::Crc) => format!("key {index} is accepted without this line as long as a crc signs"),
        (method, signs) if method.is_weaker_than(signs) => return None,
        _ => format!(
            "key {index} ({}) is accepted without this line; only a key weaker than the signing one needs it",
            key.method
        ),
    };
    Some(at(page, Severity::Note, "accept-idle", span, message))
}

/// A change of keys that has not ended.
fn next(page: Page<'_>, ring: &Keyring<'_>, index: u8, span: &Range<usize>) -> Diagnostic {
    if ring.keys.iter().all(|(key, _)| key.index != index) {
        return no_such_key(page, ring, ("next", "next-no-such-key"), index, span);
    }
    at(page, Severity::Warning, "rotation-unfinished", span, format!("the change to key {index} has not ended"))
        .label("the old key is still accepted")
        .note("go on with it on every node: systole keys rotate")
}

fn no_such_key(
    page: Page<'_>,
    ring: &Keyring<'_>,
    (word, code): (&str, &'static str),
    index: u8,
    span: &Range<usize>,
) -> Diagnostic {
    let numbers: Vec<String> = ring.keys.iter().map(|(key, _)| key.index.to_string()).collect();
    at(page, Severity::Error, code, span, format!("`#@ {word}` names key {index}, which is not there"))
        .label(format!("there are: {}", numbers.join(", ")))
}

fn secrets(page: Page<'_>, keys: &[(Key, Range<usize>)], found: &mut Vec<Diagnostic>) {
    let keyed: Vec<&(Key, Range<usize>)> = keys.iter().filter(|(key, _)| key.method != Method::Crc).collect();
    for (position, (key, span)) in keyed.iter().enumerate() {
        if let Some(why) = weakness(key.secret()) {
            let message = format!("the secret of key {} {why}", key.index);
            found
                .push(at(page, Severity::Warning, "weak-secret", span, message).label("can be guessed").note(MAKE_KEY));
        }
        let twin = keyed.iter().take(position).find(|(other, _)| other.secret() == key.secret());
        if let Some((twin, _)) = twin {
            let message =
                format!("keys {} and {} have the same secret: if one leaks, so does the other", twin.index, key.index);
            found.push(at(page, Severity::Warning, "same-secret", span, message).note(MAKE_KEY));
        }
    }
}

/// `(stdin)=` of `openssl`, `SHA1` of `SHA1 (file) = ...`: copied with the key, and taken for it.
pub(super) fn is_label(secret: &[u8]) -> bool {
    secret.starts_with(b"(") && secret.ends_with(b")=")
        || [&b"SHA1"[..], b"MD5", b"SHA2", b"SHA256"].iter().any(|name| {
            secret
                .strip_prefix(*name)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(b"(") && rest.ends_with(b"="))
        })
}

/// Why a secret can be guessed, as the rest of a sentence.
fn weakness(secret: &[u8]) -> Option<&'static str> {
    let lower = zeroize::Zeroizing::new(secret.to_ascii_lowercase());
    if EXAMPLES.iter().any(|example| example.as_bytes() == &lower[..]) {
        return Some("stands in manuals as an example");
    }
    if is_label(secret) {
        return Some(
            "is what a program printed before the key: on all nodes, leave the key itself alone behind the method",
        );
    }
    if secret.len() < SECRET_MIN {
        return Some("is shorter than 16 bytes");
    }
    if secret.iter().collect::<BTreeSet<_>>().len() < DIFFERENT_MIN {
        return Some("is a few characters again and again");
    }
    let one_kind = secret.iter().all(u8::is_ascii_alphabetic) || secret.iter().all(u8::is_ascii_digit);
    (secret.len() < WORD_MAX && one_kind).then_some("looks like a single word or number")
}
