//! The results of probing one address of a group from the standbys and the witness, and their exchange
//! between nodes.

mod outage;
mod problem;
mod route;
#[cfg(test)]
mod tests;
mod unheard;
mod witness;

pub use outage::Outage;
pub use route::AddressRoute;

use crate::group::{fingerprint, has_services};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use systole_config::{AddressSpec, ResourceGroup};
use systole_protocol::time::ms;
use systole_protocol::{
    AddressKey, Finding, FindingKey, ProbeMessage, ProbeOutcome, ProbedAddress,
};
use systole_types::readiness::service::{
    DNS_PORT, MISSES, ProbeSeries, ProvenTargets, ServiceResponse, ServiceResults, ServiceTarget,
};
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};
use systole_types::{GroupId, Moment, NodeName};
use unheard::UnheardProbe;
use witness::WitnessResults;

/// The result by which a standby reports that it has lost its own address in the service's subnet.
const OWN_ADDRESS_LOST: (ServiceTarget, ServiceResponse) =
    (ServiceTarget::Address, ServiceResponse::Unsent);

/// The most ports that are probed at one address.
pub const PORTS_MAX: usize = 16;
/// The most UDP ports that the active node lists.
const UDP_PORTS_MAX: usize = 8;

/// The state of the service probe for one address at which clients reach a group.
#[derive(Debug, Clone)]
pub struct ServiceAddress {
    pub group: GroupId,
    pub(crate) key: String,
    /// The name of the group in problem reports.
    label: String,
    pub(crate) fingerprint: GroupId,
    /// Whether the group has no services, so that its ports are only assumed to be its own.
    has_assumed_ports: bool,
    pub id: AddressKey,
    /// `None` for the public address of a node.
    pub spec: Option<AddressSpec>,
    /// The group's `route=`, if clients come to this address by it.
    pub route: Option<AddressRoute>,
    pub proven: ProvenTargets,
    /// Whether the address has ever answered a probe from this node. `proven` also includes the
    /// results of peers.
    pub(crate) has_probed: bool,
    /// The time that the group's services have for their start.
    pub(crate) start_timeout: Duration,
    /// The group's current uninterrupted run on one node. `None` while the group moves or is down.
    pub run: Option<ServicePeriod>,
    /// The node that served the group when its location was last known.
    last_active: Option<NodeName>,
    unheard: Option<UnheardProbe>,
    /// The last list of the ports to probe, which this node or a peer has made as the active node. It
    /// may arrive before this node has noticed that the group moved.
    request: Option<ListedPorts>,
    /// The targets that have answered the witness. A standby takes them from the active node, and keeps
    /// them when it takes over.
    witnessed: BTreeSet<ServiceTarget>,
    /// The ports that a reload of the group's web server has closed. They are no longer expected to
    /// answer.
    closed: BTreeSet<u16>,
    /// Whether a peer has sent a probe message. Older versions neither probe nor list their ports.
    peer_takes_part: bool,
    /// Whether all peers are dead, so that none probes.
    pub(crate) is_alone: bool,
    /// The number of the round in which a standby next probes this address, or the active node next
    /// sends its list of ports.
    pub(crate) due: u64,
    /// The number of the round in which the active node next asks the witness.
    pub(crate) witness_due: u64,
}

/// The ports on which a group listens in one run.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ListedPorts {
    active: NodeName,
    run: u64,
    tcp: BTreeSet<u16>,
    udp: BTreeSet<u16>,
}

/// A period in which the group runs on one node without interruption.
#[derive(Debug, Clone)]
pub struct ServicePeriod {
    pub active: NodeName,
    pub length: Duration,
    id: u64,
    series: ProbeSeries,
    /// When the current run of failed probes began.
    missed_since: Option<Moment>,
    /// On the active node, since when no port has answered.
    unreachable_since: Option<Moment>,
    /// Whether the active node's last look found no listener at any port that counts.
    has_no_listener: bool,
    witness: Option<WitnessResults>,
    /// The probe results of each standby. The active node stores its peers' results, and a standby
    /// stores its own.
    views: BTreeMap<NodeName, StandbyResults>,
}

