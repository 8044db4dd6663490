//! Sends profiles to the peers in parts, and assembles theirs. A profile is repeated, so losing a
//! part only delays it.

use super::good_sites::GoodSites;
use crate::peer_messages::{PeerMessage, PeerSender, TextPart};
use crate::readiness::parts::{Assembly, PART_PAUSE, split};
use crate::runner::GroupRunner;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use systole_config::ResourceGroup;
use systole_drivers::probe::profile::{has_profile, with_agents};
use systole_drivers::task::{Locked, poll_until};
use systole_protocol::CertificateExpiry;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::web::{ClientRequest, GroupProfile};
use systole_protocol::web::SiteId;
use systole_types::{ClusterStatus, GroupId, NodeName};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// The attempts to deliver a profile before a move, and the time for each. Serial links carry no
/// profiles at all.
const ATTEMPTS: u32 = 8;
const ATTEMPT_TIME: Duration = Duration::from_millis(250);
/// A profile that has not been repeated for this long no longer counts. That covers a slow stop and
/// start.
const LIFETIME: Duration = Duration::from_secs(1200);

/// The most requests that decide whether an outage has ended.
const CLIENT_REQUESTS_MAX: usize = 2;

/// A handle to this node's profiles and to those of its peers. Clones share them.
#[derive(Debug, Clone)]
pub struct ProfileExchange {
    state: Locked<ExchangeState>,
    good_sites: Locked<GoodSites>,
    peers: PeerSender,
    sending: Arc<Mutex<()>>,
}

#[derive(Debug, Default)]
struct ExchangeState {
    /// The live peers that understand profiles.
    listeners: BTreeSet<NodeName>,
    groups: BTreeMap<GroupId, GroupExchange>,
}

#[derive(Debug)]
struct GroupExchange {
    runner: Arc<GroupRunner>,
    own: Vec<TextPart>,
    delivered_to: BTreeSet<NodeName>,
    incoming: Assembly,
    received: Option<ReceivedProfile>,
    /// The requests to a service address that have worked, and that the site still takes.
    client_requests: Vec<ClientRequest>,
    /// For each port, the request to its first site, if that worked on this node.
    spot_checks: Vec<ClientRequest>,
    certificates: Vec<CertificateExpiry>,
}

impl GroupExchange {
    fn new(runner: Arc<GroupRunner>) -> GroupExchange {
        GroupExchange {
            runner,
            own: Vec::new(),
            delivered_to: BTreeSet::new(),
            incoming: Assembly::default(),
            received: None,
            client_requests: Vec::new(),
            spot_checks: Vec::new(),
            certificates: Vec::new(),
        }
    }

    /// Remembers what matters of the newest profile, whichever node has learned it.
    fn remember(&mut self, profile: &GroupProfile) {
        let addresses = self.runner.addresses();
        let answers = profile.services.iter().flat_map(|service| &service.answers);
        self.client_requests = answers
            .filter(|seen| addresses.contains(&seen.request.at.ip()))
            .filter(|seen| seen.failure().is_none() || self.client_requests.contains(&seen.request))
            .map(|seen| seen.request.clone())
            .take(CLIENT_REQUESTS_MAX)
            .collect();

        let expiries = profile.services.iter().filter_map(|service| {
            Some(CertificateExpiry {
                group: self.runner.id,
                service: service.name.clone(),
                at_ms: service.files.as_ref()?.first_expiry?.saturating_mul(1000),
            })
        });
        self.certificates = expiries.collect();
    }
}

/// The last complete profile from a peer.
#[derive(Debug, Clone)]
pub struct ReceivedProfile {
    pub from: NodeName,
    pub number: u64,
    pub profile: Arc<GroupProfile>,
    at: Instant,
}

impl ProfileExchange {
    /// Creates an exchange without groups.
    pub fn new(startup: &StartupMessage, peers: PeerSender) -> ProfileExchange {
        ProfileExchange {
            state: Locked::default(),
            good_sites: Locked::new(GoodSites::open(startup)),
            peers,
            sending: Arc::default(),
        }
    }

    /// Takes over the groups of a configuration. The profiles of retired runners are dropped, because
    /// they name the services by their positions.
    pub(in crate::readiness) fn configure(
        &self,
        groups: &[ResourceGroup],
        runners: &[Arc<GroupRunner>],
    ) {
        self.good_sites.lock().keep_only(groups);

        let mut state = self.state.lock();
        let mut before = std::mem::take(&mut state.groups);
        for runner in runners {
            let group = match before.remove(&runner.id) {
                Some(group) if Arc::ptr_eq(&group.runner, runner) => group,
                _ if has_profile(&runner.services()) => GroupExchange::new(Arc::clone(runner)),
                _ => continue,
            };
            state.groups.insert(runner.id, group);
        }
    }

