//! The directories above a mirrored one. A private parent protects files whose own modes do not, so
//! the standby's must be as private as the source's, and still admit the same services.

use super::error::{MirrorError, Result};
use super::owners::{self, OwnerMap};
use super::state::{Fact, Share};
use super::tree::directory::OpenDirectory;
use super::wire::{Attributes, OwnerKind, Parents};
use crate::error::IoContext;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The mode with which `setup` creates a missing parent for root.
const CREATED: u32 = 0o755;

/// A user whom a group lets into a parent on the source, and who is not in that group here.
#[derive(Debug, Clone)]
pub struct MissingMember {
    user: String,
    group: String,
}

/// How a parent on the standby differs from the source's.
#[derive(Debug, Clone)]
pub enum ParentFinding {
    /// Every user can enter it, and only the administrator may change it.
    Public(PathBuf),
    /// Every user can enter it, because the source's mode would lock this one out.
    LeftOpen(PathBuf, MissingMember),
    /// It has the source's mode, and this user has since left its group, or joined it on the source.
    LocksOut(PathBuf, MissingMember),
}

impl From<ParentFinding> for MirrorError {
    fn from(finding: ParentFinding) -> MirrorError {
        match finding {
            ParentFinding::Public(directory) => MirrorError::PublicParent(directory),
            ParentFinding::LeftOpen(directory, MissingMember { user, group }) => {
                MirrorError::ParentLeftOpen {
                    directory,
                    user,
                    group,
                }
            }
            ParentFinding::LocksOut(directory, MissingMember { user, group }) => {
                MirrorError::ParentLocksOut {
                    directory,
                    user,
                    group,
                }
            }
        }
    }
}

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
    let mut admitted = BTreeSet::new();
    for Parent { attributes, .. } in open(path)? {
        ids.extend(accounts(&attributes));
        admitted.extend(admitted_groups(&attributes));
        parents.attributes.push(attributes);
    }

    for (kind, id) in ids.into_iter().filter(|(_, id)| *id != 0) {
        if let Some((name, _)) = owners::look_up(kind, &id.to_string())? {
            parents.names.push((kind, id, name));
        }
    }
    for group in admitted {
        parents.members.push((group, owners::members(group)?));
    }
    Ok(parents)
}

/// Returns the owner, the group, and the accounts in the access control lists.
fn accounts(attributes: &Attributes) -> BTreeSet<(OwnerKind, u32)> {
    let mut found = BTreeSet::new();
    attributes.clone().map_owners(|kind, id| {
        found.insert((kind, id));
        id
    });
    found
}

/// Returns the groups through which users may enter a private directory.
fn admitted_groups(attributes: &Attributes) -> Vec<u32> {
    // With an access control list, these bits limit every group.
    if !is_private(attributes) || attributes.mode & 0o010 == 0 {
        return Vec::new();
    }
    let accounts = accounts(attributes).into_iter();
    let groups = accounts.filter(|(kind, _)| *kind == OwnerKind::Group);
    groups.map(|(_, id)| id).collect()
}

fn is_private(attributes: &Attributes) -> bool {
    attributes.mode & 0o001 == 0
}

/// Gives the source's owner and mode to each private parent that `setup` has created here, and keeps
/// following it. Any other is the administrator's. Returns the most serious difference that remains.
pub fn follow(share: &Share, source: &Parents) -> Result<Option<ParentFinding>> {
    // One bit for each level.
    let mut followed: u64 = share.get(Fact::Parents).unwrap_or(0);
    let (mut locked_out, mut exposed) = (None, None);
    let mut is_protected = false;
    let local = open(&share.path).context("open", &share.path)?;

    for ((parent, theirs), level) in local.iter().zip(&source.attributes).zip(0..u64::BITS) {
        let is_ours = followed & (1 << level) != 0 || is_private(theirs) && is_bare(parent)?;
        let mut actual = parent.attributes.clone();
        let mut missing = None;
        if is_ours && let Some(owners) = local_owners(source).map_err(MirrorError::Accounts)? {
            missing = missing_member(theirs, source, &owners).map_err(MirrorError::Accounts)?;
            // A change must not take away an access that a service needs after a failover.
            if missing.is_none() {
                followed |= 1 << level;
                share.set(Fact::Parents, followed)?;
                actual = adopt(parent, theirs, &owners);
            }
        }

        is_protected |= is_private(&actual);
        let is_exposed = is_private(theirs) && !is_protected;
        let path = parent.path.clone();
        match missing {
            Some(member) if is_private(&actual) => {
                locked_out.get_or_insert(ParentFinding::LocksOut(path, member));
            }
            Some(member) if is_exposed => {
                exposed.get_or_insert(ParentFinding::LeftOpen(path, member));
            }
            None if is_exposed => {
                exposed.get_or_insert(ParentFinding::Public(path));
            }
            Some(_) | None => {}
        }
    }
    Ok(locked_out.or(exposed))
}

/// Gives a parent the source's attributes, and returns those that it has afterwards.
fn adopt(parent: &Parent, theirs: &Attributes, owners: &OwnerMap) -> Attributes {
    let mut wanted = theirs.clone();
    wanted.map_owners(|kind, id| owners.local(kind, id));

    // A parent on a read-only file system must not stop the copying.
    let file = &parent.directory.0;
    if wanted != parent.attributes && wanted.write(file).and_then(|()| file.sync_all()).is_err() {
        return parent.attributes.clone();
    }
    wanted
}

/// Finds a local user who can enter the source's directory through a group, but could not here.
fn missing_member(
    theirs: &Attributes,
    source: &Parents,
    owners: &OwnerMap,
) -> io::Result<Option<MissingMember>> {
    let admitted = admitted_groups(theirs);
    for (group, users) in &source.members {
        if !admitted.contains(group) {
            continue;
        }

        let id = owners.local(OwnerKind::Group, *group);
        let members = owners::members(id)?;
        for user in users.iter().filter(|user| !members.contains(user)) {
            // A user whom this node lacks runs no service here.
            if owners::primary_group(user)?.is_none_or(|primary| primary == id) {
                continue;
            }
            let name = owners::look_up(OwnerKind::Group, &id.to_string())?;
            return Ok(Some(MissingMember {
                user: user.clone(),
                group: name.map_or_else(|| id.to_string(), |(name, _)| name),
            }));
        }
    }
    Ok(None)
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

/// Returns the local IDs of the parents' accounts, unless one is missing. The services might then be
/// locked out after a failover.
fn local_owners(source: &Parents) -> io::Result<Option<OwnerMap>> {
    let mut owners = OwnerMap::default();
    for (kind, id, name) in &source.names {
        owners.learn(*kind, *id, name.clone())?;
    }
    let is_complete = owners.missing().next().is_none();
    Ok(is_complete.then_some(owners))
}
