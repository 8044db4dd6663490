//! Decides where a group should run. These functions change no state. See safety.rs for whether a
//! start is safe.

use crate::cluster::Cluster;
use crate::group::reachability::ReachComparison;
use crate::group::safety::SafeToTake;
use crate::group::{GroupState, ManagedGroup, StopReason};
use crate::peer::{Peer, PeerPresence};
use std::cmp::{Ordering, Reverse};
use std::time::Duration;
use systole_types::api::cause::StartCause;
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::settings::{Failback, GroupSettings};
use systole_types::status::TimeoutReason;
use systole_types::switchover::MoveStage;

/// A group stays on a drained node for this long after it arrived there or the drain began. The node
/// that sent it may be about to shut down, and `systole drain` moves the groups itself.
const DRAIN_DELAY: Duration = Duration::from_secs(90);

/// The decision for a group that runs on this node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ActivePlacement {
    Stay,
    Go {
        reason: StopReason,
        to: Option<NodeName>,
    },
}

/// The decision for a group that does not run on this node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StandbyPlacement {
    /// Another node runs the group, or should.
    Leave,
    /// This node should run the group. `of` is the active node that is asked to release it.
    Want { of: Option<NodeName> },
}

/// Returns the node's position in the order of preference. Nodes that are not listed come last.
pub(crate) fn rank(settings: &GroupSettings, node: &NodeName) -> usize {
    settings.rank(node).unwrap_or(usize::MAX)
}

/// Breaks a tie: returns whether the peer has priority over this node for the group.
///
/// The order of preference decides. Nodes with different configurations share no such order, so the
/// lower configuration digest wins. All nodes compute the same total order, so exactly one
/// candidate wins.
pub(crate) fn has_priority(settings: &GroupSettings, cluster: &Cluster, peer: &Peer) -> bool {
    let sort_key = |name| (rank(settings, name), name);
    match peer
        .incarnation
        .beat
        .as_ref()
        .map(|beat| beat.configuration.cmp(&cluster.announced_digest()))
    {
        Some(Ordering::Less) => true,
        Some(Ordering::Greater) => false,
        Some(Ordering::Equal) | None => sort_key(&peer.name) < sort_key(&cluster.settings.me),
    }
}

/// Returns whether an unreachable peer blocks every start, as it does among more than two nodes
/// without quorum. A group released in that state would run nowhere.
pub(crate) fn nobody_may_take(cluster: &Cluster) -> bool {
    let silent = |peer: &Peer| {
        matches!(
            peer.presence,
            PeerPresence::NeverSeen | PeerPresence::Dead(_)
        )
    };
    !cluster.quorum.may_fail_over(cluster.context()) && cluster.peers.values().any(silent)
}

/// Returns the first of the eligible nodes with the highest effective priority. Drained nodes come
/// last.
fn best_node<'a>(
    group: &'a ManagedGroup,
    cluster: &Cluster,
    is_eligible: impl FnMut(&&'a NodeName) -> bool,
) -> Option<&'a NodeName> {
    group
        .settings
        .nodes
        .iter()
        .filter(is_eligible)
        .min_by_key(|node| {
            (
                cluster.overrides.is_drained(node),
                Reverse(group.effective_priority(node, cluster)),
            )
        })
}

/// Returns a ready peer that `outranks` this node. Reachability counts for more, or the group would
/// move back.
fn preferred_peer(
    group: &ManagedGroup,
    cluster: &Cluster,
    outranks: impl Fn(&Peer) -> bool,
) -> Option<NodeName> {
    let is_better = |peer: &Peer| {
        outranks(peer)
            && !cluster.overrides.is_drained(&peer.name)
            && peer.would_take(group.settings.id)
            && cluster.may_be_ready(peer, group.settings.id)
            && !is_silent(peer, cluster)
            && cluster
                .compare_reach(peer, group)
                .is_none_or(|reach| reach.theirs >= reach.ours)
    };
    best_node(group, cluster, |node| {
        cluster.peers.get(*node).is_some_and(is_better)
    })
    .cloned()
}

