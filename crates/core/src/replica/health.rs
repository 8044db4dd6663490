//! Whether a replica is ready for a switchover or a failover, according to the scripts of both
//! nodes. See report.rs for why a write grant is missing.

use crate::cluster::RuleContext;
use crate::group::ManagedGroup;
use systole_types::grant::SyncState;
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::replication::{DetailKind, ReplicaDetail};
use systole_types::settings::rules::Rules;
use systole_types::status::{NodeDetail, ReplicationStatus};
use systole_types::time::ms;

impl ManagedGroup {
    /// The reason why a group that runs well on the peer must not be moved to this node.
    pub(crate) fn switchover_blocker<'a>(&'a self, cx: RuleContext<'a>) -> Option<&'a str> {
        self.promotion_blocker(cx)
            .filter(|_| !self.has_only_backlog(cx))
    }

    /// Whether the local replica only has to catch up, and the peer would wait for that in a
    /// switchover.
    pub(crate) fn has_only_backlog(&self, cx: RuleContext<'_>) -> bool {
        let Some((replica, peer)) = self.replica_and_peer(cx) else {
            return false;
        };
        let is_backlog = replica
            .observed
            .facts
            .as_ref()
            .is_some_and(|facts| facts.has_only_backlog());
        is_backlog && cx.settings.rules.include(Rules::NoHarm) && peer.reports_readiness()
    }

    /// The reason why the local replica could not promptly take over a group that runs well on the
    /// peer.
    fn promotion_blocker<'a>(&'a self, cx: RuleContext<'a>) -> Option<&'a str> {
        let (replica, peer) = self.replica_and_peer(cx)?;
        let claim = peer.claim(self.settings.id)?;
        let runs_well = claim.state == ClaimState::Running && claim.fitness == Fitness::Fit;
        if runs_well && self.is_free() {
            replica.detail(DetailKind::Blocker)
        } else {
            None
        }
    }

    /// Returns whether the peer has yet to follow this primary. Just after a promotion, its
    /// heartbeats do not show that.
    pub(crate) fn awaits_replica(&self, cx: RuleContext<'_>) -> bool {
        self.replica_and_peer(cx).is_some_and(|(replica, peer)| {
            !replica.observed.is_primary || replica.has_lost_replica() || !replica.is_in_sync(peer)
        })
    }

    /// The peer's own explanation of why its replica is not ready.
    pub(crate) fn peer_blocker<'a>(&'a self, cx: RuleContext<'a>) -> Option<&'a str> {
        let (replica, peer) = self.replica_and_peer(cx)?;
        let detail = replica.report_of(peer)?.detail.as_ref()?;
        matches!(detail.kind, DetailKind::Step | DetailKind::Blocker).then_some(&detail.text)
    }

    pub(crate) fn add_replica_details(&self, cx: RuleContext<'_>, status: &mut ReplicationStatus) {
        let sync_state = match self.replica_and_peer(cx) {
            Some((replica, _)) if replica.observed.error.is_none() => replica.observed.sync_state,
            _ => None,
        };
        status.details = self.replica_details(cx);
        status.connected =
            sync_state.is_some_and(|(_, sync_state)| sync_state != SyncState::Unknown);
        status.blocked = self.switchover_blocker(cx).is_some();
    }

    /// All messages of this node's replica script, and the main message of the peer's.
    fn replica_details(&self, cx: RuleContext<'_>) -> Vec<NodeDetail> {
        let Some((replica, peer)) = self.replica_and_peer(cx) else {
            return Vec::new();
        };
        let on = |node: &NodeName, detail: &ReplicaDetail| NodeDetail {
            node: node.clone(),
            kind: detail.kind,
            text: detail.text.clone(),
            unchanged_ms: None,
        };
        let step_age = replica
            .observed
            .step_since
            .map(|since| ms(cx.clock.now.since(since)));
        let ours = replica
            .observed
            .facts
            .iter()
            .flat_map(|facts| &facts.details)
            .map(|detail| NodeDetail {
                unchanged_ms: if detail.kind == DetailKind::Step {
                    step_age
                } else {
                    None
                },
                ..on(&cx.settings.me, detail)
            });
        let theirs = replica
            .report_of(peer)
            .and_then(|report| report.detail.as_ref());
        let awaits_setup = (replica.is_origin() && !peer.is_alive()).then(|| {
            let text = format!(
                "the group starts once {} is set up and runs systoled; until then, use this node's own address to \
                 reach the service",
                peer.name
            );
            on(&cx.settings.me, &ReplicaDetail { kind: DetailKind::Note, text })
        });
        ours.chain(theirs.map(|detail| on(&peer.name, detail)))
            .chain(awaits_setup)
            .collect()
    }

    /// The evidence that a failover of the group would keep every commit.
    pub(crate) fn replica_check(&self, cx: RuleContext<'_>) -> Option<SafeguardCheck> {
        let (replica, peer) = self.replica_and_peer(cx)?;
        let details = self.replica_details(cx);
        let (result, reason) = match details
            .iter()
            .find(|detail| detail.kind != DetailKind::Note)
        {
            Some(NodeDetail { node, text, .. }) => (
                SafeguardHealth::Failed,
                Some(format!("on {node}, {}", text.trim_end_matches('.'))),
            ),
            None if !replica.is_in_sync(peer) => (
                SafeguardHealth::Failed,
                Some("it is not in sync".to_owned()),
            ),
            None if replica.observed.error.is_some() => {
                (SafeguardHealth::Failed, replica.observed.error.clone())
            }
            None if replica.observed.sync_state.is_none() => (
                SafeguardHealth::Unknown,
                Some("the replica script has not reported its state yet".to_owned()),
            ),
            None => (SafeguardHealth::Healthy, None),
        };
        let subject = format!("the replica of {}", self.settings.key);
        Some(SafeguardCheck {
            safeguard: Safeguard::Replica,
            subject,
            result,
            reason,
            age_ms: None,
        })
    }

    /// The replica's readiness check, if this node should notify operators of it. A replica that is
    /// out of sync has events of its own, and the peer reports the problems that it has found.
    pub(crate) fn replica_check_to_notify(&self, cx: RuleContext<'_>) -> Option<SafeguardCheck> {
        let (replica, peer) = self
            .replica_and_peer(cx)
            .filter(|(replica, _)| replica.settings.reports)?;
        let is_blocked = replica.is_in_sync(peer) && self.promotion_blocker(cx).is_some();
        self.replica_check(cx).filter(|check| {
            check.is_healthy() || is_blocked || replica.detail(DetailKind::Risk).is_some()
        })
    }
}
