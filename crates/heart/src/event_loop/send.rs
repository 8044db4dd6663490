//! Sends the core's messages on every link. Each heartbeat also goes to the witness and triggers
//! the pings.

use super::Heart;
use systole_host::links::serial_line::QueueClass;
use systole_protocol::bridge::LogLevel;
use systole_sys::wait;
use systole_types::{Message, MessageBody};
use systole_wire::{EncodeError, EncodedMessage, MessageStamp};

impl Heart {
    pub(super) fn send_message(&mut self, message: &Message) {
        if self.must_fall_silent() {
            return;
        }
        // Pass queued jobs to the hands process first, so that they do not wait while this message
        // is signed and sent.
        self.hands.send();
        self.crash_goodbye.observe_sent(message);
        // A serial link queues only one heartbeat, so a retransmitted one must not count as the
        // newest.
        let newest = message.sequence == Some(self.core.newest_beat());
        let is_beat = newest && matches!(message.body, MessageBody::Status { .. });
        let load = self.load.line(wait::monotonic_ns());
        let stamp = MessageStamp {
            sent_at_s: (wait::wall_ms() / 1000).max(1),
            load,
            ttl: self.ttl(),
        };
        if is_beat
            && let Err(why) =
                self.pings
                    .send(self.session.keys(), stamp.sent_at_s, wait::monotonic_ns())
        {
            self.hands.log(
                LogLevel::Warn,
                format!(
                    "cannot open an ICMP socket, so all ping nodes count as dead: {why}. Check that systoled has \
                     CAP_NET_RAW"
                ),
            );
        }
        if is_beat {
            self.address_renewal.heartbeat_sent(wait::monotonic_ns());
        }
        let remarks = if is_beat {
            self.status_tracker.remarks(&self.core)
        } else {
            None
        };
        let class = match message.body {
            _ if is_beat => QueueClass::Beat,
            // A liveness request may be dropped only if all peers run Systole: a legacy peer asks
            // again for every message that it misses.
            MessageBody::ReqNodes if self.core.all_peers_run_systole() => QueueClass::Droppable,
            _ => QueueClass::Ordered,
        };
        let encoded = self.session.write(
            message,
            &stamp,
            remarks.as_ref(),
            self.link_set.has_serial_link(),
        );
        let votes = is_beat
            && matches!(&message.body, MessageBody::Status { beat: Some(beat), .. } if beat.vote.is_some());
        if let (Some(channel), Ok(encoded), true) = (&mut self.witness, &encoded, votes) {
            channel.send(&encoded.datagram);
        }
        self.send(encoded, class);
        self.check_for_duplicate(message, None);
    }

    pub(super) fn send(&mut self, encoded: Result<EncodedMessage, EncodeError>, class: QueueClass) {
        match encoded {
            Ok(encoded) => {
                self.batching.sent(encoded.steady);
                // Queue any link changes for later, because the core's output for another input is
                // still being processed.
                self.changes
                    .extend(self.link_set.send(encoded, class, wait::monotonic_ns()));
            }
            Err(e) => self.hands.log(LogLevel::Error, e.to_string()),
        }
    }

    /// Returns true if this node must stop sending so that a peer takes over. Without the hands
    /// process its addresses have expired, and only its heartbeats prevent a failover. This does
    /// not apply if running twice would damage data, because services may still run here, nor with
    /// more than three nodes, where silence causes no failover.
    fn must_fall_silent(&self) -> bool {
        let core = &self.configuration.core;
        (core.nodes.len() == 2 || core.quorum.is_some())
            && self.exit_deadline_ns.is_none()
            && !core.groups.iter().any(|group| group.has_data)
            && self.hang.is_missing(wait::monotonic_ns())
    }

    pub(super) fn ttl(&self) -> u32 {
        u32::try_from(self.configuration.core.nodes.len())
            .unwrap_or(u32::MAX)
            .saturating_add(1)
    }
}
