//! Decides by the status whether the cluster works after a change. Problems that existed before do
//! not count. The daemon itself reports the result for the resources of its node.

use crate::commands::client::{ControlClient, StatusQuery};
use crate::commands::plan::interrupt;
use crate::commands::status::request_checked;
use anyhow::{bail, ensure};
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_protocol::NodeFindings;
use systole_protocol::health::{GroupFailure, VerdictInput, verdict};
use systole_sys::wait::wall_ms;
use systole_types::readiness::SafeguardHealth;
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, NodeName};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The wait for a peer's heartbeats, and for some node to begin starting a group.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The wait for services to start or stop. Their own timeouts normally end it sooner.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);
const STEADY_TIMEOUT: Duration = Duration::from_secs(120);
/// The wait for the first checks of a witness or fence device after a reload.
const SAFEGUARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The nodes that are known to run the new configuration. A failure on another node may be the very
/// fault that the change repairs, so it does not cause a rollback.
#[derive(Clone, Copy, PartialEq)]
enum ChangedNodes {
    Local,
    All,
}

/// Waits until this node has finished starting and stopping resources, and its peers receive its
/// heartbeats.
pub fn wait_for_node(
    paths: &Paths,
    before: &ClusterStatus,
    keeps_links: bool,
) -> anyhow::Result<()> {
    let is_connected = |status: &ClusterStatus, name: &NodeName| {
        status
            .nodes
            .iter()
            .any(|node| node.name == *name && node.hears_us == Some(true))
    };
    let lost_peer = |status: &ClusterStatus| {
        let mut names = status.nodes.iter().map(|node| &node.name);
        names
            .find(|name| is_connected(before, name) && !is_connected(status, name))
            .cloned()
    };
    let status = settle(paths, before, ChangedNodes::Local, |status| {
        lost_peer(status).is_none()
    })?;
    match lost_peer(&status) {
        Some(peer) if keeps_links => {
            bail!("{peer} has failed or become unreachable during the change")
        }
        Some(peer) => {
            bail!(
                "{peer} no longer receives this node's heartbeats. Check the links and the UDP port in the new ha.cf"
            )
        }
        None => Ok(()),
    }
}

/// Waits until this node has finished starting resources, and fails if one of them has failed.
pub fn wait_for_starts(paths: &Paths, before: &ClusterStatus) -> anyhow::Result<()> {
    settle(paths, before, ChangedNodes::Local, |_| true).map(drop)
}

