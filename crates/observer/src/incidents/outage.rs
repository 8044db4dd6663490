//! Follows each group's interruptions, from the last sign of service to the first good answer.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use systole_protocol::health::availability::{
    GroupAvailability, availability, is_cut_off, why_down,
};
use systole_types::api::cause::{GroupCause, StopCause};
use systole_types::api::output::GroupChange;
use systole_types::status::{ClientService, GroupStatus};
use systole_types::switchover::MoveStage;
use systole_types::{ClaimState, ClusterStatus, Event, Fitness, NodeName, NodeState};

/// A stop within this time after a failed health check is the response to it.
const RESPONSE_MS: u64 = 5_000;
/// The first request of a restart follows its event within this time, and the second one does not.
const FIRST_REQUEST_MS: u64 = 200;
/// The active node learns within this time that a port answers the probe again.
const PROBE_DELAY_MS: u64 = 3_000;

/// The state of the client's request to a group that has just started on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientAnswer {
    Pending,
    Failed(String),
    GoodAt(u64),
    /// The group's route has followed too. Resolvers may keep an old answer for `ttl_ms`.
    RoutedAt {
        at_ms: u64,
        ttl_ms: u64,
    },
}

/// An interruption that has not ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenOutage {
    pub label: String,
    pub began_ms: u64,
    pub noticed_ms: u64,
    pub why: String,
    /// This node cannot tell whether an unreachable peer serves the group.
    pub is_uncertain: bool,
    /// A node is starting or stopping the group.
    pub is_in_transition: bool,
    /// This node ran or started the group, so the interruption is not merely a gap in its knowledge.
    pub is_local: bool,
    /// A start has failed here, which the status no longer shows during a retry.
    has_failed: bool,
    /// Since when the group has been running here, without a result of the client's request.
    #[serde(skip)]
    asked_ms: Option<u64>,
}

impl OpenOutage {
    pub(super) fn is_first_attempt(&self) -> bool {
        self.is_in_transition && !self.has_failed
    }

    /// Returns whether the outage may be over, because a request of less than this age has no result yet.
    pub(super) fn awaits_answer(&self, now_ms: u64, limit_ms: u64) -> bool {
        self.asked_ms
            .is_some_and(|asked_ms| now_ms.abs_diff(asked_ms) < limit_ms)
    }
}

/// One or more finished interruptions of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastOutage {
    pub label: String,
    pub began_ms: u64,
    pub length_ms: u64,
    /// The node that served before. `None` if the group was down when this daemon started.
    pub from: Option<NodeName>,
    pub to: NodeName,
    /// A client's request marked the end, and not only the start of the services.
    pub is_measured: bool,
    /// How much longer the outage lasted, at most, for clients with an old DNS answer.
    #[serde(default)]
    pub ttl_ms: u64,
}

impl PastOutage {
    pub(super) fn ended_ms(&self) -> u64 {
        self.began_ms.saturating_add(self.length_ms)
    }

    /// Ends the outage when the ports opened, if they stayed closed after the services had started. A client's
    /// request is more exact than the probe.
    pub(super) fn extend_to_probe(&mut self, passed_ms: u64) {
        let opened_ms = passed_ms.saturating_sub(PROBE_DELAY_MS);
        let later_ms = opened_ms.saturating_sub(self.ended_ms());
        if !self.is_measured && later_ms > 0 {
            self.length_ms = self.length_ms.saturating_add(later_ms);
            self.is_measured = true;
        }
    }
}

/// The open interruptions, and the node that last served each group, by the group's key.
#[derive(Debug, Clone, Default)]
pub struct OutageWatch {
    pub open: BTreeMap<String, OpenOutage>,
    pub new_groups: BTreeSet<String>,
    served_by: BTreeMap<String, NodeName>,
    last_heartbeat: BTreeMap<NodeName, u64>,
    /// The time in which the last failure of each group was being confirmed.
    unanswered: BTreeMap<String, Range<u64>>,
    /// When each group last answered requests while one of its members was starting.
    answered_ms: BTreeMap<String, u64>,
}

/// Returns the node that has the group's services and addresses up.
pub fn server<'a>(group: &'a GroupStatus, status: &'a ClusterStatus) -> Option<&'a NodeName> {
    if group
        .period
        .as_ref()
        .is_some_and(|period| period.on.is_none())
    {
        return None;
    }
    let is_withdrawn = group.here != ClaimState::Running && group.clients.is_none()
        || status
            .quorum
            .as_ref()
            .is_some_and(|quorum| quorum.quorum_lost);
    group
        .serving(&status.node)
        .find(|node| **node != status.node || !is_withdrawn)
}