/// Returns the most preferred live peer that can take the group.
pub(crate) fn successor(group: &ManagedGroup, cluster: &Cluster) -> Option<NodeName> {
    let fit = |name: &&NodeName| {
        cluster
            .peers
            .get(*name)
            .is_some_and(|p| p.would_take(group.settings.id))
    };
    if nobody_may_take(cluster) {
        None
    } else {
        best_node(group, cluster, fit).cloned()
    }
}

/// Returns whether this node would take the group if the peer `gone` failed.
///
/// Only that node sends ARP probes: two probing nodes would each mistake the other for the active
/// node.
pub(crate) fn is_next(group: &ManagedGroup, gone: &Peer, cluster: &Cluster) -> bool {
    let me = &cluster.settings.me;
    let id = group.settings.id;
    let takes = |node: &&NodeName| {
        **node != gone.name && cluster.peers.get(*node).is_none_or(|peer| peer.is_fit(id))
    };
    // The other survivor passes over a node on which the group has failed, and so must that node.
    let is_passed_over =
        cluster.settings.rules.include(Rules::NoHarm) && group.failures.failed.is_some();

    let mut survivors = cluster.peers.values().filter(|peer| takes(&&peer.name));
    if let Some(rival) = survivors.find(|peer| is_rival(peer, cluster))
        && cluster.settings.rules.include(Rules::LateEvidence)
    {
        return !is_passed_over && !has_priority(&group.settings, cluster, rival);
    }

    cluster.settings.is_pair() || !is_passed_over && best_node(group, cluster, takes) == Some(me)
}

/// Returns whether the peer has the same groups in a different configuration. Both nodes then want each of
/// them, and priority decides.
fn is_rival(peer: &Peer, cluster: &Cluster) -> bool {
    let mut groups = cluster.groups.iter();
    peer.incarnation.config_differs
        && peer
            .live_beat()
            .is_some_and(|beat| beat.claims.len() == groups.len())
        && !groups.any(|group| peer.lacks_group(group.settings.id))
}

/// Decides whether a running group stays on this node. The rules are in order of priority.
pub(crate) fn place_active(
    group: &ManagedGroup,
    fitness: Fitness,
    cluster: &Cluster,
) -> ActivePlacement {
    let id = group.settings.id;
    if let Some(conflicting) = winning_peer(group, cluster) {
        return ActivePlacement::Go {
            reason: StopReason::Conflict,
            to: Some(conflicting.name.clone()),
        };
    }
    // Maintenance blocks every move except the resolution of a split brain, which is handled above.
    if cluster.maintenance.covers(id) {
        return ActivePlacement::Stay;
    }
    if cluster.overrides.is_stopped(id) {
        // Naming itself as the successor makes this node the one that starts the group again.
        return ActivePlacement::Go {
            reason: StopReason::Stopped,
            to: Some(cluster.settings.me.clone()),
        };
    }
    let successor = successor(group, cluster);
    if cluster.incarnation.is_leaving() {
        return ActivePlacement::Go {
            reason: StopReason::Leaving,
            to: successor,
        };
    }
    if cluster.clock.stalls.draining || nobody_may_take(cluster) {
        // After a stall, the queued messages may still show that the peer to move to has shut down
        // or died.
        return ActivePlacement::Stay;
    }

    if let Some((source, why)) = group.returns_to()
        && available_peer(source, group, cluster).is_some()
        && !group.awaits_replica(cluster.context())
    {
        return ActivePlacement::Go {
            reason: StopReason::MoveUndone(why.to_owned()),
            to: Some(source.clone()),
        };
    }
    let ordered = group
        .ordered_to()
        .cloned()
        .or_else(|| requesting_peer(group, cluster));
    let ordered = ordered.and_then(|to| available_peer(&to, group, cluster));
    // An ordered move that must be prepared takes time, so it comes after the rules for failures.
    if let Some(peer) = ordered.filter(|peer| !cluster.prepares_moves_with(peer)) {
        return ActivePlacement::Go {
            reason: StopReason::Operator,
            to: Some(peer.name.clone()),
        };
    }

    let after_fault = move_after_fault(group, fitness, successor, cluster);
    if after_fault != ActivePlacement::Stay {
        return after_fault;
    }

    if let Some(peer) = ordered {
        return ActivePlacement::Go {
            reason: StopReason::Operator,
            to: Some(peer.name.clone()),
        };
    }
    move_by_preference(group, cluster)
}

