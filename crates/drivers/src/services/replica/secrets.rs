//! The secrets from which replica scripts derive their passwords.

use sha2::{Digest, Sha256};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use systole_config::{AuthKey, AuthKeys};
use systole_host::config_files::keys;
use systole_replication::script::variable;

/// What a secret is for. A database's account can read its own, and must not learn another from it.
#[derive(Debug, Clone, Copy)]
pub enum SecretUse<'a> {
    /// The passwords of the script with this file name.
    Passwords(&'a OsStr),
    Tunnel,
}

/// Returns the secret of the signing key, which is empty for a key of the type `crc`.
pub fn of_signing_key(keys: &AuthKeys, purpose: SecretUse<'_>) -> String {
    keys.active_key()
        .and_then(|key| derive(key, purpose))
        .unwrap_or_default()
}

/// Returns a secret that is the same on both nodes, and does not reveal the key.
fn derive(key: &AuthKey, purpose: SecretUse<'_>) -> Option<String> {
    if key.secret().is_empty() {
        return None;
    }

    let label = match purpose {
        SecretUse::Passwords(script) if key.has_separate_secrets() => {
            [b"systole driver ", script.as_bytes(), b"\0"].concat()
        }
        SecretUse::Passwords(_) => b"systole copy setup\0".to_vec(),
        SecretUse::Tunnel => b"systole volume\0".to_vec(),
    };
    let digest = Sha256::new()
        .chain_update(label)
        .chain_update(key.secret())
        .finalize();
    Some(digest.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Returns the variables with the secrets of the keys that the daemon has loaded. A node that
/// accepts the primary's heartbeats thus knows its password, at every step of a key rotation.
///
/// Without a saved copy of the keys, which has a finding of its own, scripts keep their passwords.
pub(super) async fn variables(state_dir: PathBuf, purpose: SecretUse<'_>) -> Vec<(String, String)> {
    let read = tokio::task::spawn_blocking(move || keys::loaded(&state_dir));
    let Ok(Ok(keys)) = read.await else {
        return Vec::new();
    };

    let others = keys.keys.iter().filter(|key| key.index != keys.active);
    let others: Vec<_> = others.filter_map(|key| derive(key, purpose)).collect();
    vec![
        (variable::SECRET.to_owned(), of_signing_key(&keys, purpose)),
        (variable::OTHER_SECRETS.to_owned(), others.join(" ")),
    ]
}

#[cfg(test)]
#[test]
fn only_a_marked_key_gives_each_driver_its_own_secret() {
    let uses = [
        SecretUse::Passwords("mariadb-replica".as_ref()),
        SecretUse::Passwords("mirror".as_ref()),
        SecretUse::Tunnel,
    ];
    let beginnings =
        |key: &AuthKey| uses.map(|it| format!("{:.8}", derive(key, it).unwrap_or_default()));

    let mut key = AuthKey::from_random(1, systole_config::AuthMethod::Sealed, &[0; 32]);
    assert_eq!(beginnings(&key), ["45524276", "45524276", "58aef0b9"]);
    key.separate_secrets();
    assert_eq!(beginnings(&key), ["1a43a44e", "654e6ec0", "103287a4"]);
}
