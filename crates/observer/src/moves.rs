//! The evidence that a voluntary move needs. `systole_types::readiness::verification` has the rules that decide
//! whether clients have followed it.

pub use crate::state::group::{AddressBaseline, MoveBaseline};

use crate::Observer;
use std::time::Duration;
use systole_protocol::finding_key::with_key;
use systole_protocol::web::{Answer, ClientRequest};
use systole_protocol::{Finding, FindingKind, ProbeRequest};
use systole_types::readiness::service::ServiceTarget;
use systole_types::readiness::verification::{LAN_ALLOWANCE, ROUTE_ALLOWANCE, ReachedTargets};
use systole_types::switchover::MoveId;
use systole_types::{GroupId, NodeName};

/// The most addresses of one group that are verified. The witness limits the rate of requests.
pub const ADDRESSES_MAX: usize = 4;
/// The most web ports of one address that get a request in a move.
pub const WEB_REQUESTS_MAX: usize = 2;
/// The time for the active node to take and send an inventory.
pub const FETCH_TIMEOUT: Duration = Duration::from_secs(25);
/// The time for which a switchover waits for a new inventory, before it uses the last one.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns false for a mere risk, which an operator's move takes. Automatic moves are not proposed to
/// a node with such a finding.
pub fn predicts_failure(finding: &Finding) -> bool {
    let kind = finding.about.kind;
    let is_risk = FindingKind::RISKS.contains(&kind)
        || finding.inconclusive && kind != FindingKind::Containers;
    !is_risk
}

impl Observer {
    /// Returns the reason to refuse a move: the first of these findings that makes this node unready, and that the
    /// operator has not accepted.
    pub fn refusal(&self, findings: impl IntoIterator<Item = Finding>) -> Option<String> {
        let mut findings = findings.into_iter().map(|it| self.with_acceptance(it));
        let finding = findings.find(|finding| finding.not_ready)?;
        // The refusal is also shown on the peer.
        let text = finding.text.replace("this node", self.settings.me.as_str());
        Some(with_key(&text, &finding.key()))
    }

    /// Returns how long a move to this node waits for an inventory. A share may have been added or given up
    /// since the last one, and a comparison that has not happened yet has not passed.
    pub fn inventory_wait(&self, group: GroupId) -> Duration {
        let can_arrive = self
            .settings
            .peers
            .iter()
            .any(|peer| self.may_observe(peer));
        if !can_arrive || !self.comparisons.contains_key(&group) {
            return Duration::ZERO;
        }
        if self.peer_inventory(group).is_none() {
            return FETCH_TIMEOUT;
        }
        REFRESH_TIMEOUT
    }

    /// Returns whether a trial of forwarding has passed lately.
    pub fn has_forwarded(&self, group: GroupId) -> bool {
        let at = self.groups.get(&group).and_then(|it| it.state.forwarded_at);
        at.is_some_and(|at| self.now.since(at) < self.settings.periods.forwarding_trial)
    }

    /// Records whether the last trial of forwarding has passed.
    pub fn set_forwarded(&mut self, group: GroupId, has_passed: bool) {
        if let Some(group) = self.groups.get_mut(&group) {
            group.state.forwarded_at = has_passed.then_some(self.now);
        }
    }

    /// Begins the preparation of a move to this node. Returns the ports that have answered before, which are to be
    /// probed on the source.
    pub fn begin_baseline(&mut self, group: GroupId, id: MoveId) -> Option<MoveBaseline> {
        self.groups.get_mut(&group)?.baseline = None;
        let web_requests = self.web_requests(group);
        let mut source = None;
        let mut addresses = Vec::new();
        for address in self.addresses_of(group) {
            let targets = address.targets();
            let is_accepted = address
                .route
                .as_ref()
                .is_some_and(|route| self.accepts(FindingKind::PublicProbe.of(&route.subject)));
            let Some(ip) = address.ip_on(&self.settings.me) else {
                continue;
            };
            if targets.is_empty() || is_accepted {
                continue;
            }

            source = self.peer_that_runs(address.run.as_ref().map(|run| &run.active));
            addresses.push(AddressBaseline {
                ip_on_source: source.as_ref().and_then(|node| address.ip_on(node)),
                reached: ReachedTargets {
                    by_peer: address.proven_ports().map(ServiceTarget::Port).collect(),
                    by_witness: address.witnessed().clone(),
                },
                request: ProbeRequest {
                    number: 0,
                    address: address.id,
                    ip,
                    targets,
                    requests: web_requests.clone(),
                },
                allowance: match address.route {
                    Some(_) => ROUTE_ALLOWANCE,
                    None => LAN_ALLOWANCE,
                },
            });
        }

        let omitted = addresses.len().saturating_sub(ADDRESSES_MAX);
        addresses.truncate(ADDRESSES_MAX);
        Some(MoveBaseline {
            id,
            source: source?,
            addresses,
            omitted,
        })
    }

    /// In a pair the source is the only peer, even if the last round has seen the group elsewhere.
    fn peer_that_runs(&self, last_active: Option<&NodeName>) -> Option<NodeName> {
        match &self.settings.peers[..] {
            [only] => Some(only.clone()),
            peers => peers
                .iter()
                .find(|peer| Some(*peer) == last_active)
                .cloned(),
        }
    }

    /// Returns a request that works on the source for each of the first web ports.
    fn web_requests(&self, group: GroupId) -> Vec<ClientRequest> {
        let Some(received) = self.received_profile(group) else {
            return Vec::new();
        };
        let mut requests: Vec<ClientRequest> = Vec::new();
        for seen in received.profile.services.iter().flat_map(|it| &it.answers) {
            let request = &seen.request;
            let is_new = requests.iter().all(|it| it.at.port() != request.at.port());
            if is_new
                && matches!(seen.answer, Answer::Status(..400))
                && !request.transport.proxy_protocol
            {
                requests.push(request.clone());
            }
        }
        requests.truncate(WEB_REQUESTS_MAX);
        requests
    }

    /// Keeps what has answered on the source.
    pub fn record_baseline(&mut self, group: GroupId, mut baseline: MoveBaseline) {
        baseline
            .addresses
            .retain(|address| !address.reached.all().is_empty());
        if let Some(group) = self.groups.get_mut(&group) {
            group.baseline = Some(baseline);
        }
    }

    /// Returns the baseline of a move, and the time that the group has to open its ports. A forced move has none.
    /// It is kept, because a reload makes the verification begin again.
    pub fn baseline(&self, group: GroupId, id: MoveId) -> Option<(MoveBaseline, Duration)> {
        let group = self.groups.get(&group)?;
        let baseline = group
            .baseline
            .clone()
            .filter(|baseline| baseline.id == id)?;
        if !group.starts_programs {
            return Some((baseline, Duration::ZERO));
        }
        Some((baseline, group.traits.start_timeout))
    }
}
