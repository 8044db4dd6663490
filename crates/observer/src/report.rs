//! Derives the findings and outages from the results of the service probe.

use crate::incidents::InterruptionKind;
use crate::saved::StoredProbe;
use crate::{Observer, ObserverEvent};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use systole_protocol::{FindingKey, FindingKind, ProbedAddress, RunEvidence};
use systole_types::GroupId;
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};

impl Observer {
    /// Draws the conclusions from the probes so far, and updates the saved evidence.
    pub fn report(&mut self) {
        self.record_reached();
        self.save_ports();
        self.report_outages();

        let mut results = Vec::new();
        for address in self.addresses.values().filter(|it| it.route.is_none()) {
            let about = FindingKind::ServiceProbe.of(address.id.ip);
            if let Some(text) = address.problem() {
                results.push((about.clone(), Some(address.finding(about, text))));
            } else if address.has_no_open_question() {
                results.push((about, None));
            }
        }
        for (about, finding) in results {
            self.set_finding(about, finding);
        }

        self.report_route_probes();
        self.share_clients();
    }

    fn report_outages(&mut self) {
        for address in self.addresses.values_mut() {
            let ended = address.take_outage(self.now, &self.settings.me, self.settings.round);
            if let Some(outage) = address.open_outage(self.now) {
                // A restart or a move may end it, and must then know when it began.
                self.incidents.record_interruption(
                    self.wall_ms,
                    &outage.as_interruption(InterruptionKind::Unanswered),
                );
            }
            if let Some(outage) = ended {
                self.incidents.record_interruption(
                    self.wall_ms,
                    &outage.as_interruption(InterruptionKind::Unreachable),
                );
                self.events.push_back(ObserverEvent::OutageEnded(outage));
            }
        }
    }

    /// Ends the findings of one group, or of all, that no probe has repeated since a move or a restart. Returns
    /// whether there were any.
    pub(crate) fn resolve_unprobed(&mut self, group: Option<GroupId>) -> bool {
        let mut keys = Vec::new();
        for address in self.addresses.values() {
            let about = FindingKind::ServiceProbe.of(address.id.ip);
            let is_meant = group.is_none_or(|group| group == address.group);
            if is_meant && address.problem().is_none() && self.findings.get(&about).is_some() {
                keys.push(about);
            }
        }
        for key in &keys {
            self.resolve_finding(key);
        }
        !keys.is_empty()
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
    pub(crate) fn probe_subjects(&self) -> impl Iterator<Item = FindingKey> {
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
