//! Handles changes of the local links: opening, failure, carrier, and the power signal of serial
//! cables.

use super::links::Connectivity;
use crate::cluster::{Cluster, borrow_context};
use crate::peer::{HostCheckState, LinkCarrierLoss};
use std::time::Duration;
use systole_types::api::input::AddressPlacement;
use systole_types::api::output::Event;
use systole_types::api::signals::PowerSignal;
use systole_types::names::{GroupId, LinkName};

/// A flapping cable must stay up for this long before its next loss suggests a power failure of the
/// peer.
const STABLE_AFTER: Duration = Duration::from_secs(5);

impl Cluster {
    pub(crate) fn link_changed(&mut self, link: LinkName, open: bool, why: String) {
        let Some(local_link) = self.network.links.get_mut(&link) else {
            return;
        };
        let changed = local_link.open != open || local_link.detail != why;
        // No heartbeats can be expected on a serial link whose other end has no power.
        let returns = open && !local_link.open && local_link.power != Some(PowerSignal::Lost);
        local_link.open = open;
        local_link.detail.clone_from(&why);
        if returns {
            self.network.reconnect(self.clock.now, self.deadtime());
        }
        if changed {
            self.emit(if open {
                Event::MediumOpen { link }
            } else {
                Event::MediumFailed { link, why }
            });
        }
    }

    /// Updates the interfaces that a group's service addresses belong to.
    pub(crate) fn on_placement_changed(
        &mut self,
        group: GroupId,
        AddressPlacement { interfaces, lacks }: AddressPlacement,
    ) {
        let Some(index) = self.index_of(group) else {
            return;
        };
        let group = &mut self.groups[index];
        group.settings.interfaces = interfaces.iter().map(|(name, _)| name.clone()).collect();
        group.missing_interface = lacks;
        for (interface, carrier) in interfaces {
            self.carrier_changed(interface, carrier);
        }
    }

    /// Records a carrier change. Interfaces that no link or group uses are ignored, as container
    /// hosts create many of them.
    pub(crate) fn carrier_changed(&mut self, interface: String, carrier: bool) {
        let needed = self.settings.links.iter().any(|link| *link.0 == *interface)
            || self
                .groups
                .iter()
                .any(|group| group.settings.interfaces.contains(&interface));
        if !needed {
            return;
        }
        let before = self.network.carriers.insert(interface.clone(), carrier);
        if before != Some(carrier) && (before.is_some() || !carrier) {
            if carrier {
                if self.network.connected_since.is_none() {
                    self.network.isolated_until = Some(self.clock.now);
                    self.network.connectivity = Connectivity::Unchecked;
                }
                self.network.reconnect(self.clock.now, self.deadtime());
            } else {
                self.suspect_power_failure(&LinkName(interface.as_str().into()));
            }
            self.emit(Event::Carrier { interface, carrier });
        }
    }

    /// Records the peer's power state as signalled by a serial cable.
    pub(crate) fn power_changed(&mut self, link: &LinkName, power: PowerSignal) {
        let Some(local_link) = self.network.links.get_mut(link) else {
            return;
        };
        local_link.proven |= power == PowerSignal::Lost;
        match local_link.power.replace(power) {
            before if before == Some(power) => {}
            _ if power == PowerSignal::Lost => {
                self.suspect_power_failure(link);
                self.quorum.on_signal_lost(borrow_context!(self));
            }
            // The cable was plugged in again, or the peer was powered on.
            Some(PowerSignal::Lost) => self.network.reconnect(self.clock.now, self.deadtime()),
            _ => {}
        }
    }

    /// Suspects a power failure of the peers on a link that has lost its signal.
    ///
    /// Service networks are exempt: their cable leads to a switch, and liveness requests would
    /// delay the release that the remaining link must carry.
    fn suspect_power_failure(&mut self, link: &LinkName) {
        if self
            .groups
            .iter()
            .any(|group| group.settings.interfaces.iter().any(|i| **i == *link.0))
        {
            return;
        }
        let now = self.clock.now;
        let pause = self.keepalive();
        // Ignore a flapping cable. One earlier loss is tolerated, because that is normal while both
        // nodes boot.
        let held = now.since(self.network.reconnected);
        let holds = STABLE_AFTER.max(pause);
        let losses = self.network.links.get_mut(link).map_or(0, |local_link| {
            let before = if held < holds { local_link.losses } else { 0 };
            local_link.losses = before.saturating_add(1);
            before
        });
        let enough = match losses {
            0 => Duration::ZERO,
            1 => pause,
            _ => holds,
        };
        if held < enough {
            return;
        }
        for peer in self.peers.values_mut() {
            let heard_there = peer
                .links
                .states
                .get(link)
                .is_some_and(|link_state| link_state.up);
            if heard_there
                && peer
                    .links
                    .carrier_loss
                    .as_ref()
                    .is_none_or(|cut| now.since(cut.at) >= pause)
            {
                peer.links.carrier_loss = Some(LinkCarrierLoss {
                    at: now,
                    link: link.clone(),
                    host_check: HostCheckState::Wanted,
                });
            }
        }
    }
}
