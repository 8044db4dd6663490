//! Detects whether the network answers ARP from a cache, as EVPN switches and access points do even
//! for a dead host. The standby sends an ARP request for a service address, and asks the active
//! node whether it received it.

use crate::peer_messages::{PeerMessage, PeerSender};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use systole_config::address::AddressSpec;
use systole_config::{Configuration, Resource};
use systole_drivers::network::arp_test::{AnsweredRequest, RequestListeners};
use systole_drivers::network::{AddressSegment, NetworkSnapshot, arp_test, kernel};
use systole_drivers::reports::{FindingOrigin, TaskReport};
use systole_drivers::task::Task;
use systole_drivers::tick;
use systole_protocol::{Finding, FindingKind};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::{ArpProbeMode, ArpTest, Input, NetworkResponse, NodeName};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::timeout;

/// Seconds between two tests of a network.
const PERIOD_S: u32 = 15;
/// After a start or a group move, up to this many tests for cached ARP replies run a second apart,
/// until one has a result.
const QUICK_TRIES: u32 = 5;
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// How many consecutive ARP requests the active node must miss before a cache is assumed. A full
/// queue may drop a single one.
const UNSEEN_IN_A_ROW: u32 = 2;
/// The active node's report on whether it received the standby's ARP request with this `number`.
#[derive(Debug, Clone)]
struct PeerReport {
    node: NodeName,
    number: u32,
    seen: bool,
}

/// Tests whether the network answers ARP from a cache, in both roles: standby and active node.
/// Dropping it ends the tests.
#[derive(Debug)]
pub struct ArpSuppression {
    peers: PeerSender,
    listeners: RequestListeners,
    peer_reports: watch::Sender<Option<PeerReport>>,
    /// The addresses whose networks are tested.
    specs: watch::Sender<Vec<AddressSpec>>,
    _tester: Task,
}

impl ArpSuppression {
    /// Starts testing the networks of all groups that use ARP probes.
    pub fn new(
        configuration: &Configuration,
        peers: PeerSender,
        reports: UnboundedSender<TaskReport>,
    ) -> ArpSuppression {
        let specs = watch::Sender::new(probed_addresses(configuration, &peers));
        let (sender, peer_reports) = watch::channel(None);
        let tester = SuppressionTester {
            specs: Vec::new(),
            peers: peers.clone(),
            peer_reports,
            reports,
            number: 0,
        };
        ArpSuppression {
            peers,
            listeners: RequestListeners::default(),
            peer_reports: sender,
            _tester: Task::spawn(tester.run(specs.subscribe())),
            specs,
        }
    }

    /// Takes over the addresses of a reload. The results for the remaining networks stay.
    pub fn configure(&self, configuration: &Configuration) {
        self.specs
            .send_replace(probed_addresses(configuration, &self.peers));
    }

    /// Handles `peer`'s message that it sent an ARP request for `target` from `sender`. This node
    /// reports whether it saw the request, but only if it has `target` and was already listening.
    pub fn requested(&mut self, peer: NodeName, number: u32, sender: IpAddr, target: IpAddr) {
        if let Some(seen) = self.listeners.has_seen(sender, target) {
            self.peers
                .send_to(&peer, &PeerMessage::ArpSeen { number, seen });
        }
    }

    /// Handles the active node's report on whether it received request `number`.
    pub fn reported(&self, node: NodeName, number: u32, seen: bool) {
        self.peer_reports
            .send_replace(Some(PeerReport { node, number, seen }));
    }
}

fn probed_addresses(configuration: &Configuration, peers: &PeerSender) -> Vec<AddressSpec> {
    let mut specs = Vec::new();
    for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
        if settings.probe == ArpProbeMode::On && !peers.nodes.is_empty() {
            specs.extend(group.resources.iter().filter_map(Resource::address));
        }
    }
    specs
}

/// The standby's part of the test for cached ARP replies: sends ARP requests and awaits the active
/// node's reports.
struct SuppressionTester {
    specs: Vec<AddressSpec>,
    peers: PeerSender,
    peer_reports: watch::Receiver<Option<PeerReport>>,
    reports: UnboundedSender<TaskReport>,
    number: u32,
}

/// The progress of the tests for cached ARP replies on one interface.
#[derive(Default)]
struct SuppressionProgress {
    wait_s: u32,
    without_result: u32,
    /// A test fails if the active node has not seen the request.
    tests: Evidence,
    reported: Option<ArpTest>,
}

