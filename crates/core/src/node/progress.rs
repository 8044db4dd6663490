//! Tracks the moves that operators have requested, and responds when they succeed, fail or time
//! out.

use crate::cluster::Cluster;
use crate::group::MoveOrder;
use crate::group::safety::{self, StartBlocker};
use crate::legacy::operator as heartbeat;
use crate::node::commands::refusals::{replica_not_ready, stopped_message, why_nobody};
use crate::node::requests::{MOVE_TIMEOUT, MoveDirection, MoveFailure, PendingMove};
use crate::peer::Peer;
use crate::replica::LocalReplica;
use systole_types::api::command::SuggestedCommand::{Reload, ShowStatus};
use systole_types::api::input::ClusterResponse;
use systole_types::api::network::{ArpProbeProgress, ArpProbeResult};
use systole_types::api::output::Output;
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::switchover::MoveStage;
use systole_types::time::Moment;

enum MoveProgress {
    Waiting,
    /// The move has ended, successfully unless the request records a failure.
    Reached,
    Failed(String),
}

impl Cluster {
    /// Responds to the requests that have succeeded, failed or timed out. Returns true if any did
    /// not succeed.
    pub(crate) fn reconcile_requests(&mut self) -> bool {
        let mut index = 0;
        let mut refused = false;
        while index < self.requests.pending.len() {
            if self.requests.pending[index]
                .groups
                .iter()
                .any(|(group, _)| is_worked_on(self, *group))
            {
                self.requests.pending[index].worked_on = self.clock.now;
            }
            match progress(self, &self.requests.pending[index]) {
                MoveProgress::Waiting => index += 1,
                MoveProgress::Reached => {
                    let request = self.requests.pending.swap_remove(index);
                    // A group that was already starting still has its move order. Clear the order,
                    // or it would pull the group back after a later move.
                    if request.direction == MoveDirection::Here {
                        for (group, _) in &request.groups {
                            let order = &mut self.groups[*group].order;
                            *order = order.take().filter(|order| *order != MoveOrder::Here);
                        }
                    }
                    let answer = final_response(self, &request);
                    self.outbox.push(Output::Answer {
                        id: request.id,
                        answer,
                    });
                }
                MoveProgress::Failed(why) => {
                    let request = self.requests.pending.swap_remove(index);
                    for (group, _) in &request.groups {
                        self.groups[*group].order = None;
                    }
                    if took_nothing(self, &request) {
                        for peer in self.peers.values_mut() {
                            peer.fencing.drop_assumption();
                        }
                    }
                    let answer = if was_undone(self, &request) {
                        ClusterResponse::Undone { why }
                    } else {
                        ClusterResponse::Refused { why }
                    };
                    self.outbox.push(Output::Answer {
                        id: request.id,
                        answer,
                    });
                    refused = true;
                }
            }
        }

        if self.requests.pending.is_empty() {
            for peer in self.peers.values_mut() {
                peer.fencing.keep_assumption();
            }
        }
        refused
    }
}

/// Returns whether a takeover has ended before any of its groups began to start.
fn took_nothing(cluster: &Cluster, request: &PendingMove) -> bool {
    cluster.settings.rules.include(Rules::LateEvidence)
        && request.direction == MoveDirection::Here
        && request
            .groups
            .iter()
            .all(|(index, epoch)| cluster.groups[*index].epochs.known == *epoch)
}

fn progress(cluster: &Cluster, request: &PendingMove) -> MoveProgress {
    let mut reached = true;
    for (index, epoch) in &request.groups {
        let group = &cluster.groups[*index];
        if cluster.overrides.is_stopped(group.settings.id) {
            return MoveProgress::Failed(stopped_message(group));
        }
        let step = match (request.failure_of(*index), request.direction) {
            (Some(MoveFailure::Failed(_)), _) if is_recovering(cluster, *index) => {
                MoveProgress::Waiting
            }
            (Some(_), _) => MoveProgress::Reached,
            (None, MoveDirection::Away) => away(cluster, *index, *epoch),
            (None, MoveDirection::Here) => here(cluster, *index, *epoch),
        };
        match step {
            MoveProgress::Failed(why) => return MoveProgress::Failed(why),
            MoveProgress::Waiting => reached = false,
            MoveProgress::Reached => {}
        }
    }
    if reached {
        MoveProgress::Reached
    } else if cluster
        .clock
        .due(request.deadline.max(request.worked_on + MOVE_TIMEOUT))
    {
        MoveProgress::Failed(format!(
            "timed out waiting for the move to finish; see `{ShowStatus}`"
        ))
    } else {
        MoveProgress::Waiting
    }
}