/// The latest results of one standby.
#[derive(Debug, Clone)]
struct StandbyResults {
    results: ServiceResults,
    neighbour: Option<IpAddr>,
    at: Moment,
}

impl ServiceAddress {
    /// Creates the probe state of an address that has never answered.
    pub(crate) fn new(group: &ResourceGroup, label: &str, id: AddressKey) -> ServiceAddress {
        ServiceAddress {
            group: group.id,
            key: group.key.clone(),
            label: label.to_owned(),
            fingerprint: fingerprint(group),
            has_assumed_ports: !has_services(group),
            id,
            spec: None,
            route: None,
            proven: ProvenTargets::default(),
            has_probed: false,
            start_timeout: Duration::ZERO,
            run: None,
            last_active: None,
            unheard: None,
            request: None,
            witnessed: BTreeSet::new(),
            closed: BTreeSet::new(),
            peer_takes_part: false,
            is_alone: false,
            due: 0,
            witness_due: 0,
        }
    }

    /// Continues in a definition of the group that has at least the same resources.
    pub(crate) fn continue_in(&mut self, group: &ResourceGroup, label: &str) {
        label.clone_into(&mut self.label);
        self.fingerprint = fingerprint(group);
    }

    /// Returns the address at which clients reach the group while it runs on `node`.
    pub fn ip_on(&self, node: &NodeName) -> Option<IpAddr> {
        match &self.route {
            Some(route) if self.id.public_of.is_some() => route.public.get(node).copied(),
            _ => Some(self.id.ip),
        }
    }

    /// Whether the address or any of its ports has answered a probe.
    pub fn counts(&self) -> bool {
        self.proven.targets().next().is_some()
    }

    /// Updates the active node and the group's uptime there. A move or a restart discards all
    /// results, and takes the number of the new run from `last_run`.
    pub(crate) fn follow(&mut self, service: Option<(&NodeName, Duration)>, last_run: &mut u64) {
        match (&mut self.run, service) {
            (Some(run), Some((active, length)))
                if run.active == *active && run.length <= length =>
            {
                run.length = length
            }
            (_, Some((active, length))) => {
                *last_run = last_run.wrapping_add(1);
                let series = ProbeSeries::default();
                let views = BTreeMap::new();
                self.run = Some(ServicePeriod {
                    active: active.clone(),
                    length,
                    id: *last_run,
                    series,
                    missed_since: None,
                    unreachable_since: None,
                    has_no_listener: false,
                    witness: None,
                    views,
                });
                self.due = 0;
                self.witness_due = 0;
            }
            (_, None) => self.run = None,
        }
    }

    /// Discards the results that are older than `lifetime`, or of a node that has left.
    pub(crate) fn expire(
        &mut self,
        now: Moment,
        lifetime: Duration,
        is_online: impl Fn(&NodeName) -> bool,
    ) {
        if let Some(run) = &mut self.run {
            run.views
                .retain(|prober, view| now.since(view.at) < lifetime && is_online(prober));
            run.witness.take_if(|view| now.since(view.at) >= lifetime);
        }
    }

    /// Returns the TCP ports that have answered a probe.
    pub fn proven_ports(&self) -> impl Iterator<Item = u16> {
        self.proven.targets().filter_map(|target| match target {
            ServiceTarget::Port(port) => Some(port),
            _ => None,
        })
    }

    /// Returns at most `PORTS_MAX` ports, preferring those that have answered a probe to those in
    /// `listening`.
    fn ports_with(&self, listening: impl Iterator<Item = u16>) -> BTreeSet<u16> {
        let mut ports = BTreeSet::new();
        let witnessed = self.witnessed.iter().filter_map(|target| match target {
            ServiceTarget::Port(port) => Some(*port),
            _ => None,
        });
        for port in self.proven_ports().chain(witnessed).chain(listening) {
            if ports.len() < PORTS_MAX && !self.closed.contains(&port) {
                ports.insert(port);
            }
        }
        ports
    }

    /// Stops probing the ports that a reload of the group's web server has closed.
    pub(crate) fn set_closed_ports(&mut self, closed: BTreeSet<u16>) {
        for port in &closed {
            self.forget(ServiceTarget::Port(*port));
        }
        self.closed = closed;
    }

