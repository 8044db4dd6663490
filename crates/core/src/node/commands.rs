//! Accepts or refuses operator commands. See progress.rs for the response when a move completes.

pub(crate) mod refusals;

use crate::cluster::{Cluster, borrow_context};
use crate::group::switchover::MoveKind;
use crate::group::{ManagedGroup, MoveOrder, placement};
use crate::legacy;
use crate::node::maintenance::commands as maintenance;
use crate::node::maintenance::commands::refuses_to_move;
use crate::node::progress::serving_node;
use crate::node::requests::{MOVE_TIMEOUT, MoveDirection, OverrideGoal, PendingMove};
use crate::node::{LifecycleStage, report, restart};
use crate::peer::{Peer, PeerPresence};
use crate::replica::{GrantOverride, replica_status};
use systole_types::api::command::SuggestedCommand::Undrain;
use systole_types::api::input::{ClusterRequest, ClusterResponse, GroupSelection, RequestId};
use systole_types::api::output::{Event, Output};
use systole_types::message::beat::ClaimState;
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;

/// Maximum number of move requests in progress. Further ones are refused.
pub(super) const PENDING_MAX: usize = 64;

impl Cluster {
    pub(crate) fn on_request(&mut self, id: RequestId, request: ClusterRequest) {
        self.handle_request(id, request, MoveKind::Operator);
    }

    /// Handles a request. The moves that it orders are of the given kind.
    fn handle_request(&mut self, id: RequestId, request: ClusterRequest, kind: MoveKind) {
        if let Some(refused) = refuses_to_move(self, &request) {
            return self.outbox.push(Output::Answer {
                id,
                answer: refused,
            });
        }
        if kind != MoveKind::Shutdown
            && let Some(why) = override_refusal(self, &request)
        {
            let answer = ClusterResponse::Refused { why };
            return self.outbox.push(Output::Answer { id, answer });
        }
        let answer = match request {
            ClusterRequest::Status => Some(ClusterResponse::Status(Box::new(report::status(self)))),
            ClusterRequest::Shutdown => {
                if !self.incarnation.is_leaving() {
                    self.incarnation.stage = LifecycleStage::Leaving;
                    self.incarnation.shutdown_requested_at = self.clock.now;
                    self.emit(Event::ShutdownBegun);
                }
                Some(ClusterResponse::Done {
                    said: "shutting down; the groups are released first".into(),
                })
            }
            ClusterRequest::Restart { within_ms } => restart::begin(self, id, within_ms),
            ClusterRequest::Maintain {
                groups,
                for_ms,
                why,
            } => maintenance::begin(self, id, &groups, for_ms, why),
            ClusterRequest::EndMaintenance => Some(maintenance::end(self)),
            ClusterRequest::Drain { node, on } => {
                self.request_override(id, OverrideGoal::Drained { node, on })
            }
            ClusterRequest::StopGroup { group } => {
                self.request_for_group(id, &group, OverrideGoal::Stopped)
            }
            ClusterRequest::StartGroup { group } => {
                self.request_for_group(id, &group, OverrideGoal::Started)
            }
            ClusterRequest::RestartGroup { group } => {
                self.request_for_group(id, &group, OverrideGoal::Restarted)
            }
            ClusterRequest::Cleanup { group } => Some(cleanup(self, group.as_deref())),
            ClusterRequest::Standby { which } => {
                let held = matching(self, which, is_moved_by_standby);
                match self.legacy_peer() {
                    Some(_) if !held.is_empty() => give_to_legacy_peer(self, id, which, &held),
                    _ => order_away(self, id, &held, None),
                }
            }
            ClusterRequest::Takeover { which } => {
                let absent = self.select_for_takeover(which);
                self.take_over(id, which, &absent)
            }
            ClusterRequest::TakeoverNow => self.take_over_now(id, GrantOverride::PeerIsOff),
            ClusterRequest::AcceptLoss => self.take_over_now(id, GrantOverride::AcceptLoss),
            ClusterRequest::Outdate { group } => self.on_outdate_request(id, &group),
            ClusterRequest::Move { group, node } => order_move(self, id, &group, node),
            ClusterRequest::Force(request) => {
                return self.handle_request(id, request.into(), MoveKind::Forced);
            }
            ClusterRequest::Evacuate => {
                let request = ClusterRequest::Standby {
                    which: GroupSelection::All,
                };
                return self.handle_request(id, request, MoveKind::Shutdown);
            }
        };
        if let Some(answer) = answer {
            return self.outbox.push(Output::Answer { id, answer });
        }

        if let Some(accepted) = self
            .requests
            .pending
            .last()
            .filter(|request| request.id == id)
        {
            for (index, _) in &accepted.groups {
                self.groups[*index].moves.ordered_kind = kind;
            }
        }
    }

