//! Node checks. A failing `needs=` makes a node unfit. A failing `prefers=` leaves it fit, so that
//! a failover to it is as fast as ever, and only ranks it behind other nodes.

use crate::cluster::Cluster;
use crate::group::{GroupState, ManagedGroup, StopReason};
use crate::peer::{Peer, PeerPresence};
use systole_types::names::{GroupId, NodeName};
use systole_types::node_check::{CheckFailures, NodeCheckReport, NodeCheckStatus};

impl ManagedGroup {
    pub(crate) fn awaits_first_checks(&self) -> bool {
        self.settings.has_checks && self.checks.failures.is_none()
    }

    pub(crate) fn fails_needed_check(&self) -> bool {
        self.checks
            .failures
            .is_some_and(|failures| failures.needs > 0)
    }

    pub(crate) fn needed_check_failure(&self) -> Option<String> {
        self.fails_needed_check()
            .then(|| self.checks.reason.clone())
    }

    /// Returns why the checks keep this node from starting the group. A running group is adopted
    /// without waiting for them, so that a reload does not interrupt it.
    pub(crate) fn check_blocker(&self) -> Option<&str> {
        match self.state {
            GroupState::Held(_) | GroupState::Found(_) => None,
            _ if self.awaits_first_checks() => Some(
                "waiting for the first results of the group's `needs=` and `prefers=` checks in haresources",
            ),
            _ => self.fails_needed_check().then_some(&self.checks.reason),
        }
    }

    pub(crate) fn check_stop_reason(&self) -> StopReason {
        StopReason::CheckFailed(self.checks.reason.clone())
    }

    pub(crate) fn preference_stop_reason(&self) -> StopReason {
        StopReason::LessPreferred(self.checks.reason.clone())
    }

    /// Returns whether a `prefers=` check that failed on both nodes may be about to recover here
    /// too.
    pub(crate) fn may_recover_like_peer(&self, cluster: &Cluster) -> bool {
        let shared_failure = self
            .checks
            .shared_failure_at
            .zip(self.settings.preference_delay);
        shared_failure
            .is_some_and(|(at, delay)| !cluster.clock.due(at + cluster.keepalive() + delay))
    }

    /// Returns the total weight of the `prefers=` checks that fail on a node.
    fn penalty(&self, node: &NodeName, cluster: &Cluster) -> u16 {
        if !self.settings.has_checks {
            return 0;
        }
        let failures = cluster
            .peers
            .get(node)
            .map_or(self.checks.failures, |peer| {
                peer.check_failures(self.settings.id)
            });
        failures.map_or(0, CheckFailures::penalty)
    }

    /// Returns a node's priority, less the weights of its failing checks.
    pub(crate) fn effective_priority(&self, node: &NodeName, cluster: &Cluster) -> i32 {
        let configured = self
            .settings
            .rank(node)
            .and_then(|rank| self.settings.priorities.get(rank));
        i32::from(configured.copied().unwrap_or(0)) - i32::from(self.penalty(node, cluster))
    }

    /// Returns whether failing checks have cost the home node its lead over this node. A tie moves
    /// the group in neither direction.
    pub(crate) fn checks_prevent_failback(&self, home: &NodeName, cluster: &Cluster) -> bool {
        let me = &cluster.settings.me;
        self.penalty(home, cluster) > self.penalty(me, cluster)
            && self.effective_priority(home, cluster) <= self.effective_priority(me, cluster)
    }

    /// Returns whether failing checks rank `node` behind `other`. A lower priority alone does not,
    /// or no group could be moved away from its home node.
    pub(crate) fn is_less_preferred(
        &self,
        node: &NodeName,
        other: &NodeName,
        cluster: &Cluster,
    ) -> bool {
        self.penalty(node, cluster) > self.penalty(other, cluster)
            && self.effective_priority(node, cluster) < self.effective_priority(other, cluster)
    }

    /// Returns why an operator cannot move the group here: it could not start, or would leave again
    /// at once.
    pub(crate) fn check_refusal(&self, cluster: &Cluster) -> Option<String> {
        let is_better = |peer: &Peer| {
            peer.is_fit(self.settings.id)
                && self.is_less_preferred(&cluster.settings.me, &peer.name, cluster)
        };
        let outranked = || {
            cluster
                .peers
                .values()
                .any(is_better)
                .then(|| self.checks.reason.clone())
        };
        self.check_blocker().map(str::to_owned).or_else(outranked)
    }

