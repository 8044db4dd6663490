//! The changes of `systole leave`. Each can be repeated.

use crate::commands::setup::cluster::units::{DAEMON, UnitState};
use crate::commands::setup::replica::remove;
use anyhow::{Context, Result};
use std::fmt;
use std::path::{Path, PathBuf};
use systole_config::{AddressSpec, AuthKeys, ResourceGroup};
use systole_drivers::network::kernel;
use systole_drivers::services::kinds::compose::ComposeProject;
use systole_drivers::services::replica::verbs::{ReplicaScript, Verb};
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::units;
use systole_host::paths::Paths;
use systole_host::state::{WriterProcess, accepted, adoption, change};
use systole_io::files;
use systole_sys::netlink::Netlink;

/// The beginnings of the names of key files, and of their backups.
const KEY_FILES: [&str; 5] = [
    "authkeys",
    "witness.key",
    "witness.hosts",
    "witness.etcd",
    "witness.s3",
];
/// State that would mislead a later cluster. The write grants stay, because the witness remembers their
/// terms.
const STATE_FILES: [&str; 12] = [
    "findings",
    "firewall",
    "incidents",
    "maintenance",
    "overrides",
    "peers",
    "ports",
    "rule",
    "served",
    "started-with",
    "peer-mounts",
    "split-brains",
];

/// One change to this machine.
pub enum LeaveStep<'a> {
    CopyFromVolume {
        script: ReplicaScript,
        group: &'a ResourceGroup,
        keys: &'a AuthKeys,
    },
    StopDaemon(ServiceManager),
    RemoveReplica {
        script: ReplicaScript,
        group: &'a ResourceGroup,
        keys: &'a AuthKeys,
        is_current: bool,
    },
    KeepAddress(AddressSpec),
    SetUnit(String, UnitState),
    ReleaseProject(PathBuf),
    RemoveFiles,
}

impl fmt::Display for LeaveStep<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CopyFromVolume { .. } => write!(
                f,
                "copy the volume's directories while the site runs; the services then stop for the last copy"
            ),
            Self::StopDaemon(_) => write!(
                f,
                "disable and stop systoled, which removes the service addresses"
            ),
            Self::RemoveReplica {
                script, is_current, ..
            } => {
                let name = script.resource.split("::").next().unwrap_or_default();
                let data = if *is_current {
                    "the current data"
                } else {
                    "an outdated copy"
                };
                write!(f, "undo the setup of {name}, and keep {data}")?;
                if *is_current && name == "mariadb-replica" {
                    write!(f, "; MariaDB restarts")?;
                }
                Ok(())
            }
            Self::KeepAddress(address) => {
                write!(f, "add {} again, until the next reboot", address.ip)
            }
            Self::SetUnit(unit, UnitState { enabled: false, .. }) => {
                write!(f, "run {unit} without Systole")
            }
            Self::SetUnit(unit, UnitState { active: false, .. }) => {
                write!(f, "enable {unit} at boot")
            }
            Self::SetUnit(unit, _) => {
                write!(f, "run {unit} without Systole, and enable it at boot")
            }
            Self::ReleaseProject(directory) => write!(
                f,
                "start the containers of {}, with their restart policies",
                directory.display()
            ),
            Self::RemoveFiles => write!(
                f,
                "delete Systole's keys, and rename ha.cf and haresources to NAME.before-leave"
            ),
        }
    }
}

impl LeaveStep<'_> {
    /// Returns whether the step leaves the cluster as it is.
    pub fn is_preparation(&self) -> bool {
        matches!(self, Self::CopyFromVolume { .. })
    }

    /// Makes the change.
    pub fn perform(&self, paths: &Paths) -> Result<()> {
        match self {
            Self::CopyFromVolume {
                script,
                group,
                keys,
            } => remove::release(Verb::CopyOut, script, group, keys, true),
            Self::StopDaemon(manager) => stop_daemon(*manager),
            Self::RemoveReplica {
                script,
                group,
                keys,
                is_current,
            } => remove::release(Verb::Remove, script, group, keys, *is_current),
            Self::KeepAddress(address) => {
                let placement = kernel::snapshot()?.locate(address)?;
                let mut results = Netlink::open()?
                    .add_addresses(&[placement], None)
                    .into_iter();
                Ok(results.try_for_each(|result| result.map(drop))?)
            }
            Self::SetUnit(unit, state) => state.restore(unit),
            Self::ReleaseProject(directory) => {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()?;
                Ok(runtime.block_on(ComposeProject::new(directory).release())?)
            }
            Self::RemoveFiles => remove_files(paths),
        }
    }
}

fn stop_daemon(manager: ServiceManager) -> Result<()> {
    if manager == ServiceManager::OpenRc {
        eprintln!("To keep systoled from starting at boot, run: rc-update del systoled");
        let [program, arguments @ ..] = manager.command("stop");
        return Ok(units::run(program, &arguments)?);
    }

    let off = UnitState {
        enabled: false,
        active: false,
    };
    off.restore("systole-web")?;
    off.restore(DAEMON)
}

fn remove_files(paths: &Paths) -> Result<()> {
    let directory = paths.config();
    files::remove_tree(accepted::directory(&paths.state_dir))?;
    for name in ["ha.cf", "haresources"] {
        set_aside(&directory.join(name))?;
    }
    for path in files::list(&directory)?.unwrap_or_default() {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if KEY_FILES.iter().any(|start| name.starts_with(start)) {
            files::remove(&path)?;
        }
    }
    files::sync(&directory)?;

    for name in STATE_FILES {
        files::remove(paths.state_dir.join(name))?;
    }
    adoption::write(&paths.state_dir, WriterProcess::Command, &[])?;
    Ok(change::close(&paths.run_dir)?)
}

/// Renames a file without replacing the one of an earlier `leave`.
fn set_aside(path: &Path) -> Result<()> {
    if files::symlink_metadata(path)?.is_none() {
        return Ok(());
    }

    let mut target = path.with_added_extension("before-leave");
    let mut number = 1;
    while files::symlink_metadata(&target)?.is_some() {
        number += 1;
        target = path.with_added_extension(format!("before-leave-{number}"));
    }
    std::fs::rename(path, target).with_context(|| format!("cannot rename {}", path.display()))
}
