//! Gives ext4's reserved blocks to the databases, so that uploads which fill the volume do not stop them.

use super::error::Result;
use super::file_system::{Area, FileSystem};
use super::manifest::Manifest;
use super::settings::Durability;
use crate::error::IoContext;
use rustix::mount::{MountFlags, mount_remount};
use std::os::unix::fs::MetadataExt;

const ROOT: u32 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Account {
    uid: u32,
    gid: u32,
}

/// Lets the owners of the `buffered=` directories use the reserve, until the volume is unmounted.
pub fn assign(file_system: &FileSystem, manifest: &Manifest) -> Result<()> {
    let (mut databases, mut others) = (Vec::new(), Vec::new());
    for (directory, durability) in &manifest.present {
        let path = file_system.path(Area::Data, directory);
        let found = path.symlink_metadata().context("examine", &path)?;
        let owner = Account {
            uid: found.uid(),
            gid: found.gid(),
        };
        match durability {
            Durability::Buffered => databases.push(owner),
            Durability::Sync => others.push(owner),
        }
    }

    let Some(Account { uid, gid }) = choose(databases, &others) else {
        return Ok(());
    };
    let (root, options) = (&file_system.root, format!("resuid={uid},resgid={gid}"));
    Ok(mount_remount(root, MountFlags::NOATIME, options).context("reserve space on", root)?)
}

/// ext4 admits one user and one group, so a second database is named by its group. Root's group stands for none.
fn choose(mut databases: Vec<Account>, others: &[Account]) -> Option<Account> {
    databases.retain(|it| it.uid != ROOT && others.iter().all(|other| other.uid != it.uid));
    let has_own_group =
        |it: &Account| it.gid != ROOT && others.iter().all(|other| other.gid != it.gid);
    databases.sort_by_key(has_own_group);

    let uid = databases.first()?.uid;
    let second = databases
        .iter()
        .find(|it| it.uid != uid && has_own_group(it));
    Some(Account {
        uid,
        gid: second.map_or(ROOT, |it| it.gid),
    })
}

#[cfg(test)]
#[test]
fn two_databases_share_the_reserve_and_the_web_server_gets_none() {
    let account = |uid, gid| Account { uid, gid };
    let (web, root) = (account(33, 33), account(0, 0));
    let (redis, container) = (account(104, 108), account(999, 0));
    assert_eq!(choose(vec![root, web], &[web]), None);
    assert_eq!(choose(vec![web, redis], &[web]), Some(account(104, 0)));
    assert_eq!(
        choose(vec![redis, container], &[web]),
        Some(account(999, 108))
    );
    assert_eq!(
        choose(vec![container, account(5, 33)], &[web]),
        Some(container)
    );
}
