//! The users and groups that own a volume's files. The file system has only their IDs, so these must mean the
//! same on both nodes.

use super::directory::top_entries;
use super::error::{Result, VolumeError};
use super::settings::VolumeSettings;
use crate::error::IoContext;
use crate::mirror::{owners::look_up, wire::OwnerKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;

/// The most owners that are compared. Those of services have the lowest IDs.
const OWNERS_MAX: usize = 32;

/// A user or group that owns files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner(OwnerKind, String, u32);

/// Returns the named owners of the files in a volume's directories. The `known` ones keep their names, or a
/// failover to a node with other IDs would end the report of that difference.
pub fn find_owners(settings: &VolumeSettings, known: &[Owner]) -> Result<Vec<Owner>> {
    let mut ids = BTreeSet::new();
    for directory in settings.directories.keys() {
        if settings.is_of_container(directory) {
            continue;
        }
        for (_, found) in top_entries(directory)? {
            ids.extend([
                (found.uid(), OwnerKind::User),
                (found.gid(), OwnerKind::Group),
            ]);
        }
    }

    let mut owners = Vec::new();
    for (id, kind) in ids.into_iter().filter(|(id, _)| *id != 0).take(OWNERS_MAX) {
        if let Some(owner) = known.iter().find(|it| (it.0, it.2) == (kind, id)) {
            owners.push(owner.clone());
        } else if let Some((name, _)) = account(kind, &id.to_string())? {
            owners.push(Owner(kind, name, id));
        }
    }
    Ok(owners)
}

fn account(kind: OwnerKind, name_or_id: &str) -> Result<Option<(String, u32)>> {
    Ok(look_up(kind, name_or_id).context("look up", name_or_id)?)
}

/// Fails if the files of one of `owners` would belong to somebody else on this node.
pub fn require_same_owners(owners: &[Owner]) -> Result<()> {
    for Owner(kind, name, id) in owners {
        let here = match account(*kind, name)? {
            Some((_, local)) if local == *id => continue,
            Some((_, local)) => format!("it has {local}"),
            None => match account(*kind, &id.to_string())? {
                Some((other, _)) => format!("that is {other}"),
                None => continue,
            },
        };
        let kind = match kind {
            OwnerKind::User => "user",
            OwnerKind::Group => "group",
        };
        return Err(VolumeError::OtherOwner {
            kind,
            name: name.clone(),
            id: *id,
            here,
        });
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn an_owner_differs_if_its_name_or_its_id_means_somebody_else() {
    let agrees =
        |name: &str, id| require_same_owners(&[Owner(OwnerKind::User, name.into(), id)]).is_ok();
    assert!(agrees("root", 0) && agrees("no-such-user", 54_321));
    assert!(!agrees("root", 54_321) && !agrees("no-such-user", 0));
}
