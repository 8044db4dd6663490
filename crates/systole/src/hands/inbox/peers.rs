//! Dispatches messages from the hands processes of the peers.

use super::Inbox;
use crate::bridge::ToHeart;
use crate::hands::asides::{Aside, Others};
use std::time::Instant;
use systole_core::{Body, NodeName, Observed};

impl Inbox {
    pub(super) fn heard_from_peer(&mut self, from: NodeName, body: Body) {
        match Aside::of(&body) {
            Some(Aside::Told(all)) => self.notices.told_elsewhere(all),
            Some(Aside::Died) => drop(self.died.insert(from, Instant::now())),
            Some(Aside::SplitBrain { group, at_ms }) => self.split_brains.reported(group, from, at_ms),
            Some(Aside::Cleanup(group)) => {
                self.split_brains.clear(group);
                self.readiness.forget_unreachable(group);
            }
            Some(Aside::Probe(messages)) => self.readiness.receive(&from, messages),
            Some(Aside::ArpRequested { number, sender, target }) => {
                self.arp_suppression.requested(from, number, sender, target);
            }
            Some(Aside::ArpSeen { number, seen }) => self.arp_suppression.reported(from, number, seen),
            Some(Aside::Paused(pulse_ms)) => self.remember_gaps(from, Observed { pulse_ms, ..Observed::default() }),
            Some(Aside::Newest(_)) | None => self.comparing.heard(from, body),
        }
    }

    /// Whatever pauses one machine, such as a nightly snapshot, mostly pauses its peer too. So both learn the gap.
    pub(super) fn observed_gaps(&mut self, node: NodeName, observed: Observed) {
        if observed.pulse_ms > 0 {
            let peer = Others { nodes: vec![node.clone()], to_heart: self.to_heart.clone() };
            peer.hear_twice(Aside::Paused(observed.pulse_ms));
        }
        self.remember_gaps(node, observed);
    }

    fn remember_gaps(&mut self, node: NodeName, observed: Observed) {
        if let Some(week) = self.silences.add(node, observed) {
            self.tell_heart(ToHeart::News(week));
        }
    }
}
