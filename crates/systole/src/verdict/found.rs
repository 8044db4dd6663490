//! Merges the findings of the hands process with the problems in the status of the heart process.

use super::Trouble;
use crate::exit;
use crate::protocol::{Found, ServiceState};
use systole_core::Status;

/// Returns all problems, worst first. Everything that displays or reports a status uses this list.
pub fn troubles(status: &Status, age_ms: u64, found: &Found) -> Vec<Trouble> {
    let mut all = super::troubles(status, age_ms);
    all.extend(found.findings.iter().map(|finding| Trouble {
        code: if finding.remark { 0 } else { exit::DEGRADED },
        text: finding.text.clone(),
        unmonitored: finding.service().is_some_and(|service| service.state == ServiceState::NotWatched),
    }));
    all.sort_by_key(|trouble| std::cmp::Reverse(trouble.code));
    all
}
