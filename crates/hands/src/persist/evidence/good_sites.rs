//! The file of the sites that have answered without a server error. It is in the run directory, whose faults the
//! executor reports.

use crate::runner::state_file;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use systole_host::state;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::web::SiteId;
use systole_types::GroupId;

const FILE: &str = "sites";

type SitesByGroup = BTreeMap<GroupId, BTreeSet<SiteId>>;

/// Takes over what the previous daemon knew, also of a group whose ID has changed.
pub(super) fn read(startup: &StartupMessage) -> SitesByGroup {
    let mut sites = SitesByGroup::new();
    let Ok(Some(mut saved)) = state::load_runtime::<SitesByGroup>(&startup.run_dir, FILE) else {
        return sites;
    };
    let Ok(Some(before)) = state_file::saved_groups(&startup.run_dir) else {
        return sites;
    };

    let after = &startup.configuration.groups;
    for group in after {
        if let Some(earlier) = group.earlier(&before, after)
            && let Some(known) = saved.remove(&earlier.id)
        {
            sites.insert(group.id, known);
        }
    }
    write(&startup.run_dir, &sites);
    sites
}

pub(super) fn write(run_dir: &Path, sites: &SitesByGroup) {
    let _ = state::save_runtime(run_dir, FILE, sites);
}