/// Returns whether a group that was to leave this node has been started here again.
fn was_undone(cluster: &Cluster, request: &PendingMove) -> bool {
    cluster.settings.rules.include(Rules::NoHarm)
        && request.direction == MoveDirection::Away
        && request
            .groups
            .iter()
            .any(|(index, epoch)| cluster.groups[*index].epochs.known > *epoch)
}

/// Returns the node on which the group has finished starting.
pub(super) fn serving_node(cluster: &Cluster, index: usize) -> Option<&NodeName> {
    let group = &cluster.groups[index];
    if group.claim_state() == ClaimState::Running {
        return Some(&cluster.settings.me);
    }
    let runs = |peer: &&Peer| {
        peer.claim(group.settings.id)
            .is_some_and(|claim| claim.state == ClaimState::Running)
    };
    cluster.peers.values().find(runs).map(|peer| &peer.name)
}

/// Returns whether the group is down after a failed move, and some node has yet to try to start it.
pub(super) fn is_recovering(cluster: &Cluster, index: usize) -> bool {
    let id = cluster.groups[index].settings.id;
    let theirs = cluster
        .peers
        .values()
        .filter_map(|peer| peer.claim(id))
        .map(|claim| claim.fitness);
    let mut all = theirs.chain([cluster.fitness(index)]);
    serving_node(cluster, index).is_none() && all.any(|fitness| fitness != Fitness::Failed)
}

/// Returns whether any node is starting or stopping the group, or preparing or verifying its move.
pub(super) fn is_worked_on(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    let theirs = cluster
        .peers
        .values()
        .filter_map(|peer| peer.claim(group.settings.id))
        .map(|claim| claim.state);
    let ours = group.job.is_some().then(|| group.claim_state());
    group.is_move_worked_on(cluster)
        || theirs
            .chain(ours)
            .any(|state| matches!(state, ClaimState::Starting | ClaimState::Stopping))
}

fn away(cluster: &Cluster, index: usize, epoch: u64) -> MoveProgress {
    let group = &cluster.groups[index];
    let taken = |p: &Peer| {
        p.claim(group.settings.id)
            .is_some_and(|c| c.state == ClaimState::Running)
    };
    match group.claim_state() {
        ClaimState::Blocked => MoveProgress::Failed(format!(
            "{} could not be stopped: {}",
            group.settings.label(),
            group.explanation.why
        )),
        // The group was started here again. The reason for that start explains why the move failed.
        ClaimState::Running if group.epochs.known > epoch => MoveProgress::Failed(format!(
            "{} is back on this node: {}",
            group.settings.label(),
            group.explanation.why
        )),
        ClaimState::Starting | ClaimState::Running
            if group.epochs.known == epoch && lost_target(cluster, index) =>
        {
            MoveProgress::Failed(why_nobody(cluster, index))
        }
        ClaimState::Idle if group.moves.stage() == Some(MoveStage::HandingOver) => {
            MoveProgress::Waiting
        }
        ClaimState::Idle if cluster.peers.values().any(taken) => MoveProgress::Reached,
        ClaimState::Idle if heartbeat::peer_holds(cluster, index) => MoveProgress::Reached,
        ClaimState::Running if heartbeat::stays(cluster, index) => MoveProgress::Failed(
            "the peer did not take over the group (see its log); nothing has changed".into(),
        ),
        _ => MoveProgress::Waiting,
    }
}

