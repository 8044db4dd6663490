//! Turns TLS on, with a self-signed certificate, unless the user has configured TLS.

use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::conf::{PgConfiguration, is_on, quote};
use crate::postgresql::error::Result;
use crate::postgresql::process;
use std::path::PathBuf;

/// The name of the file with the key and the certificate.
pub const PEM: &str = "systole.pem";
const HEADER: &str = "# Written by Systole, which withdraws these lines when you configure TLS.";

/// Returns the file with the TLS settings. It sorts before the user's files.
pub fn settings_file(cluster: &PgCluster) -> PathBuf {
    cluster.etc.join("conf.d/00-systole-tls.conf")
}

/// Whether the server offers TLS with this configuration.
pub fn is_enabled(configuration: &PgConfiguration) -> bool {
    configuration.get("ssl").is_some_and(is_on)
}

/// Whether the user's own settings keep TLS off. Settings that have never been in use could prevent
/// a start.
pub fn is_declined(configuration: &PgConfiguration) -> bool {
    let mut entries = configuration.entries.iter();
    !is_enabled(configuration) && entries.any(|entry| entry.name.starts_with("ssl"))
}

/// Adds the settings that TLS lacks, and withdraws those that the user has made.
pub fn provide(cluster: &PgCluster) -> Result<()> {
    let _lock = cluster.lock_access()?;
    let file = settings_file(cluster);
    let configuration = cluster.configuration();
    let user_sets = |name: &str| {
        let mut entries = configuration.entries.iter();
        entries.any(|entry| entry.name == name && entry.location.file != file)
    };

    let wanted = if user_sets("ssl") || is_declined(&configuration) {
        None
    } else if user_sets("ssl_cert_file") || user_sets("ssl_key_file") {
        Some(format!("{HEADER}\nssl = on\n"))
    } else {
        let pem = cluster.etc.join(PEM);
        if !files::exists(&pem)? {
            files::write(&pem, crate::tls::self_signed()?, 0o600)?;
            process::reload(cluster);
        }
        let pem = quote(&pem.to_string_lossy());
        Some(format!(
            "{HEADER}\nssl = on\nssl_cert_file = {pem}\nssl_key_file = {pem}\n"
        ))
    };
    if files::read_optional_text(&file)? == wanted {
        return Ok(());
    }

    match wanted {
        Some(text) => files::write(&file, text, 0o644)?,
        None => files::remove(&file)?,
    }
    process::reload(cluster);
    Ok(())
}
