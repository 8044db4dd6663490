//! Ends the findings that their source no longer lists, or whose subject a reload has removed.
//!
//! Each component lists the keys that it can report with its configuration. A key that leaves this
//! list is retired, because no task remains to resolve it. A key that stays is left to its next check,
//! so a problem that is still there never shows as resolved. Keys that were never listed are not affected.

use crate::state::findings::FindingOrigin;
use std::collections::{BTreeMap, BTreeSet};
use systole_protocol::{Finding, FindingKey};

/// The keys of the findings that depend on the configuration, and those that each source has listed.
#[derive(Debug, Clone, Default)]
pub struct FindingSubjects {
    current: BTreeSet<FindingKey>,
    retired: BTreeSet<FindingKey>,
    listed: BTreeMap<FindingOrigin, Vec<FindingKey>>,
}

impl FindingSubjects {
    /// Takes over the keys of a configuration. Returns those that it lacks.
    pub fn replace(&mut self, keys: BTreeSet<FindingKey>) -> Vec<FindingKey> {
        let removed: Vec<_> = self.current.difference(&keys).cloned().collect();
        self.retired.retain(|key| !keys.contains(key));
        self.retired.extend(removed.iter().cloned());
        self.current = keys;
        removed
    }

    /// Takes over the list of one source. Returns the keys that it no longer has.
    pub fn relist(&mut self, origin: FindingOrigin, all: &[Finding]) -> Vec<FindingKey> {
        let keys = all.iter().map(|finding| finding.about.clone());
        let mut before = match origin {
            // The start-up or the heart process may have opened it.
            FindingOrigin::Check(key) => vec![key],
            origin => self
                .listed
                .insert(origin, keys.collect())
                .unwrap_or_default(),
        };
        before.retain(|key| all.iter().all(|finding| finding.about != *key));
        before
    }

    /// Returns whether a report with this key is outdated. A hook or a delivery may end after the
    /// reload that has removed it.
    pub fn is_retired(&self, key: &FindingKey) -> bool {
        self.retired.contains(key)
    }
}