    fn take_over_now(
        &mut self,
        id: RequestId,
        grant_override: GrantOverride,
    ) -> Option<ClusterResponse> {
        // The status recommends this command for data that wait, so no other group may block it.
        let skips_unfit = self.settings.rules.include(Rules::LateEvidence)
            && (0..self.groups.len()).any(|index| are_data_waiting(self, index));
        self.set_grant_override(Some(grant_override));

        let mut absent = self.select_for_takeover(GroupSelection::All);
        let selected = absent.len();
        if skips_unfit {
            absent.retain(|&index| {
                self.groups[index].replica.is_some() || why_unfit(self, index).is_none()
            });
        }
        let answer = if absent.is_empty() && selected > 0 {
            let me = &self.settings.me;
            let said = format!("all groups that can run on {me} already run there");
            Some(ClusterResponse::Done { said })
        } else {
            self.take_over(id, GroupSelection::All, &absent)
        };

        // Mark peers as powered off only if the command was accepted, so that a refused command has
        // no later effect.
        if answer.is_none() {
            self.peers
                .values_mut()
                .for_each(|peer| peer.known_off = peer.presence == PeerPresence::NeverSeen);
        }
        if matches!(answer, Some(ClusterResponse::Refused { .. })) {
            self.set_grant_override(None);
        } else {
            self.quorum.override_quorum(borrow_context!(self));
            self.assume_peers_fenced();
        }
        answer
    }

    /// Pins the selected groups that run here, and returns the others.
    fn select_for_takeover(&mut self, which: GroupSelection) -> Vec<usize> {
        matching(self, which, |_, _| true)
            .into_iter()
            .for_each(|index| self.pin_group(index));
        let mut absent = matching(self, which, |c, i| !c.groups[i].claim_state().runs());
        // Skip groups that failed to stop here or may not run here, unless no other group is
        // selected: then the response reports them.
        let stuck = |i: &usize| {
            self.groups[*i].claim_state() == ClaimState::Blocked || is_excluded(self, *i)
        };
        if !absent.iter().all(stuck) {
            absent.retain(|i| !stuck(i));
        }
        absent
    }

    fn take_over(
        &mut self,
        id: RequestId,
        which: GroupSelection,
        absent: &[usize],
    ) -> Option<ClusterResponse> {
        // A legacy peer cannot hand over a group that is still stopping or blocked on this node.
        let elsewhere = absent
            .iter()
            .any(|i| !self.groups[*i].claim_state().is_held());
        match self.legacy_peer() {
            Some(_) if elsewhere => take_from_legacy_peer(self, id, which, absent),
            _ => order_here(self, id, absent),
        }
    }

    /// Pins a group that an operator requests on the node where it already runs: cancels its
    /// failback and a move that is being prepared, and keeps it here even though a peer reaches
    /// more ping nodes.
    fn pin_group(&mut self, index: usize) {
        self.cancel_preparation(index);
        if self.groups[index].hold().is_some() {
            self.cancel_failback(index);
            self.accept_reach(index);
        }
    }

    /// Allows a group that has failed on this node to run here again, because an operator requests
    /// it.
    fn retry_for_operator(&mut self, index: usize) {
        if self.groups[index].failures.failed.is_some() {
            let step = self.groups[index].try_again("an operator requested a start on this node");
            self.apply_step(index, step);
        }
    }
}

/// Returns whether a replicated group runs nowhere, or its commits wait on this node.
fn are_data_waiting(cluster: &Cluster, index: usize) -> bool {
    let Some(replica) = replica_status(cluster, index) else {
        return false;
    };
    replica.frozen.is_some() || serving_node(cluster, index).is_none()
}

/// A drained node keeps the groups that may run nowhere else, so that they do not hold up the others.
fn is_moved_by_standby(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    let stays =
        group.settings.nodes.len() == 1 && cluster.overrides.is_drained(&cluster.settings.me);
    group.claim_state().is_held() && !stays
}

