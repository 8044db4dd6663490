//! Checks S12 by comparison: a core must make the same decisions with and without a replay of
//! frames that it has already received. Frames that were never delivered are excluded, because they
//! look new.

use super::{FAR, Invariant};
use crate::network::SimLinkKind;
use crate::node::logic::NodeLogic;
use crate::world::SimWorld;
use std::time::Duration;
use systole_types::{
    Claim, Event, Generation, Input, Message, MessageBody, Moment, Output, Sequence,
};

/// The maximum number of replay attacks per run for which the core's decisions are compared with
/// and without the replay.
const COMPARED_MAX: u32 = 2;
/// The number of frames that are replayed at once.
const REPEATED: usize = 20;

impl SimWorld {
    /// Checks, before a replay attack, that frames which the node has already received change
    /// nothing.
    pub(crate) fn check_repeats(&mut self, to: usize) {
        let node = &self.nodes[to];
        // A node with a wrong key rejects the frames anyway.
        if !self.checks_invariants
            || self.oracle.compared >= COMPARED_MAX
            || !node.runs()
            || node.legacy
            || node.wrong_key > 0
        {
            return;
        }
        let frames = self.received_frames(to);
        if frames.is_empty() {
            return;
        }
        self.oracle.compared += 1;
        self.compare(to, &frames);
    }

    /// Reports a violation if these frames change the core's decisions.
    pub(super) fn compare(&mut self, to: usize, frames: &[(usize, Message)]) {
        let span = self.plan.timing().deadtime() + 2 * self.plan.timing().keepalive();
        let without = self.decisions(to, &[], span);
        let with = self.decisions(to, frames, span);
        // Skip the comparison if the node raised its generation (start counter). That is the
        // correct reaction to any message, however old, that reports a higher one.
        if with.raised {
            return;
        }
        // Compare reported group states separately from jobs and events, because a heartbeat sent
        // early may change the order between the two.
        let differs = [
            (with.claim_changes, without.claim_changes),
            (with.work, without.work),
        ]
        .into_iter()
        .find(|(a, b)| a != b);
        self.oracle.applied.count(Invariant::S12);
        if let Some((with, without)) = differs {
            let (with, without) = first_difference(&with, &without);
            let name = &self.nodes[to].name;
            let what = format!(
                "{name} receives {} replayed frames, and outputs {with} instead of {without}",
                frames.len()
            );
            self.oracle.violate(Invariant::S12, self.now, what);
        }
    }

    /// Returns the recorded datagrams that node `to` has received since its daemon started, the
    /// newest last.
    fn received_frames(&mut self, to: usize) -> Vec<(usize, Message)> {
        let mut frames = Vec::new();
        for recorded in self.recorded.clone() {
            if recorded.from == to || self.links[recorded.link].1 != SimLinkKind::Lan {
                continue;
            }
            let Ok(message) = self.reader.read(&recorded.frame, &self.keys, false) else {
                continue;
            };
            let Some(number) = message.generation.zip(message.sequence) else {
                continue;
            };
            let observed = &self.oracle.observations[to];
            // Require a genuine message on this link from the sender's current run. If the node has
            // seen only replays from that run, it may have rejected any of them, and differently on
            // each link.
            let confirmed_at = observed
                .links
                .get(&(recorded.from, recorded.link))
                .map(|(_, own)| *own);
            let is_current = |received: &super::LastReceived| {
                received.number.0 == number.0 && confirmed_at >= Some(received.incarnation_since)
            };
            if !self.oracle.received[to][recorded.from]
                .as_ref()
                .is_some_and(is_current)
            {
                continue;
            }
            let received = observed.numbers.get(&recorded.from);
            // Skip frames that may rightly have an effect. One from before the sender's restart
            // gets a response, in case the sender has lost its generation; one that is new on this
            // link shows that the link works.
            let newest = observed
                .links
                .get(&(recorded.from, recorded.link))
                .map(|(newest, _)| *newest);
            // Replay only frames that the node has acknowledged in its heartbeats. A frame that it
            // distrusted on arrival would count as new.
            let acknowledged = observed.acknowledged.get(&recorded.from).copied();
            // Ignore the link's newest sequence number if it was forged or reused: frames below
            // such a number are still new to the node.
            let near = |newest: (Generation, Sequence)| {
                acknowledged.is_some_and(|b| newest.1.0 <= b.1.0.saturating_add(FAR))
            };
            let newest = newest
                .filter(|newest| *newest > self.oracle.doubted[to][recorded.from] && near(*newest));
            let present = |up_to: (Generation, Sequence)| up_to.0 == number.0 && number <= up_to;
            if newest.is_some_and(present)
                && acknowledged.is_some_and(present)
                && received.is_some_and(|numbers| numbers.get(number).is_some())
            {
                frames.push((recorded.link, message));
            }
        }
        frames.split_off(frames.len().saturating_sub(REPEATED))
    }

