//! What requests to one group have shown.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_protocol::web::{ClientRequest, GroupProfile};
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
