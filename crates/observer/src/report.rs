//! Derives the findings and outages from the results of the service probe.

use crate::Observer;
use crate::address::Outage;
use crate::saved::StoredProbe;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use systole_protocol::{Finding, FindingKey, FindingKind, ProbedAddress, RunEvidence};
use systole_types::GroupId;
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};

/// What the service probe knows.
#[derive(Debug, Default)]
pub struct ProbeReport {
    /// All findings, except those behind a route.
    pub findings: Vec<Finding>,
    /// The outages that have ended since the last report.
    pub outages: Vec<Outage>,
    pub routes: BTreeMap<GroupId, PortResults>,
    /// The groups that a probe has reached through their route.
    pub reached_routes: BTreeSet<GroupId>,
}

/// What the service probe has found behind one route.
#[derive(Debug, Default)]
pub struct PortResults {
    /// The first failure of any port.
    pub problem: Option<String>,
    /// This node's addresses at which the witness reaches no port any more.
    pub dead_addresses: Vec<IpAddr>,
}

impl Observer {
    /// Draws the conclusions from the results so far, and updates the saved evidence.
    pub fn report(&mut self) -> ProbeReport {
        self.record_reached();
        self.save_ports();

        let me = &self.settings.me;
        let mut report = ProbeReport::default();
        for (id, address) in &mut self.addresses {
            report
                .outages
                .extend(address.take_outage(self.now, me, self.settings.round));
            if address.route.is_none() {
                if let Some(text) = address.problem() {
                    report
                        .findings
                        .push(address.finding(FindingKind::ServiceProbe.of(id.ip), text));
                }
                continue;
            }

            let results = report.routes.entry(address.group).or_default();
            if results.problem.is_none() {
                results.problem = address.route_problem(me, self.settings.route_grace);
            }
            if address.is_dead_for_witness() {
                results.dead_addresses.extend(address.ip_on(me));
            }
            if address.counts() || !address.witnessed().is_empty() {
                report.reached_routes.insert(address.group);
            }
        }
        report
    }

    /// Records each group all of whose known ports answer the probe.
    fn record_reached(&mut self) {
        let mut reached = BTreeMap::new();
        for address in self.addresses.values() {
            if let Some(run) = &address.run
                && address.proven_ports().next().is_some()
            {
                let place = (address.group, run.active.clone());
                *reached.entry(place).or_insert(true) &= address.is_reached();
            }
        }
        for ((group, node), is_reached) in reached {
            if is_reached {
                self.record_run(group, &node, RunEvidence::Reached);
            }
        }
    }

    fn save_ports(&mut self) {
        self.saved.ports.clear();
        for (id, address) in &self.addresses {
            if address.counts() && id.public_of.is_none() {
                let stored = StoredProbe(
                    address.fingerprint,
                    address.proven.clone(),
                    address.has_probed,
                );
                self.saved.ports.insert(id.ip, stored);
            }
        }
    }

    /// Returns the keys of the findings that a report can have.
    pub fn subjects(&self) -> impl Iterator<Item = FindingKey> {
        let local = self.addresses.values().filter(|it| it.route.is_none());
        local.map(|address| FindingKind::ServiceProbe.of(address.id.ip))
    }

    /// Returns the worst result of any address, for `status`.
    pub fn worst_probe(&self) -> Option<SafeguardCheck> {
        let local = self.addresses.values().filter(|it| it.route.is_none());
        let checks = local.filter_map(|address| address.check(self.now));
        checks.max_by_key(|check| {
            (
                check.result == SafeguardHealth::Failed,
                !check.is_healthy(),
                check.age_ms,
            )
        })
    }

    /// Returns the result for each probed address, for `drill`.
    pub fn probed(&self) -> Vec<ProbedAddress> {
        let peer_observes = self.settings.peers.iter().any(|peer| self.observes(peer));
        let addresses = self.addresses.values();
        addresses
            .filter_map(|address| address.outcome(&self.settings.me, peer_observes))
            .collect()
    }

    /// Returns the ports of the group's service addresses that have answered a probe.
    pub fn proven_ports(&self, group: GroupId) -> Vec<SocketAddr> {
        let mut ports = Vec::new();
        for address in self.addresses_of(group).filter(|it| it.spec.is_some()) {
            ports.extend(
                address
                    .proven_ports()
                    .map(|port| SocketAddr::new(address.id.ip, port)),
            );
        }
        ports
    }
}
