//! Recognises resources that must never run on two nodes at once, even briefly: shared disks and
//! databases.

use crate::configuration::{Resource, ResourceKind};
use crate::host_facts::service_names;
use std::path::PathBuf;

/// Name prefixes of the scripts, units and agents that mount, promote or export a disk.
const DISKS: &[&str] = &[
    "filesystem",
    "drbd",
    "linstor",
    "lvm",
    "raid",
    "mdadm",
    "mdraid",
    "iscsi",
    "zfs",
    "zpool",
    "scst",
    "nvmet",
    "serveraid",
    "icp",
    "linuxscsi",
    "vdo",
    "ocfs2",
    "gfs2",
    "multipath",
];
/// The service names of databases.
const DATABASES: &[&str] = &[
    "mariadb",
    "postgresql",
    "oracle",
    "oralsnr",
    "db2",
    "sybase",
    "sybasease",
    "informix",
    "mongod",
    "mongodb",
    "redis",
    "redis-server",
    "couchdb",
    "influxdb",
    "neo4j",
    "elasticsearch",
    "slapd",
    "galera",
    "pgagent",
    "sapdatabase",
];
/// Entries of [`DATABASES`] that store nothing, or replicate by themselves.
const WITHOUT_LOCAL_DATA: &[&str] = &["oralsnr", "pgagent", "galera"];

/// File systems that only one node may mount at a time.
const SINGLE_NODE_TYPES: &[&str] = &[
    "ext2", "ext3", "ext4", "xfs", "btrfs", "jfs", "reiserfs", "f2fs", "nilfs2", "zfs", "vfat",
    "ntfs", "ntfs3",
];
/// Network and cluster file systems, which several nodes may mount.
const SHARED_TYPES: &[&str] = &[
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ocfs2",
    "gfs2",
    "glusterfs",
    "ceph",
    "lustre",
    "beegfs",
    "9p",
];
/// The file system types that `mount` accepts besides `SINGLE_NODE_TYPES` and `SHARED_TYPES`.
const OTHER_TYPES: &str = "auto none bind tmpfs ramfs overlay fuse fuseblk sshfs davfs s3fs rclone virtiofs vboxsf smbfs gfs gpfs \
    cvfs vxfs acfs afs efs aznfs moosefs lizardfs juicefs pvfs2 bcachefs exfat msdos ntfs-3g hfs hfsplus ufs udf iso9660 squashfs \
    erofs ecryptfs ubifs jffs2 reiser4 minix proc sysfs devpts hugetlbfs nfsd rpc_pipefs";
/// Mount options that are read-only, or that mount no device.
const HARMLESS: &[&str] = &["ro", "bind", "rbind"];

/// Returns whether the resource mounts a single-node file system for writing.
pub(super) fn is_single_node_disk(resource: &Resource) -> bool {
    file_system(resource).is_some_and(|(kind, _)| SINGLE_NODE_TYPES.contains(&kind.as_str()))
        && !is_harmless_mount(resource)
}

/// Returns the resource's file system type if it is not a known one.
pub(super) fn unknown_file_system(resource: &Resource) -> Option<String> {
    let (kind, _) = file_system(resource)?;
    let known = || {
        SINGLE_NODE_TYPES
            .iter()
            .chain(SHARED_TYPES)
            .copied()
            .chain(OTHER_TYPES.split(' '))
    };
    let is_known = |kind: &str| {
        kind.is_empty() || kind.starts_with("fuse.") || known().any(|known| known == kind)
    };
    (!kind.split(',').all(is_known)).then_some(kind)
}

/// Returns whether the resource is a read-only or bind mount.
pub(super) fn is_harmless_mount(resource: &Resource) -> bool {
    file_system(resource).is_some_and(|(_, options)| {
        options
            .split(',')
            .any(|option| HARMLESS.contains(&option.trim()))
    })
}

/// Returns whether the resource mounts an in-memory file system.
pub(super) fn is_in_memory(resource: &Resource) -> bool {
    file_system(resource).is_some_and(|(kind, _)| matches!(kind.as_str(), "tmpfs" | "ramfs"))
}

/// Returns whether the resource is a DRBD disk, managed by Systole or not.
pub(super) fn is_replicated_disk(resource: &Resource) -> bool {
    let agent = name(resource).unwrap_or_default().to_lowercase();
    agent.starts_with("drbd") || agent.starts_with("linstor") || resource.word.contains("/dev/drbd")
}

/// Returns whether the resource is a database with local files that runs on one node at a time.
pub(super) fn is_database(resource: &Resource) -> bool {
    let exempt = |name: &str| {
        WITHOUT_LOCAL_DATA
            .iter()
            .any(|exempt| name.to_lowercase().starts_with(exempt))
    };
    is_exclusive(resource) && !resource.is_disk() && !name(resource).is_some_and(exempt)
}

