//! The kernel modules that a volume needs, in this boot and in the next.

use super::error::{Result, VolumeError};
use crate::command::ExternalProgram;
use crate::error::SystemError;
use crate::files;
use std::path::Path;

const DRBD_VERSION: &str = "8.4.";

/// Loads a kernel module, unless it is loaded or built in.
pub fn load_module(module: &'static str) -> Result<()> {
    if !files::exists(Path::new("/sys/module").join(module))? {
        let loaded = ExternalProgram::privileged("modprobe").arg(module).output();
        loaded.or(Err(VolumeError::NoModule(module)))?;
    }
    Ok(())
}

/// Loads DRBD, and fails unless it is the kernel's own.
pub fn require_drbd() -> Result<()> {
    load_module("drbd")?;
    let table = files::read_text("/proc/drbd")?;
    let version = table.split_whitespace().nth(1).unwrap_or_default();
    if !version.starts_with(DRBD_VERSION) {
        return Err(VolumeError::OtherDrbd(version.to_owned()));
    }
    Ok(())
}

/// Returns the newest installed kernel, which a boot loader prefers, if it could not run a volume.
pub fn unfit_for_next_boot() -> Result<Option<String>> {
    let mut installed = Vec::new();
    for modules in files::list("/lib/modules")? {
        let release = files::name(&modules);
        // The index is missing until the installation has ended.
        if files::exists(format!("/boot/vmlinuz-{release}"))?
            && files::exists(modules.join("modules.dep"))?
        {
            installed.push(release);
        }
    }
    let Some(release) = newest(installed) else {
        return Ok(None);
    };

    let has_drbd = module_version(&release, "drbd")?.is_some_and(|it| it.starts_with(DRBD_VERSION));
    let is_fit = has_drbd && module_version(&release, "wireguard")?.is_some();
    Ok((!is_fit).then_some(release))
}

fn newest(releases: Vec<String>) -> Option<String> {
    releases.into_iter().max_by_key(|release| {
        let parts = release.split(|c: char| !c.is_ascii_digit());
        let numbers: Vec<u64> = parts.filter_map(|part| part.parse().ok()).collect();
        (numbers, release.clone())
    })
}

/// Returns `None` if that kernel lacks the module.
fn module_version(release: &str, module: &str) -> Result<Option<String>> {
    let modinfo =
        ExternalProgram::privileged("modinfo").args(["-k", release, "-F", "version", module]);
    match modinfo.output() {
        Ok(version) => Ok(Some(version)),
        Err(SystemError::Failed { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
#[test]
fn kernels_are_ordered_by_their_numbers_and_then_their_flavour() {
    let releases = [
        "6.1.0-9-amd64",
        "6.1.0-28-cloud-amd64",
        "6.1.0-28-amd64",
        "5.10.0-33-amd64",
    ];
    assert_eq!(
        newest(releases.map(str::to_owned).into()).as_deref(),
        Some(releases[1])
    );
}
