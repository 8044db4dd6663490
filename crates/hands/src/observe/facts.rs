//! Supplies this node's default routes for the facts that the observers exchange.

use super::Readiness;
use std::time::Duration;
use systole_drivers::network::DefaultRoute;
use systole_drivers::task::poll_until;
use systole_observer::checks::CheckResult;
use systole_protocol::{NodeFacts, ServedRecord};
use systole_types::{ClusterStatus, NodeName};

/// A starting node without a default route waits this long to learn whether its peers have one.
const FIRST_FACTS: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

impl Readiness {
    pub(super) fn exchange_facts(&self, status: &ClusterStatus) {
        let routes = self.node.families_with(DefaultRoute::Own);
        self.observer().exchange_facts(status, routes);
    }

    /// Handles the facts of a peer.
    pub fn receive_facts(&self, from: NodeName, facts: NodeFacts) {
        let routes = self.node.families_with(DefaultRoute::Own);
        self.observer().receive_facts(from, facts, routes);
    }

    /// Returns whether a peer probes on request, and takes part in comparing inventories.
    pub(super) fn observes(&self, peer: &NodeName) -> bool {
        self.observer().observes(peer)
    }

    /// Handles a peer's evidence of where groups have run.
    pub fn receive_served(&self, records: Vec<ServedRecord>) {
        for record in records {
            self.observer().adopt_run(record);
        }
    }

    /// Waits briefly for the peers' facts, if the daemon has just started and lacks a default
    /// route.
    pub(super) async fn await_peer_routes(&self) {
        let left = FIRST_FACTS.saturating_sub(self.began.elapsed());
        if !left.is_zero() && !self.node.families_with(DefaultRoute::Missing).is_empty() {
            poll_until(left, POLL, || self.observer().has_all_facts()).await;
        }
    }

    /// Compares this node's default routes with those of the active nodes.
    pub(super) fn check_default_routes(&self) -> Vec<CheckResult> {
        let expected = self.observer().expected_default_routes();
        self.node.default_routes(&expected)
    }
}
