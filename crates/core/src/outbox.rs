//! The queue of outputs. The guard checks each one before it leaves the core.

use crate::guard::{Broken, Guard};
use crate::output::{Event, Output};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Outbox {
    pub(crate) guard: Guard,
    waiting: VecDeque<Output>,
}

impl Outbox {
    pub(crate) fn guarded_by(guard: Guard) -> Outbox {
        Outbox { guard, waiting: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, output: Output) {
        self.waiting.push_back(output);
    }

    pub(crate) fn tell(&mut self, event: Event) {
        self.push(Output::Tell(event));
    }

    pub(crate) fn tell_broken(&mut self, broken: Broken, now: Moment) {
        if self.guard.is_news(&broken, now) {
            self.tell(Event::AssertionFailed { rule: broken.rule, what: broken.what });
        }
    }

    /// Returns the next output that the guard allows.
    pub(crate) fn next(&mut self, now: Moment) -> Option<Output> {
        while let Some(output) = self.waiting.pop_front() {
            let Some(broken) = self.guard.look(&output) else { return Some(output) };
            let withhold = broken.withhold;
            self.tell_broken(broken, now);
            if !withhold {
                return Some(output);
            }
        }
        None
    }
}
