//! Checks L14: a node reports a dead service as healthy for no longer than detection takes. See
//! node/services.rs for the reaction to the failure.

use super::Invariant;
use crate::clock::{MS, SECOND};
use crate::world::SimWorld;
use systole_types::status::GroupStatus;
use systole_types::{
    Claim, ClaimState, ClusterRequest, ClusterResponse, ClusterStatus, Fitness, GroupCondition,
    Input, JobKind, Output, RequestId, WarmState,
};

/// The longest detection time: an HTTP health check runs every ten seconds, and must time out twice
/// at five seconds each.
const DETECTION_NS: u64 = 21 * SECOND;
/// The interval between status requests while a service stays dead.
const STATUS_INTERVAL_NS: u64 = SECOND;

impl SimWorld {
    /// Returns a node's status. A clone of the core is asked, so that nothing changes.
    pub fn status_of(&self, index: usize) -> Option<ClusterStatus> {
        let node = &self.nodes[index];
        if node.legacy {
            return None;
        }
        let mut core = node.core.clone()?;
        core.handle(
            node.clock.shows(self.now),
            Input::Requested {
                id: RequestId(u64::MAX),
                request: ClusterRequest::Status,
            },
        );
        loop {
            match core.poll() {
                Output::Answer {
                    answer: ClusterResponse::Status(status),
                    ..
                } => return Some(*status),
                Output::SleepUntil(_) => return None,
                _ => {}
            }
        }
    }

    /// Checks the status of each node that has had enough time to detect its dead service.
    pub(crate) fn check_reported_health(&mut self, group: usize) {
        for index in 0..self.nodes.len() {
            let observed = &self.oracle.observations[index];
            let id = self.nodes[index].settings.groups[group].id;
            let own_claim = observed
                .beat
                .as_ref()
                .and_then(|beat| beat.claims.iter().find(|claim| claim.group == id));
            if !own_claim.is_some_and(|claim| self.is_dead_despite_claim(index, group, claim)) {
                self.oracle.observations[index].dead.remove(&group);
                continue;
            }
            self.quiet = false;
            self.oracle
                .applied
                .count_if(Invariant::L14, !observed.dead.contains_key(&group));
            let (since, asked) = *self.oracle.observations[index]
                .dead
                .entry(group)
                .or_insert((self.now, 0));
            let is_due = self.now - since > DETECTION_NS && self.now - asked >= STATUS_INTERVAL_NS;
            if !is_due || self.awaits_inspection(index, group) {
                continue;
            }
            self.oracle.observations[index]
                .dead
                .insert(group, (since, self.now));
            let status = self.status_of(index).filter(|status| status.hands);
            let key = &self.plan.groups()[group].key;
            if status
                .and_then(|status| status.groups.into_iter().find(|it| it.key == *key))
                .is_some_and(|group| looks_healthy(&group))
            {
                let name = &self.nodes[index].name;
                let ms = (self.now - since) / MS;
                let what = format!(
                    "{name} reports group {group} as healthy, but its service has been dead for {ms} ms"
                );
                self.oracle.violate(Invariant::L14, self.now, what);
            }
        }
    }

    /// Returns whether an agent has yet to say whether the group runs on the node.
    pub(super) fn awaits_inspection(&self, index: usize, group: usize) -> bool {
        matches!(
            self.nodes[index].resources[group].job,
            Some((_, JobKind::Inspect))
        )
    }

    /// Does the node claim that the group runs or is ready, while its service is detectably dead?
    fn is_dead_despite_claim(&self, index: usize, group: usize, own_claim: &Claim) -> bool {
        let node = &self.nodes[index];
        let resource = &self.nodes[index].resources[group];
        let is_monitoring = node.runs() && node.hands_up && node.frozen.is_none() && !node.legacy;
        // A dead service is not counted after a faked start, because it is then reported as
        // unmonitored, nor after a manual stop, which the simulated daemon does not detect.
        let dead = match own_claim.state {
            ClaimState::Running => {
                resource.found != GroupCondition::Running || resource.down.is_some()
            }
            ClaimState::Idle | ClaimState::Want => {
                self.is_warm(group) && own_claim.fitness == Fitness::Fit && !resource.is_ready()
            }
            _ => false,
        };
        is_monitoring && dead && !resource.lied
    }
}

/// Would this status give an operator no reason to investigate?
fn looks_healthy(group: &GroupStatus) -> bool {
    let ready = group
        .warm
        .as_ref()
        .is_some_and(|warm| warm.here == WarmState::Warm)
        && group.fitness == Fitness::Fit;
    group.left_failed.is_none() && (group.here == ClaimState::Running || ready)
}