/// Decides whether a running group must leave because this node cannot serve it properly.
fn move_after_fault(
    group: &ManagedGroup,
    fitness: Fitness,
    successor: Option<NodeName>,
    cluster: &Cluster,
) -> ActivePlacement {
    let leader = successor.clone().filter(|to| is_responsive(to, cluster));
    if let Some(response) = group.loses_lead(leader.is_some(), &cluster.clock) {
        return ActivePlacement::Go {
            reason: StopReason::NotLeader(response),
            to: leader,
        };
    }
    if group.fails_needed_check() {
        return ActivePlacement::Go {
            reason: group.check_stop_reason(),
            to: leader,
        };
    }
    if fitness == Fitness::NoCarrier
        && successor
            .as_ref()
            .is_some_and(|to| group.may_release_without_carrier(cluster.context(), to))
    {
        return ActivePlacement::Go {
            reason: StopReason::NoCarrier,
            to: successor,
        };
    }
    if let Some((node, comparison)) = better_connected_peer(group, cluster)
        && is_reach_move_due(group, comparison, cluster)
        && is_responsive(&node, cluster)
    {
        return ActivePlacement::Go {
            reason: comparison.reason(),
            to: Some(node),
        };
    }

    ActivePlacement::Stay
}

/// Decides whether a healthy group moves because another node is preferred.
fn move_by_preference(group: &ManagedGroup, cluster: &Cluster) -> ActivePlacement {
    let me = &cluster.settings.me;
    if cluster.overrides.is_drained(me)
        && let Some(node) =
            preferred_peer(group, cluster, |peer| is_drain_due(group, peer, cluster))
    {
        return ActivePlacement::Go {
            reason: StopReason::Drained,
            to: Some(node),
        };
    }

    let passes_more_checks = |peer: &Peer| group.is_less_preferred(me, &peer.name, cluster);
    if let Some(node) = preferred_peer(group, cluster, passes_more_checks)
        && !group.may_recover_like_peer(cluster)
    {
        return ActivePlacement::Go {
            reason: group.preference_stop_reason(),
            to: Some(node),
        };
    }
    if should_fail_back(group, cluster) || is_failover_needless(group, cluster) {
        return ActivePlacement::Go {
            reason: StopReason::Failback,
            to: group.settings.home().cloned(),
        };
    }
    if let Some(peer) = returned_with_services(group, cluster) {
        return ActivePlacement::Go {
            reason: StopReason::PeerKeptServices,
            to: Some(peer.name.clone()),
        };
    }
    ActivePlacement::Stay
}

/// Returns whether the group should leave this drained node for `peer` by now. Like a failback, that
/// waits longer for a node that keeps crashing.
fn is_drain_due(group: &ManagedGroup, peer: &Peer, cluster: &Cluster) -> bool {
    let Some(alive_since) = peer.alive_since() else {
        return false;
    };
    let here_since = group.explanation.since.max(cluster.overrides.changed_at);
    let has_returned = alive_since > here_since;

    group.claim_state() == ClaimState::Running
        && (has_returned || cluster.clock.due(here_since + DRAIN_DELAY))
        && cluster
            .clock
            .due(alive_since + failback_delay(group, peer, cluster))
}

/// Returns whether a peer has been better connected for long enough to move the group to it.
fn is_reach_move_due(group: &ManagedGroup, comparison: ReachComparison, cluster: &Cluster) -> bool {
    let min_delay = comparison.min_delay(cluster.keepalive());
    let max_delay = comparison.max_delay(cluster.keepalive());
    group
        .reach
        .due_at(min_delay, max_delay, cluster.deadtime(), cluster.clock.now)
        .is_some_and(|at| cluster.clock.due(at))
}

