//! The secrets from which replica scripts derive their passwords.

use sha2::{Digest, Sha256};
use std::path::PathBuf;
use systole_config::{AuthKey, AuthKeys};
use systole_host::config_files::keys;
use systole_replication::script::variable;

/// What a secret is for. A database's account can read its own, and must not learn a volume's keys from it.
#[derive(Debug, Clone, Copy)]
pub enum SecretUse {
    Passwords,
    Tunnel,
}

/// Returns the secret of the signing key, which is empty for a key of the type `crc`.
pub fn of_signing_key(keys: &AuthKeys, purpose: SecretUse) -> String {
    keys.active_key()
        .and_then(|key| derive(key, purpose))
        .unwrap_or_default()
}

/// Returns a secret that is the same on both nodes, and does not reveal the key.
fn derive(key: &AuthKey, purpose: SecretUse) -> Option<String> {
    if key.secret().is_empty() {
        return None;
    }

    let label = match purpose {
        SecretUse::Passwords => "systole copy setup\0",
        SecretUse::Tunnel => "systole volume\0",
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
pub(super) async fn variables(state_dir: PathBuf, purpose: SecretUse) -> Vec<(String, String)> {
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
