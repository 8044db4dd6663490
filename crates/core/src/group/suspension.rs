//! Suspends a group after a stall or carrier loss, during which the peer may have begun a failover.
//!
//! The services keep running without their addresses until the peer replies, so a short
//! interruption costs no restart (decision 45).

use super::state::Suspension;
use crate::cluster::{Cluster, RuleContext};
use crate::group::placement::ActivePlacement;
use crate::group::{Interruption, ManagedGroup, StopReason};
use std::time::Duration;
use systole_types::api::network::{ArpProbeMode, ArpProbeProgress, ArpProbeResult};
use systole_types::api::output::{Event, Output};
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::Sequence;
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;

/// After a stall or carrier loss has ended, the peer gets this long to confirm that it has not
/// taken over.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

impl Interruption {
    pub(crate) fn reason_to_stop(self) -> StopReason {
        match self {
            Interruption::Stall => StopReason::AddressesExpired,
            Interruption::NoCarrier | Interruption::NoQuorum => StopReason::Interrupted,
        }
    }
}

impl Cluster {
    /// Removes a group's addresses after an interruption, until the peer confirms that it has not
    /// taken over.
    pub(crate) fn suspend_briefly(&mut self, index: usize, cause: Interruption) {
        self.suspend(index, cause, self.clock.now + CONFIRMED_WITHIN);
    }

    /// Removes a group's addresses but leaves its services running. A repeat keeps the original
    /// cause and deadline.
    pub(super) fn suspend(&mut self, index: usize, cause: Interruption, until: Moment) {
        let first_after = Sequence(self.sender.last_sequence.0.saturating_add(1));
        match self.groups[index]
            .hold_mut()
            .map(|hold| &mut hold.suspension)
        {
            Some(Some(suspension)) => suspension.first_after = first_after,
            Some(none) => {
                *none = Some(Suspension {
                    cause,
                    first_after,
                    until,
                });
                self.suspension_changed(index);
            }
            None => {}
        }
    }

    /// Resumes or stops a group that runs without its addresses, once it is known whether the peer
    /// has taken over. `decision` is the placement that would apply otherwise.
    pub(super) fn reconcile_suspension(
        &mut self,
        index: usize,
        fitness: Fitness,
        decision: ActivePlacement,
    ) -> ActivePlacement {
        let group = &self.groups[index];
        let Some(suspension) = group.hold().and_then(|hold| hold.suspension) else {
            return decision;
        };
        let stop = ActivePlacement::Go {
            reason: suspension.cause.reason_to_stop(),
            to: None,
        };
        match &decision {
            ActivePlacement::Go {
                reason: StopReason::NoCarrier,
                ..
            } => decision,
            ActivePlacement::Go { reason, .. }
                if reason.is_loss() || self.incarnation.is_leaving() =>
            {
                stop
            }
            _ if self.clock.stalls.draining => ActivePlacement::Stay,
            _ if fitness != Fitness::NoCarrier && self.may_resume(index, suspension) => {
                if let Some(hold) = self.groups[index].hold_mut() {
                    hold.suspension = None;
                }
                self.suspension_changed(index);
                decision
            }
            _ if self.awaits_network(suspension, fitness, &decision) => {
                let until = suspension
                    .until
                    .max(self.clock.now + CONFIRMED_WITHIN + self.keepalive());
                let prolonged = Some(Suspension {
                    until,
                    ..suspension
                });
                if let Some(hold) = self.groups[index].hold_mut() {
                    hold.suspension = prolonged;
                }
                ActivePlacement::Stay
            }
            // The peer has given way, so stopping here too would only prolong the outage.
            _ if fitness != Fitness::NoCarrier
                && self.awaits_address_removal(index)
                && !self.is_removal_overdue(suspension) =>
            {
                ActivePlacement::Stay
            }
            _ if self.clock.due(suspension.until) => stop,
            _ => ActivePlacement::Stay,
        }
    }