/// Returns whether `node` is a peer whose heartbeats arrive on time.
fn is_responsive(node: &NodeName, cluster: &Cluster) -> bool {
    cluster
        .peers
        .get(node)
        .is_some_and(|peer| !is_silent(peer, cluster))
}

/// Returns the named peer if it would take the group at this moment.
fn available_peer<'a>(
    name: &NodeName,
    group: &ManagedGroup,
    cluster: &'a Cluster,
) -> Option<&'a Peer> {
    cluster
        .peers
        .get(name)
        .filter(|peer| peer.would_take(group.settings.id) && !is_silent(peer, cluster))
}

/// Returns the eligible peer that reaches the most hosts outside the cluster, if it reaches more
/// than this node.
pub(crate) fn better_connected_peer(
    group: &ManagedGroup,
    cluster: &Cluster,
) -> Option<(NodeName, ReachComparison)> {
    let comparison = |name| {
        let peer = cluster
            .peers
            .get(name)
            .filter(|p| p.would_take(group.settings.id))?;
        cluster
            .compare_reach(peer, group)
            .filter(|comparison| comparison.more() > 0)
    };
    // `max_by_key` returns the last maximum, so iterate in reverse to let the preferred node win a
    // tie.
    let all = group
        .settings
        .nodes
        .iter()
        .rev()
        .filter_map(|name| Some((name, comparison(name)?)));
    let best = all.max_by_key(|(_, comparison)| comparison.more());
    best.map(|(name, comparison)| (name.clone(), comparison))
}

/// Returns whether handing the group over after a carrier loss has become pointless: our carrier is
/// back, or the chosen peer cannot run the group either.
pub(crate) fn is_release_obsolete(
    group: &ManagedGroup,
    fitness: Fitness,
    cluster: &Cluster,
) -> bool {
    let unfit =
        |p: &Peer| p.is_alive() && p.incarnation.beat.is_some() && !p.is_fit(group.settings.id);
    let GroupState::Idle(release) = &group.state else {
        return false;
    };
    let to = release.to.as_ref().and_then(|to| cluster.peers.get(to));
    release.no_carrier && (fitness == Fitness::Fit || to.is_some_and(unfit))
}

/// Returns a peer that also runs the group and gets to keep it, by a higher epoch (start counter)
/// or else by priority.
///
/// Both sides compute the same winner: the node that started the group last, unless the other
/// raises its epoch (conflict.rs).
pub(super) fn winning_peer<'a>(group: &ManagedGroup, cluster: &'a Cluster) -> Option<&'a Peer> {
    cluster.peers.values().find(|peer| {
        let Some(claim) = peer.claim(group.settings.id) else {
            return false;
        };
        if !claim.state.runs() {
            return false;
        }

        if claim.epoch == group.epochs.known {
            return has_priority(&group.settings, cluster, peer);
        }
        claim.epoch > group.epochs.known
    })
}

/// Returns a peer that runs the group at the same time as this node.
///
/// A `Stopping` claim starts no conflict, because every node sends it until its first inspection. A
/// known conflict, however, lasts until the peer has stopped the group completely.
pub(crate) fn conflicting_peer(group: &ManagedGroup, cluster: &Cluster) -> Option<NodeName> {
    let id = group.settings.id;
    let runs = |p: &&Peer| p.claim(id).is_some_and(|c| c.state.runs());
    let known = || {
        group
            .hold()
            .and_then(|hold| hold.conflicting_peer.clone())
            .filter(|name| cluster.peers.get(name).is_some_and(|p| p.holds(id)))
    };
    cluster
        .peers
        .values()
        .find(runs)
        .map(|p| p.name.clone())
        .or_else(known)
}

