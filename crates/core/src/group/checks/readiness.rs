//! Readiness as cluster state: each node's own judgement of whether it could run a group, shared in
//! its heartbeats.
//!
//! Readiness holds automatic moves back. It never keeps a node from trying a failover.

use crate::cluster::Cluster;
use crate::group::ManagedGroup;
use crate::node::text_budget::TextBudget;
use crate::peer::{Peer, fence_limit_checks};
use systole_types::api::command::SuggestedCommand::Cleanup;
use systole_types::names::{GroupId, NodeName};
use systole_types::readiness::Safeguard;
use systole_types::readiness::node::{
    FAILED_VERIFICATION, GroupReadiness, NodeReadiness, ReadinessReason, ReadinessReport,
};
use systole_types::settings::rules::Rules;

impl ManagedGroup {
    /// Returns this node's readiness. A failed verification counts for more than checks that pass.
    fn readiness(&self, me: &NodeName) -> GroupReadiness {
        let Some(why) = &self.moves.failed_verification else {
            return self.checks.readiness.clone();
        };
        let text = format!(
            "the last move of {} to {me} failed: {why}. Fix that, then repeat the move or run on {me}: {Cleanup}",
            self.settings.label()
        );
        GroupReadiness::NotReady(ReadinessReason {
            key: FAILED_VERIFICATION.to_owned(),
            text,
        })
    }

    /// Returns the readiness of all live nodes that may run the group.
    pub(crate) fn readiness_status(&self, cluster: &Cluster) -> Vec<NodeReadiness> {
        if !cluster.settings.rules.include(Rules::NoHarm) {
            return Vec::new();
        }

        let mut all = Vec::new();
        for node in &self.settings.nodes {
            let readiness = match cluster.peers.get(node) {
                None => Some(self.readiness(node)),
                Some(peer) if !peer.is_alive() || peer.lacks_group(self.settings.id) => continue,
                Some(peer) => peer.readiness(self.settings.id).cloned(),
            };
            all.push(NodeReadiness {
                node: node.clone(),
                readiness,
            });
        }
        all
    }
}

impl Peer {
    /// Returns whether the peer's last heartbeat came from a version that reports its readiness and
    /// prepares moves.
    pub(crate) fn reports_readiness(&self) -> bool {
        self.incarnation
            .beat
            .as_ref()
            .is_some_and(|beat| beat.readiness.is_some())
    }

    fn readiness(&self, group: GroupId) -> Option<&GroupReadiness> {
        Some(self.live_beat()?.readiness.as_ref()?.of(group))
    }
}

impl Cluster {
    /// Returns whether moves between this node and the peer are transactions.
    pub(crate) fn prepares_moves_with(&self, peer: &Peer) -> bool {
        self.settings.rules.include(Rules::NoHarm) && peer.reports_readiness()
    }

    /// Returns whether the peer reports that it is ready for the group, or is too old to report
    /// anything.
    pub(crate) fn may_be_ready(&self, peer: &Peer, group: GroupId) -> bool {
        !self.settings.rules.include(Rules::NoHarm)
            || peer.readiness(group).is_none_or(GroupReadiness::is_ready)
    }

    /// Records this node's readiness for a group. A new wording can wait for the next regular
    /// heartbeat.
    pub(crate) fn on_readiness(&mut self, id: GroupId, readiness: GroupReadiness) {
        let Some(index) = self.index_of(id) else {
            return;
        };
        let current = &mut self.groups[index].checks.readiness;
        if self.settings.rules.include(Rules::NoHarm)
            && std::mem::discriminant(current) != std::mem::discriminant(&readiness)
        {
            self.sender.send_now();
        }
        *current = readiness;
    }

    /// Tells a peer that it would not be fenced again yet. It has rebooted, and cannot know that.
    fn fence_limit_warning(&self) -> Option<ReadinessReason> {
        if !self.settings.rules.include(Rules::LateEvidence) {
            return None;
        }
        let subject = fence_limit_checks(self.context()).next()?.subject;
        let me = &self.settings.me;
        Some(ReadinessReason {
            key: Safeguard::FenceLimit.as_str().to_owned(),
            text: format!(
                "{subject} is paused to prevent a reboot loop. If the cause is fixed, run on {me}: {Cleanup}"
            ),
        })
    }

    /// Builds the report for the next heartbeat.
    pub(crate) fn readiness_report(&self, budget: &mut TextBudget) -> Option<ReadinessReport> {
        if !self.settings.rules.include(Rules::NoHarm) {
            return None;
        }

        let me = &self.settings.me;
        let has_ready_group = self
            .groups
            .iter()
            .any(|group| group.checks.readiness == GroupReadiness::Ready);
        let mut common = match self.groups.first() {
            Some(first) if !has_ready_group => first.readiness(me),
            _ => GroupReadiness::Ready,
        };
        let all = self
            .groups
            .iter()
            .map(|group| (group.settings.id, group.readiness(me)));
        let mut exceptions: Vec<_> = all.filter(|(_, readiness)| *readiness != common).collect();

        if common == GroupReadiness::Ready
            && let Some(reason) = self.fence_limit_warning()
        {
            common = GroupReadiness::Warning(reason);
        }

        let reported = std::iter::once(&mut common)
            .chain(exceptions.iter_mut().map(|(_, readiness)| readiness));
        for reason in reported.filter_map(GroupReadiness::reason_mut) {
            reason.key = budget.take(&reason.key);
            reason.text = budget.take(&reason.text);
        }
        Some(ReadinessReport { common, exceptions })
    }
}