impl OutageWatch {
    /// Continues the outages that the previous daemon has left. They count only if a start ends them.
    pub fn resume(&mut self, outages: &BTreeMap<String, OpenOutage>) {
        for (key, outage) in outages.iter().filter(|(_, outage)| !outage.is_uncertain) {
            self.open.insert(
                key.clone(),
                OpenOutage {
                    is_local: false,
                    ..outage.clone()
                },
            );
        }
    }

    /// Forgets a group that a reload has removed, or has added again.
    pub fn forget(&mut self, key: &str) {
        self.open.remove(key);
        self.new_groups.remove(key);
        self.served_by.remove(key);
        self.answered_ms.remove(key);
        self.unanswered.remove(key);
    }

    /// Notes the beginning of an interruption, which may be over before the next status.
    pub fn record_event(&mut self, at_ms: u64, event: &Event, me: &NodeName) {
        if let Event::PeerDead { node, silent_ms } = event {
            self.last_heartbeat
                .insert(node.clone(), at_ms.saturating_sub(*silent_ms));
        }
        let Event::Group {
            key, change, cause, ..
        } = event
        else {
            return;
        };
        if let Some(outage) = self.open.get_mut(key) {
            outage.has_failed |= *change == GroupChange::Failed;
        }
        let interrupts = match (change, cause) {
            (
                _,
                Some(GroupCause::Stop {
                    cause: StopCause::SplitBrain,
                    ..
                }),
            )
            | (_, Some(GroupCause::Repair)) => false,
            (GroupChange::Releasing | GroupChange::Restarting, _) => {
                self.served_by.get(key) == Some(me)
            }
            _ => *change == GroupChange::Acquiring,
        };
        if interrupts {
            self.begin_here(key, at_ms);
        }
    }

    /// Notes an interruption that this node has seen itself.
    pub fn begin_here(&mut self, key: &str, at_ms: u64) {
        self.begin(key, at_ms).is_local = true;
    }

    /// Notes a time without answers, which counts if the group is then stopped or restarted.
    pub fn record_unanswered(&mut self, key: &str, mut time_ms: Range<u64>) {
        // Checks and requests each report the same failure, from their own first sign of it.
        if let Some(known) = self.unanswered.get(key)
            && known.end >= time_ms.start
        {
            time_ms.start = time_ms.start.min(known.start);
        }
        self.unanswered.insert(key.to_owned(), time_ms);
    }

    /// Like [`Self::record_unanswered`], for a report that may arrive after the outage was opened.
    pub(super) fn backdate(&mut self, key: &str, time_ms: Range<u64>) {
        match self.open.get_mut(key) {
            Some(outage) => outage.began_ms = outage.began_ms.min(time_ms.start),
            None => self.record_unanswered(key, time_ms),
        }
    }

    fn begin(&mut self, key: &str, now_ms: u64) -> &mut OpenOutage {
        let first_sign_ms = match self.unanswered.remove(key) {
            Some(time) if now_ms.abs_diff(time.end) < RESPONSE_MS => time.start.min(now_ms),
            _ => now_ms,
        };
        let last_sign = self
            .served_by
            .get(key)
            .and_then(|node| self.last_heartbeat.get(node));
        self.open
            .entry(key.to_owned())
            .or_insert_with(|| OpenOutage {
                began_ms: last_sign.copied().unwrap_or(first_sign_ms),
                noticed_ms: now_ms,
                ..OpenOutage::default()
            })
    }

