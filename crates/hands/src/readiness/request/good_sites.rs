//! Remembers the sites that have answered without a server error, on any node. Only their 5xx answers
//! are reported, so a restart must not forget them.

use crate::runner::state_file;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use systole_config::ResourceGroup;
use systole_host::state;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::web::GroupProfile;
use systole_protocol::web::SiteId;
use systole_types::GroupId;

const FILE: &str = "sites";

type SitesByGroup = BTreeMap<GroupId, BTreeSet<SiteId>>;

/// The content of the file. It is in the run directory, whose faults the executor reports.
#[derive(Debug)]
pub(super) struct GoodSites {
    run_dir: PathBuf,
    groups: SitesByGroup,
}

impl GoodSites {
    /// Takes over what the previous daemon knew, also of a group whose ID has changed.
    pub(super) fn open(startup: &StartupMessage) -> GoodSites {
        let mut sites = GoodSites {
            run_dir: startup.run_dir.clone(),
            groups: SitesByGroup::new(),
        };
        let Ok(Some(mut saved)) = state::load_runtime::<SitesByGroup>(&sites.run_dir, FILE) else {
            return sites;
        };
        let Ok(Some(before)) = state_file::saved_groups(&sites.run_dir) else {
            return sites;
        };

        let after = &startup.configuration.groups;
        for group in after {
            if let Some(earlier) = group.earlier(&before, after)
                && let Some(known) = saved.remove(&earlier.id)
            {
                sites.groups.insert(group.id, known);
            }
        }
        sites.save();
        sites
    }

    /// Forgets the sites of the groups that a reload has removed.
    pub(super) fn keep_only(&mut self, groups: &[ResourceGroup]) {
        let configured: BTreeSet<_> = groups.iter().map(|group| group.id).collect();
        let count = self.groups.len();
        self.groups.retain(|id, _| configured.contains(id));
        if self.groups.len() < count {
            self.save();
        }
    }

    pub(super) fn of(&self, group: GroupId) -> BTreeSet<SiteId> {
        self.groups.get(&group).cloned().unwrap_or_default()
    }

    pub(super) fn record(&mut self, group: GroupId, profile: &GroupProfile) {
        let known = self.groups.entry(group).or_default();
        let count = known.len();
        known.extend(profile.good_sites());
        if known.len() > count {
            self.save();
        }
    }

    fn save(&self) {
        let _ = state::save_runtime(&self.run_dir, FILE, &self.groups);
    }
}
