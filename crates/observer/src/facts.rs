//! Exchanges the facts about each node that its peers need for their own checks and notes.

use crate::{Observer, ObserverMessage};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systole_protocol::health::readiness::is_standby;
use systole_protocol::{Finding, FindingKind, IpFamily, NodeFacts};
use systole_types::util::text::clean;
use systole_types::{ClusterStatus, NodeName};

/// Unchanged facts are repeated at this interval, because any message may be lost.
const REPEAT: Duration = Duration::from_secs(60);
/// The limits that keep the facts within one datagram.
const NAMES_MAX: usize = 4;
const GROUPS_MAX: usize = 16;
const NAME_BYTES: usize = 60;
/// A peer that sends facts at all has done so by this round.
const FIRST_ROUNDS: u64 = 5;

impl Observer {
    /// Sends this node's facts if they have changed, and requests those that it lacks.
    pub fn exchange_facts(&mut self, status: &ClusterStatus, default_routes: BTreeSet<IpFamily>) {
        self.follow_peers(status);
        let own = self.own_facts(default_routes);
        let sent = self.facts.sent.as_ref();
        let is_due = sent.is_none_or(|(at, sent)| *sent != own || self.now.since(*at) >= REPEAT);
        if is_due {
            self.share_all_runs();
            self.facts.sent = Some((self.now, own.clone()));
        }

        let records = self.take_unshared_runs();
        for peer in &self.facts.listeners {
            let wants_reply = !self.peer_facts.contains_key(peer);
            if is_due || wants_reply {
                let facts = NodeFacts {
                    wants_reply,
                    ..own.clone()
                };
                self.messages
                    .push_back((peer.clone(), ObserverMessage::Facts(facts)));
            }
            if !records.is_empty() {
                self.messages
                    .push_back((peer.clone(), ObserverMessage::Served(records.clone())));
            }
        }
    }

    fn follow_peers(&mut self, status: &ClusterStatus) {
        let me = &self.settings.me;
        let elsewhere = status.groups.iter().filter(|group| is_standby(group, me));
        self.facts.active_peers = elsewhere
            .flat_map(|group| &group.active_nodes)
            .cloned()
            .collect();

        let nodes = status.groups.iter().flat_map(|group| &group.readiness);
        let peers = nodes.filter(|node| node.node != *me && node.readiness.is_some());
        let listeners = peers.map(|peer| peer.node.clone()).collect();
        if self.facts.listeners != listeners {
            self.facts.listeners = listeners;
            self.facts.listeners_since = self.round;
        }
    }

    /// Returns the live peers that understand profiles.
    pub fn listeners(&self) -> &BTreeSet<NodeName> {
        &self.facts.listeners
    }

    /// Handles the facts of a peer. One that wants a reply has just started, and may lack records.
    pub fn receive_facts(
        &mut self,
        from: NodeName,
        facts: NodeFacts,
        default_routes: BTreeSet<IpFamily>,
    ) {
        if facts.wants_reply {
            self.share_all_runs();
            self.resynchronize_clients(&from);
            let own = self.own_facts(default_routes);
            self.messages
                .push_back((from.clone(), ObserverMessage::Facts(own)));
        }
        for group in &facts.reached_routes {
            if self.route_subject(*group).is_some() {
                self.route(*group).is_reached = true;
            }
        }
        self.peer_facts.insert(from, facts);
        self.compare_recipients();
    }

    /// Returns whether every peer has sent its facts.
    pub fn has_all_facts(&self) -> bool {
        self.peer_facts.len() == self.settings.peers.len()
    }

    /// Like [`Self::observes`], but also true for a peer whose facts are about to arrive.
    pub(crate) fn may_observe(&self, peer: &NodeName) -> bool {
        match self.peer_facts.get(peer) {
            Some(facts) => facts.observes,
            None => {
                self.round == 0
                    || self.facts.listeners.contains(peer)
                        && self.round < self.facts.listeners_since + FIRST_ROUNDS
            }
        }
    }

    pub(crate) fn set_has_recipients(&mut self, has_recipients: bool) {
        self.facts.has_recipients = has_recipients;
        self.compare_recipients();
    }

    /// Only the survivor can report a failover, so each node needs recipients.
    fn compare_recipients(&mut self) {
        for (peer, facts) in self.peer_facts.clone() {
            let about = FindingKind::Recipients.of(&peer);
            if self.facts.has_recipients || !facts.has_recipients {
                self.resolve_finding(&about);
                continue;
            }
            let text = format!(
                "only {peer} has `#@ notify`, so this node would notify nobody of a failover; add it to ha.cf here"
            );
            self.open_finding(Finding {
                remark: true,
                ..Finding::new(about, text)
            });
        }
    }

    fn own_facts(&self, default_routes: BTreeSet<IpFamily>) -> NodeFacts {
        let findings = self.findings().findings;
        let accepted = findings.iter().filter(|finding| finding.accepted);
        let unmonitored = findings.iter().filter_map(Finding::unchecked_service);
        let reached = self.routes.iter().filter(|(_, route)| route.is_reached);
        NodeFacts {
            wants_reply: false,
            has_recipients: self.facts.has_recipients,
            observes: true,
            may_miss_a_stop: findings.iter().any(Finding::is_unmonitored),
            changed_since_start: self.changed_since_start().take(GROUPS_MAX).collect(),
            reached_routes: reached.map(|(group, _)| *group).take(GROUPS_MAX).collect(),
            default_routes,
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

    /// Returns the default routes that this node needs, each with a peer that has it.
    pub fn expected_default_routes(&self) -> BTreeMap<IpFamily, NodeName> {
        let mut expected = BTreeMap::new();
        for (peer, facts) in &self.peer_facts {
            for family in &facts.default_routes {
                // A failover to this node does not repair its routes.
                if self.facts.active_peers.contains(peer)
                    || self.suspects(&FindingKind::DefaultRoute.of(family))
                {
                    expected.insert(*family, peer.clone());
                }
            }
        }
        expected
    }
}
