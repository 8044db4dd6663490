//! The evidence about one `route=`.

use crate::state::location::LocationEvidence;
use crate::state::readers::NameReaders;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::client_route::ClientRoute;
use systole_protocol::{Finding, FindingKind, RouteLocation};
use systole_supervisor::route::publication::{WriteNeed, WriteSchedule};
use systole_supervisor::route::{RouteFault, RouteReconciler, RouteStep};
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::{Moment, NodeName};

/// How far clients have followed a group that has started on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteArrival {
    Pending,
    Failed(String),
    /// New clients come here. Those with an old DNS answer take up to `ttl` longer.
    Arrived {
        ttl: Duration,
    },
}

/// The evidence about one route. An edit of the route discards it.
#[derive(Debug, Clone, Default)]
pub struct RouteEvidence {
    pub target: LocationEvidence,
    pub(crate) read_error: Option<String>,
    pub(crate) claim_error: Option<String>,
    pub(crate) verify_error: Option<String>,
    /// Whether some node has reached the group as a client.
    pub is_reached: bool,
    /// Whether a client would fail, because its name does not lead to the group or a port does not answer.
    pub(crate) name_result: Option<Result<(), String>>,
    pub(crate) port_result: Option<Result<(), String>>,
    /// This node's addresses at which the witness reaches no port any more.
    pub dead_addresses: Vec<IpAddr>,
    /// Whether a name server may still give out the previous node's address.
    pub has_stale_secondary: bool,
    /// The record has an unknown address, which may well lead clients to this node.
    pub is_address_unknown: bool,
    /// The peers that were online in the last status.
    pub live_peers: Vec<NodeName>,
    pub names: BTreeMap<String, NameProof>,
    /// The revision of BIRD's configuration with which this node last announced the address.
    pub(crate) announced_with: Option<String>,
    /// The phrases for the line `Not verified:`.
    pub(crate) unverified: Vec<String>,
}

impl RouteEvidence {
    /// Records the error of a step, or its success. Returns whether its previous call had failed.
    pub fn record_error(&mut self, step: RouteStep, error: Option<String>) -> bool {
        let last = match step {
            RouteStep::Read => &mut self.read_error,
            RouteStep::Claim => &mut self.claim_error,
            RouteStep::Verify(_) => &mut self.verify_error,
        };
        std::mem::replace(last, error).is_some()
    }

    /// Forgets the claims of this node's previous role.
    pub fn change_role(&mut self) {
        self.claim_error = None;
        self.is_address_unknown = false;
    }

    /// Returns the provider's error behind a fault.
    pub fn cause(&self, fault: RouteFault) -> &str {
        let error = match fault {
            RouteFault::Unreadable => &self.read_error,
            RouteFault::Misdirected => &self.claim_error,
            RouteFault::Unverified => &self.verify_error,
        };
        error
            .as_deref()
            .unwrap_or("the provider reports no error, but the claim has no effect")
    }

    /// Notes if BIRD has read its configuration after it last announced `subject` from this node.
    pub fn record_announcer(&mut self, subject: &str, revision: String, is_announcing: bool) {
        self.unverified.clear();
        if self.announced_with.is_none() || is_announcing {
            self.announced_with = Some(revision);
        } else if self.announced_with != Some(revision) {
            self.unverified.push(format!("that BIRD announces {subject} from this node with its reloaded configuration, until a drill"));
        }
    }

    /// Returns how far clients have followed. A live peer forwards those of a DNS name.
    pub fn arrival(
        &self,
        now: Moment,
        settings: &ClientRoute,
        rules: &RouteReconciler,
    ) -> RouteArrival {
        let is_name = !settings.records.is_empty();
        if is_name && !self.live_peers.is_empty() {
            return RouteArrival::Arrived {
                ttl: Duration::ZERO,
            };
        }

        match (self.target.location, rules.fault()) {
            (RouteLocation::Elsewhere, None) => RouteArrival::Pending,
            (RouteLocation::Elsewhere, Some(fault)) => {
                RouteArrival::Failed(format!("the route has not followed: {}", self.cause(fault)))
            }
            _ if is_name && self.target.has_stragglers(now, settings.ttl) => {
                RouteArrival::Arrived { ttl: settings.ttl }
            }
            _ => RouteArrival::Arrived {
                ttl: Duration::ZERO,
            },
        }
    }

    pub(crate) fn describe(&self, subject: &str, fault: RouteFault, is_active: bool) -> Finding {
        let cause = self.cause(fault);

        if self.is_address_unknown && fault == RouteFault::Misdirected {
            let text = format!("{subject} has an address that is not in `public=`: {cause}");
            return Finding::new(FindingKind::ClientRoute.of(subject), text);
        }
        if is_active && self.target.location == RouteLocation::Elsewhere {
            let mut text = format!("clients of {subject} are not routed to this node: {cause}");
            if let Some(peer) = self.live_peers.first() {
                text += &format!(". If they are routed to {peer}, run there: systole takeover");
            }
            return Finding::new(FindingKind::Misrouted.of(subject), text);
        }

        let text = match fault {
            RouteFault::Unreadable => {
                format!("this node cannot read the route of {subject}: {cause}")
            }
            RouteFault::Misdirected | RouteFault::Unverified => {
                format!("this node could not take the route of {subject}: {cause}")
            }
        };
        Finding {
            not_ready: !is_active && !self.target.has_stayed_behind(),
            ..Finding::new(FindingKind::ClientRoute.of(subject), text)
        }
    }
}

/// The evidence about one name.
#[derive(Debug, Clone)]
pub struct NameProof {
    pub(crate) schedule: WriteSchedule,
    pub(crate) writes: Evidence<String>,
    pub readers: NameReaders,
}

impl NameProof {
    /// A claim by RFC 2136 raises the counter too, so only an API needs a test write at once.
    pub fn new(now: Moment, is_api: bool) -> NameProof {
        NameProof {
            schedule: WriteSchedule::new((!is_api).then_some(now)),
            writes: Evidence::default(),
            readers: NameReaders::default(),
        }
    }

    /// Returns whether a test write is due. Unless the route points here, it could disturb a claim.
    pub fn begin_write(&mut self, now: Moment, is_here: bool, period: Duration) -> bool {
        if !is_here {
            self.writes = Evidence::default();
            return false;
        }
        self.schedule.begin(now, self.need(now), period)
    }

    /// Records the result of a test write.
    pub fn record_write(&mut self, result: Result<(), String>) {
        self.writes.record(result, Thresholds::TWICE);
    }

    /// Returns whether a failed write is to be repeated soon.
    pub fn has_unconfirmed_failure(&self) -> bool {
        self.writes.failures() > 0 && self.writes.fault().is_none()
    }

    pub(crate) fn need(&self, now: Moment) -> WriteNeed {
        if self.has_unconfirmed_failure() {
            WriteNeed::ConfirmFailure
        } else if self.writes.fault().is_some() {
            WriteNeed::Retry
        } else if self.readers.has_caught_up_late(now) {
            WriteNeed::Recheck
        } else {
            WriteNeed::Routine
        }
    }
}
