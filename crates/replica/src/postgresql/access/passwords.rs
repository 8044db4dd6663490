//! The passwords of the role `systole`, one for each key in authkeys.
//!
//! libpq and earlier releases read only the first line of the password file. That line has the
//! password which the peer accepted last, even if its key is gone.

use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::error::{Error, Result};
use crate::postgresql::session::SqlSession;
use crate::protocol::VerbEnvironment;
use base64::prelude::{BASE64_STANDARD, Engine};
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use std::path::Path;

const PREFIX: &str = "*:*:*:systole:";
/// A verifier with more rounds is not the driver's.
const MAX_ROUNDS: u32 = 100_000;

/// Replaces a password file, which only its owner can read.
pub fn write(path: &Path, passwords: &[impl AsRef<str>]) -> Result<()> {
    let lines: String = passwords
        .iter()
        .map(|password| format!("{PREFIX}{}\n", password.as_ref()))
        .collect();
    Ok(files::write(path, lines, 0o600)?)
}

/// Returns the known passwords, the most likely one first.
pub fn read(cluster: &PgCluster) -> Result<Vec<String>> {
    let text = files::read_optional_text(cluster.password_file())?.unwrap_or_default();
    let passwords = text.lines().filter_map(|line| line.strip_prefix(PREFIX));
    Ok(passwords.map(str::to_owned).collect())
}

fn edit(cluster: &PgCluster, change: impl FnOnce(&mut Vec<String>)) -> Result<()> {
    let _lock = cluster.lock_access()?;
    let before = read(cluster)?;
    let mut after = before.clone();
    change(&mut after);
    if after == before {
        return Ok(());
    }
    write(&cluster.password_file(), &after)
}

/// Stores the daemon's current secrets, for the actions that get none.
pub fn learn(cluster: &PgCluster, request: &VerbEnvironment) -> Result<()> {
    if request.secret.is_empty() {
        return Ok(());
    }
    edit(cluster, |known| {
        known.truncate(1);
        for secret in std::iter::once(&request.secret).chain(&request.other_secrets) {
            if !known.contains(secret) {
                known.push(secret.clone());
            }
        }
    })
}

/// Tries each password, for as long as `is_wrong` blames it, and puts the accepted one first.
pub fn try_each<T>(
    cluster: &PgCluster,
    log_in: impl Fn(&str) -> Result<T>,
    is_wrong: impl Fn(&Error) -> bool,
) -> Result<T> {
    let mut failure = Error::NoPassword(cluster.password_file());
    for (index, password) in read(cluster)?.iter().enumerate() {
        match log_in(password) {
            Err(error) if is_wrong(&error) => failure = error,
            Ok(session) if index > 0 => {
                edit(cluster, |known| {
                    known.sort_by_key(|other| other != password)
                })?;
                return Ok(session);
            }
            result => return result,
        }
    }
    Err(failure)
}

/// Identifies a password without revealing it.
pub fn fingerprint(password: &str) -> String {
    BASE64_STANDARD.encode(Sha256::digest(format!("fingerprint {password}")))
}

/// Whether the role exists with another password.
pub fn role_has_other(session: &SqlSession, password: &str) -> Result<bool> {
    let verifier: Option<String> = session
        .value("SELECT coalesce(rolpassword, '') FROM pg_authid WHERE rolname = 'systole'")?;
    Ok(verifier.is_some_and(|verifier| is_verifier_of(&verifier, password) != Some(true)))
}

/// Recomputes the server key of a SCRAM verifier (RFC 5802). A trial login is no alternative,
/// because the server admits this role only from the peer.
fn is_verifier_of(verifier: &str, password: &str) -> Option<bool> {
    let parts: Vec<_> = verifier.split(['$', ':']).collect();
    let ["SCRAM-SHA-256", rounds, salt, _, server_key] = parts[..] else {
        return None;
    };
    let rounds = rounds.parse().ok().filter(|count| *count <= MAX_ROUNDS)?;

    let keyed = Hmac::<Sha256>::new_from_slice(password.as_bytes()).ok()?;
    let mut block = BASE64_STANDARD.decode(salt).ok()?;
    block.extend(1_u32.to_be_bytes());
    let mut salted = [0; 32];
    for _ in 0..rounds {
        block = keyed
            .clone()
            .chain_update(block)
            .finalize()
            .into_bytes()
            .to_vec();
        for (sum, byte) in salted.iter_mut().zip(&block) {
            *sum ^= byte;
        }
    }

    let key = Hmac::<Sha256>::new_from_slice(&salted)
        .ok()?
        .chain_update("Server Key");
    Some(BASE64_STANDARD.encode(key.finalize().into_bytes()) == server_key)
}

#[cfg(test)]
#[test]
fn a_verifier_matches_only_its_password() {
    let verifier = postgres_protocol::password::scram_sha_256(b"one");
    assert_eq!(is_verifier_of(&verifier, "one"), Some(true));
    assert_eq!(is_verifier_of(&verifier, "two"), Some(false));
    assert_eq!(is_verifier_of("md5abc", "one"), None);
}
