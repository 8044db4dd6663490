//! Collects what this node has no evidence for, for the line `Not verified:` of the status.

use crate::Observer;
use crate::address::ServiceAddress;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use systole_protocol::RunEvidence;
use systole_protocol::health::notes::{AcceptedFinding, ClusterNotes, UnverifiedKind};
use systole_protocol::health::readiness::is_standby;
use systole_types::readiness::service::DNS_PORT;
use systole_types::status::GroupStatus;
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};

impl Observer {
    /// Returns the notes that do not follow from the status or the local findings. `announced` names what a
    /// group announces by BGP.
    pub fn notes(
        &self,
        status: &ClusterStatus,
        announced: impl Fn(GroupId) -> Option<String>,
    ) -> ClusterNotes {
        let mut notes = ClusterNotes::default();
        self.add_inventory_notes(status, &mut notes);
        self.add_peer_notes(status, &mut notes);
        self.add_queue_notes(&mut notes);
        for text in self.routes.values().flat_map(|route| &route.unverified) {
            notes.add(UnverifiedKind::Route, text);
        }

        let mut probed = BTreeSet::new();
        for address in self.addresses.values() {
            if address.proven_ports().next().is_some() {
                probed.insert(address.group);
            }
            if !self.settings.peers.is_empty() {
                add_unprobed(address, &mut notes);
            }
        }

        for group in &status.groups {
            let firewall_evidence = if probed.contains(&group.group) {
                RunEvidence::Reached
            } else {
                RunEvidence::Started
            };
            self.add_group_notes(
                group,
                firewall_evidence,
                announced(group.group).as_deref(),
                &mut notes,
            );
        }
        notes
    }

    fn add_group_notes(
        &self,
        group: &GroupStatus,
        firewall_evidence: RunEvidence,
        announced: Option<&str>,
        notes: &mut ClusterNotes,
    ) {
        let Some(observed) = self.groups.get(&group.group) else {
            return;
        };
        let parts = &observed.unchecked;
        for name in &parts.unmonitored_services {
            notes.add(UnverifiedKind::Health, name);
        }

        let nodes = self.settings.peers.iter().chain([&self.settings.me]);
        for node in nodes.filter(|node| is_standby(group, node)) {
            if !self.is_start_verified(group.group, node) {
                for name in &parts.cold_services {
                    notes.add(UnverifiedKind::Start, format!("{name} on {node}"));
                    notes.until_drill.insert(group.key.clone());
                }
            }
            if parts.has_address && !self.has_run(group.group, node, firewall_evidence) {
                notes.add(UnverifiedKind::Firewall, node);
                notes.until_drill.insert(group.key.clone());
                if let Some(subject) = announced {
                    let text = format!("that {node} announces {subject} by BGP, until a drill");
                    notes.add(UnverifiedKind::Route, text);
                }
            }
        }
    }

    fn is_start_verified(&self, group: GroupId, node: &NodeName) -> bool {
        let has_changed = match self.peer_facts.get(node) {
            Some(facts) => facts.changed_since_start.contains(&group),
            None => *node == self.settings.me && self.changed_since_start().any(|it| it == group),
        };
        !has_changed && self.has_run(group, node, RunEvidence::Started)
    }

    fn add_peer_notes(&self, status: &ClusterStatus, notes: &mut ClusterNotes) {
        for node in status
            .nodes
            .iter()
            .filter(|node| node.state == NodeState::Active)
        {
            let Some(facts) = self.peer_facts.get(&node.name) else {
                continue;
            };
            for name in &facts.unmonitored {
                notes.add(UnverifiedKind::Health, name);
            }
            if facts.may_miss_a_stop {
                notes.partly_monitored.insert(node.name.clone());
            }
            for key in &facts.accepted {
                notes.accepted.insert(AcceptedFinding {
                    key: key.clone(),
                    node: node.name.clone(),
                });
            }
        }
    }
}

/// Names what no probe has reached at an address. A route that nobody has reached has a note of its own.
fn add_unprobed(address: &ServiceAddress, notes: &mut ClusterNotes) {
    if !address.counts() && address.witnessed().is_empty() {
        if address.spec.is_some() {
            notes.add(UnverifiedKind::Address, address.id.ip);
        }
        return;
    }
    if let Some(route) = address
        .route
        .as_ref()
        .filter(|_| address.witnessed().is_empty())
    {
        notes.add(UnverifiedKind::Outside, &route.subject);
    }

    let Some(ip) = address
        .run
        .as_ref()
        .and_then(|run| address.ip_on(&run.active))
    else {
        return;
    };
    for port in address.udp_ports().filter(|port| *port != DNS_PORT) {
        notes.add(
            UnverifiedKind::Udp,
            format!("{}/udp", SocketAddr::new(ip, port)),
        );
    }
    // Behind a route, most ports are not meant to be public.
    if address.route.is_none() {
        for target in address.targets() {
            if !address.has_answered(target) {
                notes.add(UnverifiedKind::Address, target.at(ip));
            }
        }
    }
}