    /// Updates one group, and returns its interruption if that has ended. `answer` is `None` if no
    /// request is known that would show whether the group serves.
    pub fn observe(
        &mut self,
        now_ms: u64,
        group: &GroupStatus,
        status: &ClusterStatus,
        answer: Option<&ClientAnswer>,
    ) -> Option<PastOutage> {
        if group.stopped {
            self.open.remove(&group.key);
            return None;
        }
        let Some(node) = server(group, status) else {
            self.observe_unserved(now_ms, group, status);
            return None;
        };
        self.last_heartbeat.remove(node);
        let served_since_ms = self.follow_requests(now_ms, group, node);
        let is_here = *node == status.node;

        if let Some(outage) = self.open.get_mut(&group.key) {
            group.label().clone_into(&mut outage.label);
            let is_pending = answer == Some(&ClientAnswer::Pending);
            outage.asked_ms = is_pending.then(|| outage.asked_ms.unwrap_or(now_ms));
            let is_on_trial = group.switchover.as_ref().is_some_and(|moving| {
                matches!(moving.stage, MoveStage::Verifying | MoveStage::Returning)
            });
            if let Some(ClientAnswer::Failed(why)) = answer {
                outage.why = format!("on {node}, {why}");
                outage.is_in_transition = false;
                outage.is_uncertain = false;
                return None;
            }
            if is_pending || is_on_trial && !is_here {
                outage.is_in_transition = true;
                return None;
            }
        }

        let from = self.served_by.insert(group.key.clone(), node.clone());
        let outage = self.open.remove(&group.key)?;
        // Only the node that starts a group reports the start of the cluster.
        if from.is_none() && (!is_here || self.new_groups.contains(&group.key)) {
            return None;
        }
        let started_ms = group
            .period
            .as_ref()
            .filter(|period| period.exact)
            .map(|period| now_ms.saturating_sub(period.for_ms))
            .or(served_since_ms)
            .filter(|started_ms| *started_ms >= outage.began_ms);
        // Without a start, a peer has served all along, out of this node's sight.
        if started_ms.is_none() && (!outage.is_local || outage.is_uncertain && !is_here) {
            return None;
        }
        let (ended_ms, ttl_ms) = match answer {
            Some(ClientAnswer::GoodAt(at_ms)) => (served_since_ms.unwrap_or(*at_ms), 0),
            Some(ClientAnswer::RoutedAt { at_ms, ttl_ms }) => (*at_ms, *ttl_ms),
            _ => (started_ms.unwrap_or(now_ms), 0),
        };
        Some(PastOutage {
            label: outage.label,
            began_ms: outage.began_ms,
            length_ms: ended_ms.saturating_sub(outage.began_ms),
            from,
            to: node.clone(),
            is_measured: matches!(answer, Some(ClientAnswer::GoodAt(_))),
            ttl_ms,
        })
    }

    /// Returns since when a group has answered requests, if one of its members is starting.
    fn follow_requests(
        &mut self,
        now_ms: u64,
        group: &GroupStatus,
        node: &NodeName,
    ) -> Option<u64> {
        let Some(ClientService::Served { for_ms }) = group.clients else {
            return None;
        };
        self.answered_ms.insert(group.key.clone(), now_ms);

        let since_ms = now_ms.saturating_sub(for_ms);
        let outage = self.open.get(&group.key)?;
        let has_failed_request = since_ms > outage.noticed_ms.saturating_add(FIRST_REQUEST_MS);
        if !has_failed_request && self.served_by.get(&group.key) == Some(node) {
            self.open.remove(&group.key);
        }
        Some(since_ms)
    }

    fn observe_unserved(&mut self, now_ms: u64, group: &GroupStatus, status: &ClusterStatus) {
        let availability = availability(group, &status.node);
        if availability == GroupAvailability::Served && group.active_nodes.is_empty() {
            // An unreachable node serves, so its last heartbeat says nothing about a later outage.
            self.open.remove(&group.key);
            self.last_heartbeat
                .values_mut()
                .for_each(|at_ms| *at_ms = now_ms);
            return;
        }

        let was_here = self.served_by.get(&group.key) == Some(&status.node);
        let answered_ms = self.answered_ms.get(&group.key).copied().unwrap_or(0);
        let outage = self.begin(&group.key, now_ms);
        if let Some(period) = group.period.as_ref().filter(|period| period.on.is_none())
            && outage.label.is_empty()
        {
            outage.began_ms = outage
                .began_ms
                .min(now_ms.saturating_sub(period.for_ms).max(answered_ms));
        }
        group.label().clone_into(&mut outage.label);
        outage.asked_ms = None;
        outage.is_local |= was_here;
        outage.is_in_transition = availability != GroupAvailability::Down;
        outage.is_uncertain = is_cut_off(status)
            || group.clients == Some(ClientService::Unknown)
            || status
                .nodes
                .iter()
                .any(|node| !node.me && node.state == NodeState::Init);
        let fitness = if outage.has_failed {
            Fitness::Failed
        } else {
            group.fitness
        };
        outage.why = why_down(
            &GroupStatus {
                fitness,
                ..group.clone()
            },
            status,
        );
    }
}
