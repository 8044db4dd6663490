//! Exchanges the facts about each node that its peers need for their own checks and notes.

use super::Readiness;
use crate::peer_messages::PeerMessage;
use crate::runner::GroupRunner;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systole_drivers::network::DefaultRoute;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::poll_until;
use systole_observer::checks::CheckResult;
use systole_protocol::health::readiness::{is_standby, reported};
use systole_protocol::text::clean;
use systole_protocol::{Finding, FindingKind, NodeFacts, ServedRecord};
use systole_types::{ClusterStatus, NodeName};
use tokio::time::Instant;

/// Unchanged facts are repeated at this interval, because any message may be lost.
const REPEAT: Duration = Duration::from_secs(60);
/// A starting node without a default route waits this long to learn whether its peers have one.
const FIRST_FACTS: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);
/// The limits that keep the facts within one datagram.
const NAMES_MAX: usize = 4;
const GROUPS_MAX: usize = 16;
const NAME_BYTES: usize = 60;

/// The facts that this node has sent, and what it compares those of its peers with.
#[derive(Debug)]
pub struct FactExchange {
    began: Instant,
    /// Whether this node has a `#@ notify` line.
    has_recipients: bool,
    sent: Option<(Instant, NodeFacts)>,
    /// The peers that run a group whose standby this node is.
    active_peers: BTreeSet<NodeName>,
}

impl FactExchange {
    /// Creates the state of a daemon that has just started.
    pub fn new() -> FactExchange {
        FactExchange {
            began: Instant::now(),
            has_recipients: false,
            sent: None,
            active_peers: BTreeSet::new(),
        }
    }
}

impl Readiness {
    /// Sends this node's facts if they have changed, and requests those that it lacks.
    pub(super) fn exchange_facts(&self, status: &ClusterStatus) {
        let own = self.own_facts();
        let facts = &mut self.evidence.lock().facts;
        let mut observer = self.observer();
        let elsewhere = status
            .groups
            .iter()
            .filter(|group| is_standby(group, &self.me));
        facts.active_peers = elsewhere
            .flat_map(|group| &group.active_nodes)
            .cloned()
            .collect();

        let is_due = facts
            .sent
            .as_ref()
            .is_none_or(|(at, sent)| *sent != own || at.elapsed() >= REPEAT);
        if is_due {
            observer.share_all_runs();
        }
        let records = observer.take_unshared_runs();
        // Older versions do not take part.
        for peer in self.peers.nodes.iter().filter(|peer| {
            status
                .groups
                .iter()
                .any(|group| reported(group, peer).is_some())
        }) {
            let wants_reply = !observer.peer_facts().contains_key(peer);
            if is_due || wants_reply {
                self.send_facts(
                    peer,
                    NodeFacts {
                        wants_reply,
                        ..own.clone()
                    },
                );
            }
            if !records.is_empty() {
                self.peers
                    .send_to(peer, &PeerMessage::Served(records.clone()));
            }
        }
        if is_due {
            facts.sent = Some((Instant::now(), own));
        }
    }

    /// Handles the facts of a peer.
    pub fn receive_facts(&self, from: NodeName, facts: NodeFacts) {
        if facts.wants_reply {
            self.send_facts(&from, self.own_facts());
        }
        let has_recipients = self.evidence.lock().facts.has_recipients;
        self.compare_recipients(has_recipients, &from, &facts);
        for group in &facts.reached_routes {
            self.routes.record_reached(*group);
        }
        self.observer().receive_facts(from, facts);
    }

    /// Records whether this node notifies anybody, and compares that with the peers again.
    pub(super) fn set_has_recipients(&self, has_recipients: bool) {
        let facts = &mut self.evidence.lock().facts;
        facts.has_recipients = has_recipients;
        for (peer, of_peer) in self.observer().peer_facts() {
            self.compare_recipients(has_recipients, peer, of_peer);
        }
    }

    /// Only the survivor can report a failover, so each node needs recipients.
    fn compare_recipients(&self, has_recipients: bool, peer: &NodeName, facts: &NodeFacts) {
        let key = FindingKind::Recipients.of(peer);
        let text = (facts.has_recipients && !has_recipients).then(|| {
            format!(
                "only {peer} has `#@ notify`, so this node would notify nobody of a failover; add it to ha.cf here"
            )
        });
        let _ = self.reports.send(TaskReport::remark(key, text));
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

    fn send_facts(&self, peer: &NodeName, facts: NodeFacts) {
        self.peers.send_to(peer, &PeerMessage::Facts(facts));
    }

    fn own_facts(&self) -> NodeFacts {
        let findings = self.found.borrow().snapshot().findings;
        let accepted = findings.iter().filter(|finding| finding.accepted);
        let unmonitored = findings.iter().filter_map(Finding::unchecked_service);
        let has_recipients = self.evidence.lock().facts.has_recipients;
        let changed = self
            .observer()
            .changed_since_start()
            .take(GROUPS_MAX)
            .collect();
        NodeFacts {
            wants_reply: false,
            has_recipients,
            observes: true,
            changed_since_start: changed,
            reached_routes: self.routes.reached().take(GROUPS_MAX).collect(),
            default_routes: self.node.families_with(DefaultRoute::Own),
            accepted: accepted
                .take(NAMES_MAX)
                .map(|finding| clean(&finding.key(), NAME_BYTES))
                .collect(),
            unmonitored: unmonitored
                .take(NAMES_MAX)
                .map(|name| clean(name, NAME_BYTES))
                .collect(),
        }
    }

    /// Waits briefly for the peers' facts, if the daemon has just started and lacks a default
    /// route.
    pub(super) async fn await_peer_routes(&self) {
        let left = FIRST_FACTS.saturating_sub(self.evidence.lock().facts.began.elapsed());
        if !left.is_zero() && !self.node.families_with(DefaultRoute::Missing).is_empty() {
            poll_until(left, POLL, || {
                self.observer().peer_facts().len() == self.peers.nodes.len()
            })
            .await;
        }
    }

    /// Compares this node's default routes with those of the active nodes.
    pub(super) fn check_default_routes(&self, runner: &GroupRunner) -> Vec<CheckResult> {
        let facts = &self.evidence.lock().facts;
        let mut expected = BTreeMap::new();
        for (peer, of_peer) in self.observer().peer_facts() {
            for family in &of_peer.default_routes {
                // A failover to this node does not repair its routes.
                if facts.active_peers.contains(peer)
                    || runner
                        .standby()
                        .suspects(&FindingKind::DefaultRoute.of(family))
                {
                    expected.insert(*family, peer.clone());
                }
            }
        }
        self.node.default_routes(&expected)
    }
}