    /// Returns why the checks keep the group from moving to a peer.
    pub(crate) fn peer_check_refusal(
        &self,
        peer: &Peer,
        cluster: &Cluster,
    ) -> Option<&'static str> {
        match peer.check_failures(self.settings.id) {
            None => {
                Some("the `needs=` and `prefers=` checks have no result yet; try again shortly")
            }
            Some(CheckFailures { needs: 1.., .. }) => {
                Some("a `needs=` check fails. For its output, run `systole status` on that node")
            }
            Some(_) => self
                .is_less_preferred(&peer.name, &cluster.settings.me, cluster)
                .then_some(
                    "a `prefers=` check fails. For its output, run `systole status` on that node",
                ),
        }
    }

    /// Returns the results on all live nodes that may run the group.
    pub(crate) fn check_status(&self, cluster: &Cluster) -> Vec<NodeCheckStatus> {
        let status = |node: &NodeName| {
            let failures = match cluster.peers.get(node) {
                Some(peer) => peer
                    .claim(self.settings.id)
                    .map(|_| peer.check_failures(self.settings.id))?,
                None => self.checks.failures,
            };
            Some(NodeCheckStatus {
                node: node.clone(),
                me: *node == cluster.settings.me,
                failures,
            })
        };
        if self.settings.has_checks {
            self.settings.nodes.iter().filter_map(status).collect()
        } else {
            Vec::new()
        }
    }

    /// Returns the report for the next heartbeat, if one is needed.
    pub(crate) fn check_report(&self) -> Option<NodeCheckReport> {
        let failures = self.checks.failures;
        let released = self.checks.released && self.state.to().is_some();
        let is_needed =
            self.settings.has_checks && (released || failures.is_none_or(CheckFailures::any));
        is_needed.then_some(NodeCheckReport {
            group: self.settings.id,
            failures,
            released,
        })
    }

    /// Returns whether the first start of the group waits for this peer's checks. Otherwise the
    /// node with the fastest checks would get the group, instead of its home node.
    pub(crate) fn awaits_checks_of(&self, peer: &Peer, cluster: &Cluster) -> bool {
        let PeerPresence::Alive { since } = peer.presence else {
            return false;
        };
        self.epochs.known == 0
            && peer.check_failures(self.settings.id).is_none()
            && !cluster.clock.due(since + cluster.deadtime())
    }
}

impl Peer {
    pub(crate) fn check_report(&self, group: GroupId) -> Option<&NodeCheckReport> {
        self.incarnation
            .beat
            .as_ref()?
            .checks
            .iter()
            .find(|report| report.group == group)
    }

    pub(crate) fn check_failures(&self, group: GroupId) -> Option<CheckFailures> {
        self.check_report(group)
            .map_or(Some(CheckFailures::default()), |report| report.failures)
    }
}

impl Cluster {
    /// Notes when `prefers=` checks fail on every live node, which suggests a common cause.
    pub(crate) fn watch_preferences(&mut self, index: usize) {
        let group = &self.groups[index];
        let ours = group.penalty(&self.settings.me, self);
        if ours == 0 {
            self.groups[index].checks.shared_failure_at = None;
            return;
        }

        let mut standbys = self
            .peers
            .values()
            .filter(|peer| peer.is_fit(group.settings.id))
            .peekable();
        let shares_failure = |peer: &Peer| {
            group.penalty(&peer.name, self) > 0
                && !group.is_less_preferred(&self.settings.me, &peer.name, self)
        };
        if standbys.peek().is_some() && standbys.all(shares_failure) {
            self.groups[index].checks.shared_failure_at = Some(self.clock.now);
        }
    }

    /// Records new results of a group's checks, and announces a change at once.
    pub(crate) fn on_node_checks(&mut self, id: GroupId, failures: CheckFailures, reason: String) {
        let Some(group) = self
            .groups
            .iter_mut()
            .find(|group| group.settings.id == id && group.settings.has_checks)
        else {
            return;
        };
        group.checks.reason = reason;
        if group.checks.failures.replace(failures) != Some(failures) {
            self.sender.send_now();
        }
    }
}
