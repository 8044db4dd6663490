//! Probes an address whose group may run on a peer that sends no heartbeats. The lost contact alone does not show
//! that clients are unserved.

use super::ServiceAddress;
use std::net::IpAddr;
use std::time::Duration;
use systole_protocol::health::availability::{GroupAvailability, availability};
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};
use systole_types::status::{ClientService, GroupStatus, PartitionStatus};
use systole_types::{Fitness, Moment, NodeName, UnknownLocation};

/// The probe of an address that no reachable node has.
#[derive(Debug, Clone)]
pub(super) struct UnheardProbe {
    peer: NodeName,
    result: UnheardResult,
    at: Moment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UnheardResult {
    /// No probe has ended yet, or this node reaches no host at all.
    Inconclusive,
    Answered,
    Failed,
}

/// Returns the peers that may run the group, if this node would otherwise call it down. A failover that is under
/// way needs the ARP budget for itself.
fn unheard_peers<'a>(group: &'a GroupStatus, me: &NodeName) -> &'a [NodeName] {
    let Some(UnknownLocation::Unheard { nodes }) = &group.elsewhere else {
        return &[];
    };
    let stays_unserved =
        group.waits.is_some() || availability(group, me) == GroupAvailability::Down;
    if stays_unserved && !group.stopped && group.active_nodes.is_empty() {
        nodes
    } else {
        &[]
    }
}

impl ServiceAddress {
    /// Begins or ends the probes, and discards a result that is older than `lifetime`.
    pub(crate) fn follow_unheard(
        &mut self,
        now: Moment,
        lifetime: Duration,
        group: &GroupStatus,
        me: &NodeName,
    ) {
        if group.elsewhere.is_none() {
            self.last_active = group.serving(me).next().cloned();
        }

        let peers = unheard_peers(group, me);
        let likeliest = self.last_active.as_ref().filter(|it| peers.contains(it));
        let Some(peer) = likeliest
            .or(peers.first())
            .filter(|_| self.proven_ports().next().is_some())
        else {
            self.unheard = None;
            return;
        };
        match &mut self.unheard {
            Some(probe) if now.since(probe.at) >= lifetime => probe.result = UnheardResult::Failed,
            Some(_) => {}
            None => {
                self.unheard = Some(UnheardProbe {
                    peer: peer.clone(),
                    result: UnheardResult::Inconclusive,
                    at: now,
                });
                self.due = 0;
            }
        }
    }

    /// Returns the peer on which the address is looked for.
    pub(crate) fn unheard_peer(&self) -> Option<&NodeName> {
        Some(&self.unheard.as_ref()?.peer)
    }

    pub(crate) fn record_unheard(
        &mut self,
        now: Moment,
        results: &ServiceResults,
        neighbour: Option<IpAddr>,
    ) {
        let Some(probe) = &mut self.unheard else {
            return;
        };
        let is_open = results.iter().any(|(target, response)| {
            target.port().is_some() && *response == ServiceResponse::Open
        });
        let is_silent = results.iter().any(|(target, response)| {
            *target == ServiceTarget::Address && *response != ServiceResponse::Open
        });

        probe.at = now;
        probe.result = if is_open {
            UnheardResult::Answered
        } else if is_silent && neighbour.is_none() {
            UnheardResult::Inconclusive
        } else {
            UnheardResult::Failed
        };
    }

    /// Returns the evidence against an outage of a group that no reachable node runs.
    pub(crate) fn unheard_clients(
        &self,
        group: &GroupStatus,
        me: &NodeName,
    ) -> Option<ClientService> {
        let peers = unheard_peers(group, me);
        if peers.is_empty() || self.proven_ports().next().is_none() {
            return None;
        }

        // A node that has given the group up still says down, so a failed switch raises an alarm.
        let was_standby = self
            .last_active
            .as_ref()
            .is_some_and(|it| peers.contains(it));
        let is_cut_off = group.fitness == Fitness::NoCarrier
            || matches!(group.partition, Some(PartitionStatus::NoQuorum { .. }));
        match self.unheard.as_ref().map(|probe| probe.result) {
            Some(UnheardResult::Answered) => Some(ClientService::Elsewhere),
            Some(UnheardResult::Failed) => None,
            Some(UnheardResult::Inconclusive) | None => {
                (was_standby && is_cut_off).then_some(ClientService::Unknown)
            }
        }
    }
}
