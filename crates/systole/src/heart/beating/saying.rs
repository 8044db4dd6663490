//! Sends the core's messages on every link. Each heartbeat also goes to the witness and triggers the pings.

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
        // Flush jobs first, so that they do not wait for signing and sending.
        self.hands.send();
        // A serial link queues only one heartbeat, so a retransmitted one must not count as the newest.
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
            // A legacy peer requests every sequence number that it misses, so this may be dropped only without one.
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
                // Deferred, because the core's output for another input is still being processed.
                self.changes.extend(self.media.send(written, weight, wait::monotonic_ns()));
            }
            Err(e) => self.hands.log(Level::Error, e.to_string()),
        }
    }

    /// Returns true if this node must stop sending so that a peer takes over. Without the hands process its addresses
    /// have expired, and only its heartbeats prevent a failover. This does not apply if running twice would damage
    /// data, because services may still run here, nor with more than three nodes, where silence causes no failover.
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
