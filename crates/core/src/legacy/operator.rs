//! The `standby`, `takeover` and `move` commands with a legacy peer, which can only move local, foreign or all groups.
//!
//! See node/progress.rs for how a command waits for its result.

use super::standby::HandoverRefusal;
use crate::cluster::Cluster;
use crate::legacy::{LegacyHandover, ResourceHalves};
use systole_types::api::input::GroupSelection;
use systole_types::api::output::StandbyStep;
use systole_types::message::MessageBody;
use systole_types::settings::Failback;

/// Converts the command's argument to a set of groups.
fn halves(which: GroupSelection) -> ResourceHalves {
    match which {
        GroupSelection::All => ResourceHalves::ALL,
        GroupSelection::Local => ResourceHalves::OURS,
        GroupSelection::Foreign | GroupSelection::Failback => ResourceHalves::THEIRS,
    }
}

/// Starts handing the selected groups over to the peer.
///
/// # Errors
/// Fails if a handover cannot start now.
pub(crate) fn give(cluster: &mut Cluster, which: GroupSelection) -> Result<(), HandoverRefusal> {
    if cluster.settings.failback == Failback::Legacy {
        return Err(HandoverRefusal::LegacyFailback);
    }
    let halves = halves(which);
    if !halves.and(cluster.blocked_halves()).is_empty() {
        return Err(HandoverRefusal::StopFailed);
    }
    let Some(old) = cluster.legacy.as_mut() else { return Err(HandoverRefusal::PeerUnknown) };
    let body = old.offer(halves, &cluster.clock)?;
    cluster.send_legacy(body);
    cluster.emit_standby_event(halves.to_own_view(), StandbyStep::Asked, false);
    Ok(())
}

/// Asks the peer to hand over the selected groups.
///
/// # Errors
/// Fails if a handover cannot start now.
pub(crate) fn take(cluster: &mut Cluster, which: GroupSelection) -> Result<(), HandoverRefusal> {
    if cluster.settings.failback == Failback::Legacy {
        return Err(HandoverRefusal::LegacyFailback);
    }
    let now = cluster.clock.now;
    let Some(old) = cluster.legacy.as_mut() else { return Err(HandoverRefusal::PeerUnknown) };
    old.guard(&cluster.clock)?;
    old.requested = Some(now);
    cluster.send_legacy(MessageBody::Takeover { hold: halves(which).to_own_view() });
    Ok(())
}

/// Whether the group is assigned to this node, or a pending request or handover may still bring it here.
pub(crate) fn may_come(cluster: &Cluster, index: usize) -> bool {
    cluster.legacy.as_ref().is_some_and(|old| {
        old.requested.is_some() || old.handover != LegacyHandover::None || old.assigned.has(cluster.is_ours(index))
    })
}

/// Whether the peer reports that it holds the group and is stable.
pub(crate) fn peer_holds(cluster: &Cluster, index: usize) -> bool {
    let said = cluster.legacy.as_ref().is_some_and(|old| old.claimed.has(cluster.is_ours(index)) && old.is_settled());
    said && cluster.legacy_peer().is_some()
}

/// Whether the group is assigned to this node with no handover in progress.
pub(crate) fn stays(cluster: &Cluster, index: usize) -> bool {
    let still = |old: &crate::legacy::LegacyState| {
        old.handover == LegacyHandover::None && old.assigned.has(cluster.is_ours(index))
    };
    cluster.legacy_peer().is_some() && cluster.legacy.as_ref().is_some_and(still)
}
