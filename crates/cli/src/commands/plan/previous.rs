//! Reads the configuration that a change replaces.

use systole_config::{ParseResult, ResourceCatalogue, ResourceGroup, ResourceKind};
use systole_hands::runner::state_file;
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;
use systole_host::state::accepted;

/// Parses the files with which the daemon runs. `None` without a daemon, or if it has saved no copy.
pub fn running_configuration(paths: &Paths) -> Option<ParseResult> {
    running::pid(&paths.run_dir)?;
    accepted_configuration(paths)
}

/// Parses the files with which a daemon has run last.
pub fn accepted_configuration(paths: &Paths) -> Option<ParseResult> {
    let mut sources = host_facts::sources(paths);
    for (name, source) in [
        ("ha.cf", &mut sources.ha_cf),
        ("haresources", &mut sources.haresources),
    ] {
        source.as_mut().ok()?.text = accepted::text(&paths.state_dir, name)?.into();
    }

    let mut facts = host_facts::gather_facts(paths, &sources);
    let parsed = systole_config::read(&sources, &facts);
    if parsed.configuration.is_some() {
        return Some(parsed);
    }

    // A package upgrade may have removed a service, which is often the very reason for the change.
    let Ok(Some(groups)) = state_file::saved_groups(&paths.run_dir) else {
        return Some(parsed);
    };
    assume_installed(&mut facts.catalogue, &groups);
    Some(systole_config::read(&sources, &facts))
}

/// Adds the units, scripts and agents that the daemon has found for these groups.
fn assume_installed(catalogue: &mut ResourceCatalogue, groups: &[ResourceGroup]) {
    for resource in groups.iter().flat_map(|group| &group.resources) {
        let (scripts, path) = match &resource.kind {
            ResourceKind::ResourceD { path } => (&mut catalogue.resource_d, path),
            ResourceKind::Lsb { path } => (&mut catalogue.lsb, path),
            ResourceKind::Systemd { unit } => {
                catalogue.masked.remove(unit);
                catalogue.units.insert(unit.clone());
                continue;
            }
            ResourceKind::Ocf { provider, agent } => {
                catalogue.ocf.insert((provider.clone(), agent.clone()));
                continue;
            }
            _ => continue,
        };

        if !path.exists()
            && let Some(name) = path.file_name()
        {
            scripts.insert(name.to_string_lossy().into_owned(), path.clone());
        }
    }
}