    fn forget(&mut self, target: ServiceTarget) {
        self.proven.forget(target);
        self.witnessed.remove(&target);
    }

    /// Until the first list arrives, the web ports of a public address are probed. They may be another group's.
    fn forget_unlisted_ports(&mut self, listed: &BTreeSet<u16>) {
        let (Some(route), None) = (&self.route, &self.request) else {
            return;
        };
        for port in &route.ports_to_probe(None) - &route.ports_to_probe(Some(listed)) {
            self.forget(ServiceTarget::Port(port));
        }
    }

    /// Builds the message in which the active node tells its peers which ports to probe.
    pub(crate) fn announce(
        &mut self,
        tcp: BTreeSet<u16>,
        udp: BTreeSet<u16>,
    ) -> Option<ProbeMessage> {
        self.forget_unlisted_ports(&tcp);
        let has_no_listener =
            udp.is_empty() && self.proven_ports().all(|port| !tcp.contains(&port));
        self.run.as_mut()?.has_no_listener = has_no_listener;

        let mut udp: BTreeSet<u16> = udp.into_iter().take(UDP_PORTS_MAX).collect();
        if self.has_answered(ServiceTarget::DNS) {
            udp.insert(DNS_PORT);
        }
        let run = self.run.as_ref()?;
        let listed = ListedPorts {
            active: run.active.clone(),
            run: run.id,
            tcp: self.ports_with(tcp.into_iter()),
            udp,
        };

        let message = ProbeMessage::Ports {
            ip: self.id.ip,
            public_of: self.id.public_of,
            run: listed.run,
            ports: listed.tcp.clone(),
            udp_ports: listed.udp.clone(),
            witnessed: self.answering_witness(),
        };
        if self.request.replace(listed.clone()) != Some(listed) {
            self.witness_due = 0;
        }
        Some(message)
    }

    /// Returns whether the target has ever answered a standby or the witness.
    pub fn has_answered(&self, target: ServiceTarget) -> bool {
        self.witnessed.contains(&target) || self.proven.targets().any(|proven| proven == target)
    }

    /// Returns the ports that have answered an earlier probe, and those that the active node lists.
    pub fn targets(&self) -> BTreeSet<ServiceTarget> {
        let listed = self.request.as_ref().map(|listed| &listed.tcp);
        let ports = match &self.route {
            Some(route) => route.ports_to_probe(listed),
            None => listed.cloned().unwrap_or_default(),
        };

        let ports = self.ports_with(ports.into_iter());
        let mut targets: BTreeSet<_> = ports.into_iter().map(ServiceTarget::Port).collect();
        if self.udp_ports().any(|port| port == DNS_PORT) {
            targets.insert(ServiceTarget::DNS);
        }
        targets
    }

    /// Returns the UDP ports that the active node lists.
    pub fn udp_ports(&self) -> impl Iterator<Item = u16> {
        self.request.iter().flat_map(|listed| &listed.udp).copied()
    }

    /// Returns the responses to record while this node has no address of its own in the subnet.
    /// They are empty if it has never been able to probe, which is a supported set-up.
    pub fn responses_without_own_address(&self) -> ServiceResults {
        if !self.has_probed {
            return ServiceResults::new();
        }
        let ports = self
            .proven_ports()
            .map(|port| (ServiceTarget::Port(port), ServiceResponse::Unsent));
        std::iter::once(OWN_ADDRESS_LOST).chain(ports).collect()
    }

    /// Handles a peer's list of ports, or its results.
    pub(crate) fn receive(&mut self, now: Moment, from: &NodeName, message: ProbeMessage) {
        self.peer_takes_part = true;
        match message {
            ProbeMessage::Ports {
                run,
                ports,
                udp_ports,
                witnessed,
                ..
            } => {
                if !udp_ports.contains(&DNS_PORT) {
                    self.forget(ServiceTarget::DNS);
                }
                self.forget_unlisted_ports(&ports);
                self.witnessed = witnessed;
                let request = Some(ListedPorts {
                    active: from.clone(),
                    run,
                    tcp: ports,
                    udp: udp_ports,
                });
                if self.request != request {
                    self.request = request;
                    self.due = 0;
                }
            }
            ProbeMessage::Results {
                run,
                mut results,
                neighbour,
                ..
            } => {
                results
                    .retain(|(target, _)| !matches!(target, ServiceTarget::Port(port) if self.closed.contains(port)));
                if let Some(run) = self.run.as_mut().filter(|current| current.id == run) {
                    self.proven.learn(&results, &run.active);
                    run.views.insert(
                        from.clone(),
                        StandbyResults {
                            results,
                            neighbour,
                            at: now,
                        },
                    );
                }
            }
        }
    }