pub(super) fn matching(
    cluster: &Cluster,
    which: GroupSelection,
    also: impl Fn(&Cluster, usize) -> bool,
) -> Vec<usize> {
    let mut movable = Vec::new();
    let mut followers = Vec::new();
    for (index, group) in cluster.groups.iter().enumerate() {
        let is_local = group.settings.home() == Some(&cluster.settings.me);
        let is_selected = match which {
            GroupSelection::All => true,
            GroupSelection::Local => is_local,
            GroupSelection::Foreign | GroupSelection::Failback => !is_local,
        };
        if !is_selected || cluster.overrides.is_stopped(group.settings.id) || !also(cluster, index)
        {
            continue;
        }

        if group.settings.follows {
            followers.push(index);
        } else {
            movable.push(index);
        }
    }

    // Skip groups whose application elects the node that they run on, so that they do not block the
    // command. If no other group is selected, the response reports them.
    if movable.is_empty() {
        followers
    } else {
        movable
    }
}

fn cleanup(cluster: &mut Cluster, key: Option<&str>) -> ClusterResponse {
    let chosen: Vec<usize> = (0..cluster.groups.len())
        .filter(|i| key.is_none_or(|k| cluster.groups[*i].settings.key == k))
        .collect();
    if let (true, Some(key)) = (chosen.is_empty(), key) {
        return unknown_group(cluster, key);
    }
    let mut cleaned = if key.is_none() {
        cluster.reset_fence_limits()
    } else {
        0
    };
    for index in chosen {
        let now = cluster.clock.now;
        let group = &mut cluster.groups[index];
        cleaned += group.forget_failures();
        group.explanation.refusal = None;
        if group.claim_state() == ClaimState::Blocked {
            cleaned += 1;
            let step = group.retry_stop("retrying the failed stop after a cleanup", now);
            cluster.apply_step(index, step);
        }
    }
    cluster.sender.send_now();
    ClusterResponse::Done {
        said: format!("{cleaned} failure(s) cleared on {}", cluster.settings.me),
    }
}

fn unknown_group(cluster: &Cluster, key: &str) -> ClusterResponse {
    ClusterResponse::Refused {
        why: no_group(cluster, key),
    }
}

pub(super) fn no_group(cluster: &Cluster, key: &str) -> String {
    let known: Vec<&str> = cluster.groups.iter().map(|g| g.settings.label()).collect();
    format!(
        "no group is called {key:?}; the groups are {}",
        known.join(", ")
    )
}

fn order_move(
    cluster: &mut Cluster,
    id: RequestId,
    key: &str,
    node: NodeName,
) -> Option<ClusterResponse> {
    let Some(index) = cluster.groups.iter().position(|g| g.settings.key == key) else {
        return Some(unknown_group(cluster, key));
    };
    let label = cluster.groups[index].settings.label().to_owned();
    if node == cluster.settings.me {
        cluster.pin_group(index);
        if cluster.groups[index].claim_state() == ClaimState::Running {
            return Some(ClusterResponse::Done {
                said: format!("{label} runs on {node} already"),
            });
        }
        if cluster.legacy_peer().is_some() {
            return move_single_legacy_group(cluster, index, |c, which| {
                take_from_legacy_peer(c, id, which, &[index])
            });
        }
        return order_here(cluster, id, &[index]);
    }
    if cluster.groups[index].claim_state().is_held() && cluster.legacy_peer() == Some(&node) {
        return move_single_legacy_group(cluster, index, |c, which| {
            give_to_legacy_peer(c, id, which, &[index])
        });
    }
    if cluster.groups[index].claim_state().is_held() {
        return order_away(cluster, id, &[index], Some(node));
    }
    let id = cluster.groups[index].settings.id;
    let runs = |peer: &Peer| {
        peer.claim(id)
            .is_some_and(|claim| claim.state == ClaimState::Running)
    };
    if cluster.peers.get(&node).is_some_and(runs) {
        return Some(ClusterResponse::Done {
            said: format!("{label} runs on {node} already"),
        });
    }
    let me = &cluster.settings.me;
    Some(ClusterResponse::Refused {
        why: format!(
            "{label} does not run on {me}; run this command on its active node, or on {node}"
        ),
    })
}

