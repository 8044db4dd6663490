//! Handles the commands that switch maintenance on and off.
//!
//! Switching on succeeds only when every live peer has confirmed, so that none takes over while an
//! operator works. Switching off applies here immediately, and on the peers with the next
//! heartbeat.

use super::{LONGEST, MaintenanceState, NUMBER_MAX, NotifyingNode};
use crate::cluster::{Cluster, RuleContext};
use crate::group::{ManagedGroup, safety};
use crate::node::commands;
use crate::node::requests::PendingMaintenance;
use crate::peer::{Peer, PeerPresence, PeerProtocol};
use std::time::Duration;
use systole_types::api::command::SuggestedCommand::{
    EndMaintenance, ProlongMaintenance, ShowStatus,
};
use systole_types::api::input::{ClusterRequest, ClusterResponse, RequestId};
use systole_types::api::job::JobKind;
use systole_types::api::output::{MaintenanceStep, Output};
use systole_types::message::beat::{
    ClaimState, MAINTENANCE_GROUPS_MAX, MAINTENANCE_REASON_MAX, MaintenanceRecord,
};
use systole_types::names::{GroupId, NodeName};
use systole_types::settings::rules::Rules;
use systole_types::time::ms32;

/// The default duration of a maintenance.
const DEFAULT_DURATION: Duration = Duration::from_secs(3600);
const SHORTEST: Duration = Duration::from_secs(1);
/// The time that peers get to confirm a maintenance. One round trip is enough, and heartbeats
/// repeat every 100 ms.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);
/// A maintenance record's number modulo this is the index of the node that created it, so numbers
/// never collide.
const NODE_SLOTS: u64 = 64;

/// The reason why a request for maintenance is invalid.
enum MaintenanceError {
    InvalidDuration,
    InvalidReason,
    TooManyGroups,
    UnknownGroup { key: String },
    OmittedGroup { label: String },
    InProgress,
}

impl MaintenanceError {
    fn explain(self, cluster: &Cluster) -> String {
        match self {
            Self::InvalidDuration => {
                format!(
                    "maintenance must last between 1 s and 24 h; to extend it later, run: {ProlongMaintenance}"
                )
            }
            Self::InvalidReason => {
                format!(
                    "the reason must be a single line of at most {MAINTENANCE_REASON_MAX} bytes"
                )
            }
            Self::TooManyGroups => {
                format!("name at most {MAINTENANCE_GROUPS_MAX} groups, or none for all groups")
            }
            Self::UnknownGroup { key } => commands::no_group(cluster, &key),
            Self::OmittedGroup { label } => {
                format!(
                    "maintenance is already on for {label}; name that group too, or first run: {EndMaintenance}"
                )
            }
            Self::InProgress => {
                "another maintenance command is in progress; try again in a moment".into()
            }
        }
    }
}

/// Requests maintenance. Returns a refusal, or `None` while the peers' confirmation is pending.
pub(crate) fn begin(
    cluster: &mut Cluster,
    id: RequestId,
    keys: &[String],
    for_ms: Option<u64>,
    why: String,
) -> Option<ClusterResponse> {
    match prepare(cluster, keys, for_ms, &why) {
        Err(error) => Some(ClusterResponse::Refused {
            why: error.explain(cluster),
        }),
        Ok((groups, span)) => {
            if let Some(why) = maintenance_blocker(cluster, &groups, &cluster.maintenance) {
                return Some(ClusterResponse::Refused { why });
            }
            let before = cluster.maintenance.clone();
            let live_peers = cluster
                .peers
                .values()
                .filter(|p| p.is_alive())
                .map(|p| p.name.clone())
                .collect();
            let left_ms = ms32(span.max(shortest_safe_duration(cluster)));
            cluster.publish_maintenance(left_ms, groups, why, NotifyingNode::Later);
            let number = cluster.maintenance.number;
            cluster.requests.maintenance = Some(PendingMaintenance {
                id,
                number,
                requested_at: cluster.clock.now,
                live_peers,
                before,
            });
            None
        }
    }
}

/// Returns how long a peer that is cut off may keep its groups, because it cannot learn of an earlier end.
fn shortest_safe_duration(cluster: &Cluster) -> Duration {
    let mut peers = cluster.peers.values();
    if peers.any(|peer| may_keep_groups(cluster, peer)) {
        cluster.maintenance.until.since(cluster.clock.now)
    } else {
        Duration::ZERO
    }
}

