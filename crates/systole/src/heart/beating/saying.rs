//! What the core says goes out: on every medium, and beats also to the machines that are pinged.

use super::Heart;
use crate::bridge::Level;
use crate::media::serial_line::Weight;
use systole_core::{Body, Message};
use systole_sys::wait;
use systole_wire::{Stamp, message};

impl Heart {
    pub(super) fn say(&mut self, message: &Message) {
        if self.is_helpless() {
            return;
        }
        // Jobs do not wait for digests and media.
        self.hands.send();
        // A serial line keeps only one beat waiting; one that is said again must not push out the newest.
        self.last_words.heard(message);
        let newest = message.sequence == Some(self.core.newest_beat());
        let is_beat = newest && matches!(message.body, Body::Status { .. });
        let load = self.load.line(wait::monotonic_ns());
        let stamp = Stamp { sent_at_s: (wait::wall_ms() / 1000).max(1), load, ttl: self.ttl() };
        if is_beat && let Err(why) = self.pings.send(&self.keys, stamp.sent_at_s, wait::monotonic_ns()) {
            self.hands.log(Level::Warn, why);
        }
        if is_beat {
            self.keeping.said(wait::monotonic_ns());
        }
        match message::encode(message, &stamp) {
            Ok(mut frame) => {
                if is_beat && let Some(remarks) = self.observer.remarks(&self.core) {
                    systole_wire::remarks::add(&mut frame, &remarks);
                }
                let weight = match message.body {
                    _ if is_beat => Weight::Beat,
                    // A Heartbeat asks for every number that it misses.
                    Body::ReqNodes if self.core.all_speak_claims() => Weight::Question,
                    _ => Weight::Word,
                };
                let changes = self.media.send(&frame, weight, &self.keys, wait::monotonic_ns());
                // Not fed here: we are inside the outputs of another input.
                self.changes.extend(changes);
            }
            Err(e) => self.hands.log(Level::Error, e.to_string()),
        }
    }

    /// A node that can start and stop nothing any more has lost its addresses by now, and only its beats keep the other node from taking
    /// over: nobody would serve for ever. Not where two at once would damage data, as what has run here may run still; and not among
    /// several, where silence is no proof.
    fn is_helpless(&self) -> bool {
        let core = &self.configuration.core;
        core.nodes.len() == 2
            && self.farewell_ns.is_none()
            && !core.groups.iter().any(|group| group.once)
            && self.hang.is_missed(wait::monotonic_ns())
    }

    pub(super) fn ttl(&self) -> u32 {
        u32::try_from(self.configuration.core.nodes.len()).unwrap_or(u32::MAX).saturating_add(1)
    }
}