    /// Returns whether the group has services to which requests are sent.
    pub fn has_group(&self, id: GroupId) -> bool {
        self.state.lock().groups.contains_key(&id)
    }

    /// Sets the peers to which profiles are sent. Only the versions that report their readiness understand
    /// them.
    pub fn set_listeners(&self, status: &ClusterStatus) {
        let nodes = status.groups.iter().flat_map(|group| &group.readiness);
        let peers = nodes.filter(|node| node.node != status.node && node.readiness.is_some());
        self.state.lock().listeners = peers.map(|peer| peer.node.clone()).collect();
    }

    pub(super) fn listeners(&self) -> BTreeSet<NodeName> {
        self.state.lock().listeners.clone()
    }

    pub(super) fn set_own(&self, id: GroupId, profile: &GroupProfile) {
        if let Some(group) = self.state.lock().groups.get_mut(&id) {
            group.own = split(id, profile).unwrap_or_default();
            group.delivered_to.clear();
            group.spot_checks = profile.spot_checks();
            group.remember(profile);
            self.good_sites.lock().record(id, profile);
        }
    }

    /// Sends this node's last profile of a group.
    pub(super) async fn send(&self, id: GroupId) {
        let _turn = self.sending.lock().await;
        let listeners = self.listeners();
        let parts = self
            .state
            .lock()
            .groups
            .get(&id)
            .map(|group| group.own.clone())
            .unwrap_or_default();
        for node in &listeners {
            for part in &parts {
                sleep(PART_PAUSE).await;
                self.peers
                    .send_to(node, &PeerMessage::Profile(part.clone()));
            }
        }
    }

    /// Repeats the profile until every peer has it, but only briefly: without one, a move is merely
    /// not verified.
    pub(super) async fn send_until_received(&self, id: GroupId) {
        for _ in 0..ATTEMPTS {
            self.send(id).await;
            if poll_until(ATTEMPT_TIME, PART_PAUSE, || self.is_delivered(id)).await {
                return;
            }
        }
    }

    fn is_delivered(&self, id: GroupId) -> bool {
        let state = self.state.lock();
        let Some(group) = state.groups.get(&id) else {
            return true;
        };
        // A move has a target. If none is listed, it has only just joined.
        !state.listeners.is_empty()
            && state
                .listeners
                .iter()
                .all(|node| group.delivered_to.contains(node))
    }

    /// Records a peer's confirmation.
    pub fn delivered(&self, to: &NodeName, number: u64) {
        for group in self.state.lock().groups.values_mut() {
            if group.own.first().is_some_and(|part| part.number == number) {
                group.delivered_to.insert(to.clone());
            }
        }
    }

    /// Adds a part, and returns the profile if it is complete.
    pub(super) fn receive(&self, from: &NodeName, part: TextPart) -> Option<Arc<GroupProfile>> {
        let mut state = self.state.lock();
        let group = state.groups.get_mut(&part.group)?;
        let number = part.number;
        let profile = Arc::new(group.incoming.add::<GroupProfile>(part)?);

        for (service, agent) in with_agents(&profile, &group.runner.services()) {
            if let Some(server) = &agent.web {
                *server.on_peer.lock() = Some(service.clone());
            }
        }
        group.remember(&profile);
        self.good_sites.lock().record(group.runner.id, &profile);
        let at = Instant::now();
        group.received = Some(ReceivedProfile {
            from: from.clone(),
            number,
            profile: Arc::clone(&profile),
            at,
        });
        self.peers
            .send_to(from, &PeerMessage::ProfileReceived(number));
        Some(profile)
    }

    pub(in crate::readiness) fn received(&self, id: GroupId) -> Option<ReceivedProfile> {
        self.state
            .lock()
            .groups
            .get(&id)?
            .received
            .clone()
            .filter(|received| received.at.elapsed() < LIFETIME)
    }

    pub(super) fn good_sites(&self, id: GroupId) -> BTreeSet<SiteId> {
        self.good_sites.lock().of(id)
    }

    pub(super) fn spot_checks(&self, id: GroupId) -> Vec<ClientRequest> {
        let state = self.state.lock();
        let group = state.groups.get(&id);
        group
            .map(|group| group.spot_checks.clone())
            .unwrap_or_default()
    }

    /// Returns requests that succeed while the group serves its clients.
    pub fn client_requests(&self, id: GroupId) -> Vec<ClientRequest> {
        let state = self.state.lock();
        state
            .groups
            .get(&id)
            .map(|group| group.client_requests.clone())
            .unwrap_or_default()
    }

    /// Returns when the certificates of each web server expire.
    pub fn certificates(&self) -> Vec<CertificateExpiry> {
        let state = self.state.lock();
        state
            .groups
            .values()
            .flat_map(|group| group.certificates.clone())
            .collect()
    }
}