/// Validates a request, and returns its groups and duration.
fn prepare(
    cluster: &Cluster,
    keys: &[String],
    for_ms: Option<u64>,
    why: &str,
) -> Result<(Vec<GroupId>, Duration), MaintenanceError> {
    let span = for_ms.map_or(DEFAULT_DURATION, Duration::from_millis);
    if span < SHORTEST || span > LONGEST {
        return Err(MaintenanceError::InvalidDuration);
    }
    if why.len() > MAINTENANCE_REASON_MAX || why.chars().any(char::is_control) {
        return Err(MaintenanceError::InvalidReason);
    }
    if keys.len() > MAINTENANCE_GROUPS_MAX {
        return Err(MaintenanceError::TooManyGroups);
    }
    let mut groups = Vec::new();
    for key in keys {
        match cluster
            .groups
            .iter()
            .find(|group| group.settings.key == *key)
        {
            Some(group) if groups.contains(&group.settings.id) => {}
            Some(group) => groups.push(group.settings.id),
            None => return Err(MaintenanceError::UnknownGroup { key: key.clone() }),
        }
    }
    // A new request must include all groups already under maintenance: an operator may be working
    // on them.
    let forgets = |group: &ManagedGroup| {
        let id = group.settings.id;
        cluster.maintenance.covers(id) && !groups.is_empty() && !groups.contains(&id)
    };
    if let Some(group) = cluster.groups.iter().find(|group| forgets(group)) {
        return Err(MaintenanceError::OmittedGroup {
            label: group.settings.label().to_owned(),
        });
    }
    if cluster.requests.maintenance.is_some() {
        return Err(MaintenanceError::InProgress);
    }
    Ok((groups, span))
}

/// Ends maintenance without waiting for the peers.
pub(crate) fn end(cluster: &mut Cluster) -> ClusterResponse {
    if !cluster.maintenance.is_on() {
        return ClusterResponse::Done {
            said: "maintenance is already off".into(),
        };
    }

    let mut said = "maintenance is over: failover is enabled again, and services that are not running will be started"
        .to_owned();
    for peer in cluster.peers.values() {
        if may_keep_groups(cluster, peer) {
            said += &format!(
                ". {} is unreachable. If it is only cut off, it keeps its groups until the planned end, even \
                 without quorum, and both nodes run them: power it off or reconnect it",
                peer.name
            );
        }
    }
    cluster.end_maintenance();
    ClusterResponse::Done { said }
}

/// Returns whether the peer fell silent with a group under maintenance, for which it needs no lease.
fn may_keep_groups(cluster: &Cluster, peer: &Peer) -> bool {
    let is_silent = matches!(peer.presence, PeerPresence::Dead(_));
    if !is_silent || !cluster.settings.rules.include(Rules::LateEvidence) {
        return false;
    }

    cluster.groups.iter().any(|group| {
        let id = group.settings.id;
        let was_held = peer.last_claim(id).is_some_and(|it| it.state.is_held());
        was_held && group.is_free() && cluster.maintenance.covers(id)
    })
}

impl Cluster {
    /// Ends maintenance ahead of its planned end.
    pub(super) fn end_maintenance(&mut self) {
        self.publish_maintenance(
            0,
            self.maintenance.groups.clone(),
            String::new(),
            NotifyingNode::Here,
        );
    }

    /// Creates and applies a new maintenance record.
    fn publish_maintenance(
        &mut self,
        left_ms: u32,
        groups: Vec<GroupId>,
        why: String,
        notifier: NotifyingNode,
    ) {
        let mut names: Vec<&NodeName> = self.settings.nodes.iter().collect();
        names.sort_unstable();
        let position = names
            .iter()
            .position(|name| **name == self.settings.me)
            .unwrap_or_default() as u64
            % NODE_SLOTS;
        // A restarted daemon has forgotten the numbers of old maintenance records, but its peers
        // have not. Building on the generation, which grows with each start, keeps new numbers
        // higher.
        let generation = self
            .incarnation
            .identity
            .generation
            .0
            .min(NUMBER_MAX / NODE_SLOTS - 1);
        let number = (((self.maintenance.number / NODE_SLOTS).max(generation) + 1) * NODE_SLOTS
            + position)
            .min(NUMBER_MAX);
        let echo_ms = ms32(self.maintenance.repeat_until.since(self.clock.now));
        self.apply_maintenance(
            MaintenanceRecord {
                number,
                left_ms,
                echo_ms,
                groups,
                why,
            },
            notifier,
        );
    }

