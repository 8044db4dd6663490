//! Predicts which resources a daemon restart will start and stop, by comparing the running
//! haresources with the one on disk.

use systole_config::{Resource, ResourceChanges, ResourceGroup, Severity, dropped_groups};
use systole_hands::runner::state_file;
use systole_host::config_files;
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_host::state::accepted;

/// The changes that the next daemon will apply when it starts.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RestartChanges {
    /// One message for each resource that will be started or stopped.
    pub lines: Vec<String>,
    /// The current keys of the groups in which a running service will be restarted.
    pub interrupts: Vec<String>,
    /// The new keys of the existing groups that get a new service.
    pub extended: Vec<String>,
}

/// Returns the changes that a restart would apply.
///
/// # Errors
/// Fails if the configuration on disk has errors.
pub fn of_restart(paths: &Paths) -> anyhow::Result<RestartChanges> {
    let (sources, facts) = host_facts::gather(paths);
    let parsed = config_files::read(paths, &sources, &facts);
    let denied = facts.my_uid != 0;
    match parsed.configuration {
        Some(configuration) => Ok(between(
            state_file::saved_groups(&paths.run_dir)?.as_deref(),
            &configuration.groups,
        )),
        None if denied => {
            let why = "cannot check which services will be started or stopped, because only root can read authkeys. \
                 Continuing anyway; use sudo next time";
            Ok(RestartChanges {
                lines: vec![why.to_owned()],
                ..RestartChanges::default()
            })
        }
        None => {
            let first = parsed
                .diagnostics
                .into_iter()
                .find(|found| found.severity == Severity::Error);
            let first = first.map_or_else(String::new, |found| format!(" ({})", found.message));
            Err(anyhow::anyhow!(
                "refused: the configuration has errors{first}; see systole check. The daemon keeps running with \
                 the last valid configuration, which is saved in {}",
                accepted::directory(&paths.state_dir).display()
            ))
        }
    }
}

/// Compares two versions of haresources. `before` is `None` if the running version is unknown.
pub fn between(before: Option<&[ResourceGroup]>, after: &[ResourceGroup]) -> RestartChanges {
    let mut lines = Vec::new();
    let mut interrupts = Vec::new();
    let mut extended = Vec::new();
    let known = before.is_some();
    let before = before.unwrap_or_default();
    let labels = systole_config::labels(after);
    let old_labels = systole_config::labels(before);
    for group in after {
        let key = &labels[&group.key];
        let Some(earlier) = group.earlier(before, after) else {
            if known {
                lines.push(format!("{key}: the group is new and will be started"));
            }
            continue;
        };
        let changes = ResourceChanges::between(&earlier.resources, &group.resources);
        if changes.new.iter().any(|new| new.address().is_none()) {
            extended.push(group.key.clone());
        }
        for ended in &changes.ended {
            let word = &ended.resource.word;
            interrupts.extend(ended.restart_cause.is_some().then(|| earlier.key.clone()));
            lines.push(match &ended.restart_cause {
                None => {
                    let stays = stays_for(&ended.resource, after, group);
                    format!("{key}: {word} was removed from the group and will be stopped{stays}")
                }
                Some(cause) => format!(
                    "{key}: {word} will be restarted, because {cause}, which precedes it in the group, has changed"
                ),
            });
        }
        lines.extend(
            changes
                .new
                .iter()
                .map(|new| format!("{key}: {} is new and will be started", new.word)),
        );
        for address in ResourceChanges::deferred_addresses(&earlier.resources, &group.resources) {
            lines.push(format!(
                "{key}: {} stays up; its new label or broadcast address takes effect when the group next moves",
                address.word
            ));
        }
    }
    let dropped = dropped_groups(before, after);
    lines.extend(dropped.iter().map(|old| {
        let stays: String = old
            .resources
            .iter()
            .map(|resource| stays_for(resource, after, old))
            .collect();
        format!(
            "{}: the group was removed and will be stopped if it runs here{stays}",
            old_labels[&old.key]
        )
    }));
    RestartChanges {
        lines,
        interrupts,
        extended,
    }
}

/// Returns a note if another group shares the service, because only the last group on the node
/// stops it, or takes over the address.
fn stays_for(resource: &Resource, after: &[ResourceGroup], but: &ResourceGroup) -> String {
    if !resource.is_shareable() && resource.address().is_none() {
        return String::new();
    }
    let identity = resource.identity();
    let has = |group: &&ResourceGroup| {
        group.id != but.id
            && group
                .resources
                .iter()
                .any(|other| other.identity() == identity)
    };
    let other = identity.is_some().then(|| after.iter().find(has)).flatten();
    other.map_or_else(String::new, |other| {
        format!(
            "; {} keeps running as part of {}",
            resource.word,
            systole_config::labels(after)[&other.key]
        )
    })
}