/// Returns a peer that asks this node to release the group to it.
pub(super) fn requesting_peer(group: &ManagedGroup, cluster: &Cluster) -> Option<NodeName> {
    let asks = |p: &&Peer| {
        p.claim(group.settings.id).is_some_and(|c| {
            c.state == ClaimState::Want && c.to.as_ref() == Some(&cluster.settings.me)
        })
    };
    cluster.peers.values().find(asks).map(|p| p.name.clone())
}

/// Returns whether the group fails back. That happens only right after a message from the home
/// node: releasing to a node that has just died would cause an outage of one deadtime.
fn should_fail_back(group: &ManagedGroup, cluster: &Cluster) -> bool {
    if cluster.settings.failback == Failback::Off || group.settings.follows {
        return false;
    }
    let is_pending = group
        .hold()
        .is_some_and(|hold| hold.up && hold.failback_pending);
    if !is_pending || group.settings.home() == Some(&cluster.settings.me) {
        return false;
    }

    let Some(home) = home_peer(group, cluster) else {
        return false;
    };
    let Some(fit_since) = group.others.home_fit_since else {
        return false;
    };

    let now = cluster.clock.now;
    now.since(fit_since) >= failback_delay(group, home, cluster)
        && home.contact.last == Some(now)
        && cluster.may_be_ready(home, group.settings.id)
}

/// Returns how long the home node must be fit before the group fails back. Its crashes extend that
/// time, and so does the backoff of moves for reachability.
fn failback_delay(group: &ManagedGroup, home: &Peer, cluster: &Cluster) -> Duration {
    let now = cluster.clock.now;
    let deadtime = cluster.deadtime();
    let shortest = cluster.keepalive() * 3;
    let crashes = &group.others.crashes;

    let after_crashes = crashes.failback_delay(&home.name, deadtime, now);
    let after_moves = group.reach.move_delay(shortest, deadtime, now);
    after_crashes.max(after_moves)
}

/// Returns the group's home node, unless that is this node.
pub(super) fn home_peer<'a>(group: &ManagedGroup, cluster: &'a Cluster) -> Option<&'a Peer> {
    cluster.peers.get(group.settings.home()?)
}

/// Returns whether to cancel a start caused by fast failure detection, because the home node is
/// back within deadtime. Finishing it and failing back later would cost two starts instead of one.
fn is_failover_needless(group: &ManagedGroup, cluster: &Cluster) -> bool {
    let Some(home) = cluster
        .context()
        .partner()
        .filter(|peer| Some(&peer.name) == group.settings.home())
    else {
        return false;
    };
    group.is_contestable(&cluster.settings)
        && cluster.settings.failback != Failback::Off
        && group
            .hold()
            .is_some_and(|hold| !hold.up && hold.failback_pending)
        && is_fast_failover_within(group, cluster, cluster.deadtime())
        && !cluster.overrides.is_drained(&home.name)
        && home.would_take(group.settings.id)
        && home
            .claim(group.settings.id)
            .is_some_and(|claim| !claim.state.runs())
        && !group.others.crashes.knows(&home.name)
}

/// Returns whether fast failure detection caused the last start, and the silence that led to it
/// began less than `limit` ago.
fn is_fast_failover_within(group: &ManagedGroup, cluster: &Cluster, limit: Duration) -> bool {
    let Some(silence) = group.explanation.decision.silence else {
        return false;
    };
    silence.limit == Some(TimeoutReason::HostProbeFailed)
        && silence
            .last_heard
            .is_some_and(|at| cluster.clock.now.since(at) < limit)
}

/// Returns the previously active node if it is back while the group is still starting here. It has
/// given up only the addresses (warm/lingering.rs), so it can serve sooner.
fn returned_with_services<'a>(group: &ManagedGroup, cluster: &'a Cluster) -> Option<&'a Peer> {
    let settings = &group.settings;
    let is_cold_start =
        settings.stateless && !settings.warm && group.claim_state() == ClaimState::Starting;
    // Without fast detection, the same wait for the vote would have begun a little after deadtime.
    let mut limit = cluster.deadtime();
    if cluster.settings.rules.include(Rules::LateEvidence) {
        let decision = &group.explanation.decision;
        limit += cluster.keepalive().min(cluster.deadtime() / 4);
        limit += decision.at.since(decision.silence?.declared_dead);
    }
    if !is_cold_start
        || !group.is_contestable(&cluster.settings)
        || !is_fast_failover_within(group, cluster, limit)
    {
        return None;
    }

    let peer = cluster
        .context()
        .partner()
        .filter(|peer| cluster.prepares_moves_with(peer))?;
    let is_back = peer.would_take(settings.id)
        && !peer.holds(settings.id)
        && !group.others.crashes.knows(&peer.name);
    is_back.then_some(peer)
}