    /// Answers a maintenance request once all peers have confirmed. Restores the previous state on
    /// a timeout, or if a group begins to move.
    pub(crate) fn reconcile_maintenance_request(&mut self) {
        let Some(PendingMaintenance {
            id,
            number,
            requested_at,
            live_peers,
            before,
        }) = self.requests.maintenance.clone()
        else {
            return;
        };
        if self.maintenance.number != number {
            self.requests.maintenance = None;
            let why = format!(
                "another command changed the maintenance at the same time; see `{ShowStatus}`"
            );
            return self.outbox.push(Output::Answer {
                id,
                answer: ClusterResponse::Refused { why },
            });
        }

        let unconfirmed = self.peers.values().find(|peer| {
            if !peer.is_alive() {
                return live_peers.contains(&peer.name);
            }
            !peer.incarnation.proof.given || !self.maintenance.is_followed_by(peer)
        });

        let mut refusal = maintenance_blocker(self, &self.maintenance.groups, &before);
        if refusal.is_none()
            && let Some(Peer { name, .. }) = unconfirmed
            && self.clock.due(requested_at + CONFIRMED_WITHIN)
        {
            refusal = Some(format!(
                "{name} did not confirm the maintenance within {} s and could still take over. It runs an older \
                 version, is busy, or does not receive this node's heartbeats. Check `{ShowStatus}` there, then \
                 try again; nothing has changed",
                CONFIRMED_WITHIN.as_secs()
            ));
        }

        if let Some(why) = refusal {
            self.requests.maintenance = None;
            self.restore_maintenance(before);
            return self.outbox.push(Output::Answer {
                id,
                answer: ClusterResponse::Refused { why },
            });
        }
        if unconfirmed.is_none() && !self.clock.stalls.draining {
            self.requests.maintenance = None;
            let answer = ClusterResponse::Done {
                said: self.maintenance.confirmation(self.context()),
            };
            self.outbox.push(Output::Answer { id, answer });
            self.emit_maintenance_event(MaintenanceStep::Begun, false);
        }
    }

    fn restore_maintenance(&mut self, before: MaintenanceState) {
        let left_ms = ms32(before.until.since(self.clock.now));
        let left_ms = if before.is_on() { left_ms } else { 0 };
        let groups = if before.is_on() {
            before.groups
        } else {
            self.maintenance.groups.clone()
        };
        self.publish_maintenance(left_ms, groups, before.why, NotifyingNode::Later);
    }
}

impl MaintenanceState {
    /// Builds the confirmation for the operator, which warns that failover is paused.
    fn confirmation(&self, cx: RuleContext<'_>) -> String {
        let indexes = self.groups.iter().filter_map(|id| cx.index_of(*id));
        let labels: Vec<&str> = indexes
            .map(|index| cx.groups[index].settings.label())
            .collect();
        let what = if labels.is_empty() {
            "all groups".to_owned()
        } else {
            labels.join(", ")
        };
        let gone: Vec<&str> = cx
            .peers
            .values()
            .filter(|p| !p.is_alive())
            .map(|p| p.name.as_str())
            .collect();
        let unheard = match gone.as_slice() {
            [] => String::new(),
            names => format!(" (not confirmed by {}: unreachable)", names.join(", ")),
        };
        format!(
            "restarts and failover of {what} are paused for {}{unheard}. A node that fails in that time is NOT \
             taken over. To end maintenance early, run: {EndMaintenance}",
            format_duration(self.until.since(cx.clock.now))
        )
    }
}

/// Returns why maintenance cannot begin: a group is moving, or a peer would ignore it. Groups that
/// the previous maintenance `before` already covers are not checked.
fn maintenance_blocker(
    cluster: &Cluster,
    groups: &[GroupId],
    before: &MaintenanceState,
) -> Option<String> {
    if cluster.incarnation.is_leaving() {
        return Some("this node is shutting down".into());
    }
    if !cluster.incarnation.hands.up {
        return Some("the daemon is not ready to manage resources; try again in a moment".into());
    }
    if cluster.requests.restart.is_some() {
        return Some("this node is being restarted; try again when it is back".into());
    }
    for peer in cluster.peers.values().filter(|peer| peer.is_alive()) {
        let name = &peer.name;
        if peer.incarnation.protocol == PeerProtocol::Heartbeat {
            return Some(format!(
                "{name} runs legacy Heartbeat, which ignores maintenance and would take over; stop \
                 Heartbeat on {name} first, or replace it with Systole"
            ));
        }
        if peer.restart.is_some() {
            return Some(format!(
                "{name} is being restarted; try again when it is back"
            ));
        }
    }

    for (index, group) in cluster.groups.iter().enumerate() {
        let id = group.settings.id;
        let is_selected = groups.is_empty() || groups.contains(&id);
        if is_selected
            && !before.covers(id)
            && let Some(why) = group_blocker(cluster, index)
        {
            return Some(why);
        }
    }
    None
}