impl SuppressionTester {
    async fn run(mut self, mut configured: watch::Receiver<Vec<AddressSpec>>) {
        let mut interfaces: BTreeMap<String, SuppressionProgress> = BTreeMap::new();
        loop {
            let is_idle = self.specs.is_empty() && configured.borrow().is_empty();
            if is_idle && configured.changed().await.is_err() {
                return;
            }
            tick::next().await;
            let Ok(snapshot) = kernel::recent() else {
                continue;
            };

            if self.specs != *configured.borrow() {
                self.specs.clone_from(&configured.borrow());
                self.forget_unused(&snapshot, &mut interfaces);
            }
            for segment in self.segments(&snapshot) {
                let progress = interfaces
                    .entry(segment.interface.name.clone())
                    .or_default();
                progress.wait_s = progress.wait_s.saturating_sub(1);
                if progress.wait_s == 0 {
                    let result = self.test(&snapshot, segment, progress.without_result).await;
                    if let Some(result) = progress.note(result) {
                        self.publish(&interfaces);
                        let reply = Input::Reply(NetworkResponse::ArpTested(result));
                        let _ = self.reports.send(TaskReport::Input(reply));
                    }
                }
            }
        }
    }

    /// Ends the tests and the findings of the interfaces that have no service address.
    fn forget_unused(
        &self,
        snapshot: &NetworkSnapshot,
        interfaces: &mut BTreeMap<String, SuppressionProgress>,
    ) {
        let mut in_use = BTreeSet::new();
        for spec in &self.specs {
            if let Ok(placement) = snapshot.locate(spec)
                && let Some(interface) = snapshot.interface(placement.index)
            {
                in_use.insert(&interface.name);
            }
        }

        interfaces.retain(|name, _| in_use.contains(name));
        self.publish(interfaces);
    }

    /// Returns one segment for each interface whose service addresses are on another node.
    fn segments(&self, snapshot: &NetworkSnapshot) -> Vec<AddressSegment> {
        let absent = self.specs.iter().filter(|spec| !snapshot.has_ip(spec.ip));
        let placements: Vec<_> = absent
            .filter_map(|spec| snapshot.locate(spec).ok())
            .collect();
        let mut segments = snapshot.segments(&placements).unwrap_or_default();
        segments.dedup_by_key(|segment| segment.interface.index);
        segments
    }

    /// Runs one test. Returns `None` unless both the network and the active node reply. A group may
    /// be down, so each `attempt` uses the next address.
    async fn test(
        &mut self,
        snapshot: &NetworkSnapshot,
        segment: AddressSegment,
        attempt: u32,
    ) -> Option<ArpTest> {
        let target = *segment
            .ips
            .get((attempt as usize).checked_rem(segment.ips.len())?)?;
        let interface = segment.interface.name.clone();
        let AnsweredRequest {
            sender,
            answered_by,
        } = arp_test::request(snapshot, segment, target, &self.specs).await?;

        self.number = self.number.wrapping_add(1);
        let number = self.number;
        self.peers.send(&PeerMessage::ArpRequested {
            number,
            sender,
            target,
        });
        let report = self.peer_reports.wait_for(|report| {
            report
                .as_ref()
                .is_some_and(|report| report.number == number)
        });
        let PeerReport { node, seen, .. } =
            timeout(PEER_TIMEOUT, report).await.ok()?.ok()?.clone()?;
        Some(ArpTest {
            interface,
            node,
            answered_by,
            cached: !seen,
        })
    }

    fn publish(&self, interfaces: &BTreeMap<String, SuppressionProgress>) {
        let all = interfaces.values().filter_map(SuppressionProgress::finding);
        let report = TaskReport::Findings(FindingOrigin::ArpSuppression, all.collect());
        let _ = self.reports.send(report);
    }
}

impl SuppressionProgress {
    fn finding(&self) -> Option<Finding> {
        let ArpTest {
            interface, node, ..
        } = self.reported.as_ref().filter(|test| test.cached)?;
        let about = FindingKind::ArpSuppression.of(interface);
        let text = format!(
            "the network on {interface} answers ARP for {node} from a cache (ARP suppression). ARP therefore \
             cannot show whether {node} is alive, and a failover waits for deadtime. For a faster failover, \
             disable ARP suppression on that network"
        );
        Some(Finding {
            remark: true,
            ..Finding::new(about, text)
        })
    }

    /// Schedules the next test. Returns the result if it is certain and new.
    fn note(&mut self, result: Option<ArpTest>) -> Option<ArpTest> {
        let Some(result) = result else {
            self.without_result = self.without_result.wrapping_add(1);
            self.wait_s = if self.without_result < QUICK_TRIES {
                1
            } else {
                PERIOD_S
            };
            return None;
        };
        self.without_result = 0;
        let seen = if result.cached { Err(()) } else { Ok(()) };
        let thresholds = Thresholds {
            fall: UNSEEN_IN_A_ROW,
            rise: 1,
        };
        let is_certain = self.tests.record(seen, thresholds) != SafeguardHealth::Unknown;
        self.wait_s = if is_certain { PERIOD_S } else { 1 };
        Some(result).filter(|result| {
            is_certain && self.reported.replace(result.clone()).as_ref() != Some(result)
        })
    }
}