    /// Records one probe by this node, unless `responses` is empty. Returns the message for the
    /// active node.
    pub(crate) fn record(
        &mut self,
        now: Moment,
        me: &NodeName,
        responses: &ServiceResults,
        neighbour: Option<IpAddr>,
    ) -> Option<ProbeMessage> {
        if responses.is_empty() {
            return None;
        }
        // A name server beside another service may be only the machine's own resolver. Like any port, it
        // then counts once it has answered properly.
        let may_be_resolver = self.has_assumed_ports
            && !self.has_answered(ServiceTarget::DNS)
            && self.proven_ports().any(|port| port != DNS_PORT);

        let run = self.run.as_mut()?;
        run.series.retain(|target| {
            responses
                .iter()
                .any(|(probed, _)| target == *probed || target == ServiceTarget::Address)
        });
        for &(target, response) in responses {
            let response = match response {
                ServiceResponse::WrongSource if may_be_resolver => ServiceResponse::Silent,
                other => other,
            };
            run.series.record(target, response);
        }
        self.has_probed |= self.route.is_none()
            && responses.contains(&(ServiceTarget::Address, ServiceResponse::Open));
        let results = run.series.results();
        self.proven.learn(&results, &run.active);
        run.views.insert(
            me.clone(),
            StandbyResults {
                results: results.clone(),
                neighbour,
                at: now,
            },
        );

        let has_missed = self.misses() > 0;
        let run = self.run.as_mut()?;
        run.missed_since = has_missed.then(|| run.missed_since.unwrap_or(now));
        let listed = self.request.as_ref().filter(|it| it.active == run.active)?;
        Some(ProbeMessage::Results {
            ip: self.id.ip,
            public_of: self.id.public_of,
            run: listed.run,
            results,
            neighbour,
        })
    }

    /// Returns the most consecutive failed probes of the address or any of its ports. Targets that
    /// have never answered are ignored.
    pub fn misses(&self) -> u32 {
        let Some(run) = &self.run else { return 0 };
        let required = self.route.iter().flat_map(AddressRoute::required_ports);
        let counted = self
            .proven
            .targets()
            .chain(required.filter(|_| !self.counts()));
        let misses = counted.map(|target| run.series.misses(target));
        misses.max().unwrap_or(0)
    }

    /// Returns for how long the probes have been failing, if the next failure would be reported.
    pub fn about_to_fail(&self, now: Moment) -> Option<Duration> {
        let since = self.run.as_ref()?.missed_since?;
        (self.misses() == MISSES - 1).then(|| now.since(since))
    }

    /// Whether probes have failed, but too few to confirm a failure.
    pub fn is_suspect(&self) -> bool {
        (1..MISSES).contains(&self.misses().max(self.witness_misses()))
    }

    fn views(&self) -> impl Iterator<Item = (&NodeName, &StandbyResults)> {
        self.run
            .iter()
            .flat_map(|run| &run.views)
            .filter(|(_, view)| !view.results.is_empty())
    }

    fn failures(&self) -> ServiceResults {
        self.views()
            .flat_map(|(_, view)| self.proven.failures(&view.results))
            .collect()
    }

    /// Whether any port that has answered a probe before still answers.
    pub fn has_open_port(&self) -> bool {
        self.answering_ports().next().is_some()
    }

    /// Returns the TCP ports that have answered a standby, and are not known to fail.
    pub fn answering_ports(&self) -> impl Iterator<Item = u16> {
        let failures = self.failures();
        self.proven_ports().filter(move |port| {
            failures
                .iter()
                .all(|(target, _)| *target != ServiceTarget::Port(*port))
        })
    }