/// Returns an argument of a `Filesystem` resource. The OCF agent takes it by name.
fn mount_argument<'a>(resource: &'a Resource, position: usize, key: &str) -> Option<&'a str> {
    if name(resource) != Some("Filesystem") {
        return None;
    }
    if !matches!(resource.kind, ResourceKind::Ocf { .. }) {
        return resource.arguments.get(position).map(String::as_str);
    }
    let mut arguments = resource.arguments.iter();
    arguments.find_map(|argument| argument.strip_prefix(key)?.strip_prefix('='))
}

/// Returns the type and mount options of a `Filesystem` resource, if it specifies a type.
pub(super) fn file_system(resource: &Resource) -> Option<(String, String)> {
    let kind = mount_argument(resource, 2, "fstype")?;
    let options = mount_argument(resource, 3, "options").unwrap_or_default();
    Some((kind.to_lowercase(), options.to_owned()))
}

/// Returns where a `Filesystem` resource or a mount unit mounts.
pub(super) fn mount_point(resource: &Resource) -> Option<PathBuf> {
    let Some(unit) = name(resource)?.strip_suffix(".mount") else {
        return mount_argument(resource, 1, "directory").map(PathBuf::from);
    };
    let path = unit.replace('-', "/").replace("\\x2d", "-");
    (!path.contains('\\')).then(|| format!("/{path}").into())
}

/// Returns the source and the target of a bind mount.
pub(super) fn bind_mount(resource: &Resource) -> Option<(PathBuf, PathBuf)> {
    let mut options = mount_argument(resource, 3, "options")?.split(',');
    if !options.any(|option| matches!(option, "bind" | "rbind")) {
        return None;
    }
    Some((
        mount_argument(resource, 0, "device")?.into(),
        mount_point(resource)?,
    ))
}

/// Returns whether the resource must run on only one node. Services with `warm=yes` are exempt:
/// they are configured to run on all nodes.
pub(super) fn is_exclusive(resource: &Resource) -> bool {
    let warm = resource.options.warm == Some(true);
    !warm && name(resource).is_some_and(|name| keeps_data(&name.to_lowercase()))
}

pub(super) fn name(resource: &Resource) -> Option<&str> {
    match &resource.kind {
        ResourceKind::Address
        | ResourceKind::Apache
        | ResourceKind::MailTo
        | ResourceKind::Compose
        | ResourceKind::Route(_) => None,
        ResourceKind::ResourceD { path } | ResourceKind::Lsb { path } => path.file_name()?.to_str(),
        ResourceKind::Ocf { agent, .. } => Some(agent),
        ResourceKind::Systemd { unit } => Some(unit),
    }
}

fn keeps_data(name: &str) -> bool {
    let service = name.rsplit_once('.').map_or(name, |(service, _)| service);
    // Strip the instance of a template unit, as in postgresql@15-main.
    let service = service.split('@').next().unwrap_or(service);
    is_disk(name)
        || DATABASES
            .iter()
            .any(|base| service_names::same(service, base))
}

fn is_disk(name: &str) -> bool {
    name.ends_with(".mount") || DISKS.iter().any(|disk| name.starts_with(disk))
}

impl Resource {
    /// Returns whether the resource is a disk or a layer beneath one. It can be stopped only when
    /// nothing uses it.
    pub fn is_disk(&self) -> bool {
        self.is_volume() || name(self).is_some_and(|name| is_disk(&name.to_lowercase()))
    }

    /// Returns whether the resource is a disk or database that must run on only one node.
    pub fn keeps_data(&self) -> bool {
        is_exclusive(self)
    }

    /// Returns whether several nodes can safely use the resource at once, even for writing.
    pub fn is_shareable(&self) -> bool {
        !self.is_disk()
            || file_system(self).is_some_and(|(kind, _)| SHARED_TYPES.contains(&kind.as_str()))
    }
}

#[cfg(test)]
#[test]
fn disks_and_data_bases_are_known_by_every_spelling() {
    for name in [
        "filesystem",
        "drbddisk",
        "lvm-activate",
        "srv-data.mount",
        "mysqld",
        "mysql.service",
        "postgresql@15-main.service",
        "pgsql",
        "iscsilogicalunit",
        "raid1",
    ] {
        assert!(keeps_data(name), "{name}");
    }
    for name in [
        "apache2",
        "nginx.service",
        "haproxy",
        "named",
        "mailto",
        "postfix",
        "mount.service",
        "php8.2-fpm.service",
    ] {
        assert!(!keeps_data(name), "{name}");
    }
}
