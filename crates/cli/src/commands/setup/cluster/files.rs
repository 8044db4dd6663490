//! The three configuration files in memory, before they are installed.

use crate::commands::plan::permissions;
use anyhow::{Context, Result, anyhow, ensure};
use std::fmt;
use std::path::Path;
use systole_config::{ConfigSources, SourceFile, UnreadableFile};
use systole_io::files;

/// The contents of one file.
#[derive(Clone, PartialEq, Eq)]
pub struct FileContents {
    pub text: Vec<u8>,
    /// Only root may read the file. Besides authkeys, that can apply to an ha.cf with the password
    /// of a fence device.
    pub private: bool,
}

impl FileContents {
    /// Returns the permission bits with which the file is installed.
    pub fn mode(&self) -> u32 {
        if self.private { 0o600 } else { 0o644 }
    }
}

impl fmt::Debug for FileContents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} bytes, mode {:o}",
            self.text.len(),
            self.mode()
        )
    }
}

/// The configuration that all machines of a cluster share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterFiles {
    pub ha_cf: FileContents,
    pub haresources: FileContents,
    pub authkeys: FileContents,
}

impl ClusterFiles {
    /// Copies the files that were read from disk.
    pub fn from_sources(sources: &ConfigSources) -> Result<ClusterFiles> {
        let contents = |source: &Result<SourceFile, UnreadableFile>| match source {
            Ok(file) => {
                let reachable = permissions::reachable_bits(&file.path).with_context(|| {
                    format!("cannot read the permissions of {}", file.path.display())
                })?;
                Ok(FileContents {
                    text: file.text.to_vec(),
                    private: file.mode & reachable & 0o044 != 0o044,
                })
            }
            Err(file) => Err(anyhow!("cannot read {}: {}", file.path.display(), file.why)),
        };
        Ok(ClusterFiles {
            ha_cf: contents(&sources.ha_cf)?,
            haresources: contents(&sources.haresources)?,
            authkeys: contents(&sources.authkeys)?,
        })
    }

    /// Fails if `directory` has another version of one of the files.
    pub fn refuse_different_in(&self, directory: &Path) -> Result<()> {
        for (name, file) in self.named() {
            let path = directory.join(name);
            ensure!(
                files::symlink_metadata(&path)?.is_none()
                    || files::read(&path)?.is_some_and(|text| text == file.text),
                "{} already exists, with another configuration. To add a machine to that cluster, run `systole \
                 invite`. To start again, first run: systole leave",
                path.display()
            );
        }
        Ok(())
    }

    /// Returns each file with its name.
    pub fn named(&self) -> [(&'static str, &FileContents); 3] {
        [
            ("ha.cf", &self.ha_cf),
            ("haresources", &self.haresources),
            ("authkeys", &self.authkeys),
        ]
    }

    /// Returns the files as the daemon would read them once root has installed them in `directory`.
    pub fn sources(&self, directory: &Path) -> ConfigSources {
        let [ha_cf, haresources, authkeys] = self.named().map(|(name, file)| {
            Ok(SourceFile {
                path: directory.join(name),
                text: file.text.clone().into(),
                mode: file.mode(),
                uid: 0,
            })
        });
        ConfigSources {
            ha_cf,
            haresources,
            authkeys,
        }
    }
}
