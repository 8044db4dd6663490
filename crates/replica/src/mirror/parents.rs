//! The directories above a mirrored one. A private parent protects files whose own modes do not, so
//! the standby's must be as private as the source's.

use super::error::{MirrorError, Result};
use super::owners::{self, OwnerMap};
use super::state::{Fact, Share};
use super::tree::directory::OpenDirectory;
use super::wire::{Attributes, Parents};
use crate::error::IoContext;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The mode with which `setup` creates a missing parent for root.
const CREATED: u32 = 0o755;

struct Parent {
    path: PathBuf,
    directory: OpenDirectory,
    attributes: Attributes,
}

/// Opens the parents from the top down, without `/`.
fn open(path: &Path) -> io::Result<Vec<Parent>> {
    let root = OpenDirectory::trusted("/")?;
    let mut parents = Vec::new();
    for path in path.ancestors().skip(1) {
        if path.parent().is_none() {
            break;
        }
        let directory = root.descend(path)?;
        let mut attributes = Attributes::read(&directory.at("."), &directory.0.metadata()?)?;
        attributes
            .extended
            .retain(|(name, _)| !name.starts_with(b"user."));
        parents.push(Parent {
            path: path.to_owned(),
            directory,
            attributes,
        });
    }
    parents.reverse();
    Ok(parents)
}

/// Describes the source's parents.
pub fn describe(path: &Path) -> io::Result<Parents> {
    let mut parents = Parents::default();
    let mut ids = BTreeSet::new();
    for Parent { mut attributes, .. } in open(path)? {
        attributes.map_owners(|kind, id| {
            ids.insert((kind, id));
            id
        });
        parents.attributes.push(attributes);
    }
    for (kind, id) in ids.into_iter().filter(|(_, id)| *id != 0) {
        if let Some((name, _)) = owners::look_up(kind, &id.to_string())? {
            parents.names.push((kind, id, name));
        }
    }
    Ok(parents)
}

fn is_private(attributes: &Attributes) -> bool {
    attributes.mode & 0o001 == 0
}

/// Gives the source's owner and mode to each private parent that `setup` has created here, and keeps
/// following it. Any other is the administrator's. Returns the first that is private only on the
/// source.
pub fn follow(share: &Share, source: &Parents) -> Result<Option<PathBuf>> {
    // One bit for each level.
    let mut followed: u64 = share.get(Fact::Parents).unwrap_or(0);
    let mut exposed = None;
    let mut is_protected = false;
    let local = open(&share.path).context("open", &share.path)?;

    for ((parent, theirs), level) in local.iter().zip(&source.attributes).zip(0..u64::BITS) {
        let is_ours = followed & (1 << level) != 0 || is_private(theirs) && is_bare(parent)?;
        let mut actual = parent.attributes.clone();
        if is_ours && let Some(wanted) = translate(theirs, source).map_err(MirrorError::Accounts)? {
            followed |= 1 << level;
            share.set(Fact::Parents, followed)?;
            // A parent on a read-only file system must not stop the copying.
            let file = &parent.directory.0;
            if wanted != actual && wanted.write(file).and_then(|()| file.sync_all()).is_ok() {
                actual = wanted;
            }
        }

        is_protected |= is_private(&actual);
        if is_private(theirs) && !is_protected {
            exposed.get_or_insert(parent.path.clone());
        }
    }
    Ok(exposed)
}

/// Whether a directory is as `setup` creates it, and leads only to mirrored directories.
fn is_bare(parent: &Parent) -> Result<bool> {
    let Attributes {
        user, group, mode, ..
    } = parent.attributes;
    if (user, group, mode) != (0, 0, CREATED) {
        return Ok(false);
    }

    let shares = Share::all()?;
    let names = parent.directory.names().context("list", &parent.path)?;
    Ok(names.iter().all(|name| {
        let entry = parent.path.join(name);
        shares.iter().any(|share| share.path.starts_with(&entry))
    }))
}

/// Returns the attributes with local IDs, unless an account is missing. The services might then be
/// locked out after a failover.
fn translate(theirs: &Attributes, source: &Parents) -> io::Result<Option<Attributes>> {
    let mut owners = OwnerMap::default();
    for (kind, id, name) in &source.names {
        owners.learn(*kind, *id, name.clone())?;
    }
    if owners.missing().next().is_some() {
        return Ok(None);
    }

    let mut ours = theirs.clone();
    ours.map_owners(|kind, id| owners.local(kind, id));
    Ok(Some(ours))
}
