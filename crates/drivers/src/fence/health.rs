//! Tracks the health of one fence device, from its status requests and its last
//! `systole fence test`.

use super::driver::{FOREIGN, FenceDriver, PowerState};
use crate::reports::TaskReport;
use systole_protocol::time::{ms, span};
use systole_protocol::{FenceDeviceStatus, FindingKey, FindingKind};
use systole_types::NodeName;
use systole_types::readiness::{FencePoll, FenceTestResult, SafeguardCheck};
use tokio::time::Instant;

/// The health of one fence device.
#[derive(Debug)]
pub struct DeviceHealth {
    /// The reported state. Its `fails` field covers only status requests.
    known: FenceDeviceStatus,
    last_success: Option<Instant>,
    /// The start of the first status request that has failed since the last good one.
    pub failing_since: Option<Instant>,
    /// The device reported a live node as off, so "off" is not trusted until it reports "on".
    pub false_off: bool,
    /// The device does not control this node, but another one does. `stonith_host *` lists the
    /// devices of all nodes.
    pub spare: bool,
    pub switch_test: FenceTestResult,
    attempt: FenceAttempt,
    /// Why the device failed to power the node off although it responded.
    pub refusal: Option<String>,
    /// `refusal` has changed, and is not on disk yet.
    pub refusal_unsaved: bool,
}

/// The outcome of the last attempt to power the node off. A device counts as refusing, rather than
/// dead, only if it answers a status request between two failed attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FenceAttempt {
    NotFailed,
    Failed,
    FailedThenAnswered,
}

/// The result of one status request.
#[derive(Debug, PartialEq, Eq)]
pub enum DevicePoll {
    Answered(PowerState),
    /// The device reported "off" while the node was sending heartbeats.
    FalseOff,
    Failed {
        why: String,
        begun: Instant,
    },
}

impl DeviceHealth {
    /// Creates the state for a device. `number` is its position among the node's devices, from 1.
    pub fn new(node: &NodeName, number: usize, driver: &FenceDriver) -> DeviceHealth {
        let device = driver.to_string();
        let pretends = driver.is_dummy();
        let known = FenceDeviceStatus {
            node: node.clone(),
            number,
            device,
            tested_ms: None,
            fails: None,
            pretends,
            switched: false,
        };
        DeviceHealth {
            known,
            last_success: None,
            failing_since: None,
            false_off: false,
            spare: false,
            switch_test: FenceTestResult::Never,
            attempt: FenceAttempt::NotFailed,
            refusal: None,
            refusal_unsaved: false,
        }
    }

    /// Returns the status, or `None` if the device is for another node.
    pub fn status(&self) -> Option<FenceDeviceStatus> {
        let tested_ms = self.last_success.map(|at| ms(at.elapsed()));
        let switched = self.switch_test.is_passed();
        (!self.spare).then(|| FenceDeviceStatus {
            tested_ms,
            switched,
            fails: self.failure(),
            ..self.known.clone()
        })
    }

    /// Returns the readiness check, or `None` if the device is for another node.
    pub fn check(&self) -> Option<SafeguardCheck> {
        let FenceDeviceStatus {
            node,
            tested_ms,
            fails,
            ..
        } = self.status()?;
        let poll = match (fails, tested_ms) {
            (Some(why), _) => FencePoll::Failed { why },
            (None, Some(age_ms)) => FencePoll::Answered { age_ms },
            (None, None) => FencePoll::Pending,
        };
        Some(SafeguardCheck::of_fence(
            self.about().identifier(),
            &node,
            &self.switch_test,
            poll,
        ))
    }

    /// Returns a report that this fence device is failing, or else that its problem is resolved.
    pub fn report(&self) -> TaskReport {
        let about = self.about();
        let FenceDeviceStatus { node, device, .. } = &self.known;
        let text = self.failure().map(|why| {
            let stop = if why.ends_with('?') { "" } else { "." };
            format!(
                "the {about} ({device}) does not work: {why}{stop} Test it with: systole fence test {node}"
            )
        });
        TaskReport::problem(about, text)
    }

    /// Records the result of a status request. `known` is true if any of the fence devices controls
    /// the node.
    pub fn record(&mut self, poll: DevicePoll, known: bool) {
        self.spare = known && poll == DevicePoll::Answered(PowerState::Foreign);
        let is_on = matches!(
            poll,
            DevicePoll::Answered(PowerState::On | PowerState::Unknown)
        );
        self.attempt = if is_on && self.attempt != FenceAttempt::NotFailed {
            FenceAttempt::FailedThenAnswered
        } else {
            FenceAttempt::NotFailed
        };
        match poll {
            DevicePoll::Answered(PowerState::Foreign) if !known => {
                self.record_failure(FOREIGN.to_owned(), Instant::now())
            }
            DevicePoll::Failed { why, begun } => self.record_failure(why, begun),
            DevicePoll::FalseOff => {
                (self.false_off, self.last_success, self.known.fails) =
                    (true, None, Some(super::FenceError::FalseOff.to_string()))
            }
            // This device once reported a live node as off. Another "off", even a true one, does
            // not restore trust in it.
            DevicePoll::Answered(PowerState::Off) if self.false_off => {}
            DevicePoll::Answered(power) => {
                self.failing_since = None;
                self.false_off = false;
                self.known.fails = None;
                self.last_success = if power == PowerState::Off {
                    self.last_success
                } else {
                    Some(Instant::now())
                };
            }
        }
    }

    /// Records an attempt to switch the node off, with the cause if it has failed.
    pub fn record_attempt(&mut self, failure: Option<&String>) {
        if (failure.is_none() || self.attempt == FenceAttempt::FailedThenAnswered)
            && self.refusal.as_ref() != failure
        {
            self.refusal = failure.cloned();
            self.refusal_unsaved = true;
        }
        self.attempt = if failure.is_some() {
            FenceAttempt::Failed
        } else {
            FenceAttempt::NotFailed
        };
    }

    /// Marks the device as failing from the time `since`, because its status request is still
    /// unanswered.
    pub fn record_overdue(&mut self, since: Instant) {
        self.failing_since = Some(since);
        self.known
            .fails
            .get_or_insert_with(|| format!("no response within {}", span(ms(since.elapsed()))));
    }

    /// Returns true if the last status request got a credible response.
    pub fn answers(&self) -> bool {
        self.failing_since.is_none() && !self.false_off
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
        self.known
            .fails
            .clone()
            .or_else(|| self.switch_test.failure())
            .or_else(refused)
    }

    fn about(&self) -> FindingKey {
        match self.known.number {
            1 => FindingKind::Fence.of(&self.known.node),
            number => {
                FindingKind::FallbackFence.of(format_args!("{number} of {}", self.known.node))
            }
        }
    }
}