/// Returns whether the target node of a move can no longer run the group, or another failed command
/// has cancelled the move. Always false with a legacy peer, for which no target is recorded.
fn lost_target(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    let target = group.ordered_to().and_then(|to| cluster.peers.get(to));
    cluster.legacy_peer().is_none() && target.is_none_or(|peer| !peer.is_fit(group.settings.id))
}

fn here(cluster: &Cluster, index: usize, epoch: u64) -> MoveProgress {
    let group = &cluster.groups[index];
    let stuck = cluster
        .peers
        .values()
        .find(|peer| peer.is_alive() && peer.is_blocked(group.settings.id));
    if let (ClaimState::Want, Some(peer)) = (group.claim_state(), stuck) {
        let blocker = StartBlocker::Blocked {
            on: peer.name.clone(),
            alive: true,
        };
        return MoveProgress::Failed(format!("{}: {blocker}", group.settings.label()));
    }
    match (&group.failures.failed, group.claim_state()) {
        (_, ClaimState::Running) if group.moves.stage() >= Some(MoveStage::Prepared) => {
            MoveProgress::Waiting
        }
        (_, ClaimState::Running) => MoveProgress::Reached,
        (_, ClaimState::Blocked) => MoveProgress::Failed(format!(
            "{} is blocked by a failed stop: {}",
            group.settings.label(),
            group.explanation.why
        )),
        (Some(failed), _) => MoveProgress::Failed(format!(
            "{} failed on this node: {}",
            group.settings.label(),
            failed.why
        )),
        (_, ClaimState::Want) if cluster.is_blocked_by_arp_reply(index) => {
            MoveProgress::Failed(address_in_use(cluster, index))
        }
        (_, ClaimState::Want)
            if let Some(blocker) = cluster.quorum.vote_refused(cluster.context()) =>
        {
            MoveProgress::Failed(blocker.to_string())
        }
        (_, ClaimState::Want) if let Some(blocker) = lasting_blocker(cluster, index) => {
            MoveProgress::Failed(blocker.to_string())
        }
        _ if let Some(why) = cluster.groups[index].why_replica_is_stale(cluster.context()) => {
            MoveProgress::Failed(why)
        }
        _ if let Some(blocker) = cluster.groups[index].switchover_blocker(cluster.context()) => {
            MoveProgress::Failed(replica_not_ready(blocker))
        }
        _ if cluster.legacy_peer().is_some() && !heartbeat::may_come(cluster, index) => {
            MoveProgress::Failed(
                "the peer did not release the group (see its log); nothing has changed".into(),
            )
        }
        (_, ClaimState::Idle) if let Some(node) = lost_to(cluster, index, epoch) => {
            MoveProgress::Failed(format!(
                "{} did not stay on this node, and runs on {node}: {}",
                group.settings.label(),
                group.explanation.why
            ))
        }
        _ => MoveProgress::Waiting,
    }
}

/// Returns the node that runs a group which was started after `epoch`, and is no longer requested here.
fn lost_to(cluster: &Cluster, index: usize, epoch: u64) -> Option<&NodeName> {
    let group = &cluster.groups[index];
    let is_over = cluster.settings.rules.include(Rules::OneWayLoss)
        && cluster.legacy_peer().is_none()
        && group.epochs.known > epoch
        && group.order.is_none()
        && group.moves.stage().is_none();
    serving_node(cluster, index).filter(|_| is_over)
}

/// Builds the refusal for a service address that still answers. An ARP cache can cause that, unless
/// the service responds too.
fn address_in_use(cluster: &Cluster, index: usize) -> String {
    let why = cluster.groups[index]
        .explanation
        .refusal
        .as_deref()
        .unwrap_or("another host has the service address");
    match cluster.arp_result(index) {
        ArpProbeProgress::Finished(ArpProbeResult::Answered {
            serves: Some(true), ..
        }) => why.to_owned(),
        _ => format!(
            "{why}. If that host is powered off, a switch is answering from its ARP cache: add `#@ probe off` \
             to ha.cf, then run `{Reload}`"
        ),
    }
}

