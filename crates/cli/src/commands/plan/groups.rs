//! The plan's tests of new and changed groups.

use super::network::addresses_of;
use super::obstacle::Obstacle;
use super::{Change, ChangeKind};
use crate::commands::setup::replica;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::service_options::CheckSpec;
use systole_config::service_options::node_check::NodeCheckKind;
use systole_config::{Resource, ResourceChanges, ResourceGroup, redact_line};
use systole_drivers::probe::health_check::{ServiceHealthCheck, run_check};
use systole_drivers::process::ProcessLock;
use systole_hands::runner::group_checks;
use systole_types::status::{GroupStatus, NodeStatus};
use systole_types::{ArpProbeMode, ClaimState, NodeName, NodeState};

const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// `running` has the groups of the running daemon.
pub(super) fn obstacles(
    change: &Change<'_>,
    running: &[ResourceGroup],
) -> io::Result<Vec<Obstacle>> {
    let mut found = failing_checks(change)?;
    if change.after.groups.is_empty() && !running.is_empty() {
        found.push(Obstacle::NoGroups);
    }
    if let (ChangeKind::Apply, Some(before)) = (change.kind, change.before)
        && !replica::new_ones_pass_their_check(before, change.after)
    {
        found.push(Obstacle::ReplicaNotReady);
    }

    if change.kind == ChangeKind::Apply {
        found.extend(active_without_address(change, running).map(Obstacle::NoAddress));
    }

    found.extend(paused_with_new_id(change, running));
    found.extend(checks_of_removed_addresses(change, running));

    // Between two reloads, one node could run a resource in its old group and another in its new
    // one. That would mount a file system twice.
    let removed = systole_config::dropped_groups(running, &change.after.groups);
    let moved = regrouped(running, &change.after.groups);
    // If both nodes give up a resource, neither can go first.
    let leaves_this_node = moved
        .iter()
        .any(|(_, old)| status_of(change, old).is_some_and(|status| status.here.runs()));
    for (resource, old_group) in moved {
        // A peer takes over a group that this node has removed, wherever it ran, unless its
        // address answers a probe.
        let peer_would_start_it = (resource.address().is_none() || !is_probed(change, old_group))
            && removed.contains(old_group)
            && unchanged_peers(change)
                .any(|peer| matches!(peer.state, NodeState::Up | NodeState::Active));
        let resource = redact_line(&resource.word);
        let peer = peer_running(change, old_group);
        let is_exchange = leaves_this_node && peer.is_some();
        if change.kind == ChangeKind::Apply || peer_would_start_it || is_exchange {
            found.push(Obstacle::ChangesGroup(resource));
        } else if let Some(node) = peer {
            found.push(Obstacle::RunsInOtherGroup {
                resource,
                node: node.to_string(),
            });
        }
    }
    Ok(found)
}

/// Runs each added or changed check. A failing `needs=` would stop its group, or leave it without a
/// standby.
fn failing_checks(change: &Change<'_>) -> io::Result<Vec<Obstacle>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let core = &change.after.core;

    let mut found = Vec::new();
    for (group, settings) in change.after.groups.iter().zip(&core.groups) {
        if !settings.nodes.contains(&core.me) {
            continue;
        }
        let earlier = change
            .before
            .and_then(|before| group.earlier(&before.groups, &change.after.groups));
        for check in &group.checks {
            if check.kind == NodeCheckKind::Needs
                && check.run.is_on(&core.me)
                && earlier.is_none_or(|earlier| !earlier.checks.contains(check))
                && let Some(reason) = runtime.block_on(group_checks::failure_of(check))
            {
                let group = settings.label().to_owned();
                found.push(Obstacle::CheckFails {
                    group,
                    reason: reason.to_string(),
                });
            }
        }

        if let Some(earlier) = earlier
            && status_of(change, earlier).is_some_and(|status| status.here == ClaimState::Running)
        {
            found.extend(runtime.block_on(failing_health_checks(earlier, group)));
        }
    }
    Ok(found)
}

/// Runs each added or changed `check=` of a running group.
async fn failing_health_checks(earlier: &ResourceGroup, group: &ResourceGroup) -> Vec<Obstacle> {
    let mut found = Vec::new();
    // The check may need a resource that has yet to start. The daemon tests it then.
    if !ResourceChanges::between(&earlier.resources, &group.resources)
        .new
        .is_empty()
    {
        return found;
    }

    let check_of = ServiceHealthCheck::of_resource;
    let known: Vec<_> = earlier.resources.iter().filter_map(check_of).collect();
    for resource in &group.resources {
        if let Some(check) = check_of(resource).filter(|check| !known.contains(check))
            && let Some(error) = run_check(&check, CHECK_TIMEOUT, &ProcessLock::default()).await
        {
            found.push(Obstacle::HealthCheckFails {
                service: redact_line(&resource.word),
                error,
            });
        }
    }
    found
}

