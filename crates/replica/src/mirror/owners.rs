//! Maps users and groups by name, because their IDs can differ between the nodes.

use super::error::{MirrorError, Result};
use super::state::{Fact, Share};
use super::tree::{
    directory::{OpenDirectory, if_present},
    marker,
};
use super::wire::{OwnerKind, TreeEntry, TreePath};
use crate::{error::IoContext, files};
use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use systole_io::process;

const EXIT_NOT_FOUND: i32 = 2;
const TIMEOUT: Duration = Duration::from_secs(30);
const NOBODY: u32 = 65_534;
const ORPHANS: &str = "orphans";

/// The paths that were given to `nobody`, because this node lacks their owner.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Orphans {
    kind: OwnerKind,
    name: String,
    paths: BTreeSet<TreePath>,
}

/// Returns an account's entry, or an empty text if there is no such account. `getent` also knows
/// accounts from a directory service.
fn entry(kind: OwnerKind, name_or_id: &str) -> io::Result<String> {
    let database = match kind {
        OwnerKind::User => "passwd",
        OwnerKind::Group => "group",
    };
    let mut getent = crate::command::clean("getent");
    let output = process::run(getent.args(["--", database, name_or_id]), TIMEOUT)?;
    // Taking a failure for a missing account would give its files to another.
    if !matches!(output.status.code(), Some(0 | EXIT_NOT_FOUND)) {
        return Err(io::Error::other(format!(
            "getent {database}: {}",
            output.status
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Finds the name and the ID for either of them.
pub fn look_up(kind: OwnerKind, name_or_id: &str) -> io::Result<Option<(String, u32)>> {
    let line = entry(kind, name_or_id)?;
    let mut fields = line.split(':');
    Ok(fields
        .next()
        .map(str::to_owned)
        .zip(fields.nth(1).and_then(|id| id.parse().ok())))
}

/// Returns the users that a group's entry lists. Those who have it as their primary group may be
/// missing.
pub fn members(group: u32) -> io::Result<Vec<String>> {
    let line = entry(OwnerKind::Group, &group.to_string())?;
    let list = line.trim_end().split(':').nth(3).unwrap_or_default();
    Ok(list.split_terminator(',').map(str::to_owned).collect())
}

/// Returns the ID of a user's primary group, or `None` if there is no such user.
pub fn primary_group(user: &str) -> io::Result<Option<u32>> {
    let line = entry(OwnerKind::User, user)?;
    Ok(line.split(':').nth(3).and_then(|id| id.parse().ok()))
}

/// The local IDs for those of the source.
#[derive(Debug, Default)]
pub struct OwnerMap {
    ids: BTreeMap<(OwnerKind, u32), u32>,
    missing: Vec<(OwnerKind, String)>,
    orphans: BTreeMap<(OwnerKind, u32), Orphans>,
    /// The accounts whose IDs differ: the name, the source's ID and the local one.
    pub renumbered: Vec<(String, u32, u32)>,
}

impl OwnerMap {
    /// Records the name that an ID has on the source.
    pub fn learn(&mut self, kind: OwnerKind, id: u32, name: String) -> io::Result<()> {
        let local = match look_up(kind, &name)? {
            Some((_, local)) => {
                self.renumbered
                    .extend((local != id).then_some((name, id, local)));
                local
            }
            None => {
                self.missing.push((kind, name.clone()));
                // The files are still copied, but must not be given to another account.
                if look_up(kind, &id.to_string())?.is_some() {
                    self.orphans.insert(
                        (kind, id),
                        Orphans {
                            kind,
                            name,
                            paths: BTreeSet::new(),
                        },
                    );
                    NOBODY
                } else {
                    id
                }
            }
        };
        self.ids.insert((kind, id), local);
        Ok(())
    }

    /// Returns the local ID. One without a name is kept.
    pub fn local(&self, kind: OwnerKind, id: u32) -> u32 {
        self.ids.get(&(kind, id)).copied().unwrap_or(id)
    }

    /// Gives an entry of the source its local IDs.
    pub fn translate(&mut self, entry: &mut TreeEntry) {
        for owner in [
            (OwnerKind::User, entry.attributes.user),
            (OwnerKind::Group, entry.attributes.group),
        ] {
            if let Some(orphans) = self.orphans.get_mut(&owner) {
                orphans.paths.insert(entry.path.clone());
            }
        }
        entry.attributes.map_owners(|kind, id| self.local(kind, id));
    }

    /// Stores the intended owners for [`restore`].
    pub fn save_orphans(&self, share: &Share) -> Result<()> {
        let path = share.durable().join(ORPHANS);
        let stored = files::read_optional(&path)?;
        if self.orphans.is_empty() {
            return Ok(stored.map_or(Ok(()), |_| files::remove(&path))?);
        }

        let bytes = postcard::to_vec(&Vec::from_iter(self.orphans.values()))
            .map_err(io::Error::other)
            .context("write", &path)?;
        if stored.as_ref() != Some(&bytes) {
            files::write(&path, bytes, 0o600)?;
        }
        Ok(())
    }

    /// Returns a finding for each account that this node lacks.
    pub fn missing(&self) -> impl Iterator<Item = MirrorError> {
        self.missing.iter().map(|(kind, name)| match kind {
            OwnerKind::User => MirrorError::NoUser(name.clone()),
            OwnerKind::Group => MirrorError::NoGroup(name.clone()),
        })
    }
}

/// On a source, returns files to the owners that it lacked as a standby. Fails while it still lacks one.
pub fn restore(share: &Share) -> Result<()> {
    let record = share.durable().join(ORPHANS);
    let Some(bytes) = files::read_optional(&record)?.filter(|_| share.has(Fact::Source)) else {
        return Ok(());
    };
    let all: Vec<Orphans> = postcard::from_bytes(&bytes)
        .map_err(io::Error::other)
        .context("read", &record)?;

    let root = marker::open(share)?;
    for Orphans { kind, name, paths } in all {
        let (_, id) = look_up(kind, &name)
            .map_err(MirrorError::Accounts)?
            .ok_or(MirrorError::Orphaned(name))?;
        for path in paths {
            if_present(adopt(&root, &path, kind, id))
                .context("change the owner of", share.path.join(path.as_path()))?;
        }
    }
    Ok(files::remove(&record)?)
}

fn adopt(root: &OpenDirectory, path: &TreePath, kind: OwnerKind, id: u32) -> io::Result<()> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let entry = rustix::fs::openat(
        root.descend(path.parent())?.0,
        path.name(),
        flags,
        Mode::empty(),
    )?;
    let found = rustix::fs::fstat(&entry)?;
    let (user, group) = match kind {
        OwnerKind::User if found.st_uid == NOBODY => (Some(Uid::from_raw(id)), None),
        OwnerKind::Group if found.st_gid == NOBODY => (None, Some(Gid::from_raw(id))),
        _ => return Ok(()),
    };
    Ok(rustix::fs::chownat(
        entry,
        "",
        user,
        group,
        AtFlags::EMPTY_PATH,
    )?)
}
