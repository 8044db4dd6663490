//! Connects the event loop to the status tracker, which collects status data: passes it heartbeats,
//! completes status responses, and saves the groups' uptimes.

use super::Heart;
use systole_host::machine::new_session_id;
use systole_protocol::bridge::ToHands;
use systole_sys::wait;
use systole_types::{ClusterResponse, Event, Input, LinkName, RequestId};
use systole_wire::ReceivedMessage;

/// The groups' uptimes and downtimes are saved at most this often, because a thousand groups may
/// change in a row.
const SAVE_INTERVAL_NS: u64 = 500_000_000;

impl Heart {
    pub(super) fn handle_message(
        &mut self,
        at_ns: u64,
        link: LinkName,
        ReceivedMessage {
            message, remarks, ..
        }: ReceivedMessage,
    ) {
        let remarked = remarks.map(|remarks| (message.clone(), remarks));
        self.feed_at(at_ns, Input::Received { link, message });
        if let Some((beat, remarks)) = remarked {
            self.status_tracker.receive(&self.core, &beat, remarks);
        }
    }

    pub(super) fn answer(&mut self, id: RequestId, mut answer: ClusterResponse) {
        if let ClusterResponse::Status(status) = &mut answer {
            self.status_tracker.complete(&self.core, status);
            status
                .groups
                .iter_mut()
                .for_each(|group| group.name = self.labels.get(&group.key).cloned());
        }
        self.hands.queue(&ToHands::Answer { id, answer });
    }

    pub(super) fn report_event(&mut self, event: Event) {
        // The process may have been restored from a memory snapshot, and must not go on with nonces
        // that it has used before.
        if matches!(event, Event::GenerationRaised { .. }) {
            self.session.renew_id(new_session_id());
        }
        self.hands.queue(&ToHands::Event {
            at_ms: wait::wall_ms(),
            event,
        });
    }

    pub(super) fn report_safeguards(&mut self) {
        if let Some(event) = self
            .status_tracker
            .changed_quorum(&self.core)
            .or_else(|| self.status_tracker.changed_replica(&self.core))
        {
            self.report_event(event);
        }
    }

    /// Sends changed uptimes and downtimes to be saved. Waits until the hands process is ready,
    /// because until then those of the previous daemon have not been read.
    pub(super) fn save_periods(&mut self) {
        if self.ready
            && (self.moment_ns >= self.periods_due_ns || self.exit_deadline_ns.is_some())
            && let Some(periods) = self.status_tracker.changed(&self.core)
        {
            self.periods_due_ns = self.moment_ns + SAVE_INTERVAL_NS;
            self.hands.queue(&ToHands::PersistPeriods(periods));
        }
    }
}