    /// Returns whether a suspended group keeps waiting, because no reply of the peer can arrive yet.
    fn awaits_network(
        &self,
        suspension: Suspension,
        fitness: Fitness,
        decision: &ActivePlacement,
    ) -> bool {
        if fitness != Fitness::NoCarrier {
            return self.network.may_port_be_blocked(self.context());
        }
        // A group that is not suspended would stay too, as long as no peer is known to be able to run it.
        suspension.cause == Interruption::NoCarrier
            && *decision == ActivePlacement::Stay
            && self.settings.rules.include(Rules::LateEvidence)
    }

    /// Returns whether a suspended group may get its addresses back. A peer that has none of them,
    /// and has acknowledged that we run the group, cannot start it without declaring us dead again.
    fn may_resume(&self, index: usize, suspension: Suspension) -> bool {
        let cx = self.context();
        let group = &self.groups[index];
        let Some(peer) = cx
            .partner()
            .filter(|peer| peer.claim(group.settings.id).is_some())
        else {
            return false;
        };
        let woke = self
            .clock
            .stalls
            .woke
            .map(|(_, first)| first)
            .unwrap_or_default();
        if !peer.has_acknowledged(cx, suspension.first_after.max(woke))
            || peer.has_pending_incarnation()
            || !self.quorum.has_lease(cx)
        {
            return false;
        }

        if !self.awaits_address_removal(index) {
            return peer.had_time_to_release(&self.clock, group);
        }
        match self.arp_result(index) {
            ArpProbeProgress::Finished(ArpProbeResult::Silent) => true,
            ArpProbeProgress::Finished(ArpProbeResult::Answered { .. }) => false,
            _ => self.is_removal_overdue(suspension),
        }
    }

    /// Returns whether the peer is stopping a group that is suspended here. Its heartbeats do not say
    /// when the addresses are gone, and its services may take long to stop, so ARP probes decide.
    pub(super) fn awaits_address_removal(&self, index: usize) -> bool {
        let group = &self.groups[index];
        if !group.is_suspended() || !self.settings.rules.include(Rules::LateEvidence) {
            return false;
        }
        let Some(peer) = self.context().partner() else {
            return false;
        };
        peer.claim(group.settings.id)
            .is_some_and(|claim| claim.state == ClaimState::Stopping)
    }

    /// Returns whether the addresses have had time to expire on a peer that has given way.
    fn is_removal_overdue(&self, suspension: Suspension) -> bool {
        self.clock.due(suspension.until + self.deadtime())
    }

    fn suspension_changed(&mut self, index: usize) {
        if self.settings.rules.include(Rules::LateEvidence) {
            // An earlier ARP probe must neither end a suspension, nor count as an address conflict
            // after one.
            self.groups[index].arp.forget();
        }
        let group = &self.groups[index];
        self.emit(Event::Suspended {
            key: group.settings.key.clone(),
            over: !group.is_suspended(),
        });
        self.sender.send_now();
        self.send_disabled_addresses();
    }

    /// Returns whether the group's addresses are removed on purpose. A start would add them again.
    pub(crate) fn has_disabled_addresses(&self, group: &ManagedGroup) -> bool {
        group.is_suspended() || self.quorum.disables_addresses_of(group.settings.id)
    }

    /// Sends the hands (worker) process the list of all groups whose addresses must be removed.
    pub(crate) fn send_disabled_addresses(&mut self) {
        let disabled_groups = self
            .groups
            .iter()
            .filter(|group| self.has_disabled_addresses(group));
        self.outbox.push(Output::DisableAddresses {
            groups: disabled_groups.map(|group| group.settings.id).collect(),
        });
    }
}

impl ManagedGroup {
    /// Returns whether the group can keep running without its addresses, which Systole itself must
    /// have added.
    pub(crate) fn can_suspend(&self, cx: RuleContext<'_>) -> bool {
        self.is_contestable(cx.settings)
            && self.settings.probe == ArpProbeMode::On
            && self
                .hold()
                .is_some_and(|hold| hold.up && hold.deferred_failure.is_none())
            && self.job.is_none()
            && cx
                .partner()
                .is_some_and(|peer| peer.claim(self.settings.id).is_some())
            && cx.incarnation.hands.up
            && !cx.maintenance.covers(self.settings.id)
    }
}
