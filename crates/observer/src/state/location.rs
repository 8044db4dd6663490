//! Where a route points, by this node's reads and the active peer's reports. That remains known
//! while the provider's API is down.

use std::time::Duration;
use systole_protocol::{RouteLocation, RouteReport};
use systole_supervisor::route::{RouteOutcome, RouteStep, WATCH_PERIOD};
use systole_types::{Moment, NodeName};

/// A report stands for this long, which allows for two lost ones.
const REPORT_LIFETIME: Duration = Duration::from_secs(7);

/// The evidence about one route.
#[derive(Debug, Clone, Default)]
pub struct LocationEvidence {
    pub location: RouteLocation,
    /// Since when the route is known to point here.
    arrived: Option<Moment>,
    /// The provider has confirmed a claim that no read has checked yet.
    is_claimed: bool,
    peer: Option<PeerReport>,
}

#[derive(Debug, Clone)]
struct PeerReport {
    from: NodeName,
    report: RouteReport,
    received: Moment,
}

impl LocationEvidence {
    /// Records the outcome of a call to the provider.
    pub fn record_step(&mut self, now: Moment, step: RouteStep, outcome: RouteOutcome) {
        self.set(
            now,
            match (step, outcome) {
                (RouteStep::Read, RouteOutcome::Done) => RouteLocation::Here,
                (RouteStep::Read, RouteOutcome::Elsewhere) => RouteLocation::Elsewhere,
                (RouteStep::Read, RouteOutcome::Failed) if self.is_claimed => {
                    RouteLocation::Unknown
                }
                _ => self.location,
            },
        );
        self.is_claimed = step == RouteStep::Claim && outcome == RouteOutcome::Done;
    }

    /// Handles the active node's report on a standby.
    pub fn record_report(&mut self, now: Moment, from: NodeName, report: RouteReport) {
        if report.location == RouteLocation::Here {
            self.set(now, RouteLocation::Elsewhere);
        }
        self.peer = Some(PeerReport {
            from,
            report,
            received: now,
        });
    }

    fn set(&mut self, now: Moment, location: RouteLocation) {
        if location != self.location {
            self.location = location;
            self.arrived = (location == RouteLocation::Here).then_some(now);
        }
    }

    /// Returns the active peer and its report, if that is recent.
    pub fn fresh_report(&self, now: Moment) -> Option<(&NodeName, &RouteReport)> {
        let peer = self.peer.as_ref()?;
        (now.since(peer.received) < REPORT_LIFETIME).then_some((&peer.from, &peer.report))
    }

    /// Returns whether the route seems to have stayed here, although the group went to a peer.
    /// Taking the group back then needs no provider.
    pub fn has_stayed_behind(&self) -> bool {
        let is_peer_misrouted =
            |peer: &PeerReport| peer.report.location == RouteLocation::Elsewhere;
        self.location != RouteLocation::Elsewhere
            && self.peer.as_ref().is_some_and(is_peer_misrouted)
    }

    /// Returns whether clients may still go to the node that ran the group before this one.
    pub fn has_stragglers(&self, now: Moment, ttl: Duration) -> bool {
        self.peer.is_some()
            && self
                .arrived
                .is_none_or(|at| now.since(at) < ttl + WATCH_PERIOD)
    }
}
