//! Remembers how each group answers on its active node: its *profile* (decision 50). An edit discards it,
//! because it names the services by their positions.

pub use crate::state::group::ReceivedProfile;

use crate::Observer;
use crate::state::group::ProfileEvidence;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use systole_protocol::CertificateExpiry;
use systole_protocol::web::{ClientRequest, GroupProfile, Observation, SiteId};
use systole_types::{GroupId, NodeName};

/// A profile that has not been repeated for this long no longer counts. That covers a slow stop and
/// start.
const LIFETIME: Duration = Duration::from_secs(1200);
/// The most requests that decide whether an outage has ended.
const CLIENT_REQUESTS_MAX: usize = 2;

impl Observer {
    /// Records the profile of a group that runs here.
    pub fn record_profile(&mut self, id: GroupId, profile: &GroupProfile) {
        if let Some(evidence) = self.remember_profile(id, profile) {
            evidence.spot_checks = profile.spot_checks();
            evidence.record_answers(profile.services.iter().flat_map(|it| &it.answers));
        }
    }

    /// Records the answers to a spot check. Returns whether they call for a new profile.
    pub fn record_spot_check(&mut self, id: GroupId, answers: &[Observation]) -> bool {
        if let Some(group) = self.groups.get_mut(&id) {
            group.state.profile.record_answers(answers);
        }
        answers.iter().any(Observation::is_server_error)
    }

    /// Handles the profile with this number of a group that runs on `from`.
    pub fn receive_profile(
        &mut self,
        from: NodeName,
        id: GroupId,
        number: u64,
        profile: GroupProfile,
    ) {
        let at = self.now;
        if let Some(evidence) = self.remember_profile(id, &profile) {
            evidence.received = Some(ReceivedProfile {
                from,
                number,
                profile: Arc::new(profile),
                at,
            });
        }
    }

    /// Remembers what matters of the newest profile, whichever node has learned it.
    fn remember_profile(
        &mut self,
        id: GroupId,
        profile: &GroupProfile,
    ) -> Option<&mut ProfileEvidence> {
        let closed = profile.services.iter().flat_map(|it| &it.closed_ports);
        self.set_closed_ports(id, &closed.copied().collect());
        let own = self.addresses_of(id).filter(|it| it.spec.is_some());
        let addresses: Vec<_> = own.map(|address| address.id.ip).collect();

        let evidence = &mut self.groups.get_mut(&id)?.state.profile;
        self.saved
            .good_sites
            .entry(id)
            .or_default()
            .extend(profile.good_sites());
        let earlier = std::mem::take(&mut evidence.client_requests);
        evidence.certificates.clear();
        for service in &profile.services {
            for seen in &service.answers {
                let has_worked = seen.failure().is_none() || earlier.contains(&seen.request);
                if has_worked && addresses.contains(&seen.request.at.ip()) {
                    evidence.client_requests.push(seen.request.clone());
                }
            }
            if let Some(expiry_s) = service.files.as_ref().and_then(|it| it.first_expiry) {
                evidence.certificates.push(CertificateExpiry {
                    group: id,
                    service: service.name.clone(),
                    at_ms: expiry_s.saturating_mul(1000),
                });
            }
        }
        evidence.client_requests.truncate(CLIENT_REQUESTS_MAX);
        Some(evidence)
    }

    /// Returns the last profile from a peer, unless it is too old.
    pub fn received_profile(&self, id: GroupId) -> Option<ReceivedProfile> {
        let received = self.groups.get(&id)?.state.profile.received.clone();
        received.filter(|received| self.now.since(received.at) < LIFETIME)
    }

    /// Returns the sites that have ever answered without a server error.
    pub fn good_sites(&self, id: GroupId) -> BTreeSet<SiteId> {
        self.saved.good_sites.get(&id).cloned().unwrap_or_default()
    }

    /// Returns requests that succeed while the group serves its clients.
    pub fn client_requests(&self, id: GroupId) -> Vec<ClientRequest> {
        match self.groups.get(&id) {
            Some(group) => group.state.profile.client_requests.clone(),
            None => Vec::new(),
        }
    }

    /// Returns when the certificates of each web server expire.
    pub fn certificates(&self) -> Vec<CertificateExpiry> {
        let profiles = self.groups.values().map(|group| &group.state.profile);
        profiles.flat_map(|it| it.certificates.clone()).collect()
    }
}
