//! The crash notice: a heartbeat that claims no group, followed by a shutdown notice.
//!
//! The hands process sends it after the heart process has died and all groups are stopped, so that the peers need not
//! wait for deadtime.

use crate::beat::{Beat, ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::message::{Body, Message};
use crate::names::Sequence;
use crate::node::Course;
use crate::node::speaking::GOODBYES;
use crate::time::ms;

/// The offset of the crash notice above our newest sequence number. It exceeds what is sent before the notice is
/// renewed, but is too small for a peer to treat as a suspicious jump.
const AHEAD: u64 = 64;

impl Cluster {
    /// Returns the messages to send if the heart process dies. They stay valid for [`Cluster::LAST_WORDS_HOLD`] more
    /// messages.
    ///
    /// The list is empty if a group has failed to stop, or if the shutdown notice was already sent.
    pub fn last_words(&self) -> Vec<Message> {
        if matches!(self.life.course, Course::Farewell { .. } | Course::Ended)
            || self.groups.iter().any(|g| g.here() == ClaimState::Blocked)
        {
            return Vec::new();
        }
        let goodbyes = if self.old_peer().is_some() { 1 } else { GOODBYES };
        let first = self.voice.said.0.saturating_add(AHEAD);
        let numbers = (0..).map(|step| Sequence(first.saturating_add(step)));
        let bodies = (0..goodbyes).flat_map(|_| [self.last_status(), Body::ShutDone]);
        numbers.zip(bodies).map(|(number, body)| self.message(None, Some(number), body)).collect()
    }

    /// The number of messages after which the crash notice must be rebuilt.
    pub const LAST_WORDS_HOLD: u64 = AHEAD / 4;

    fn last_status(&self) -> Body {
        let mut claims: Vec<_> = self.groups.iter().map(|g| g.claim(Fitness::Unable)).collect();
        for claim in claims.iter_mut().filter(|claim| claim.state != ClaimState::Idle) {
            // Mark running groups as failed, so that a node in a crash loop does not get them back each time.
            if claim.state.runs() {
                claim.fitness = Fitness::Failed;
            }
            (claim.state, claim.to) = (ClaimState::Idle, None);
        }
        Body::Status {
            state: self.life.state,
            deadtime_ms: Some(ms(self.deadtime())),
            flow_control: true,
            beat: Some(std::sync::Arc::new(Beat { leaving: true, claims, ..self.beat() })),
        }
    }
}
