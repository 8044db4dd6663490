//! Tells the standby about a route, lets it forward clients with an old DNS answer, and reports when
//! the next move could not do so.

use super::state::GroupRoute;
use crate::peer_messages::{PeerMessage, PeerSender};
use crate::runner::GroupRunner;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::network::forwarding::ForwardingError;
use systole_host::timer::FixedTimer;
use systole_protocol::bridge::LogLevel;
use systole_protocol::{Finding, FindingKind, RouteReport};
use tokio::time::timeout;

const REPORT_INTERVAL: FixedTimer = FixedTimer::new("route-report", Duration::from_secs(2));

/// Reports while this node is active, and forwards on request while it is not. Runs until dropped.
pub(super) async fn exchange(route: Arc<GroupRoute>, runner: Arc<GroupRunner>, peers: PeerSender) {
    let mut has_warned = false;
    loop {
        if let Some(location) = route.active_location() {
            let forward = if route.has_stragglers() {
                runner.forwarded_ports().await
            } else {
                Vec::new()
            };
            peers.send(&PeerMessage::Route(RouteReport {
                group: route.group,
                location,
                forward,
            }));
        } else if let Some((active, ports)) = route.forwarding_request() {
            let result = runner.forward_to(&active, &ports).await;
            if let (Err(error), false) = (&result, has_warned) {
                let text = format!(
                    "Cannot forward the clients of {} to {active}: {error}",
                    route.subject
                );
                runner.log(LogLevel::Warn, text);
            }
            has_warned = result.is_err();
        }

        let _ = timeout(REPORT_INTERVAL.get(), route.news.notified()).await;
    }
}

/// Updates and returns the finding that a move from this node would lose clients.
pub(super) fn report(route: &GroupRoute, result: Result<(), ForwardingError>) -> Option<Finding> {
    let subject = &route.subject;
    let finding = match result {
        Ok(()) => None,
        // A peer that has died meanwhile has a line of its own.
        Err(ForwardingError::PeerSilent { node, .. }) if !route.live_peers().contains(&node) => {
            None
        }
        Err(error @ ForwardingError::PeerSilent { .. }) => {
            let text = format!("clients of {subject} could not follow a failover: {error}");
            Some(route.finding(FindingKind::Forwarding, text))
        }
        // A failover does not depend on forwarding.
        Err(error) => {
            let text = format!(
                "a switchover would interrupt clients of {subject} until the TTL ends: {error}"
            );
            Some(Finding {
                remark: true,
                ..route.finding(FindingKind::Forwarding, text)
            })
        }
    };
    route.report(FindingKind::Forwarding, finding.clone());
    finding
}
