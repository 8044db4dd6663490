//! Systole's lines in `pg_hba.conf`. They admit any address until the peer has named its own.

use super::certificate;
use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::error::Result;
use crate::postgresql::process;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

/// A role that cannot exist, because PostgreSQL reserves the prefix. Any address is asked for its
/// password, which shows a reinstalled node that this server is part of a pair.
pub const PROBE_ROLE: &str = "pg_systole";
const OPEN: &str = "host replication,postgres systole all scram-sha-256";
const MANAGED: &str = " # Systole rewrites this line";

/// The addresses from which a node connects.
pub type Addresses = BTreeSet<IpAddr>;

/// Returns the file with the peer's addresses. It exists once the peer is known to follow its keys.
pub fn peer_file(cluster: &PgCluster) -> PathBuf {
    cluster.etc.join("systole.peer")
}

/// Reads [`peer_file`].
pub fn recorded(cluster: &PgCluster) -> Result<Option<Addresses>> {
    Ok(files::read_value(&peer_file(cluster), |text| {
        text.lines().map(|line| line.parse().ok()).collect()
    })?)
}

/// Stores the addresses for [`apply`].
pub fn record(cluster: &PgCluster, addresses: &Addresses) -> Result<()> {
    let _lock = cluster.lock_access()?;
    let lines: String = addresses
        .iter()
        .map(|address| format!("{address}\n"))
        .collect();
    if files::read_optional_text(peer_file(cluster))?.as_ref() != Some(&lines) {
        files::write(&peer_file(cluster), lines, 0o644)?;
    }
    Ok(())
}

fn is_ours(line: &[u8]) -> bool {
    line == OPEN.as_bytes() || line.ends_with(MANAGED.as_bytes()) && !line.starts_with(b"#")
}

fn rules(addresses: &Addresses, has_tls: bool) -> Vec<String> {
    if addresses.is_empty() {
        return vec![OPEN.to_owned()];
    }

    let kind = if has_tls { "hostssl" } else { "host" };
    let admitted = addresses.iter().map(|address| {
        let bits = if address.is_ipv4() { 32 } else { 128 };
        format!("{kind} replication,postgres systole {address}/{bits} scram-sha-256")
    });
    let others = [
        // A later rule for all users would admit the role, which can read every data file.
        "host replication,all systole all reject".to_owned(),
        format!("host replication {PROBE_ROLE} all scram-sha-256"),
    ];
    admitted.chain(others).map(|rule| rule + MANAGED).collect()
}

/// Updates Systole's lines in place, unless the user has replaced them.
pub fn apply(cluster: &PgCluster) -> Result<()> {
    let _lock = cluster.lock_access()?;
    let has_tls = certificate::is_enabled(&cluster.configuration());
    let wanted = rules(&recorded(cluster)?.unwrap_or_default(), has_tls);

    let mut has_changed = false;
    files::edit_lines(&cluster.hba_file(), |lines| {
        let Some(first) = lines.iter().position(|line| is_ours(line)) else {
            return;
        };
        let before = lines.clone();
        lines.retain(|line| !is_ours(line));
        lines.splice(first..first, wanted.into_iter().map(String::into_bytes));
        has_changed = *lines != before;
    })?;
    if has_changed {
        process::reload(cluster);
    }
    Ok(())
}

/// Admits a peer at any address, in the first line, where no other rule shadows it.
pub fn open(cluster: &PgCluster) -> Result<()> {
    if files::exists(peer_file(cluster))? {
        record(cluster, &Addresses::new())?;
    }

    let _lock = cluster.lock_access()?;
    files::edit_lines(&cluster.hba_file(), |lines| {
        lines.retain(|line| !is_ours(line));
        lines.insert(0, OPEN.into());
    })?;
    process::reload(cluster);
    Ok(())
}

/// Removes Systole's lines.
pub fn remove(cluster: &PgCluster) -> Result<()> {
    Ok(files::edit_lines(&cluster.hba_file(), |lines| {
        lines.retain(|line| !is_ours(line))
    })?)
}
