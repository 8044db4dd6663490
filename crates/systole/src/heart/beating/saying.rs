//! What the core says goes out: on every medium, and beats also to the witness and the machines that are pinged.

use super::Heart;
use crate::bridge::Level;
use crate::media::serial_line::Weight;
use systole_core::{Body, Message};
use systole_sys::wait;
use systole_wire::{EncodeError, Stamp, Written};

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
        if is_beat && let Err(why) = self.pings.send(self.session.keys(), stamp.sent_at_s, wait::monotonic_ns()) {
            self.hands.log(Level::Warn, format!("cannot open an ICMP socket, so all ping nodes count as dead: {why}"));
        }
        if is_beat {
            self.keeping.said(wait::monotonic_ns());
        }
        let remarks = if is_beat { self.observer.remarks(&self.core) } else { None };
        let weight = match message.body {
            _ if is_beat => Weight::Beat,
            // A Heartbeat asks for every number that it misses.
            Body::ReqNodes if self.core.all_speak_claims() => Weight::Question,
            _ => Weight::Word,
        };
        let written = self.session.write(message, &stamp, remarks.as_ref(), self.media.has_line());
        let votes = is_beat && matches!(&message.body, Body::Status { beat: Some(beat), .. } if beat.vote.is_some());
        if let (Some(way), Ok(written), true) = (&mut self.witness, &written, votes) {
            way.send(&written.datagram);
        }
        self.send(written, weight);
        self.check_for_duplicate(message, None);
    }

    pub(super) fn send(&mut self, written: Result<Written, EncodeError>, weight: Weight) {
        match written {
            Ok(written) => {
                self.doze.said(written.steady);
                // Not fed here: we are inside the outputs of another input.
                self.changes.extend(self.media.send(written, weight, wait::monotonic_ns()));
            }
            Err(e) => self.hands.log(Level::Error, e.to_string()),
        }
    }

    /// A node that can start and stop nothing any more has lost its addresses by now, and only its beats keep the other node from taking
    /// over: nobody would serve for ever. Not where two at once would damage data, as what has run here may run still; and not among
    /// more than three, where silence is no proof.
    fn is_helpless(&self) -> bool {
        let core = &self.configuration.core;
        (core.nodes.len() == 2 || core.third.is_some())
            && self.farewell_ns.is_none()
            && !core.groups.iter().any(|group| group.once)
            && self.hang.is_missed(wait::monotonic_ns())
    }

    pub(super) fn ttl(&self) -> u32 {
        u32::try_from(self.configuration.core.nodes.len()).unwrap_or(u32::MAX).saturating_add(1)
    }
}
