//! Counts the commits that were confirmed although they should have waited for the replica.
//!
//! One session waits for its whole commit group, so `KILL` on that session releases other clients' commits too.

use crate::files;
use crate::mariadb::error::Result;
use crate::mariadb::finding::MariaFinding;
use crate::mariadb::instance::runtime_file;
use crate::mariadb::observation::ServerObservation;

/// The runtime file with the server's count at the last reset.
const FILE: &str = "released";

fn read() -> Result<Option<u64>> {
    Ok(files::read_value(&runtime_file(FILE), |text| {
        text.parse().ok()
    })?)
}

/// Begins to count, because commits begin to wait or the replica has them all.
pub fn reset(primary: &ServerObservation) {
    if read().ok() != Some(Some(primary.released_commits)) {
        // If /run is full, the next finding names too many commits.
        let _ = files::write(
            &runtime_file(FILE),
            primary.released_commits.to_string(),
            0o600,
        );
    }
}

/// Reports the commits that were released since the last reset.
pub fn finding(primary: &ServerObservation) -> Option<MariaFinding> {
    match read() {
        Ok(Some(before)) if primary.released_commits > before => {
            Some(MariaFinding::Released(primary.released_commits - before))
        }
        Ok(_) => None,
        Err(error) => Some(MariaFinding::Unchecked(error.to_string())),
    }
}
