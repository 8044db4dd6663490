//! The `standby`, `takeover` and `move` commands with a legacy peer, which can only move local, foreign or all groups.
//!
//! See node/progress.rs for how a command waits for its result.

use super::standby::Refusal;
use crate::cluster::Cluster;
use crate::heartbeat::{Halves, Handover};
use crate::input::Which;
use crate::message::Body;
use crate::output::StandbyStep;
use crate::settings::Failback;

/// Converts the command's argument to a set of groups.
fn halves(which: Which) -> Halves {
    match which {
        Which::All => Halves::ALL,
        Which::Local => Halves::OURS,
        Which::Foreign | Which::Failback => Halves::THEIRS,
    }
}

/// Starts handing the selected groups over to the peer.
///
/// # Errors
/// Fails if a handover cannot start now.
pub(crate) fn give(cluster: &mut Cluster, which: Which) -> Result<(), Refusal> {
    if cluster.settings.failback == Failback::Legacy {
        return Err(Refusal::LegacyFailback);
    }
    let halves = halves(which);
    if !halves.and(cluster.blocked_halves()).is_empty() {
        return Err(Refusal::StopFailed);
    }
    let Some(old) = cluster.old.as_mut() else { return Err(Refusal::PeerUnknown) };
    let body = old.offer(halves, &cluster.clock)?;
    cluster.say_old(body);
    cluster.tell_standby(halves.in_our_words(), StandbyStep::Asked, false);
    Ok(())
}

/// Asks the peer to hand over the selected groups.
///
/// # Errors
/// Fails if a handover cannot start now.
pub(crate) fn take(cluster: &mut Cluster, which: Which) -> Result<(), Refusal> {
    if cluster.settings.failback == Failback::Legacy {
        return Err(Refusal::LegacyFailback);
    }
    let now = cluster.clock.now;
    let Some(old) = cluster.old.as_mut() else { return Err(Refusal::PeerUnknown) };
    old.guard(&cluster.clock)?;
    old.requested = Some(now);
    cluster.say_old(Body::Takeover { hold: halves(which).in_our_words() });
    Ok(())
}

/// Whether the group is assigned to this node, or a pending request or handover may still bring it here.
pub(crate) fn may_come(cluster: &Cluster, index: usize) -> bool {
    cluster.old.as_ref().is_some_and(|old| {
        old.requested.is_some() || old.handover != Handover::None || old.right.has(cluster.is_ours(index))
    })
}

/// Whether the peer reports that it holds the group and is stable.
pub(crate) fn has_it(cluster: &Cluster, index: usize) -> bool {
    let said = cluster.old.as_ref().is_some_and(|old| old.claimed.has(cluster.is_ours(index)) && old.is_settled());
    said && cluster.old_peer().is_some()
}

/// Whether the group is assigned to this node with no handover in progress.
pub(crate) fn stays(cluster: &Cluster, index: usize) -> bool {
    let still = |old: &crate::heartbeat::Old| old.handover == Handover::None && old.right.has(cluster.is_ours(index));
    cluster.old_peer().is_some() && cluster.old.as_ref().is_some_and(still)
}