    /// Returns the decisions of a clone of the core that receives these frames, and then nothing
    /// for `span`.
    fn decisions(
        &self,
        to: usize,
        frames: &[(usize, Message)],
        span: Duration,
    ) -> ObservedDecisions {
        let node = &self.nodes[to];
        let Some(mut core) = node.core.clone() else {
            return ObservedDecisions::default();
        };
        let mut now = node.clock.shows(self.now);
        let end = now + span;
        // Start from the group states in the node's last heartbeat, so that repeating them does not
        // count as a decision.
        let last_beat = self.oracle.observations[to].beat.as_ref();
        let mut decided = ObservedDecisions {
            claims: last_beat.map_or_else(Vec::new, |beat| beat.claims.clone()),
            ..ObservedDecisions::default()
        };
        for (link, message) in frames {
            core.handle(
                now,
                Input::Received {
                    link: self.links[*link].0.clone(),
                    message: message.clone(),
                },
            );
            decided.until_asleep(&mut core, now);
        }
        while now < end && !decided.has_ended {
            core.handle(now, Input::Tick);
            now = decided
                .until_asleep(&mut core, now)
                .max(now + Duration::from_nanos(1));
        }
        decided
    }
}

/// A core's outputs as text, for comparison. Harmless reactions to replayed frames, such as extra
/// messages, are left out.
#[derive(Default)]
struct ObservedDecisions {
    /// Each change of the group states that the core reports in its heartbeats.
    claim_changes: Vec<String>,
    /// Jobs, events and responses, with their times.
    work: Vec<String>,
    claims: Vec<Claim>,
    /// True if the core has raised its generation, the number that identifies this run of the
    /// daemon.
    raised: bool,
    has_ended: bool,
}

impl ObservedDecisions {
    /// Collects all outputs, and returns the core's next wake-up time.
    fn until_asleep(&mut self, core: &mut NodeLogic, now: Moment) -> Moment {
        loop {
            match core.poll() {
                Output::SleepUntil(at) => return at,
                // A replay may cause earlier or extra heartbeats, so record only changes of the
                // group states in them.
                Output::Send(Message {
                    body:
                        MessageBody::Status {
                            beat: Some(beat), ..
                        },
                    ..
                }) if beat.claims != self.claims => {
                    self.claims = beat.claims.clone();
                    self.claim_changes
                        .push(format!("the claims {:?}", self.claims));
                }
                Output::Send(_) | Output::Report(Event::OldGeneration { .. }) => {}
                Output::Report(Event::GenerationRaised { .. }) => self.raised = true,
                // A core that has ended ignores ticks, and keeps its last wake-up time.
                output @ (Output::Exit | Output::Restart { .. }) => {
                    self.work.push(format!("{} ms {output:?}", now.as_ms()));
                    self.has_ended = true;
                }
                output => self.work.push(format!("{} ms {output:?}", now.as_ms())),
            }
        }
    }
}

fn first_difference(with: &[String], without: &[String]) -> (String, String) {
    let same = with.iter().zip(without).take_while(|(a, b)| a == b).count();
    let show = |all: &[String]| {
        all.get(same)
            .cloned()
            .unwrap_or_else(|| "nothing more".to_owned())
    };
    (show(with), show(without))
}