/// Returns why the state of one group prevents its maintenance from beginning.
fn group_blocker(cluster: &Cluster, index: usize) -> Option<String> {
    let group = &cluster.groups[index];
    let id = group.settings.id;
    let label = group.settings.label();
    // The inspection that ends one maintenance changes nothing, so the next may follow at once.
    let is_harmless =
        |kind| cluster.settings.rules.include(Rules::NoHarm) && kind == JobKind::Inspect;
    let is_busy_here =
        is_moving_here(cluster, index) || group.job.is_some_and(|(_, kind)| !is_harmless(kind));

    // A peer that misses our heartbeats requests the group for as long as that fault lasts.
    if cluster.settings.rules.include(Rules::NoHarm)
        && let Some(Peer { name, .. }) = cluster
            .peers
            .values()
            .find(|peer| peer.wants(id) && peer.hears_us(cluster) == Some(false))
    {
        return Some(format!(
            "{name} does not receive this node's heartbeats, so it cannot confirm the maintenance and could still \
             take over. Check the firewall on {name}, or stop systoled there; nothing has changed"
        ));
    }

    let mut peer_claims = cluster.peers.values().filter_map(|peer| peer.claim(id));
    if is_busy_here || peer_claims.any(|claim| is_moving(claim.state)) {
        return Some(format!(
            "{label} is being started, stopped or checked; see `{ShowStatus}`, then try again"
        ));
    }
    if let Some(conflicting) = group.hold().and_then(|hold| hold.conflicting_peer.as_ref()) {
        return Some(format!(
            "{label} also runs on {conflicting}; see `{ShowStatus}`, then try again"
        ));
    }
    None
}

fn is_moving(state: ClaimState) -> bool {
    matches!(
        state,
        ClaimState::Want | ClaimState::Starting | ClaimState::Stopping
    )
}

/// Returns whether this node is starting or stopping the group. A start that is blocked for good
/// does not count.
fn is_moving_here(cluster: &Cluster, index: usize) -> bool {
    let state = cluster.groups[index].claim_state();
    if state == ClaimState::Want
        && let Err(blocker) = safety::examine(cluster, index)
    {
        return blocker.is_transient();
    }
    is_moving(state)
}

/// Returns a refusal if the request would move a group that is under maintenance.
pub(crate) fn refuses_to_move(
    cluster: &Cluster,
    request: &ClusterRequest,
) -> Option<ClusterResponse> {
    let which = match request {
        ClusterRequest::Standby { which } | ClusterRequest::Takeover { which } => {
            commands::matching(cluster, *which, |_, _| true)
        }
        ClusterRequest::TakeoverNow | ClusterRequest::AcceptLoss => {
            commands::matching(cluster, systole_types::GroupSelection::All, |_, _| true)
        }
        ClusterRequest::Move { group, .. } => (0..cluster.groups.len())
            .filter(|index| cluster.groups[*index].settings.key == *group)
            .collect(),
        _ => return None,
    };
    let group = which
        .into_iter()
        .map(|index| &cluster.groups[index])
        .find(|g| cluster.maintenance.covers(g.settings.id))?;
    let left = format_duration(cluster.maintenance.until.since(cluster.clock.now));
    let why = format!(
        "maintenance is on for another {left}, so {} cannot be moved; to end it, run: {EndMaintenance}",
        group.settings.label()
    );
    Some(ClusterResponse::Refused { why })
}

/// Formats a duration with its two largest units.
fn format_duration(of: Duration) -> String {
    let s = of.as_millis().div_ceil(1000);
    match (s / 3600, s % 3600 / 60, s % 60) {
        (0, 0, s) => format!("{s} s"),
        (0, min, 0) => format!("{min} min"),
        (0, min, s) => format!("{min} min {s} s"),
        (h, 0, _) => format!("{h} h"),
        (h, min, _) => format!("{h} h {min} min"),
    }
}
