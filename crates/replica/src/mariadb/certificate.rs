//! Keeps the certificate of a server whose administrator has configured none. It proves each password
//! that the node knows, and names each address at which the peer may reach it.

use super::admission::resolve;
use super::error::Result;
use super::instance::{RuntimeFlag, runtime_file};
use super::password::Passwords;
use super::session::MariaSession;
use crate::account::as_root;
use crate::protocol::{self, VerbEnvironment};
use crate::wait::Deadline;
use crate::{files, tls};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Root's copy of the certificate, so that the replica still accepts it after a reboot.
pub const SAVED: &str = "/etc/mysql/systole-server.pem";
/// Begins a line with an address that the certificate names. PEM ignores it.
const ADDRESS: &str = "# address=";
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the file with the key and the certificate.
pub fn file() -> PathBuf {
    runtime_file("server.pem")
}

fn lock() -> Result<std::fs::File> {
    let deadline = Deadline::new("MariaDB's certificate", LOCK_TIMEOUT);
    Ok(files::wait_for_lock(
        &runtime_file("certificate.lock"),
        &deadline,
    )?)
}

/// Returns the addresses of both nodes, as far as the request tells them.
pub fn addresses(request: &VerbEnvironment) -> BTreeSet<IpAddr> {
    let source = |target: &IpAddr| protocol::source_address((*target, 1).into());
    let hosts = || request.peer_hosts.iter();

    let mut known: BTreeSet<_> = hosts().filter_map(|host| host.parse().ok()).collect();
    // A name service can be slow, so it is only asked if no address of the peer is given.
    if known.iter().all(|host| source(host) == Some(*host)) {
        known.extend(hosts().flat_map(|host| resolve(host)));
    }
    let own: Vec<_> = known.iter().filter_map(source).collect();
    known.extend(own);
    known
}

/// Writes a new key and certificate, unless the existing ones cover every password and address.
pub fn renew(mut addresses: BTreeSet<IpAddr>) -> Result<()> {
    let _lock = lock()?;
    let passwords = Passwords::read()?;
    let secrets = passwords.shared();

    if !files::exists(file())?
        && let Some(saved) = as_root(|| Ok(files::read_optional_text(SAVED)?))?
    {
        files::write(&file(), saved, 0o600)?;
    }

    let text = files::read_optional_text(file())?.unwrap_or_default();
    let named: BTreeSet<IpAddr> = text
        .lines()
        .filter_map(|line| line.strip_prefix(ADDRESS)?.parse().ok())
        .collect();
    if let Some(existing) = tls::parse(&text).first()
        && secrets.iter().all(|secret| tls::proves(existing, secret))
        && addresses.is_subset(&named)
    {
        return Ok(());
    }

    addresses.extend(named);
    let mut text = tls::of_pair(&secrets, &Vec::from_iter(addresses.iter().copied()))?;
    text.extend(addresses.iter().map(|host| format!("{ADDRESS}{host}\n")));
    RuntimeFlag::CertificatePending.set(true)?;
    files::write(&file(), &text, 0o600)?;
    Ok(as_root(|| files::write(Path::new(SAVED), text, 0o600))?)
}

/// Whether the server was started with this certificate's file.
pub fn is_used_by(server: &mut MariaSession) -> Result<bool> {
    Ok(server.value::<PathBuf>("@@ssl_cert")? == file())
}

/// Makes a running server present a renewed certificate. Its connections continue.
pub fn load(server: &mut MariaSession) -> Result<()> {
    if !RuntimeFlag::CertificatePending.is_set()? {
        return Ok(());
    }

    let _lock = lock()?;
    if is_used_by(server)? {
        server.execute("FLUSH LOCAL SSL")?;
    }
    RuntimeFlag::CertificatePending.set(false)
}