fn order_away(
    cluster: &mut Cluster,
    id: RequestId,
    groups: &[usize],
    to: Option<NodeName>,
) -> Option<ClusterResponse> {
    if groups.is_empty() {
        return Some(ClusterResponse::Done {
            said: format!("none of these groups runs on {}", cluster.settings.me),
        });
    }
    let mut targets = Vec::new();
    for index in groups {
        let group = &cluster.groups[*index];
        let target = match &to {
            Some(to) => can_move_to(to, group, cluster).then(|| to.clone()),
            None => best_target(group, cluster),
        };
        let Some(target) = target else {
            return Some(ClusterResponse::Refused {
                why: refusals::why_nobody(cluster, *index),
            });
        };
        targets.push((*index, target));
    }
    for (index, target) in targets {
        let group = &mut cluster.groups[index];
        // Record no move for a group that is already stopping. The record would linger, and move
        // the group again when it comes back.
        if group.claim_state().runs() {
            group.order = Some(MoveOrder::To(target));
        }
    }
    wait_for(cluster, id, MoveDirection::Away, groups)
}

/// Returns whether an operator may move the group from this node to `node`.
fn can_move_to(node: &NodeName, group: &ManagedGroup, cluster: &Cluster) -> bool {
    let Some(peer) = cluster.peers.get(node) else {
        return false;
    };

    // Accept a peer that has not acknowledged our heartbeats yet, but not one that is known to
    // miss them: it would never take over.
    peer.is_fit(group.settings.id)
        && peer.known_to_receive_us(cluster) != Some(false)
        && group.peer_check_refusal(peer, cluster).is_none()
        && !cluster.network.is_peer_cut_off(peer, group)
        && !placement::nobody_may_take(cluster)
}

/// Chooses the target of a move for which the operator has named none.
fn best_target(group: &ManagedGroup, cluster: &Cluster) -> Option<NodeName> {
    let successor = placement::successor(group, cluster);

    // Of equal keys the first wins, so the order of preference decides among the ready nodes.
    successor
        .iter()
        .chain(&group.settings.nodes)
        .filter(|node| can_move_to(node, group, cluster))
        .filter_map(|node| cluster.peers.get(node))
        .min_by_key(|peer| {
            (
                cluster.overrides.is_drained(&peer.name),
                !cluster.may_be_ready(peer, group.settings.id),
            )
        })
        .map(|peer| peer.name.clone())
}

fn order_here(cluster: &mut Cluster, id: RequestId, groups: &[usize]) -> Option<ClusterResponse> {
    if groups.is_empty() {
        let mut said = format!("all of these groups already run on {}", cluster.settings.me);
        let mut all = cluster.groups.iter();
        if let Some(stopped) = all.find(|group| cluster.overrides.is_stopped(group.settings.id)) {
            said = format!(
                "nothing to take over. {}",
                refusals::stopped_message(stopped)
            );
        }
        return Some(ClusterResponse::Done { said });
    }
    if let Some(refused) = refuse_unfit(cluster, groups) {
        return Some(refused);
    }
    for index in groups {
        cluster.retry_for_operator(*index);
        cluster.groups[*index].order = Some(MoveOrder::Here);
    }
    wait_for(cluster, id, MoveDirection::Here, groups)
}

fn give_to_legacy_peer(
    cluster: &mut Cluster,
    id: RequestId,
    which: GroupSelection,
    groups: &[usize],
) -> Option<ClusterResponse> {
    match cluster.begin_legacy_move(MoveDirection::Away, which) {
        Ok(()) => wait_for(cluster, id, MoveDirection::Away, groups),
        Err(error) => Some(ClusterResponse::Refused {
            why: error.to_string(),
        }),
    }
}

fn take_from_legacy_peer(
    cluster: &mut Cluster,
    id: RequestId,
    which: GroupSelection,
    groups: &[usize],
) -> Option<ClusterResponse> {
    if let Some(refused) = refuse_unfit(cluster, groups) {
        return Some(refused);
    }
    groups
        .iter()
        .for_each(|index| cluster.retry_for_operator(*index));
    match cluster.begin_legacy_move(MoveDirection::Here, which) {
        Ok(()) => wait_for(cluster, id, MoveDirection::Here, groups),
        Err(error) => Some(ClusterResponse::Refused {
            why: error.to_string(),
        }),
    }
}

/// Runs `go` if the group is the only local or the only foreign group. The legacy protocol moves
/// these sets only as a whole.
fn move_single_legacy_group(
    cluster: &mut Cluster,
    index: usize,
    go: impl FnOnce(&mut Cluster, GroupSelection) -> Option<ClusterResponse>,
) -> Option<ClusterResponse> {
    let ours = legacy::is_ours(cluster.context(), index);
    let count = (0..cluster.groups.len())
        .filter(|i| legacy::is_ours(cluster.context(), *i) == ours)
        .count();
    let (which, selection) = if ours {
        (GroupSelection::Local, "local")
    } else {
        (GroupSelection::Foreign, "foreign")
    };
    if count > 1 {
        let why = format!(
            "a legacy Heartbeat peer can only move all {count} {selection} groups together: run `systole standby \
             {selection}` or `systole takeover {selection}`"
        );
        return Some(ClusterResponse::Refused { why });
    }
    go(cluster, which)
}

