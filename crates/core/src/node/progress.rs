//! Tracks the moves that operators have requested, and responds when they succeed, fail or time out.

use crate::cluster::Cluster;
use crate::group::MoveOrder;
use crate::group::safety::{self, StartBlocker};
use crate::legacy::operator as heartbeat;
use crate::node::commands::refusals::{replica_not_ready, why_nobody};
use crate::node::requests::{MOVE_TIMEOUT, MoveDirection, PendingMove};
use crate::peer::Peer;
use crate::replica::LocalReplica;
use systole_types::api::command::SuggestedCommand::{Reload, ShowStatus};
use systole_types::api::input::ClusterResponse;
use systole_types::api::network::{ArpProbeProgress, ArpProbeResult};
use systole_types::api::output::Output;
use systole_types::message::beat::ClaimState;
use systole_types::time::Moment;

enum MoveProgress {
    Waiting,
    Reached,
    Failed(String),
}

impl Cluster {
    /// Responds to the requests that have succeeded, failed or timed out. Returns true if any did not succeed.
    pub(crate) fn reconcile_requests(&mut self) -> bool {
        let mut index = 0;
        let mut refused = false;
        while index < self.requests.pending.len() {
            if self.requests.pending[index].groups.iter().any(|(group, _)| is_worked_on(self, *group)) {
                self.requests.pending[index].worked_on = self.clock.now;
            }
            match progress(self, &self.requests.pending[index]) {
                MoveProgress::Waiting => index += 1,
                MoveProgress::Reached => {
                    let request = self.requests.pending.swap_remove(index);
                    // A group that was already starting still has its move order. Clear the order, or it would pull the
                    // group back after a later move.
                    if request.direction == MoveDirection::Here {
                        for (group, _) in &request.groups {
                            let order = &mut self.groups[*group].order;
                            *order = order.take().filter(|order| *order != MoveOrder::Here);
                        }
                    }
                    let message = success_message(self, &request);
                    self.outbox
                        .push(Output::Answer { id: request.id, answer: ClusterResponse::Done { said: message } });
                }
                MoveProgress::Failed(why) => {
                    let request = self.requests.pending.swap_remove(index);
                    for (group, _) in &request.groups {
                        self.groups[*group].order = None;
                    }
                    self.outbox.push(Output::Answer { id: request.id, answer: ClusterResponse::Refused { why } });
                    refused = true;
                }
            }
        }
        refused
    }
}

fn progress(cluster: &Cluster, request: &PendingMove) -> MoveProgress {
    let mut reached = true;
    for (index, epoch) in &request.groups {
        let step = match request.direction {
            MoveDirection::Away => away(cluster, *index, *epoch),
            MoveDirection::Here => here(cluster, *index),
        };
        match step {
            MoveProgress::Failed(why) => return MoveProgress::Failed(why),
            MoveProgress::Waiting => reached = false,
            MoveProgress::Reached => {}
        }
    }
    if reached {
        MoveProgress::Reached
    } else if cluster.clock.due(request.deadline.max(request.worked_on + MOVE_TIMEOUT)) {
        MoveProgress::Failed(format!("timed out waiting for the move to finish; see `{ShowStatus}`"))
    } else {
        MoveProgress::Waiting
    }
}

/// Returns whether any node is starting or stopping the group.
fn is_worked_on(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    let theirs = cluster.peers.values().filter_map(|peer| peer.claim(group.settings.id)).map(|claim| claim.state);
    let ours = group.job.is_some().then(|| group.claim_state());
    theirs.chain(ours).any(|state| matches!(state, ClaimState::Starting | ClaimState::Stopping))
}

fn away(cluster: &Cluster, index: usize, epoch: u64) -> MoveProgress {
    let group = &cluster.groups[index];
    let taken = |p: &Peer| p.claim(group.settings.id).is_some_and(|c| c.state == ClaimState::Running);
    match group.claim_state() {
        ClaimState::Blocked => {
            MoveProgress::Failed(format!("{} could not be stopped: {}", group.settings.label(), group.explanation.why))
        }
        // The group was started here again. The reason for that start explains why the move failed.
        ClaimState::Running if group.epochs.known > epoch => {
            MoveProgress::Failed(format!("{} is back on this node: {}", group.settings.label(), group.explanation.why))
        }
        ClaimState::Starting | ClaimState::Running if group.epochs.known == epoch && lost_target(cluster, index) => {
            MoveProgress::Failed(why_nobody(cluster, index))
        }
        ClaimState::Idle if cluster.peers.values().any(taken) => MoveProgress::Reached,
        ClaimState::Idle if heartbeat::peer_holds(cluster, index) => MoveProgress::Reached,
        ClaimState::Running if heartbeat::stays(cluster, index) => {
            MoveProgress::Failed("the peer did not take over the group (see its log); nothing has changed".into())
        }
        _ => MoveProgress::Waiting,
    }
}

/// Returns whether the target node of a move can no longer run the group, or another failed command has cancelled the
/// move. Always false with a legacy peer, for which no target is recorded.
fn lost_target(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    let target = group.ordered_to().and_then(|to| cluster.peers.get(to));
    cluster.legacy_peer().is_none() && target.is_none_or(|peer| !peer.is_fit(group.settings.id))
}

