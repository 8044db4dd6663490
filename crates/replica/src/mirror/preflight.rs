//! The checks of `setup` and `check`. They use no connection to the peer.

use super::error::{MirrorError, Result};
use super::options::{Exclusions, MirrorOptions};
use super::pull::backups::BACKUPS;
use super::ssh::{client, pairing, sshd::SshdSettings};
use super::state::{DURABLE, Fact, Mirror, Share};
use super::tree::{marker, walk::walk, watch::TreeWatcher};
use super::wire::Scope;
use super::{programs, role, rsync};
use crate::error::IoContext;
use crate::protocol::VerbEnvironment;
use std::path::Component;

const DATABASES: [&str; 6] = [
    "/var/lib/mysql",
    "/var/lib/mariadb",
    "/var/lib/postgresql",
    "/var/lib/pgsql",
    "/var/lib/mongodb",
    "/var/lib/redis",
];
/// Files that reveal a database in another place.
const DATABASE_FILES: [&str; 4] = ["ibdata1", "aria_log_control", "pg_control", "WiredTiger.wt"];
/// Nothing in or above these may be mirrored, or be on a volume.
pub const MACHINE_DIRECTORIES: [&str; 15] = [
    "/boot",
    "/dev",
    "/etc/ha.d",
    "/etc/network",
    "/etc/ssh",
    "/proc",
    "/root",
    "/run",
    "/sys",
    "/usr/bin",
    "/usr/lib/systole",
    "/var/lib/dpkg",
    "/var/lib/heartbeat",
    BACKUPS,
    DURABLE,
];

/// Refuses directories by their names alone.
pub fn names(mirror: &Mirror) -> Result<()> {
    for (index, Share { path, .. }) in mirror.shares.iter().enumerate() {
        let touches =
            |other: &&str| path.starts_with(other) || std::path::Path::new(other).starts_with(path);
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return Err(MirrorError::NotAbsolute(path.clone()));
        } else if MACHINE_DIRECTORIES.iter().any(touches) {
            return Err(MirrorError::MachineFiles(path.clone()));
        } else if DATABASES.iter().any(touches) {
            return Err(MirrorError::Database(path.clone()));
        }
        let mut others = mirror
            .shares
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != index);
        if let Some((_, above)) = others.find(|(_, other)| path.starts_with(&other.path)) {
            return Err(MirrorError::Overlap(path.clone(), above.path.clone()));
        }
    }
    Ok(())
}

/// Whether a file of this name belongs to a database server.
fn reveals_database(name: &std::ffi::OsStr) -> bool {
    DATABASE_FILES.iter().any(|known| name == *known)
}

/// Refuses a directory that contains a mount, or a new one with a database server's files. Later,
/// the passes report those of a running server.
pub fn content(share: &Share) -> Result<()> {
    marker::refuse_nested_mounts(share)?;
    let Some(root) = marker::open_unchecked(share)?.filter(|_| !share.has(Fact::Identity)) else {
        return Ok(());
    };
    let mut database = None;
    let mut watcher = TreeWatcher::excluding(Exclusions::new(
        &share.path,
        &MirrorOptions::from_environment().exclude,
    ));
    walk(
        &root,
        &Scope::everything(),
        Some(&mut watcher),
        |_, entry, _| {
            if reveals_database(entry.path.name()) {
                database = Some(share.path.join(entry.path.parent()));
            }
            Ok(())
        },
    )
    .context("read", &share.path)?;
    database.map_or(Ok(()), |path| Err(MirrorError::Database(path)))
}

/// Returns sshd's settings, if they would let the peer in.
pub fn sshd(environment: &VerbEnvironment) -> Result<SshdSettings> {
    programs::require("ssh", "openssh-client")?;
    let sshd = SshdSettings::read(client::peer_addresses(environment).next())?;
    sshd.require_usable().map(|()| sshd)
}

/// Fails if the peer could not log in to this node.
pub fn access(environment: &VerbEnvironment) -> Result<()> {
    pairing::require_intact(&sshd(environment)?)
}

/// Returns the findings of `check`.
pub fn findings(mirror: &Mirror, environment: &VerbEnvironment) -> Vec<MirrorError> {
    let mut results = vec![names(mirror), rsync::require()];
    // Only root can read the state and sshd's settings.
    if results[0].is_ok() && rustix::process::geteuid().is_root() {
        results.extend(mirror.shares.iter().map(marker::refuse_nested_mounts));
        results.extend([role::require_promotable(mirror), access(environment)]);
    }
    results.into_iter().filter_map(Result::err).collect()
}