/// Returns a refusal if a group cannot start on this node, or clients could not reach it. No
/// operator can override this.
fn refuse_unfit(cluster: &Cluster, groups: &[usize]) -> Option<ClusterResponse> {
    let me = &cluster.settings.me;
    groups.iter().find_map(|&index| {
        let why = why_unfit(cluster, index)?;
        let label = cluster.groups[index].settings.label();
        Some(ClusterResponse::Refused {
            why: format!("{label} cannot run on {me}: {why}"),
        })
    })
}

/// Returns whether `#@ nodes=` does not allow the group on this node.
fn is_excluded(cluster: &Cluster, index: usize) -> bool {
    let settings = &cluster.settings;
    settings.rules.include(Rules::LateEvidence)
        && cluster.groups[index].settings.rank(&settings.me).is_none()
}

/// Returns the first reason why the group cannot be moved to this node.
fn why_unfit(cluster: &Cluster, index: usize) -> Option<String> {
    let group = &cluster.groups[index];
    if is_excluded(cluster, index) {
        return Some("`#@ nodes=` in haresources does not allow that".to_owned());
    }
    if let Some(obstacle) = cluster.obstacle(index) {
        return Some(refusals::unfit(group, obstacle));
    }

    let unmet_condition = group
        .awaits_lead()
        .or_else(|| group.check_refusal(cluster))
        .or_else(|| group.why_replica_is_stale(cluster.context()));
    if unmet_condition.is_some() {
        return unmet_condition;
    }
    if let Some(blocker) = group.switchover_blocker(cluster.context()) {
        return Some(refusals::replica_not_ready(blocker));
    }

    let mut peers = cluster.peers.values();
    let is_cut_off = peers.any(|peer| cluster.network.is_local_node_cut_off(peer, group));
    is_cut_off.then(|| refusals::nobody_answers(&cluster.settings.me))
}

fn wait_for(
    cluster: &mut Cluster,
    id: RequestId,
    wanted: MoveDirection,
    groups: &[usize],
) -> Option<ClusterResponse> {
    if cluster.requests.pending.len() >= PENDING_MAX {
        return Some(ClusterResponse::Refused {
            why: format!("{PENDING_MAX} commands are already in progress; try again later"),
        });
    }
    let groups = groups
        .iter()
        .map(|i| (*i, cluster.groups[*i].epochs.known))
        .collect();
    cluster.requests.pending.push(PendingMove {
        id,
        direction: wanted,
        groups,
        deadline: cluster.clock.now + MOVE_TIMEOUT,
        worked_on: Moment::default(),
        failures: Vec::new(),
    });
    None
}

/// Returns why an operator's move contradicts an override. A drained node may still be told to take
/// a group that runs nowhere.
fn override_refusal(cluster: &Cluster, request: &ClusterRequest) -> Option<String> {
    let me = &cluster.settings.me;
    let runs_on_peer = |cluster: &Cluster, index: usize| {
        let id = cluster.groups[index].settings.id;
        cluster.peers.values().any(|peer| peer.holds(id))
    };
    let drained = |node: &NodeName| {
        let is_drained = cluster.overrides.is_drained(node);
        is_drained.then(|| format!("{node} is drained; first run: {Undrain} {node}"))
    };

    match request {
        ClusterRequest::Takeover { which }
            if !matching(cluster, *which, runs_on_peer).is_empty() =>
        {
            drained(me)
        }
        ClusterRequest::Standby { which } => {
            let held = matching(cluster, *which, |cluster, index| {
                cluster.groups[index].hold().is_some()
            });
            let mut targets = held
                .into_iter()
                .filter_map(|index| best_target(&cluster.groups[index], cluster));
            targets.find_map(|node| drained(&node))
        }
        ClusterRequest::Move { group: key, node } => {
            let index = cluster
                .groups
                .iter()
                .position(|group| group.settings.key == *key)?;
            let group = &cluster.groups[index];
            if cluster.overrides.is_stopped(group.settings.id) {
                return Some(refusals::stopped_message(group));
            }
            let moves = if node == me {
                runs_on_peer(cluster, index)
            } else {
                group.hold().is_some()
            };
            drained(node).filter(|_| moves)
        }
        _ => None,
    }
}
