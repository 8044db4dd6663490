//! The evidence that clients reach the services and that the standby is ready, for `status` and `drill`.
//!
//! The active node sends its peers the ports on which a group listens. Each standby probes them and returns the
//! results, so both sides show a failure. A port or address *counts* once it has answered a probe; only then is its
//! failure reported. See network/service_probe.rs for the packets.

mod address;
mod ports;
mod rounds;
mod standby;
mod store;

use address::ServiceAddress;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use store::PortsFile;
use systole_config::{Configuration, Resource};
use systole_drivers::executor::{Executor, GroupRunner};
use systole_drivers::peer_messages::{PeerMessage, PeerSender};
use systole_drivers::requests::HeartRequest;
use systole_drivers::task::{Locked, Task};
use systole_drivers::work::TaskReport;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::time::ms;
use systole_protocol::{FindingKind, ProbeMessage, ProbedAddress};
use systole_types::readiness::standby::StandbyEvidence;
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};
use systole_types::{GroupId, NodeName};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::time::Instant;

/// The source of the groups to check.
pub trait RunnerSource {
    fn runners(&self) -> Vec<Arc<GroupRunner>>;
}

impl RunnerSource for Executor {
    fn runners(&self) -> Vec<Arc<GroupRunner>> {
        self.groups.values().cloned().collect()
    }
}

/// A handle to the results of service probes and standby checks. Clones share them.
#[derive(Debug, Clone)]
pub struct Readiness {
    me: NodeName,
    evidence: Locked<ReadinessEvidence>,
    peers: PeerSender,
    reports: UnboundedSender<TaskReport>,
}

#[derive(Debug)]
struct ReadinessEvidence {
    addresses: BTreeMap<IpAddr, ServiceAddress>,
    file: PortsFile,
    /// The text of the problem that is currently reported for each service address.
    shown: BTreeMap<IpAddr, String>,
    /// The results of this node's standby checks and the time of the last check, or `None` if it is not a standby.
    standby: Option<(Locked<StandbyEvidence>, Instant)>,
}

impl Readiness {
    /// Loads from the state directory which addresses and ports have answered a probe before.
    pub fn open(startup: &StartupMessage, peers: PeerSender, reports: UnboundedSender<TaskReport>) -> Readiness {
        let me = startup.configuration.core.me.clone();
        let file = PortsFile::open(&startup.state_dir, reports.clone());
        let labels = systole_config::labels(&startup.configuration.groups);
        let mut addresses = BTreeMap::new();
        for group in &startup.configuration.groups {
            let label = labels.get(&group.key).unwrap_or(&group.key);
            for spec in group.resources.iter().filter_map(Resource::address) {
                let (proven, has_probed) = file.proven(spec.ip, store::fingerprint(group));
                addresses.insert(spec.ip, ServiceAddress::new(group, label, spec, proven, has_probed));
            }
        }
        let evidence = Locked::new(ReadinessEvidence { addresses, file, shown: BTreeMap::new(), standby: None });
        Readiness { me, evidence, peers, reports }
    }

    /// Starts the task that runs service probes and standby checks. A single-node cluster has no standby and needs
    /// neither.
    pub fn start(
        &self,
        configuration: &Configuration,
        runners: Vec<Arc<GroupRunner>>,
        heart: Sender<HeartRequest>,
    ) -> Option<Task> {
        let is_needed = !self.peers.nodes.is_empty() && !runners.is_empty();
        is_needed.then(|| Task::spawn(rounds::ProbeRounds::new(self.clone(), configuration, runners, heart).run()))
    }

    /// Handles a peer's probe messages.
    pub fn receive(&self, from: &NodeName, messages: Vec<ProbeMessage>) {
        for message in messages {
            if let Some(address) = self.evidence.lock().addresses.get_mut(&message.ip()) {
                address.receive(from, message);
            }
        }
        self.publish();
    }

    /// Handles `systole cleanup` and forwards it to the peers. Returns whether an unreachable port or address was
    /// forgotten.
    pub fn clean_up(&self, group: Option<GroupId>) -> bool {
        let forgotten = self.forget_unreachable(group);
        if forgotten {
            self.peers.send_twice(PeerMessage::Cleanup(group));
        }
        forgotten
    }

    /// Forgets the unreachable ports and addresses of one group, or of all, until they answer again. A cleanup of all
    /// groups usually has another purpose, so it skips addresses that have no working port.
    pub fn forget_unreachable(&self, group: Option<GroupId>) -> bool {
        let mut forgotten = false;
        for address in self.evidence.lock().addresses.values_mut() {
            forgotten |=
                group.map_or(address.has_open_port(), |group| group == address.group) && address.forget_unreachable();
        }
        self.publish();
        forgotten
    }

    /// Returns the worst service probe and the standby check, for `status`.
    pub fn checks(&self) -> Vec<SafeguardCheck> {
        let evidence = self.evidence.lock();
        let all = evidence.addresses.values().filter_map(ServiceAddress::check);
        let service =
            all.max_by_key(|check| (check.result == SafeguardHealth::Failed, !check.is_healthy(), check.age_ms));
        let standby = evidence.standby.iter().map(|(found, at)| found.lock().check(&self.me, Some(ms(at.elapsed()))));
        service.into_iter().chain(standby).collect()
    }

    /// Returns the result for each probed address, for `drill`.
    pub fn probed(&self) -> Vec<ProbedAddress> {
        self.evidence.lock().addresses.values().filter_map(|address| address.outcome(&self.me)).collect()
    }

    /// Waits until the file is written, at most `within`.
    pub fn close(&self, within: Duration) {
        self.evidence.lock().file.close(within);
    }

    /// Updates the reported service probe problems, and the state file of ports that have answered.
    fn publish(&self) {
        let ReadinessEvidence { addresses, file, shown, .. } = &mut *self.evidence.lock();
        for (ip, address) in addresses.iter() {
            let about = || FindingKind::ServiceProbe.of(ip);
            let report = match address.problem() {
                Some(text) if shown.get(ip) != Some(&text) => {
                    shown.insert(*ip, text.clone());
                    TaskReport::Found(address.finding(about(), text))
                }
                None if shown.remove(ip).is_some() => TaskReport::Resolved(about()),
                _ => continue,
            };
            let _ = self.reports.send(report);
        }
        file.save(addresses.values());
    }
}
