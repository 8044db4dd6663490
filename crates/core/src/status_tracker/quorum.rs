//! Reports the failure and recovery of the quorum, and its effect on a group during a partition.

use crate::cluster::Cluster;
use crate::peer::{self, Peer};
use std::time::Duration;
use systole_types::message::beat::ClaimState;
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};
use systole_types::status::PartitionStatus;
use systole_types::time::Moment;

/// The quorum is checked at most this often, because its check builds text.
const PERIOD: Duration = Duration::from_millis(500);
/// An unknown quorum is normal for a deadtime after a start, so it is reported this much later than
/// a failed one.
const SETTLING: Duration = Duration::from_secs(10);

/// Reports once when the quorum or a replica develops a lasting problem, and once when the problem
/// ends.
#[derive(Debug, Clone, Default)]
pub(super) struct SafeguardNotifier {
    next_check: Moment,
    unhealthy_since: Option<Moment>,
    reported: bool,
}

impl SafeguardNotifier {
    pub(super) fn changed(
        &mut self,
        cluster: &Cluster,
        check: impl FnOnce() -> Option<SafeguardCheck>,
    ) -> Option<SafeguardCheck> {
        let now = cluster.clock.now;
        if now < self.next_check || cluster.incarnation.is_leaving() {
            return None;
        }
        self.next_check = now + PERIOD;
        let Some(check) = check() else {
            self.unhealthy_since = None;
            return None;
        };
        let delay = match check.result {
            SafeguardHealth::Healthy => {
                self.unhealthy_since = None;
                return std::mem::take(&mut self.reported).then_some(check);
            }
            SafeguardHealth::Failed => cluster.deadtime().min(SETTLING),
            SafeguardHealth::Unknown => cluster.deadtime() + SETTLING,
        };
        let due = now.since(*self.unhealthy_since.get_or_insert(now)) >= delay && !self.reported;
        self.reported |= due;
        due.then_some(check)
    }
}

/// Returns the group's situation during a partition. `ownerless` means that no reachable node runs
/// it.
pub(super) fn partition(
    cluster: &Cluster,
    index: usize,
    ownerless: bool,
) -> Option<PartitionStatus> {
    let group = &cluster.groups[index];
    let mut silent = cluster.peers.values().filter(|peer| !peer.is_alive());
    let runs_on = |peer: &Peer| {
        peer.last_claim(group.settings.id)
            .filter(|claim| ownerless && claim.state == ClaimState::Running)?;
        Some(PartitionStatus::RunsOn {
            node: peer.name.clone(),
            by: cluster.quorum.who_still_sees(cluster.context(), peer)?,
        })
    };
    if let Some(runs_on) = silent.clone().find_map(runs_on) {
        return Some(runs_on);
    }
    if group.is_free() && cluster.quorum.is_partly_partitioned(cluster.context()) {
        return silent.next().map(|peer| PartitionStatus::NoVote {
            silent: peer.name.clone(),
        });
    }
    let wanted = ownerless && group.claim_state() == ClaimState::Want;
    let peer =
        silent.find(|peer| wanted && cluster.quorum.lacks_vote_against(cluster.context(), peer))?;
    Some(PartitionStatus::NoQuorum {
        silent: peer.name.clone(),
    })
}

/// Returns whether a start also needs a missing vote, fencing or a write grant, so that no start
/// time can be predicted.
pub(super) fn needs_more_than_time(cluster: &Cluster, index: usize, peer: &Peer) -> bool {
    let needs_grant = cluster.groups[index].replica.is_some();
    needs_grant
        || cluster.quorum.awaits_witness(&cluster.settings)
        || cluster.quorum.lacks_vote_against(cluster.context(), peer)
        || peer::is_fenced(cluster, &peer.name).is_err()
}
