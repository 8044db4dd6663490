//! The versions of MariaDB whose crash recovery keeps confirmed commits.

use crate::command::ExternalProgram;
use crate::files;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::finding::MariaFinding;
use std::path::Path;

/// The major, minor and patch number of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerVersion([u32; 3]);

impl std::str::FromStr for ServerVersion {
    type Err = Error;

    fn from_str(text: &str) -> Result<ServerVersion> {
        let word = text
            .split(' ')
            .find(|word| word.contains("-MariaDB"))
            .unwrap_or_default();
        let numbers: Vec<u32> = word
            .split(['.', '-'])
            .map_while(|number| number.parse().ok())
            .collect();
        numbers
            .first_chunk()
            .copied()
            .map(ServerVersion)
            .ok_or_else(|| MariaFinding::UnsafeVersion(text.into()).into())
    }
}

impl ServerVersion {
    /// Returns the version that the next start would run.
    pub fn installed() -> Result<ServerVersion> {
        ExternalProgram::unprivileged("mariadbd")
            .args(["--no-defaults", "--version"])
            .output()?
            .parse()
    }

    fn name(&self) -> String {
        self.0.map(|number| number.to_string()).join(".")
    }

    /// Versions before 10.6 cannot truncate the binary log. Later ones did so at every start, until
    /// MDEV-33465.
    pub fn review(&self) -> Option<MariaFinding> {
        let is_safe = matches!(self.0, [10, 6, (19..)] | [10, 11, (9..)] | [11, 4, (3..)])
            || self.0 >= [11, 5, 2];
        (!is_safe).then(|| MariaFinding::UnsafeVersion(self.name()))
    }

    /// Until MDEV-36663, a replica that disconnects logs in to its primary once more, without TLS.
    pub fn review_logins(&self) -> Option<MariaFinding> {
        let is_fixed = matches!(self.0, [10, 11, (13..)] | [11, 4, (7..)]) || self.0 >= [11, 8, 2];
        (!is_fixed).then(|| MariaFinding::UnverifiedDisconnect(self.name()))
    }

    /// Reports a primary of another release series, whose system tables differ.
    pub fn compare(&self, peer: &ServerVersion) -> Option<MariaFinding> {
        (self.0[..2] != peer.0[..2]).then(|| MariaFinding::OtherSeries {
            local: self.name(),
            peer: peer.name(),
        })
    }

    /// Whether the server makes a certificate if it is given none.
    pub fn makes_certificate(&self) -> bool {
        self.0 >= [11, 4, 0]
    }

    /// Tells `mariadb-upgrade` that a data directory has the system tables of this version.
    pub fn record_in(&self, directory: &Path) -> Result<()> {
        let prefix = if self.0[0] >= 11 { "mariadb" } else { "mysql" };
        let path = directory.join(format!("{prefix}_upgrade_info"));
        Ok(files::write(
            &path,
            format!("{}-MariaDB", self.name()),
            0o644,
        )?)
    }

    /// Whether a dump can include the history of system-versioned tables.
    pub fn dumps_history(&self) -> bool {
        self.0 >= [10, 11, 0]
    }
}

#[cfg(test)]
#[test]
fn versions_that_lose_commits_are_refused() -> Result<()> {
    let safe = "10.6.19 10.11.9 10.11.19 11.4.3 11.8.2 12.0.1";
    for (versions, is_safe) in [
        (safe, true),
        (
            "5.5.68 10.5.29 10.6.18 10.9.8 10.11.8 11.3.2 11.4.2 11.5.1",
            false,
        ),
    ] {
        for version in versions.split(' ') {
            let parsed: ServerVersion =
                format!("mariadbd  Ver {version}-MariaDB-0+deb12u1 for Linux").parse()?;
            assert_eq!(parsed.review().is_none(), is_safe, "{version}");
        }
    }
    for (version, is_reported) in [("10.11.11", true), ("11.4.7", false), ("11.8.1", true)] {
        let parsed: ServerVersion = format!("{version}-MariaDB").parse()?;
        assert_eq!(parsed.review_logins().is_some(), is_reported, "{version}");
    }
    assert!(
        "mysqld  Ver 8.0.40 for Linux"
            .parse::<ServerVersion>()
            .is_err()
    );
    Ok(())
}
