//! Tracks the health of one fence device, from its status requests and its last `systole fence test`.

use super::switch::{FOREIGN, Power, Switch};
use crate::hands::work::Report;
use crate::protocol::{Fencing, Finding, FindingKey, FindingKind};
use crate::time::{ms, span};
use systole_core::NodeName;
use systole_core::readiness::{Check, FencePoll, SwitchTest};
use tokio::time::Instant;

/// The health of one fence device.
#[derive(Debug)]
pub struct Evidence {
    /// The reported state. Its `fails` field covers only status requests.
    known: Fencing,
    good: Option<Instant>,
    /// The start of the first status request that has failed since the last good one.
    pub failing_since: Option<Instant>,
    /// The device reported a live node as off, so "off" is not trusted until it reports "on".
    pub lies: bool,
    /// The device does not control this node, but another one does. `stonith_host *` lists the devices of all nodes.
    pub spare: bool,
    pub switch_test: SwitchTest,
    attempt: Attempt,
    /// Why the device failed to power the node off although it responded.
    pub refusal: Option<String>,
    /// `refusal` has changed, and is not on disk yet.
    pub refusal_unsaved: bool,
}

/// The last attempt to power the node off. Only a good response between two failures distinguishes a refusal from a
/// dead device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attempt {
    NotFailed,
    Failed,
    FailedThenAnswered,
}

/// The result of one status request.
#[derive(Debug, PartialEq, Eq)]
pub enum Poll {
    Answered(Power),
    /// The device reported "off" while the node was sending heartbeats.
    Lied,
    Failed {
        why: String,
        begun: Instant,
    },
}

impl Evidence {
    /// Creates the state for a device. `number` is its position among the node's devices, from 1.
    pub fn new(node: &NodeName, number: usize, switch: &Switch) -> Evidence {
        let (device, pretends) = (switch.to_string(), switch.pretends());
        let known =
            Fencing { node: node.clone(), number, device, tested_ms: None, fails: None, pretends, switched: false };
        Evidence {
            known,
            good: None,
            failing_since: None,
            lies: false,
            spare: false,
            switch_test: SwitchTest::Never,
            attempt: Attempt::NotFailed,
            refusal: None,
            refusal_unsaved: false,
        }
    }

    /// Returns the status, or `None` if the device is for another node.
    pub fn told(&self) -> Option<Fencing> {
        let (tested_ms, switched) = (self.good.map(|at| ms(at.elapsed())), self.switch_test.is_passed());
        (!self.spare).then(|| Fencing { tested_ms, switched, fails: self.failure(), ..self.known.clone() })
    }

    /// Returns the readiness check, or `None` if the device is for another node.
    pub fn check(&self) -> Option<Check> {
        let Fencing { node, tested_ms, fails, .. } = self.told()?;
        let poll = match (fails, tested_ms) {
            (Some(why), _) => FencePoll::Failed { why },
            (None, Some(age_ms)) => FencePoll::Answered { age_ms },
            (None, None) => FencePoll::Pending,
        };
        Some(Check::of_fence(self.about().identifier(), &node, &self.switch_test, poll))
    }

    /// Returns the finding about this device, or its resolution.
    pub fn report(&self) -> Report {
        let (about, Fencing { node, device, .. }) = (self.about(), &self.known);
        let Some(why) = self.failure() else { return Report::Mended(about) };
        let stop = if why.ends_with('?') { "" } else { "." };
        let text = format!("the {about} ({device}) does not work: {why}{stop} Test it with: systole fence test {node}");
        Report::Found(Finding::new(about, text))
    }

    /// Records a status request. `known`: some device knows the node.
    pub fn record(&mut self, poll: Poll, known: bool) {
        self.spare = known && poll == Poll::Answered(Power::Foreign);
        let is_on = matches!(poll, Poll::Answered(Power::On | Power::Untold));
        self.attempt =
            if is_on && self.attempt != Attempt::NotFailed { Attempt::FailedThenAnswered } else { Attempt::NotFailed };
        match poll {
            Poll::Answered(Power::Foreign) if !known => self.record_failure(FOREIGN.to_owned(), Instant::now()),
            Poll::Failed { why, begun } => self.record_failure(why, begun),
            Poll::Lied => {
                (self.lies, self.good, self.known.fails) = (true, None, Some(super::FenceError::FalseOff.to_string()))
            }
            // A node that really is off does not restore trust in the device.
            Poll::Answered(Power::Off) if self.lies => {}
            Poll::Answered(power) => {
                (self.failing_since, self.lies, self.known.fails) = (None, false, None);
                self.good = if power == Power::Off { self.good } else { Some(Instant::now()) };
            }
        }
    }

    /// Records an attempt to switch the node off, with the cause if it has failed.
    pub fn record_attempt(&mut self, failure: Option<&String>) {
        if (failure.is_none() || self.attempt == Attempt::FailedThenAnswered) && self.refusal.as_ref() != failure {
            (self.refusal, self.refusal_unsaved) = (failure.cloned(), true);
        }
        self.attempt = if failure.is_some() { Attempt::Failed } else { Attempt::NotFailed };
    }

    /// Records that no good answer has come since that moment, while a request is still under way.
    pub fn record_overdue(&mut self, since: Instant) {
        self.failing_since = Some(since);
        self.known.fails.get_or_insert_with(|| format!("no response within {}", span(ms(since.elapsed()))));
    }

    /// Returns true if the last status request got a credible response.
    pub fn answers(&self) -> bool {
        self.failing_since.is_none() && !self.lies
    }

    /// Records a failure. The first one is not reported, so that one lost packet raises no alarm.
    fn record_failure(&mut self, why: String, begun: Instant) {
        if !self.answers() {
            self.known.fails = Some(why);
        }
        self.failing_since.get_or_insert(begun);
    }

    fn failure(&self) -> Option<String> {
        let refused = || {
            Some(format!(
                "the device responds, but failed to power the node off when needed ({})",
                self.refusal.as_ref()?
            ))
        };
        self.known.fails.clone().or_else(|| self.switch_test.failure()).or_else(refused)
    }

    fn about(&self) -> FindingKey {
        match self.known.number {
            1 => FindingKind::Fence.of(&self.known.node),
            number => FindingKind::FallbackFence.of(format_args!("{number} of {}", self.known.node)),
        }
    }
}
