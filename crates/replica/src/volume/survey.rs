//! Looks at the files of a mounted volume, for owners and links that were not there at the setup. Reading
//! them can block, which `fit` must not, so this runs in a process of its own.

use super::error::Result;
use super::file_system::FileSystem;
use super::manifest::Manifest;
use super::state::{RunFile, Volume};
use super::{directory, owners, role};
use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::files;
use serde::{Deserialize, Serialize};

/// The action of that process.
pub const VERB: &str = "survey";

/// The first link that leads out of the volume.
#[derive(Debug, Serialize, Deserialize)]
pub struct LeavingLink(pub String);

impl RunFile for LeavingLink {
    const NAME: &str = "link";
}

/// Starts a survey, and does not wait for it.
pub fn begin(volume: &Volume) -> Result<()> {
    let own = std::env::current_exe().context("find", "systole-replica")?;
    ExternalProgram::privileged(own)
        .args(["volume", &volume.name.0, VERB])
        .spawn()?;
    Ok(())
}

/// Runs a survey.
pub fn run(volume: &Volume) -> Result<()> {
    let _only_one = files::lock(&volume.name.run_path("survey.lock"))?;
    let file_system = FileSystem::of(&volume.name);
    let _user = file_system.hold()?;
    update_owners(volume, &file_system)?;

    let settings = &volume.record.settings;
    for directory in settings.directories.keys() {
        if let Some(link) = directory::link_out_of(directory, settings)? {
            return volume
                .name
                .remember(&LeavingLink(link.display().to_string()));
        }
    }
    volume.name.forget::<LeavingLink>()
}

fn update_owners(volume: &Volume, file_system: &FileSystem) -> Result<()> {
    let known = file_system.describe()?.owners;
    let owners = owners::find_owners(&volume.record.settings, &known)?;

    if owners != known
        && let Some(_lock) = volume.name.try_lock()?
        && matches!(role::is_mounted(&volume.name), Ok(true))
        && let Some(mounted) = volume.name.recall::<Manifest>()?
    {
        let manifest = Manifest { owners, ..mounted };
        manifest.write(&file_system.root)?;
        volume.name.remember(&manifest)?;
    }
    Ok(())
}
