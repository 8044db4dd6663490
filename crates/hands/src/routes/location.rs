//! Where a route points, by this node's reads and the active peer's reports. That remains known
//! while the provider's API is down.

use std::time::Duration;
use systole_protocol::{RouteLocation, RouteReport};
use systole_supervisor::route::{RouteOutcome, RouteStep, WATCH_PERIOD};
use systole_types::NodeName;
use tokio::time::Instant;

/// A report stands for this long, which allows for two lost ones.
const REPORT_LIFETIME: Duration = Duration::from_secs(7);

/// The evidence about one route.
#[derive(Debug, Default)]
pub(super) struct LocationEvidence {
    pub location: RouteLocation,
    /// Since when the route is known to point here.
    arrived: Option<Instant>,
    /// The provider has confirmed a claim that no read has checked yet.
    is_claimed: bool,
    peer: Option<PeerReport>,
}

#[derive(Debug)]
struct PeerReport {
    from: NodeName,
    report: RouteReport,
    received: Instant,
}

impl LocationEvidence {
    pub(super) fn record_step(&mut self, step: RouteStep, outcome: RouteOutcome) {
        self.set(match (step, outcome) {
            (RouteStep::Read, RouteOutcome::Done) => RouteLocation::Here,
            (RouteStep::Read, RouteOutcome::Elsewhere) => RouteLocation::Elsewhere,
            (RouteStep::Read, RouteOutcome::Failed) if self.is_claimed => RouteLocation::Unknown,
            _ => self.location,
        });
        self.is_claimed = step == RouteStep::Claim && outcome == RouteOutcome::Done;
    }

    /// Handles the active node's report on a standby.
    pub(super) fn record_report(&mut self, from: NodeName, report: RouteReport) {
        if report.location == RouteLocation::Here {
            self.set(RouteLocation::Elsewhere);
        }
        self.peer = Some(PeerReport {
            from,
            report,
            received: Instant::now(),
        });
    }

    fn set(&mut self, location: RouteLocation) {
        if location != self.location {
            self.location = location;
            self.arrived = (location == RouteLocation::Here).then(Instant::now);
        }
    }

    /// Returns the active peer and its report, if that is recent.
    pub(super) fn fresh_report(&self) -> Option<(&NodeName, &RouteReport)> {
        let peer = self.peer.as_ref()?;
        (peer.received.elapsed() < REPORT_LIFETIME).then_some((&peer.from, &peer.report))
    }

    /// Returns whether the route seems to have stayed here, although the group went to a peer.
    /// Taking the group back then needs no provider.
    pub(super) fn has_stayed_behind(&self) -> bool {
        let is_peer_misrouted =
            |peer: &PeerReport| peer.report.location == RouteLocation::Elsewhere;
        self.location != RouteLocation::Elsewhere
            && self.peer.as_ref().is_some_and(is_peer_misrouted)
    }

    /// Returns whether clients may still go to the node that ran the group before this one.
    pub(super) fn has_stragglers(&self, ttl: Duration) -> bool {
        self.peer.is_some()
            && self
                .arrived
                .is_none_or(|at| at.elapsed() < ttl + WATCH_PERIOD)
    }
}