/// Returns whether the peer has missed a heartbeat or seems to have restarted. No group is released
/// to such a peer: it may already be dead, or its claims may be out of date.
fn is_silent(peer: &Peer, cluster: &Cluster) -> bool {
    peer.candidate.is_some()
        || peer.contact.silence.lasting(cluster.clock.now) > cluster.context().max_heartbeat_gap()
}

/// Decides whether this node should request a group that it does not run.
pub(crate) fn place_standby(
    group: &ManagedGroup,
    fitness: Fitness,
    cluster: &Cluster,
) -> StandbyPlacement {
    let id = group.settings.id;
    if cluster.incarnation.is_leaving()
        || cluster.overrides.is_stopped(id)
        || fitness != Fitness::Fit
        || group.settings.rank(&cluster.settings.me).is_none()
    {
        return StandbyPlacement::Leave;
    }
    if let Some(active_peer) = cluster.peers.values().find(|p| p.holds(id)) {
        let want = StandbyPlacement::Want {
            of: Some(active_peer.name.clone()),
        };
        return if group.is_ordered_here() {
            want
        } else {
            StandbyPlacement::Leave
        };
    }
    if group.home_wait.is_some() && !group.is_ordered_here() {
        return StandbyPlacement::Leave;
    }
    if cluster.resumes_after_boot(group) {
        return StandbyPlacement::Want { of: None };
    }
    if group.is_ordered_here()
        || chosen(group, cluster) == Some(&cluster.settings.me) && !yields(group, cluster)
    {
        return StandbyPlacement::Want { of: None };
    }
    StandbyPlacement::Leave
}

/// Returns the node that should start a stopped group: the one it was released to, else the one
/// that ran it last, else the most preferred eligible node.
fn chosen<'a>(group: &'a ManagedGroup, cluster: &'a Cluster) -> Option<&'a NodeName> {
    // Always evaluated, because it schedules a wake-up for peers whose checks are outstanding.
    let preferred = preferred_starter(group, cluster);

    if let Some(node) = resuming_node(group, cluster) {
        return Some(node);
    }
    if let Some(release) = latest_release(group, cluster)
        && release.to != release.by
        && can_start(release.to, group, cluster)
    {
        return Some(release.to);
    }
    last_active(group, cluster).or(preferred)
}

/// Returns the node on which an operator stopped the group. It gets one `deadtime` to start it again,
/// which includes its warm services.
fn resuming_node<'a>(group: &'a ManagedGroup, cluster: &Cluster) -> Option<&'a NodeName> {
    let (node, epoch) = group.others.stopped_on.as_ref()?;
    let resumes = *epoch == group.epochs.known
        && !cluster.overrides.is_drained(node)
        && (group.settings.warm || can_start(node, group, cluster))
        && !cluster
            .clock
            .due(cluster.overrides.changed_at + cluster.deadtime());
    resumes.then_some(node)
}

/// Returns the node that has released the group to itself, and the epoch of that release.
pub(super) fn stopped_on(group: &ManagedGroup, cluster: &Cluster) -> Option<(NodeName, u64)> {
    let release = latest_release(group, cluster)?;
    (release.to == release.by).then(|| (release.by.clone(), release.epoch))
}

/// An idle node's announcement that it has released the group to another node.
struct Release<'a> {
    epoch: u64,
    by: &'a NodeName,
    to: &'a NodeName,
}

