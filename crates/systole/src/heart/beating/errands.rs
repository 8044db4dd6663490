//! Forwards the core's probe, witness and fence requests to the hands process.

use super::Heart;
use crate::bridge::{Errand, ToHands};
use systole_core::{Input, Question};

impl Heart {
    /// Forwards a request, adding the peer's source addresses, which only this process knows.
    pub(super) fn ask_hands(&mut self, question: Question) {
        match question {
            Question::Probe { group, span_ms } => self.hands.say(&ToHands::Errand(Errand::Probe { group, span_ms })),
            Question::Examine { node, span_ms } => {
                let addresses = self.media.addresses_of(Some(&node));
                self.hands.say(&ToHands::Examine { node, addresses, span_ms });
            }
            Question::Pulse { node, links } => {
                let addresses = self.media.addresses_of(Some(&node));
                self.hands.say(&ToHands::Pulse { node, links, addresses });
            }
            Question::Folder { create } => self.hands.say(&ToHands::Folder { create }),
            Question::Challenge { step } => self.hands.say(&ToHands::Challenge { step }),
            Question::Right { copy, number } => self.hands.say(&ToHands::Right { copy, number }),
            Question::Fence { node, shoot } => self.hands.say(&ToHands::Fence { node, shoot }),
            Question::LookOutside { interfaces } => self.look_outside(interfaces),
        }
    }

    fn look_outside(&mut self, interfaces: Vec<String>) {
        self.looks_on.clone_from(&interfaces);
        let nodes = self.media.addresses_of(None);
        self.hands.say(&ToHands::LookOutside { interfaces, nodes });
    }

    /// Repeats the neighbour probe request for a restarted hands process.
    pub(super) fn look_again(&mut self) {
        if !self.looks_on.is_empty() {
            self.look_outside(self.looks_on.clone());
        }
    }

    pub(super) fn hear_powers(&mut self) {
        for (link, power) in self.media.powers() {
            self.feed(Input::Power { link, power });
        }
    }
}
