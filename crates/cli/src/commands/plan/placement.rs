//! The plan's tests of settings that decide whether a running group may stay on this node.

use super::obstacle::Obstacle;
use super::{Change, groups};
use crate::commands::setup::witness;
use std::io;
use systole_config::{Configuration, ResourceGroup, WitnessConfig, redact_line};
use systole_hands::runner::group_checks::leader_state;
use systole_types::{ClusterStatus, Failback, GroupSettings, LeaderState, NodeState};

/// A group that runs on this node, before and after the change.
struct ActiveGroup<'a> {
    old: &'a ResourceGroup,
    old_settings: &'a GroupSettings,
    new: &'a ResourceGroup,
    new_settings: &'a GroupSettings,
}

pub(super) fn obstacles(change: &Change<'_>) -> io::Result<Vec<Obstacle>> {
    let Some(before) = change.before else {
        return Ok(Vec::new());
    };
    let mut found = Vec::from_iter(witness_obstacle(change, before));

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    for active in active_groups(change, before) {
        let group = redact_line(active.old_settings.label());
        if !active.new_settings.nodes.contains(&change.after.core.me) {
            found.push(Obstacle::ExcludesActiveNode(group));
        } else if active.new.follow != active.old.follow
            && let Some(check) = &active.new.follow
            && let (LeaderState::NotHere, reason) = runtime.block_on(leader_state(check))
        {
            found.push(Obstacle::NotLeader { group, reason });
        }
    }
    Ok(found)
}

/// Returns a warning for each group that the change may move to a peer.
pub(super) fn possible_moves(change: &Change<'_>) -> Vec<String> {
    let Some(before) = change.before else {
        return Vec::new();
    };
    let fails_back = |configuration: &Configuration, settings: &GroupSettings| {
        let core = &configuration.core;
        core.failback != Failback::Off && settings.nodes.first() != Some(&core.me)
    };
    let may_move = |group: &ActiveGroup<'_>| {
        group.new.follow != group.old.follow
            || group.new.checks != group.old.checks
            || group.new_settings.priorities != group.old_settings.priorities
            || fails_back(change.after, group.new_settings)
                && !fails_back(before, group.old_settings)
    };

    active_groups(change, before)
        .into_iter()
        .filter(may_move)
        .map(|group| {
            format!(
                "note: {} may move to another node, because the rules for its placement change",
                redact_line(group.old_settings.label())
            )
        })
        .collect()
}

/// What lets a node serve under a quorum while no peer can promise to wait for its daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SoleAuthority {
    /// A lease from the witness, which may expire during a restart.
    Lease,
    /// A write grant or a forced takeover, which ends with the daemon.
    WithoutQuorum,
}

impl SoleAuthority {
    /// Returns `None` if no group runs here, or the quorum is no obstacle to a restart.
    pub fn of(status: &ClusterStatus) -> Option<SoleAuthority> {
        let quorum = status.quorum.as_ref()?;
        if !quorum.kept_by_grant.is_empty() {
            return Some(SoleAuthority::WithoutQuorum);
        }

        let mut peers = status.nodes.iter().filter(|node| !node.me);
        let serves_alone = peers.all(|peer| peer.state == NodeState::Dead && !peer.stopped)
            && status.groups.iter().any(|group| group.here.runs());
        if !serves_alone {
            return None;
        }

        if quorum.lease_ms > Some(0) {
            return Some(SoleAuthority::Lease);
        }
        quorum.vouched.then_some(SoleAuthority::WithoutQuorum)
    }
}

/// Tests a witness that replaces another. A new witness machine can only join after the change.
fn witness_obstacle(change: &Change<'_>, before: &Configuration) -> Option<Obstacle> {
    let old = before.witness.as_ref()?;
    let new = change.after.witness.as_ref().filter(|new| *new != old)?;
    if change.status.and_then(SoleAuthority::of) == Some(SoleAuthority::Lease) {
        return Some(Obstacle::ReplacesNeededWitness);
    }

    let WitnessConfig::Store(location) = new else {
        return None;
    };
    witness::race_in(location, change.after)
        .err()
        .map(Obstacle::WitnessFails)
}

fn active_groups<'a>(change: &Change<'a>, before: &'a Configuration) -> Vec<ActiveGroup<'a>> {
    let after = change.after;
    let active = |(new, new_settings): (&'a ResourceGroup, &'a GroupSettings)| {
        let old = new.earlier(&before.groups, &after.groups)?;
        let old_settings = before.core.groups.iter().find(|it| it.id == old.id)?;
        groups::status_of(change, old)?
            .here
            .runs()
            .then_some(ActiveGroup {
                old,
                old_settings,
                new,
                new_settings,
            })
    };
    after
        .groups
        .iter()
        .zip(&after.core.groups)
        .filter_map(active)
        .collect()
}
