//! Detects whether the network answers ARP from a cache, as EVPN switches and access points do even
//! for a dead host. The standby sends an ARP request for a service address, and asks the active
//! node whether it received it.

use crate::peer_messages::{PeerMessage, PeerSender};
use crate::shared_observer::SharedObserver;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::address::AddressSpec;
use systole_config::{Configuration, Resource};
use systole_drivers::network::arp_test::{AnsweredRequest, RequestListeners};
use systole_drivers::network::{AddressSegment, NetworkSnapshot, arp_test, kernel};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::Task;
use systole_drivers::tick;
use systole_types::{ArpProbeMode, ArpTest, Input, NetworkResponse, NodeName};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::timeout;

const PEER_TIMEOUT: Duration = Duration::from_secs(1);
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
        observer: SharedObserver,
        reports: UnboundedSender<TaskReport>,
    ) -> ArpSuppression {
        let specs = watch::Sender::new(probed_addresses(configuration, &peers));
        let (sender, peer_reports) = watch::channel(None);
        let tester = SuppressionTester {
            specs: Vec::new(),
            peers: peers.clone(),
            peer_reports,
            observer,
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
    observer: SharedObserver,
    reports: UnboundedSender<TaskReport>,
    number: u32,
}

impl SuppressionTester {
    async fn run(mut self, mut configured: watch::Receiver<Vec<AddressSpec>>) {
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
                self.forget_unused(&snapshot);
            }
            for segment in self.segments(&snapshot) {
                let interface = segment.interface.name.clone();
                let Some(attempt) = self.observer.lock().due_arp_test(&interface) else {
                    continue;
                };
                let result = self.test(&snapshot, segment, attempt).await;
                if let Some(news) = self.observer.lock().record_arp_test(&interface, result) {
                    let reply = Input::Reply(NetworkResponse::ArpTested(news));
                    let _ = self.reports.send(TaskReport::Input(reply));
                }
            }
        }
    }

    /// Ends the tests and the findings of the interfaces that have no service address.
    fn forget_unused(&self, snapshot: &NetworkSnapshot) {
        let mut in_use = BTreeSet::new();
        for spec in &self.specs {
            if let Ok(placement) = snapshot.locate(spec)
                && let Some(interface) = snapshot.interface(placement.index)
            {
                in_use.insert(&interface.name);
            }
        }

        self.observer.lock().set_arp_interfaces(&in_use);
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
}
