//! Decides whether a server is the peer's, before it is sent anything that depends on a password.
//!
//! An earlier release, or a server with the administrator's certificate, may be unable to prove that.
//! So a node insists on the proof only once it has seen one, and only while it can give one itself.

use super::encryption;
use super::error::{Error, Result};
use super::instance::{MariaInstance, STORE};
use super::password::Passwords;
use super::settings::ServerOptions;
use crate::account::as_root;
use crate::{files, tls};
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// An empty file, which exists once the peer has been verified.
pub const MARKER: &str = "/etc/mysql/systole-verify-peer";

/// What protects a connection from others on the network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Protection {
    Plain,
    /// Encrypted, but the server may be anybody's.
    Encrypted,
    /// The server is the peer's. MariaDB's own programs can verify that too, with the certificates in
    /// `anchor`, unless its certificate lacks the address.
    Verified {
        anchor: Option<String>,
    },
}

impl Protection {
    /// Judges the certificates that the server at `address` has presented.
    pub fn of(
        instance: &MariaInstance,
        chain: &[CertificateDer<'_>],
        address: IpAddr,
        passwords: &Passwords,
    ) -> Protection {
        let Some(leaf) = chain.first() else {
            return Protection::Encrypted;
        };
        if passwords.valid().any(|secret| tls::proves(leaf, secret)) {
            let anchor = tls::names(leaf, address).then(|| tls::pem(leaf));
            return Protection::Verified { anchor };
        }

        // An authority that cannot be read vouches for nobody. The audit reports the cause.
        let anchor = ServerOptions::read()
            .ok()
            .and_then(|options| configured(instance, &options, "ssl_ca"))
            .filter(|authorities| tls::is_issued_for(chain, address, authorities));
        match anchor {
            Some(_) => Protection::Verified { anchor },
            None => Protection::Encrypted,
        }
    }

    /// Returns the certificates with which MariaDB's programs can verify the server.
    pub fn anchor(&self) -> Option<&str> {
        match self {
            Protection::Verified { anchor } => anchor.as_deref(),
            Protection::Plain | Protection::Encrypted => None,
        }
    }

    /// Whether the anchor is a certificate that the driver has made with this password.
    pub fn proves(&self, password: &str) -> bool {
        let chain = tls::parse(self.anchor().unwrap_or_default());
        chain
            .first()
            .is_some_and(|leaf| tls::proves(leaf, password))
    }

    /// Saves the anchor, if there is one, and returns its file.
    pub fn save_anchor(&self, instance: &MariaInstance) -> Result<Option<PathBuf>> {
        let Some(anchor) = self.anchor() else {
            return Ok(None);
        };
        let path = anchor_file(instance);
        if files::read_optional_text(&path)?.as_deref() != Some(anchor) {
            files::write(&path, anchor, 0o600)?;
        }
        Ok(Some(path))
    }

    /// Fails unless a login may follow. `own_address` is this node's end of the connection.
    pub fn permit_login(&self, instance: &MariaInstance, own_address: IpAddr) -> Result<()> {
        let is_verified = matches!(self, Protection::Verified { .. });
        if is_verified == is_required()? {
            return Ok(());
        }

        let is_mutual = can_be_verified(instance, [own_address]);
        if !is_verified {
            return match is_mutual {
                Ok(false) => Ok(()),
                Ok(true) | Err(_) => Err(Error::Unverified),
            };
        }
        if let Ok(true) = is_mutual {
            // A read-only /etc must not end replication. `fit` reports the missing marker.
            let _ = as_root(|| files::touch(Path::new(MARKER)));
        }
        Ok(())
    }
}

/// Returns the file with which MariaDB's programs verify the primary.
pub fn anchor_file(instance: &MariaInstance) -> PathBuf {
    instance.directory.join(STORE).join("peer.pem")
}

/// Whether the peer has been verified before.
pub fn is_required() -> Result<bool> {
    Ok(files::exists(MARKER)?)
}

/// Accepts any server as the peer's, until it is next verified.
pub fn forget() -> Result<()> {
    Ok(as_root(|| files::remove(Path::new(MARKER)))?)
}

/// Reads the file that an option names, if this account can.
fn configured(instance: &MariaInstance, options: &ServerOptions, name: &str) -> Option<String> {
    files::read_text(instance.directory.join(options.get(name)?)).ok()
}

/// Whether a peer with the same authority can verify this node's server at one of these addresses.
pub fn can_be_verified(
    instance: &MariaInstance,
    addresses: impl IntoIterator<Item = IpAddr>,
) -> Result<bool> {
    let options = ServerOptions::read()?;
    if !encryption::is_configured(&options) {
        return Ok(true);
    }

    let read = |name| configured(instance, &options, name).unwrap_or_default();
    let (chain, authorities) = (tls::parse(&read("ssl_cert")), read("ssl_ca"));
    let mut addresses = addresses.into_iter();
    Ok(!encryption::is_disabled(&options)
        && addresses.any(|address| tls::is_issued_for(&chain, address, &authorities)))
}