/// Returns the release with the highest epoch.
///
/// After a partition, two nodes may each have released the group to the other in the same epoch. To
/// avoid a deadlock, all nodes follow the release of the more preferred node.
fn latest_release<'a>(group: &'a ManagedGroup, cluster: &'a Cluster) -> Option<Release<'a>> {
    let mut releases = Vec::new();
    for peer in cluster.peers.values() {
        if let Some(claim) = peer.claim(group.settings.id)
            && claim.state == ClaimState::Idle
            && let Some(to) = &claim.to
        {
            releases.push(Release {
                epoch: claim.epoch,
                by: &peer.name,
                to,
            });
        }
    }

    if group.claim_state() == ClaimState::Idle
        && let Some(to) = group.state.to()
    {
        releases.push(Release {
            epoch: group.epochs.known,
            by: &cluster.settings.me,
            to,
        });
    }

    releases
        .into_iter()
        .max_by_key(|release| (release.epoch, Reverse(rank(&group.settings, release.by))))
}

/// Returns the eligible node that the `prefers=` checks rank first. Among equals, a node that
/// is held down after crashes comes last, and otherwise the order of preference decides.
fn preferred_starter<'a>(group: &'a ManagedGroup, cluster: &Cluster) -> Option<&'a NodeName> {
    let nodes = &group.settings.nodes;
    let eligible: Vec<&NodeName> = nodes
        .iter()
        .filter(|node| can_start(node, group, cluster) && is_candidate(node, group, cluster))
        .collect();
    eligible.iter().copied().min_by_key(|node| {
        // A higher priority alone must not win the group for a node that keeps crashing.
        let is_outranked = eligible
            .iter()
            .any(|other| group.is_less_preferred(node, other, cluster));
        let priority = Reverse(group.effective_priority(node, cluster));
        let is_drained = cluster.overrides.is_drained(node);
        (
            is_drained,
            is_outranked,
            is_held_down(node, group, cluster),
            priority,
        )
    })
}

/// Returns whether `node` is this node, or a peer that is fit or has yet to report its checks.
fn can_start(node: &NodeName, group: &ManagedGroup, cluster: &Cluster) -> bool {
    if *node == cluster.settings.me {
        return true;
    }
    let Some(peer) = cluster.peers.get(node) else {
        return false;
    };
    peer.is_fit(group.settings.id) || group.awaits_checks_of(peer, cluster)
}

/// Returns whether `node` is passed over because it has recently crashed while running the group.
fn is_held_down(node: &NodeName, group: &ManagedGroup, cluster: &Cluster) -> bool {
    group.others.crashes.hold_down(
        node,
        cluster.settings.failback,
        cluster.deadtime(),
        cluster.clock.now,
    )
}

/// Returns the node that stopped the group on losing the network, if no node has started it since.
/// Such a peer is recognised by asking for the group (`Want`) with an unchanged start counter. A
/// peer of an older version ignores this rule, and gets the group if it has priority.
fn last_active<'a>(group: &'a ManagedGroup, cluster: &'a Cluster) -> Option<&'a NodeName> {
    let peer = cluster.context().partner().filter(|peer| {
        cluster.settings.rules.include(Rules::Continuity) && !peer.incarnation.config_differs
    })?;
    let id = group.settings.id;
    let epoch = group.epochs.known;
    if group.replica.is_some() {
        return None;
    }
    let fails_back =
        group.others.failback_was_pending && cluster.settings.failback != Failback::Off;
    if group.epochs.interrupted == Some(epoch) && !fails_back {
        return Some(&cluster.settings.me);
    }
    let wants = peer.is_fit(id)
        && peer
            .claim(id)
            .is_some_and(|c| c.state == ClaimState::Want && c.epoch == epoch);
    let was_here = group.epochs.held == epoch;
    group
        .others
        .last_active
        .as_ref()
        .filter(|(_, ran_in)| wants && *ran_in == epoch && !was_here)
        .map(|(node, _)| node)
}

