//! The secrets that the test plants, and the search for them.

use super::access::{Access, Action};
use serde::Deserialize;
use sha2::{Digest, Sha256};

pub const WEB_HOOK: &str = "Hook7c1e5a90d3b2";
pub const FENCE_PASSWORD: &str = "Fence48f0b6e2a17d";
pub const AGENT_PARAMETER: &str = "Agent93d5c7a1e04b";
pub const SCRIPT_ARGUMENT: &str = "Script26b8e4f9c05a";
pub const PRIVATE_NAME: &str = "Offer3e9b7d5f1a60";
pub const PAGE_TOKEN: &str = "Token51a9d0c3e7f28b64";

/// Passwords are made of the first characters of the derived secret.
const DERIVED_PREFIX: usize = 16;

/// A text that a user could read: a file, a path, a command line, an environment, or an output.
#[derive(Debug, Deserialize)]
pub struct SeenText {
    pub user: String,
    pub place: String,
    pub text: String,
}

/// The secrets of a pair, each with its name.
pub struct Secrets(Vec<(&'static str, String)>);

impl Secrets {
    /// Lists the planted secrets, the key, and the secret from which each driver derives its passwords.
    pub fn with_key(key: &str) -> Secrets {
        let [mariadb, postgresql, mirror] = ["mariadb-replica", "postgresql-replica", "mirror"]
            .map(|driver| {
                let digest = Sha256::digest(format!("systole driver {driver}\0{key}"));
                String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")))
            });
        let all = [
            ("key", key),
            ("MariaDB's password", &mariadb[..DERIVED_PREFIX]),
            ("PostgreSQL's password", &postgresql[..DERIVED_PREFIX]),
            ("mirror's secret", &mirror[..DERIVED_PREFIX]),
            ("private name", PRIVATE_NAME),
            ("web hook", WEB_HOOK),
            ("fence password", FENCE_PASSWORD),
            ("agent parameter", AGENT_PARAMETER),
            ("script argument", SCRIPT_ARGUMENT),
            ("page token", PAGE_TOKEN),
        ];
        Secrets(all.map(|(name, value)| (name, value.to_owned())).into())
    }

    /// Adds a password or private key that a driver has stored, however it was made.
    pub fn add_stored(&mut self, name: &'static str, value: &str) {
        self.0.push((name, value.to_owned()));
    }

    /// Returns an access for each secret in the text.
    pub fn found_in(&self, seen: &SeenText) -> Vec<Access> {
        // Without its zero bytes, UTF-16 reads as ASCII.
        let text = seen.text.replace('\0', "");
        let found = self.0.iter().filter(|(_, value)| text.contains(value));
        found
            .map(|(name, _)| Access {
                action: Action::Learn,
                target: format!("{name} in {}", seen.place),
                user: seen.user.clone(),
            })
            .collect()
    }
}
