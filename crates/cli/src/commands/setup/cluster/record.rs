//! The state file `setup`: what a setup command was asked, and how it found this machine.

use super::units::UnitState;
use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use systole_host::paths::Paths;
use systole_host::state::{WriterProcess, load_record, save_record};
use systole_io::files;
use systole_types::GroupId;

const FILE: &str = "setup";

/// The record of a setup. It is written before the changes, so that an interrupted command can be finished or undone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SetupRecord {
    /// A hash of the arguments of `init`, or of the files in the invitation.
    pub request: Option<String>,
    /// The state of each unit before the first command changed it.
    pub units: BTreeMap<String, UnitState>,
    /// Set once `systole leave` has begun: the groups that stay on this node.
    pub kept_groups: Option<Vec<GroupId>>,
}

impl SetupRecord {
    /// Reads the record. It is empty on a node that was set up by hand or by version 0.4.
    pub fn read(paths: &Paths) -> Result<SetupRecord> {
        Ok(load_record(&paths.state_dir, FILE)?.unwrap_or_default())
    }

    /// Writes the record, or removes the file for an empty one.
    pub fn write(&self, paths: &Paths) -> Result<()> {
        if *self == SetupRecord::default() {
            files::remove(paths.state_dir.join(FILE))?;
            return Ok(());
        }
        Ok(save_record(
            &paths.state_dir,
            FILE,
            WriterProcess::Command,
            self,
        )?)
    }
}

/// Returns the hash by which a repeated command is recognised.
pub fn request_hash(request: &[u8]) -> String {
    BASE64_STANDARD.encode(Sha256::digest(request))
}