/// Returns an obstacle for each `check=` that connects to a service address which is removed.
fn checks_of_removed_addresses(change: &Change<'_>, running: &[ResourceGroup]) -> Vec<Obstacle> {
    let remaining = change.after.service_addresses();
    let is_removed = |ip: &IpAddr| {
        !remaining.contains(ip)
            && running
                .iter()
                .flat_map(addresses_of)
                .any(|old| old.ip == *ip)
    };
    let obstacle = |resource: &Resource| {
        let host = match resource.options.check.as_ref()? {
            CheckSpec::Http(url) | CheckSpec::Https(url) => &url.host,
            CheckSpec::Tcp { host, .. } => host,
            _ => return None,
        };
        Some(Obstacle::ChecksRemovedAddress {
            ip: host.parse().ok().filter(is_removed)?,
            service: redact_line(&resource.word),
        })
    };

    let groups = change.after.groups.iter();
    groups
        .flat_map(|group| &group.resources)
        .filter_map(obstacle)
        .collect()
}

/// Returns whether the running configuration probes the group's addresses before a start.
fn is_probed(change: &Change<'_>, group: &ResourceGroup) -> bool {
    let mut all = change
        .before
        .into_iter()
        .flat_map(|before| &before.core.groups);
    all.any(|settings| settings.id == group.id && settings.probe == ArpProbeMode::On)
}

/// Returns the resources that enter a group, each with the group that it leaves.
fn regrouped<'a>(
    before: &'a [ResourceGroup],
    after: &'a [ResourceGroup],
) -> Vec<(&'a Resource, &'a ResourceGroup)> {
    let stays_in = |old, resource| {
        after
            .iter()
            .any(|new| contains(new, resource) && new.earlier(before, after) == Some(old))
    };

    let mut moved = Vec::new();
    for group in after {
        let earlier = group.earlier(before, after);
        for resource in &group.resources {
            if earlier.is_some_and(|earlier| contains(earlier, resource)) {
                continue;
            }
            let left = before
                .iter()
                .find(|old| contains(old, resource) && !stays_in(*old, resource));
            moved.extend(left.map(|old| (resource, old)));
        }
    }
    moved
}

fn contains(group: &ResourceGroup, resource: &Resource) -> bool {
    let identity = resource.identity();
    identity.is_some()
        && group
            .resources
            .iter()
            .any(|other| other.identity() == identity)
}

pub(super) fn status_of<'a>(change: &Change<'a>, group: &ResourceGroup) -> Option<&'a GroupStatus> {
    change.status?.groups.iter().find(|it| it.group == group.id)
}

/// Returns the peers that have not been given the new files yet.
fn unchanged_peers<'a>(change: &Change<'a>) -> impl Iterator<Item = &'a NodeStatus> {
    let nodes = change.status.into_iter().flat_map(|status| &status.nodes);
    nodes.filter(|node| !node.me && node.same_configuration != Some(false))
}

/// Returns a peer that runs the group with the old files.
fn peer_running<'a>(change: &Change<'a>, group: &ResourceGroup) -> Option<&'a NodeName> {
    let group = status_of(change, group)?;
    unchanged_peers(change)
        .map(|peer| &peer.name)
        .find(|peer| group.active_nodes.contains(peer))
}

/// A stop and the maintenance of single groups refer to the ID, which follows from the first resource.
fn paused_with_new_id(change: &Change<'_>, running: &[ResourceGroup]) -> Vec<Obstacle> {
    let maintenance = change.status.and_then(|status| status.maintenance.as_ref());
    let after = &change.after.groups;
    after
        .iter()
        .filter_map(|group| {
            group
                .earlier(running, after)
                .filter(|old| old.id != group.id)
        })
        .filter_map(|old| status_of(change, old))
        .filter_map(|old| {
            let label = redact_line(old.label());
            if old.stopped {
                return Some(Obstacle::StartsStoppedGroup(label));
            }
            let is_paused = maintenance.is_some_and(|it| it.groups.contains(&old.key));
            is_paused.then_some(Obstacle::EndsMaintenance(label))
        })
        .collect()
}

/// Returns a warning for each running group whose change has to wait for the end of maintenance.
pub(super) fn deferred_changes(change: &Change<'_>, running: &[ResourceGroup]) -> Vec<String> {
    let after = &change.after.groups;
    let warning = |group: &ResourceGroup| {
        let earlier = group.earlier(running, after)?;
        let status = status_of(change, earlier).filter(|status| status.here.runs())?;
        let is_deferred = change.status?.is_in_maintenance(&status.key)
            && !ResourceChanges::between(&earlier.resources, &group.resources).is_empty();
        is_deferred.then(|| {
            format!(
                "warning: {} is in maintenance, so its resources are started or stopped only when that ends. A \
                 failure is then not rolled back",
                redact_line(status.label())
            )
        })
    };
    after.iter().filter_map(warning).collect()
}

/// Returns a group for which the daemon would refuse the restart that the edit needs, because no
/// address of it expires.
fn active_without_address(change: &Change<'_>, running: &[ResourceGroup]) -> Option<String> {
    let status = change.status?;
    if let Some(before) = change.before
        && systole_config::edited_groups(before, change.after).is_ok()
    {
        return None;
    }
    let lacks_address = |id| {
        running.iter().any(|group| {
            group.id == id && group.route.is_none() && addresses_of(group).next().is_none()
        })
    };
    let group = status
        .groups
        .iter()
        .find(|group| group.here.is_held() && lacks_address(group.group))?;
    Some(redact_line(group.label()))
}
