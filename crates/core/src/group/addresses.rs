//! Decides how long this node keeps the service addresses of its groups.
//!
//! An orderly stop removes the addresses last. They are removed first if a peer may have them, or
//! if their interface has no carrier. See timing.rs for the lifetime of an address.

use crate::cluster::Cluster;
use crate::group::{GroupState, Interruption, StopReason};
use std::time::Duration;
use systole_types::api::job::{GroupCondition, Job, JobKind};
use systole_types::api::network::ArpProbeMode;
use systole_types::api::output::Output;
use systole_types::names::GroupId;
use systole_types::settings::rules::Rules;

/// The longest stall after which a group only loses its addresses instead of being stopped. After a
/// longer stall the services may not resume correctly, and the peer may have rebooted.
const SHORT_STALL: Duration = Duration::from_secs(20);

impl Cluster {
    /// Returns the groups whose service addresses this node may keep and renew.
    pub fn entitled(&self) -> impl Iterator<Item = GroupId> {
        self.groups
            .iter()
            .filter(|g| g.has_addresses())
            .map(|g| g.settings.id)
    }

    /// Handles service addresses that expired because they were not renewed.
    ///
    /// A peer may have taken over, so each group is suspended or stopped before the next heartbeat.
    /// Groups under maintenance are exempt: their addresses last longer, and no peer takes over.
    pub(crate) fn on_addresses_expired(&mut self) {
        let is_short_stall = self.clock.stalls.draining
            && self.clock.stalls.longest_recent(self.clock.now) < SHORT_STALL;
        for index in 0..self.groups.len() {
            let group = &self.groups[index];
            if is_short_stall && group.can_suspend(self.context()) {
                self.suspend_briefly(index, Interruption::Stall);
            } else if !group.is_suspended()
                && !self
                    .maintenance
                    .keeps_addresses(&self.clock, group.settings.id)
            {
                self.give_up(index, &StopReason::AddressesExpired);
            }
        }
    }

    /// Gives up a group whose addresses a new hands process has not found, if the peer is silent.
    ///
    /// Without a quorum, only those addresses kept the peer from taking over. Restarting the group
    /// would add them unchecked, whereas a new start waits for ARP probes.
    pub(super) fn give_up_if_addresses_lost(&mut self, index: usize, found: GroupCondition) {
        let group = &self.groups[index];
        let are_lost = matches!(found, GroupCondition::Stopped | GroupCondition::Partial);
        if !are_lost || group.hold().is_none() || self.maintenance.covers(group.settings.id) {
            return;
        }

        let relies_on_probes = group.settings.probe == ArpProbeMode::On
            && !self.quorum.lease(&self.settings).is_needed();
        let is_peer_silent = self
            .context()
            .partner()
            .is_some_and(|peer| !peer.is_alive());
        if relies_on_probes && is_peer_silent && self.settings.rules.include(Rules::LateEvidence) {
            self.give_up(index, &StopReason::Interrupted);
        }
    }

    /// Stops a group that a peer may be running, and removes its service addresses first.
    pub(crate) fn give_up(&mut self, index: usize, reason: &StopReason) {
        if self.groups[index].claim_state().runs() {
            self.decide_lingering(index, reason);
            let step = self.groups[index].release(reason, None, self.clock.now);
            self.apply_step(index, step);
        }
        self.lose_addresses(index);
    }

    /// Removes the addresses early during an orderly stop, if a peer already runs the group or the
    /// carrier is lost.
    ///
    /// Without carrier, a peer may take the addresses while a slow service is still stopping, and
    /// the carrier may then return.
    pub(super) fn reconcile_addresses(&mut self, index: usize) {
        let group = &self.groups[index].settings;
        let elsewhere = self
            .peers
            .values()
            .any(|p| p.claim(group.id).is_some_and(|c| c.state.runs()));
        if elsewhere
            || group
                .interfaces
                .iter()
                .any(|interface| self.network.lacks_carrier(interface))
        {
            self.lose_addresses(index);
        }
    }

    /// Reissues the running stop job, so that the hands (worker) process removes the service
    /// addresses immediately.
    fn lose_addresses(&mut self, index: usize) {
        let group = &mut self.groups[index];
        let GroupState::Stopping {
            orderly: in_order, ..
        } = &mut group.state
        else {
            return;
        };
        if !std::mem::take(in_order) {
            return;
        }
        if let Some((id, kind @ (JobKind::Stop | JobKind::Yield | JobKind::Withdraw))) = group.job {
            let group = group.settings.id;
            self.outbox.push(Output::Run(Job {
                id,
                group,
                kind,
                with: None,
                addresses_first: true,
                voluntary: false,
                restart: false,
                last_resort: false,
                may_promote: false,
            }));
        }
    }
}