/// Returns an obstacle that waiting will not clear: a missing write grant, fence or quorum, or a
/// peer that does not receive our heartbeats.
fn lasting_blocker(cluster: &Cluster, index: usize) -> Option<StartBlocker> {
    // A peer that receives no heartbeats gets one deadtime to lose quorum and stop its groups by
    // itself.
    let waited =
        requested_at(cluster, index).is_some_and(|at| cluster.clock.due(at + cluster.deadtime()));
    match safety::examine(cluster, index).err()? {
        blocker @ (StartBlocker::NoWriteGrant { .. } | StartBlocker::Unfenced { .. }) => {
            Some(blocker).filter(|blocker| !blocker.is_transient())
        }
        blocker @ StartBlocker::NeedsLease { .. } => Some(blocker),
        StartBlocker::Held { by }
        | StartBlocker::NotConfirmed { by }
        | StartBlocker::WantedBy { by }
            if waited =>
        {
            let is_deaf = |peer: &Peer| peer.known_to_receive_us(cluster) == Some(false);
            cluster
                .peers
                .get(&by)
                .is_some_and(is_deaf)
                .then_some(StartBlocker::OneWayLink { node: by })
        }
        _ => None,
    }
}

/// Builds the response to a request whose moves have all ended.
fn final_response(cluster: &Cluster, request: &PendingMove) -> ClusterResponse {
    let results = request
        .groups
        .iter()
        .map(|(index, _)| describe_result(cluster, *index, request.failure_of(*index)));
    let message = results.collect::<Vec<_>>().join("; ");

    if request.failures.is_empty() {
        ClusterResponse::Done { said: message }
    } else if request
        .failures
        .iter()
        .all(|(_, failure)| matches!(failure, MoveFailure::Refused(_)))
    {
        ClusterResponse::Refused { why: message }
    } else {
        ClusterResponse::Undone { why: message }
    }
}

fn describe_result(cluster: &Cluster, index: usize, failure: Option<&MoveFailure>) -> String {
    let group = &cluster.groups[index];
    let label = group.settings.label();
    let holds = |p: &&Peer| {
        p.holds(group.settings.id)
            || heartbeat::peer_holds(cluster, index) && cluster.legacy_peer() == Some(&p.name)
    };
    let node = cluster
        .peers
        .values()
        .find(holds)
        .map_or(&cluster.settings.me, |p| &p.name);

    match (failure, serving_node(cluster, index)) {
        (None, _) => format!("{label} runs on {node}"),
        (Some(MoveFailure::Refused(why)), _) => {
            format!("{label} stays on {node}, and was not stopped: {why}")
        }
        (Some(MoveFailure::Failed(why)), Some(node)) => {
            format!("{label} runs on {node} after a failed move: {why}")
        }
        (Some(MoveFailure::Failed(why)), None) => {
            format!("{label} is down after a failed move: {why}")
        }
    }
}

/// Refuses all pending requests, so that no client is left waiting when the daemon exits.
pub(crate) fn finish_all(cluster: &mut Cluster, why: &str) {
    let handlers = cluster
        .groups
        .iter_mut()
        .filter_map(|group| group.replica.as_mut())
        .flat_map(LocalReplica::take_handlers);
    for id in cluster
        .requests
        .pending
        .drain(..)
        .map(|request| request.id)
        .chain(handlers)
        .chain(
            cluster
                .requests
                .overrides
                .drain(..)
                .map(|request| request.id),
        )
    {
        cluster.outbox.push(Output::Answer {
            id,
            answer: ClusterResponse::Refused {
                why: why.to_owned(),
            },
        });
    }
}

/// Returns the arrival time of the oldest pending request for the group.
pub(crate) fn requested_at(cluster: &Cluster, index: usize) -> Option<Moment> {
    let about = |request: &&PendingMove| request.groups.iter().any(|(group, _)| *group == index);
    cluster
        .requests
        .pending
        .iter()
        .filter(about)
        .map(|request| request.deadline - MOVE_TIMEOUT)
        .min()
}
