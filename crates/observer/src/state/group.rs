//! What requests to one group have shown.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_protocol::web::{Answer, ClientRequest, GroupProfile, Observation};
use systole_protocol::{CertificateExpiry, ProbeRequest};
use systole_types::readiness::verification::ReachedTargets;
use systole_types::switchover::MoveId;
use systole_types::{Moment, NodeName};

/// Requests must succeed for this long, because a restart may not have stopped the server yet.
pub(crate) const CONFIRMATION: Duration = Duration::from_secs(1);

/// The results of the requests to a group that is starting on this node.
#[derive(Debug, Clone)]
pub(crate) struct StartRequests {
    pub began: Moment,
    /// The time of the next request.
    pub due: Moment,
    /// The times of the first and the last in the current series of successful requests.
    pub answered: Option<(Moment, Moment)>,
}

impl StartRequests {
    pub(crate) fn served_since(&self) -> Option<Moment> {
        let (first, last) = self.answered?;
        (last.since(first) >= CONFIRMATION).then_some(first)
    }
}

/// The last complete profile from a peer.
#[derive(Debug, Clone)]
pub struct ReceivedProfile {
    pub from: NodeName,
    pub number: u64,
    pub profile: Arc<GroupProfile>,
    pub(crate) at: Moment,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ProfileEvidence {
    pub received: Option<ReceivedProfile>,
    /// The requests to a service address that have worked, and that the site still takes.
    pub client_requests: Vec<ClientRequest>,
    /// For each port, the request to its first site, if that worked on this node.
    pub spot_checks: Vec<ClientRequest>,
    pub certificates: Vec<CertificateExpiry>,
    /// When this node began the first of its requests that have failed, or are still waiting.
    pub unanswered_since: Option<Moment>,
    /// The same for the health checks and commits of each member, by its index. These times are in milliseconds
    /// since 1970, because a stall can be older than this process.
    pub unanswered_checks: BTreeMap<usize, u64>,
}

impl ProfileEvidence {
    /// Ends the time without answers, unless a request that has worked fails and no page is served.
    pub(crate) fn record_answers<'a>(
        &mut self,
        answers: impl IntoIterator<Item = &'a Observation>,
    ) {
        let mut has_page = false;
        let mut has_failure = false;
        for seen in answers {
            has_page |= matches!(seen.answer, Answer::Status(200..300));
            let has_worked = self.client_requests.contains(&seen.request)
                || self.spot_checks.contains(&seen.request);
            has_failure |= has_worked && seen.failure().is_some();
        }
        if has_page || !has_failure {
            self.unanswered_since = None;
        }
        // A check may keep failing for hours while the site serves.
        if has_page {
            self.unanswered_checks.clear();
        }
    }
}

/// What worked on the source of a move, as its target saw it.
#[derive(Debug, Clone)]
pub struct MoveBaseline {
    pub id: MoveId,
    pub source: NodeName,
    pub addresses: Vec<AddressBaseline>,
    /// The number of addresses beyond `ADDRESSES_MAX`.
    pub omitted: usize,
}

/// What worked at one address.
#[derive(Debug, Clone)]
pub struct AddressBaseline {
    /// The request for the address on the target.
    pub request: ProbeRequest,
    pub ip_on_source: Option<IpAddr>,
    pub reached: ReachedTargets,
    pub allowance: Duration,
}
