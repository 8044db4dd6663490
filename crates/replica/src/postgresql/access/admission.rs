//! Systole's lines in `pg_hba.conf`. They admit any address until the peer has named its own.

use super::certificate;
use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::error::Result;
use crate::postgresql::process;
use crate::postgresql::session::LoginMethods;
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
    // An editor may have added a carriage return, which the server ignores.
    let line = line.trim_ascii_end();
    line == OPEN.as_bytes() || line.ends_with(MANAGED.as_bytes()) && !line.starts_with(b"#")
}

/// Returns the methods by which the peer may ask for a login. Both nodes have the same rules, so it
/// is SCRAM unless the user has chosen a weaker method here.
pub fn login_methods(cluster: &PgCluster) -> LoginMethods {
    // Rules that cannot be read permit nothing.
    methods_in(&files::read_text(cluster.hba_file()).unwrap_or_default())
}

fn methods_in(rules: &str) -> LoginMethods {
    let mut before_ours = rules.lines().take_while(|line| !is_ours(line.as_bytes()));
    if before_ours.any(may_admit_without_scram) {
        LoginMethods::Any
    } else {
        LoginMethods::Scram
    }
}

/// `md5` uses SCRAM for this role. Included files and groups of users count as a match.
fn may_admit_without_scram(line: &str) -> bool {
    let rule = line.split('#').next().unwrap_or_default();
    let rule = rule.replace('"', "");
    match &rule.split_whitespace().collect::<Vec<_>>()[..] {
        [directive, ..] if directive.starts_with("include") => true,
        [kind, _, users, address, rest @ ..] if kind.starts_with("host") => {
            let matches = |user: &str| {
                matches!(user, "all" | "systole" | "") || user.starts_with(['+', '@', '/'])
            };
            let host = address.split('/').next().unwrap_or_default();
            users.split(',').any(matches)
                && !matches!(host, "127.0.0.1" | "::1" | "localhost" | "samehost")
                && rest
                    .iter()
                    .any(|word| matches!(*word, "trust" | "password"))
        }
        _ => false,
    }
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

#[cfg(test)]
#[test]
fn only_the_users_own_rule_for_the_peer_permits_a_weaker_login() {
    for (rules, expected) in [
        ("", LoginMethods::Scram),
        ("host all all all md5 # trust", LoginMethods::Scram),
        ("host all all 127.0.0.1/32 trust", LoginMethods::Scram),
        ("host all shop 10.0.0.0/8 password", LoginMethods::Scram),
        (
            &format!("{OPEN}\r\r\nhost all all all trust"),
            LoginMethods::Scram,
        ),
        (
            &format!("host all all all trust\n{OPEN}"),
            LoginMethods::Any,
        ),
        (
            "hostssl replication \"systole\" 10.0.0.2 255.255.255.255 password\r\n",
            LoginMethods::Any,
        ),
    ] {
        assert_eq!(methods_in(rules), expected, "{rules}");
    }
}
