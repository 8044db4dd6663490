//! The option files that come and go, and that Systole's settings include.
//!
//! Root's MariaDB programs read them too, and a database account can make the server write a file. So
//! only root can write to their directories, and no text that the server controls gets into them.

use super::error::Result;
use super::instance::MariaInstance;
use super::settings::ServerOptions;
use crate::account::as_root;
use crate::error::{IoContext, SystemError};
use crate::files;
use crate::store::DataMarker;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Precedes the GTID domain in the marker of the original data.
const DOMAIN: &str = "gtid_domain_id=";

/// One of these files. MariaDB ignores a missing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IncludedFile {
    /// Written before each start.
    Start,
    /// Keeps the original data writable until the first promotion, also after a reboot.
    Origin,
    /// The options of one start by the driver, such as the one that makes crash recovery roll back.
    Truncation,
}

impl IncludedFile {
    /// Every file, in the order of reading.
    pub const ALL: [IncludedFile; 3] = [Self::Start, Self::Origin, Self::Truncation];

    /// Returns the file's path.
    pub fn path(self) -> &'static Path {
        Path::new(match self {
            IncludedFile::Start => "/run/systole-mariadb-options/start.cnf",
            IncludedFile::Origin => "/etc/mysql/systole-origin.cnf",
            IncludedFile::Truncation => "/run/systole-mariadb-options/truncate.cnf",
        })
    }

    /// Returns the line that includes the file.
    pub fn line(self) -> String {
        format!("!include {}", self.path().display())
    }

    /// Whether a line of version 0.4 or 0.5 includes this file from a directory of `mysql`.
    pub fn replaces(self, line: &str) -> bool {
        let former = match self {
            IncludedFile::Start => "/run/systole-mariadb/start.cnf",
            IncludedFile::Origin => "/.systole/data.origin",
            IncludedFile::Truncation => "/run/systole-mariadb/truncate.cnf",
        };
        line.starts_with("!include ") && line.trim_end().ends_with(former)
    }

    /// Writes the server's options, unless the file has them.
    pub fn write(self, options: &str) -> Result<()> {
        let (path, text) = (self.path(), format!("[mariadbd]\n{options}"));
        // The server must read the file whatever root's umask is.
        let publish = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).context("write", path)
        };
        Ok(as_root(|| {
            if self != IncludedFile::Origin {
                files::create_directory(files::parent(path))?;
                publish(files::parent(path), 0o755)?;
            }
            if files::read_optional_text(path)?.as_ref() != Some(&text) {
                files::write(path, text, 0o644)?;
                publish(path, 0o644)?;
            }
            Ok(())
        })?)
    }

    /// Removes the file if it exists.
    pub fn remove(self) -> Result<()> {
        Ok(as_root(|| files::remove(self.path()))?)
    }
}

/// Marks the data as the original ones, which are writable in this GTID domain.
pub fn mark_origin(instance: &MariaInstance, identity: u32) -> Result<()> {
    let marker = instance.store().marker_path(DataMarker::Origin);
    files::write(&marker, origin_text(identity)?, 0o600)?;
    follow_origin_marker(instance)
}

fn origin_text(identity: u32) -> Result<String> {
    let events = u8::from(ServerOptions::read()?.wants_events());
    Ok(format!(
        "read_only=0\n{DOMAIN}{identity}\nevent_scheduler={events}\n"
    ))
}

/// Writes or removes [`IncludedFile::Origin`], as the marker among the data says.
pub fn follow_origin_marker(instance: &MariaInstance) -> Result<()> {
    let marker = instance.store().marker_path(DataMarker::Origin);
    let domain = |text: &str| {
        text.lines()
            .find_map(|line| line.strip_prefix(DOMAIN)?.parse::<u32>().ok())
    };

    match files::read_value(&marker, domain) {
        Ok(Some(identity)) => IncludedFile::Origin.write(&origin_text(identity)?),
        Ok(None) | Err(SystemError::Damaged(_)) => IncludedFile::Origin.remove(),
        Err(error) => IncludedFile::Origin.remove().and(Err(error.into())),
    }
}
