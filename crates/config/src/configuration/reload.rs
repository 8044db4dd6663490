//! Decides whether a running daemon can take over another configuration, and for which groups.

use super::{Configuration, Resource, ResourceGroup, ResourceKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use systole_types::{ClusterSettings, GroupId, GroupSettings};

/// The directives that can change while the daemon runs, although scripts get them as variables.
const LIVE_DIRECTIVES: [&str; 7] = [
    "auto_failback",
    "nice_failback",
    "debug",
    "debugfile",
    "logfacility",
    "logfile",
    "use_logd",
];

/// A change that only a restart of the daemon can apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCause {
    Nodes,
    Links,
    Timers,
    Witness,
    Fencing,
    /// Scheduling, the watchdog, the status page or the environment of scripts.
    Process,
    Replication,
    /// An address belongs to another group, as when the first resource of its line has changed.
    Regrouping,
    LegacyPeer,
}

impl fmt::Display for RestartCause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            RestartCause::Nodes => "the nodes have changed",
            RestartCause::Links => "the links or ping nodes have changed",
            RestartCause::Timers => "the timers have changed",
            RestartCause::Witness => "the witness has changed",
            RestartCause::Fencing => "the fence devices have changed",
            RestartCause::Process => "a setting of its processes has changed",
            RestartCause::Replication => "a replica or mirror has changed",
            RestartCause::Regrouping => "an address belongs to another group",
            RestartCause::LegacyPeer => "the peer runs legacy Heartbeat",
        })
    }
}

/// Returns the groups that continue with another definition.
///
/// # Errors
/// The daemon that runs with `before` cannot take over `after`.
pub fn edited_groups(
    before: &Configuration,
    after: &Configuration,
) -> Result<BTreeSet<GroupId>, RestartCause> {
    check_fixed_settings(before, after)?;
    if replication(before) != replication(after) {
        return Err(RestartCause::Replication);
    }
    if moves_address(&before.groups, &after.groups) {
        return Err(RestartCause::Regrouping);
    }

    let affects_all = before.service_defaults != after.service_defaults;
    let affects_scripts = before.environment != after.environment;
    let earlier = definitions(before);
    let mut edited = BTreeSet::new();
    for (id, definition) in definitions(after) {
        let (group, _) = definition;
        let is_affected = affects_all || affects_scripts && has_scripts(group);
        if let Some(earlier) = earlier.get(&id)
            && (is_affected || *earlier != definition)
        {
            edited.insert(id);
        }
    }
    Ok(edited)
}

/// Returns whether a resource gets the directives as variables. Replicas keep the values that they have
/// started with.
fn has_scripts(group: &ResourceGroup) -> bool {
    group.resources.iter().any(|resource| {
        let is_script = matches!(
            resource.kind,
            ResourceKind::ResourceD { .. } | ResourceKind::Lsb { .. } | ResourceKind::Ocf { .. }
        );
        is_script && resource.replica_script.is_none()
    })
}

/// Names every field, so that a new setting cannot be forgotten.
fn check_fixed_settings(before: &Configuration, after: &Configuration) -> Result<(), RestartCause> {
    let Configuration {
        core,
        links,
        pings,
        realtime,
        directory,
        watchdog,
        expire,
        witness,
        fences,
        idle_fence_lines,
        web,
        // Its effect is in the timers.
        profile: _,
        environment: _,
        logging: _,
        groups: _,
        protection: _,
        allow_apply: _,
        notify: _,
        accepted: _,
        service_defaults: _,
        database_directories: _,
    } = before;
    let ClusterSettings {
        me,
        nodes,
        timing,
        deadping,
        outside,
        quorum,
        links: _,
        pings: _,
        fenced: _,
        host_probe: _,
        rules: _,
        failback: _,
        groups: _,
        digest: _,
        former: _,
    } = core;

    let next = &after.core;
    if (me, nodes) != (&next.me, &next.nodes) {
        return Err(RestartCause::Nodes);
    }
    if (links, pings, outside) != (&after.links, &after.pings, &next.outside) {
        return Err(RestartCause::Links);
    }
    if (timing, deadping, expire) != (&next.timing, &next.deadping, &after.expire) {
        return Err(RestartCause::Timers);
    }
    if (witness, quorum) != (&after.witness, &next.quorum) {
        return Err(RestartCause::Witness);
    }
    if (fences, idle_fence_lines) != (&after.fences, &after.idle_fence_lines) {
        return Err(RestartCause::Fencing);
    }

    let is_same_process = (realtime, web) == (&after.realtime, &after.web)
        && (directory, watchdog) == (&after.directory, &after.watchdog)
        && fixed_environment(before) == fixed_environment(after);
    if !is_same_process {
        return Err(RestartCause::Process);
    }
    Ok(())
}

fn fixed_environment(configuration: &Configuration) -> BTreeMap<&str, &str> {
    let mut fixed = BTreeMap::new();
    for (name, value) in &configuration.environment {
        if !LIVE_DIRECTIVES.contains(&name.as_str()) {
            fixed.insert(name.as_str(), value.as_str());
        }
    }
    fixed
}

/// Returns what the replica scripts depend on, by group: its home node, and its replicated resources
/// with only the options that reach those scripts.
fn replication(configuration: &Configuration) -> BTreeMap<GroupId, Vec<impl PartialEq>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for group in &configuration.groups {
        for resource in &group.resources {
            if resource.replica_script.is_none() {
                continue;
            }
            let options: Vec<_> = resource.options.of_replica().collect();
            let plain = Resource {
                options: Default::default(),
                ..resource.clone()
            };
            let entry = (group.home.clone(), plain, options);
            all.entry(group.id).or_default().push(entry);
        }
    }
    all
}

/// A group that gains a running address must be adopted with the consent of the peers, who wait for
/// that only during a restart.
fn moves_address(before: &[ResourceGroup], after: &[ResourceGroup]) -> bool {
    let mut owners = BTreeMap::new();
    for group in before {
        for address in group.resources.iter().filter_map(Resource::address) {
            owners.insert(address.ip, group.id);
        }
    }

    for group in after {
        for address in group.resources.iter().filter_map(Resource::address) {
            if owners.get(&address.ip).is_some_and(|id| *id != group.id) {
                return true;
            }
        }
    }
    false
}

/// Leaves out the interfaces, which depend on the moment at which the files were read.
fn definitions(
    configuration: &Configuration,
) -> BTreeMap<GroupId, (&ResourceGroup, GroupSettings)> {
    let mut all = BTreeMap::new();
    for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
        let settings = GroupSettings {
            interfaces: Vec::new(),
            ..settings.clone()
        };
        all.insert(group.id, (group, settings));
    }
    all
}