    /// Stops expecting answers from the ports or address whose probes fail. Returns whether there
    /// were any.
    pub(crate) fn forget_unreachable(&mut self) -> bool {
        let mut failures = self.failures();
        failures.extend(self.witness_failures());
        for (target, _) in &failures {
            self.forget(*target);
        }
        if let Some(run) = &mut self.run {
            // By running `systole cleanup`, the operator also accepts that a standby has lost its
            // own address in the service's subnet.
            run.views
                .retain(|_, view| !view.results.contains(&OWN_ADDRESS_LOST));
            if run.series.results().contains(&OWN_ADDRESS_LOST) {
                self.has_probed = false;
                run.series = ProbeSeries::default();
            }
        }
        !failures.is_empty()
    }

    /// Returns the ports that have refused a standby's connections since the group last moved, each
    /// with the node on which it worked. Behind a route there are none: a standby is not where the clients
    /// are, so its word must stop nothing.
    pub fn broken_by_move(&self) -> Vec<(u16, NodeName)> {
        let (Some(run), None) = (&self.run, &self.route) else {
            return Vec::new();
        };
        self.views()
            .flat_map(|(_, view)| self.proven.broken_by_move(&view.results, &run.active))
            .collect()
    }

    /// Returns whether the active node is known to be reached at every port that counts.
    pub fn is_reached(&self) -> bool {
        matches!(self.worst_view(), Some((SafeguardHealth::Healthy, _)))
    }

    /// Returns whether the absence of a failure means that an earlier one is over. A move or a restart only discards
    /// the results. Without a peer the standby's probe does not exist, and the status is degraded for that reason.
    pub(crate) fn has_no_open_question(&self) -> bool {
        self.is_reached() || !self.counts() || self.is_alone
    }

    fn worst_view(&self) -> Option<(SafeguardHealth, &StandbyResults)> {
        if !self.counts() {
            return None;
        }
        let judged = self
            .views()
            .map(|(_, view)| (self.proven.health(&view.results), view));
        judged.max_by_key(|(health, _)| {
            (
                *health == SafeguardHealth::Failed,
                *health == SafeguardHealth::Unknown,
            )
        })
    }

    /// Returns the worst result of any standby.
    pub fn check(&self, now: Moment) -> Option<SafeguardCheck> {
        let (health, view) = self.worst_view()?;
        Some(SafeguardCheck::of_service(
            health,
            self.problem(),
            Some(ms(now.since(view.at))),
        ))
    }

    /// Returns the result for `systole drill`, or `None` if the address is not probed. `peer_observes` is
    /// false for an older peer, which keeps its results for a `route=` to itself.
    pub fn outcome(&self, me: &NodeName, peer_observes: bool) -> Option<ProbedAddress> {
        let active = self.run.as_ref().map(|run| run.active.clone());
        let is_starting = self
            .run
            .as_ref()
            .is_some_and(|run| run.length < self.start_timeout)
            && self
                .failures()
                .iter()
                .all(|(_, response)| *response == ServiceResponse::Refused);
        let outcome = match self.problem() {
            Some(why) if is_starting => ProbeOutcome::NotOpenYet(why),
            Some(why) => ProbeOutcome::Unreachable(why),
            None if self.is_reached() => ProbeOutcome::Reachable,
            None => ProbeOutcome::Pending,
        };
        let gets_results = peer_observes || self.peer_takes_part && self.route.is_none();
        let is_probed = self.counts() && (gets_results || active.as_ref() != Some(me));
        is_probed.then(|| ProbedAddress {
            group: self.key.clone(),
            active,
            outcome,
        })
    }

    /// Creates a problem report for the group that this address belongs to.
    pub fn finding(&self, about: FindingKey, text: String) -> Finding {
        Finding {
            group: Some(self.key.clone()),
            ..Finding::new(about, text)
        }
    }
}

/// Says what a port does that fails, after its name.
pub fn symptom(response: ServiceResponse) -> &'static str {
    match response {
        ServiceResponse::Refused => "refuses connections",
        ServiceResponse::WrongSource => "answers from another address",
        ServiceResponse::Rejected => "answers with an error",
        ServiceResponse::Unsent => "cannot be probed",
        ServiceResponse::Open | ServiceResponse::Silent => "does not answer",
    }
}
