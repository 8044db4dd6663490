//! Forwards the core's probe, witness and fence requests to the hands process.

use super::Heart;
use systole_protocol::bridge::{GroupRequest, ToHands};
use systole_types::{Input, NetworkRequest};

impl Heart {
    /// Forwards a request, adding the peer's source addresses, which only this process knows.
    pub(super) fn forward_request(&mut self, question: NetworkRequest) {
        match question {
            NetworkRequest::Probe { group, span_ms } => {
                self.hands.queue(&ToHands::GroupRequest(GroupRequest::Probe { group, span_ms }))
            }
            NetworkRequest::CheckHost { node, span_ms } => {
                let addresses = self.media.addresses_of(Some(&node));
                self.hands.queue(&ToHands::Examine { node, addresses, span_ms });
            }
            NetworkRequest::HostProbe { node, links } => {
                let addresses = self.media.addresses_of(Some(&node));
                self.hands.queue(&ToHands::HostProbe { node, links, addresses });
            }
            NetworkRequest::Store { create } => self.hands.queue(&ToHands::WitnessLease { create }),
            NetworkRequest::Challenge { step } => self.hands.queue(&ToHands::Challenge { step }),
            NetworkRequest::Grant { copy, number } => self.hands.queue(&ToHands::WriteGrant { copy, number }),
            NetworkRequest::Fence { node, shoot } => self.hands.queue(&ToHands::Fence { node, shoot }),
            NetworkRequest::LookOutside { interfaces } => self.probe_neighbours(interfaces),
        }
    }

    fn probe_neighbours(&mut self, interfaces: Vec<String>) {
        self.looks_on.clone_from(&interfaces);
        let nodes = self.media.addresses_of(None);
        self.hands.queue(&ToHands::LookOutside { interfaces, nodes });
    }

    /// Repeats the neighbour probe request for a restarted hands process.
    pub(super) fn resume_neighbour_probes(&mut self) {
        if !self.looks_on.is_empty() {
            self.probe_neighbours(self.looks_on.clone());
        }
    }

    pub(super) fn poll_serial_power(&mut self) {
        for (link, power) in self.media.powers() {
            self.feed(Input::Power { link, power });
        }
    }
}
