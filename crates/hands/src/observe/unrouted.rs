//! Finds a service address that ARP cannot move: it is in no subnet of this node, the peers are behind a router,
//! and its group has no `route=`. A hook may move it all the same, which only clients can show.

use super::Readiness;
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use systole_config::{Configuration, LinkConfig};
use systole_drivers::network::{NetworkSnapshot, kernel};
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_protocol::{FindingKey, FindingKind, RunEvidence};
use systole_sys::netlink::tcp_peers;
use systole_types::{GroupId, NodeName};

/// What the configuration says about the way of the addresses.
#[derive(Debug, Clone, Default)]
pub(super) struct AddressPaths {
    /// The addresses of all nodes in the `ucast` lines.
    hosts: Vec<IpAddr>,
    /// The nodes of each group that would move by ARP. Empty if a link suggests a shared network.
    groups: BTreeMap<GroupId, Vec<NodeName>>,
}

impl AddressPaths {
    pub(super) fn of(configuration: &Configuration) -> AddressPaths {
        let mut paths = AddressPaths::default();
        for link in &configuration.links {
            let (LinkConfig::Ucast { host, .. } | LinkConfig::Ucast6 { host, .. }) = link else {
                return paths;
            };
            let Ok(ip) = host.parse() else {
                return paths;
            };
            paths.hosts.push(ip);
        }
        for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
            if group.route.is_none() && settings.nodes.len() > 1 {
                paths.groups.insert(group.id, settings.nodes.clone());
            }
        }
        paths
    }

    /// Returns the key of the finding, if the group can have one.
    pub(super) fn subject(&self, runner: &GroupRunner) -> Option<FindingKey> {
        self.groups
            .contains_key(&runner.id)
            .then(|| FindingKind::UnroutedAddress.of(&runner.label))
    }
}

impl Readiness {
    pub(super) fn check_address_path(&self, runner: &GroupRunner) -> Option<CheckResult> {
        let paths = self.address_paths.lock();
        let mut result = CheckResult::passed(paths.subject(runner)?);
        let snapshot = kernel::recent().ok()?;
        let services = Arc::clone(&self.service_addresses.lock());
        let mut peers = paths
            .hosts
            .iter()
            .filter(|ip| !snapshot.has_ip(**ip))
            .peekable();
        let are_peers_routed =
            peers.peek().is_some() && peers.all(|ip| !snapshot.is_on_link(*ip, &services));
        let stranded = runner
            .addresses()
            .into_iter()
            .find(|ip| !snapshot.is_on_link(*ip, &services));
        let (true, Some(ip)) = (are_peers_routed, stranded) else {
            return Some(result);
        };

        let mut observer = self.observer();
        if runner.is_held()
            && !observer.has_run(runner.id, &self.me, RunEvidence::Reached)
            && has_client(ip, &snapshot)
        {
            observer.record_run(runner.id, &self.me, RunEvidence::Reached);
        }
        if !observer.has_moved_for_clients(runner.id, paths.groups.get(&runner.id)?) {
            result.outcome = CheckOutcome::Warning(format!(
                "clients may not follow {ip} to another node: it is in no subnet of this node, and the peer is behind a \
                 router. Add a `route=`, or move the group until clients have reached it on each node"
            ));
        }
        Some(result)
    }
}

fn has_client(ip: IpAddr, snapshot: &NetworkSnapshot) -> bool {
    tcp_peers(ip).is_ok_and(|peers| peers.iter().any(|peer| !snapshot.has_ip(*peer)))
}