/// Waits until the new groups have started somewhere, because the daemon's verdict covers only those
/// that it runs. A group may rightly wait, for example for a leader or for its home node.
pub fn wait_for_new_groups(paths: &Paths, before: &ClusterStatus) -> anyhow::Result<()> {
    let started = Instant::now();
    let has_live_home_elsewhere = |group: &GroupStatus| {
        let mut peers = before.nodes.iter().filter(|node| node.name != before.node);
        peers.any(|peer| peer.name == group.home && peer.hears_us == Some(true))
    };
    let is_unplaced = |group: &GroupStatus| {
        group.active_nodes.is_empty()
            && group.starting.is_empty()
            && earlier(before, group).is_none()
            && !has_live_home_elsewhere(group)
    };
    while started.elapsed() < PLACEMENT_TIMEOUT {
        let status = ControlClient::of(paths).request(StatusQuery)?.status;
        if !status.groups.iter().any(is_unplaced) {
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Waits until this node starts and stops no group.
pub fn wait_until_steady(paths: &Paths) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let status = ControlClient::of(paths).request(StatusQuery)?.status;
        let mut states = status.groups.iter().map(|group| group.here);
        if !states.any(|state| matches!(state, ClaimState::Starting | ClaimState::Stopping)) {
            return Ok(());
        }
        ensure!(
            started.elapsed() < STEADY_TIMEOUT,
            "a group is still starting or stopping, so its scripts stay; see: systole why"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether a group has failed on this node since `before`.
pub fn has_new_failure(before: &ClusterStatus, status: &ClusterStatus) -> bool {
    ensure_no_new_failure(before, status, ChangedNodes::Local).is_err()
}

/// Waits until all groups run that are new or ran before. Calls `keep_alive` regularly.
pub fn wait_for_cluster(
    paths: &Paths,
    before: &ClusterStatus,
    mut keep_alive: impl FnMut(),
) -> anyhow::Result<()> {
    let is_missing = |group: &GroupStatus| {
        group.active_nodes.is_empty()
            && earlier(before, group).is_none_or(|earlier| !earlier.active_nodes.is_empty())
    };
    let status = settle(paths, before, ChangedNodes::All, |status| {
        keep_alive();
        !status.groups.iter().any(is_missing)
    })?;
    for group in status.groups.iter().filter(|group| is_missing(group)) {
        ensure!(
            earlier(before, group).is_none(),
            "{} no longer runs: {}",
            group.label(),
            group.why
        );
        // A new group may rightly wait, for example for a leader or for the end of maintenance.
        eprintln!(
            "warning: {} has not started yet; see: systole why",
            group.label()
        );
    }
    Ok(())
}

/// Returns the status once no group is starting or stopping, and `is_complete` holds or has timed
/// out.
fn settle(
    paths: &Paths,
    before: &ClusterStatus,
    changed: ChangedNodes,
    mut is_complete: impl FnMut(&ClusterStatus) -> bool,
) -> anyhow::Result<Box<ClusterStatus>> {
    let started = Instant::now();
    let mut last_busy = started;
    let is_busy = |group: &GroupStatus| {
        matches!(group.here, ClaimState::Starting | ClaimState::Stopping)
            || !group.starting.is_empty()
    };
    // A group that was already failing or in a crash loop may never come to rest.
    let was_steady = |group: &GroupStatus| {
        earlier(before, group)
            .is_none_or(|earlier| !is_busy(earlier) && !earlier.active_nodes.is_empty())
    };
    loop {
        let status = ControlClient::of(paths).request(StatusQuery)?.status;
        interrupt::check()?;
        ensure_no_new_failure(before, &status, changed)?;
        let complete = is_complete(&status);
        if let Some(group) = status
            .groups
            .iter()
            .find(|group| is_busy(group) && was_steady(group))
        {
            ensure!(
                started.elapsed() < SERVICE_TIMEOUT,
                "{} is still starting or stopping, and this command has timed out. To see why, run: systole why",
                group.label()
            );
            last_busy = Instant::now();
        } else if complete || last_busy.elapsed() >= RESPONSE_TIMEOUT {
            return Ok(status);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn ensure_no_new_failure(
    before: &ClusterStatus,
    status: &ClusterStatus,
    changed: ChangedNodes,
) -> anyhow::Result<()> {
    let no_findings = NodeFindings::default();
    let known = verdict(VerdictInput::new(before, &no_findings, wall_ms())).failures;
    for GroupFailure {
        group,
        label,
        node,
        cause,
    } in verdict(VerdictInput::new(status, &no_findings, wall_ms())).failures
    {
        let is_new = !known
            .iter()
            .any(|known| known.group == group && known.node == node);
        if is_new && (*node == status.node || changed == ChangedNodes::All) {
            bail!(
                "{label} failed on {node}: {}",
                cause.unwrap_or("see systole history")
            );
        }
    }
    Ok(())
}

/// Prints the problems that the cluster has after a change, such as a standby that is not ready.
pub fn print_problems(paths: &Paths) {
    let started = Instant::now();
    while started.elapsed() < SAFEGUARD_TIMEOUT && has_unchecked_safeguard(paths) {
        std::thread::sleep(POLL_INTERVAL);
    }

    match request_checked(paths) {
        Ok(report) => {
            for problem in report
                .verdict()
                .problems
                .iter()
                .filter(|problem| problem.code > 0)
            {
                eprintln!("warning: {}", problem.text_with_key());
            }
        }
        Err(error) => eprintln!("warning: cannot check the cluster: {error}"),
    }
}

/// Names the groups that a failed change has moved. Moving them back would interrupt them again.
pub fn print_moves(paths: &Paths, before: &ClusterStatus) {
    let status = match ControlClient::of(paths).request(StatusQuery) {
        Ok(report) => report.status,
        Err(error) => return eprintln!("warning: cannot check the cluster: {error}"),
    };
    for group in &status.groups {
        if let Some(earlier) = earlier(before, group)
            && let ([from], [to]) = (&earlier.active_nodes[..], &group.active_nodes[..])
            && from != to
        {
            eprintln!(
                "note: {} has moved from {from} to {to} during the change",
                group.label()
            );
        }
    }
}

fn has_unchecked_safeguard(paths: &Paths) -> bool {
    let report = ControlClient::of(paths).request(StatusQuery);
    report.is_ok_and(|report| {
        let mut checks = report.status.safeguards.iter();
        checks.any(|check| check.result == SafeguardHealth::Unknown)
    })
}

fn earlier<'a>(before: &'a ClusterStatus, group: &GroupStatus) -> Option<&'a GroupStatus> {
    before
        .groups
        .iter()
        .find(|earlier| earlier.key == group.key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use systole_types::Fitness;

    #[test]
    fn failure_on_a_peer_counts_only_once_that_peer_has_the_new_configuration() -> anyhow::Result<()>
    {
        let before = systole_protocol::samples::status();
        let mut status = before.clone();
        status.groups[0]
            .unfit
            .extend([(NodeName::new("peer")?, Fitness::Failed)]);
        ensure_no_new_failure(&before, &status, ChangedNodes::Local)?;
        assert!(ensure_no_new_failure(&before, &status, ChangedNodes::All).is_err());
        status.groups[0].fitness = Fitness::Failed;
        assert!(ensure_no_new_failure(&before, &status, ChangedNodes::Local).is_err());
        Ok(())
    }
}