fn here(cluster: &Cluster, index: usize) -> MoveProgress {
    let group = &cluster.groups[index];
    let stuck = cluster.peers.values().find(|peer| peer.is_alive() && peer.is_blocked(group.settings.id));
    if let (ClaimState::Want, Some(peer)) = (group.claim_state(), stuck) {
        let blocker = StartBlocker::Blocked { on: peer.name.clone(), alive: true };
        return MoveProgress::Failed(format!("{}: {blocker}", group.settings.label()));
    }
    match (&group.failures.failed, group.claim_state()) {
        (_, ClaimState::Running) => MoveProgress::Reached,
        (_, ClaimState::Blocked) => MoveProgress::Failed(format!(
            "{} is blocked by a failed stop: {}",
            group.settings.label(),
            group.explanation.why
        )),
        (Some(failed), _) => {
            MoveProgress::Failed(format!("{} failed on this node: {}", group.settings.label(), failed.why))
        }
        (_, ClaimState::Want) if cluster.is_blocked_by_arp_reply(index) => {
            MoveProgress::Failed(address_in_use(cluster, index))
        }
        (_, ClaimState::Want) if let Some(blocker) = cluster.quorum.vote_refused(cluster.context()) => {
            MoveProgress::Failed(blocker.to_string())
        }
        (_, ClaimState::Want) if let Some(blocker) = lasting_blocker(cluster, index) => {
            MoveProgress::Failed(blocker.to_string())
        }
        _ if let Some(why) = cluster.groups[index].why_replica_is_stale(cluster.context()) => MoveProgress::Failed(why),
        _ if let Some(blocker) = cluster.groups[index].switchover_blocker(cluster.context()) => {
            MoveProgress::Failed(replica_not_ready(blocker))
        }
        _ if cluster.legacy_peer().is_some() && !heartbeat::may_come(cluster, index) => {
            MoveProgress::Failed("the peer did not release the group (see its log); nothing has changed".into())
        }
        _ => MoveProgress::Waiting,
    }
}

/// Builds the refusal for a service address that still answers. An ARP cache can cause that, unless the service
/// responds too.
fn address_in_use(cluster: &Cluster, index: usize) -> String {
    let why = cluster.groups[index].explanation.refusal.as_deref().unwrap_or("another host has the service address");
    match cluster.arp_result(index) {
        ArpProbeProgress::Finished(ArpProbeResult::Answered { serves: Some(true), .. }) => why.to_owned(),
        _ => format!(
            "{why}. If that host is powered off, a switch is answering from its ARP cache: add `#@ probe off` \
             to ha.cf, then run `{Reload}`"
        ),
    }
}

/// Returns an obstacle that waiting will not clear: a missing write grant, fence or quorum, or a peer that does not
/// receive our heartbeats.
fn lasting_blocker(cluster: &Cluster, index: usize) -> Option<StartBlocker> {
    // A peer that receives no heartbeats gets one deadtime to lose quorum and stop its groups by itself.
    let waited = asked_at(cluster, index).is_some_and(|at| cluster.clock.due(at + cluster.deadtime()));
    match safety::examine(cluster, index).err()? {
        blocker @ (StartBlocker::NoWriteGrant { .. } | StartBlocker::Unfenced { .. }) => {
            Some(blocker).filter(|blocker| !blocker.is_transient())
        }
        blocker @ StartBlocker::NeedsLease { .. } => Some(blocker),
        StartBlocker::Held { by } | StartBlocker::NotConfirmed { by } | StartBlocker::WantedBy { by } if waited => {
            let is_deaf = |peer: &Peer| peer.known_to_hear_us(cluster) == Some(false);
            cluster.peers.get(&by).is_some_and(is_deaf).then_some(StartBlocker::OneWayLink { node: by })
        }
        _ => None,
    }
}

fn success_message(cluster: &Cluster, request: &PendingMove) -> String {
    let name = |i: usize| {
        let group = &cluster.groups[i];
        let holds = |p: &&Peer| {
            p.holds(group.settings.id) || heartbeat::peer_holds(cluster, i) && cluster.legacy_peer() == Some(&p.name)
        };
        let owner = cluster.peers.values().find(holds).map_or(&cluster.settings.me, |p| &p.name);
        format!("{} runs on {owner}", group.settings.label())
    };
    request.groups.iter().map(|(i, _)| name(*i)).collect::<Vec<_>>().join("; ")
}

/// Refuses all pending requests, so that no client is left waiting when the daemon exits.
pub(crate) fn finish_all(cluster: &mut Cluster, why: &str) {
    let handlers =
        cluster.groups.iter_mut().filter_map(|group| group.replica.as_mut()).flat_map(LocalReplica::take_handlers);
    for id in cluster.requests.pending.drain(..).map(|request| request.id).chain(handlers) {
        cluster.outbox.push(Output::Answer { id, answer: ClusterResponse::Refused { why: why.to_owned() } });
    }
}

/// Returns the arrival time of the oldest pending request for the group.
pub(crate) fn asked_at(cluster: &Cluster, index: usize) -> Option<Moment> {
    let about = |request: &&PendingMove| request.groups.iter().any(|(group, _)| *group == index);
    cluster.requests.pending.iter().filter(about).map(|request| request.deadline - MOVE_TIMEOUT).min()
}