/// Returns whether the node `name` should be considered when choosing which node starts the group.
///
/// A peer with a different configuration may expect another node to start the group. It counts only
/// while it claims `Want`; if this node does too, priority decides.
fn is_candidate(name: &NodeName, group: &ManagedGroup, cluster: &Cluster) -> bool {
    let Some(peer) = cluster
        .peers
        .get(name)
        .filter(|p| p.incarnation.config_differs)
    else {
        return true;
    };
    if !peer.wants(group.settings.id) {
        return false;
    }
    if group.claim_state() != ClaimState::Want {
        return true;
    }

    // Yield only once the peer has seen our request for the group, or both nodes could keep
    // withdrawing at once.
    has_priority(&group.settings, cluster, peer)
        && group
            .want_sequence()
            .is_none_or(|announced_in| peer.has_acknowledged(cluster.context(), announced_in))
}

/// Returns whether to leave the group to a peer that wants it and has been up for longer. That peer
/// may know that this node crashed while running the group. A peer that has crashed with it too
/// gets no such priority.
fn yields(group: &ManagedGroup, cluster: &Cluster) -> bool {
    let id = group.settings.id;
    let others = &group.others;

    cluster.peers.values().any(|peer| {
        // The peer must have acknowledged a message sent since our daemon started, which rules out
        // replayed heartbeats.
        if !peer.is_fit(id) || !peer.has_acknowledged(cluster.context(), cluster.sender.first()) {
            return false;
        }
        if !others.longer_running.contains(&peer.name) || others.crashes.knows(&peer.name) {
            return false;
        }

        peer.claim(id)
            .is_some_and(|claim| claim.state == ClaimState::Want && claim.to.is_none())
    })
}

/// Returns whether an operator moved the group here while its home node is alive. Such a group does
/// not fail back.
pub(crate) fn is_sent_here(group: &ManagedGroup, proof: &SafeToTake, cluster: &Cluster) -> bool {
    let is_requested =
        group.is_ordered_here() || proof.is_requested() || is_handed_over(group, proof, cluster);
    is_requested && is_home_alive(group, cluster)
}

/// Returns whether a peer with worse connectivity, or without carrier, has released the group for a
/// voluntary move, and not because of its connectivity.
fn is_handed_over(group: &ManagedGroup, proof: &SafeToTake, cluster: &Cluster) -> bool {
    let rules = cluster.settings.rules;
    let is_behind = proof.is_for_reach() && rules.include(Rules::OneWayLoss);
    let is_unplugged =
        proof.cause() == StartCause::PeerNoCarrier && rules.include(Rules::LateEvidence);
    if !is_behind && !is_unplugged {
        return false;
    }
    let source = proof.releaser().and_then(|name| cluster.peers.get(name));
    let report = source.and_then(|peer| peer.move_report(group.settings.id));
    report.is_some_and(|it| it.stage == MoveStage::HandingOver && it.peer == cluster.settings.me)
}

/// Returns whether a failed check sends the group to a node other than its home, so that it should
/// fail back later.
pub(crate) fn is_displaced_by_check(
    group: &ManagedGroup,
    proof: &SafeToTake,
    cluster: &Cluster,
) -> bool {
    proof.cause() == StartCause::PeerCheckFailed
        && group.settings.home() != Some(&cluster.settings.me)
}

/// Returns whether the group's home node is a peer and is alive.
pub(crate) fn is_home_alive(group: &ManagedGroup, cluster: &Cluster) -> bool {
    home_peer(group, cluster).is_some_and(Peer::is_alive)
}

/// Returns whether this node takes the group because its home node cannot run it, so that it should
/// fail back later.
pub(crate) fn failback_due(group: &ManagedGroup, cluster: &Cluster) -> bool {
    let Some(home) = group.settings.home().filter(|h| *h != &cluster.settings.me) else {
        return false;
    };
    // A home node that is passed over after crashes reports `Fit`, but the group must still fail
    // back later.
    is_held_down(home, group, cluster)
        || group.is_less_preferred(home, &cluster.settings.me, cluster)
        || !cluster
            .peers
            .get(home)
            .is_some_and(|p| p.is_fit(group.settings.id))
}
