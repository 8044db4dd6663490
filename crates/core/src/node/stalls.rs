//! This node did not run for a while: for how long, and until when that counts.
//! Not here: what follows for peers and groups (node/waking.rs), noticing it (heart's loop does).

use crate::clock::Clock;
use crate::names::Sequence;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A stall is told of in beats for this long.
const LATELY: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Stalls {
    longest_lately: Option<(Moment, Duration)>,
    /// How many there were in this life, and the longest.
    pub(crate) count: u64,
    pub(crate) longest: Duration,
    /// End of the last one that was long enough to be held for dead in, and the number of our first message since.
    pub(crate) woke: Option<(Moment, Sequence)>,
    /// Until all that waited meanwhile is heard: what was said first may be overtaken by what follows.
    pub(crate) draining: bool,
}

impl Stalls {
    pub(crate) fn note(&mut self, stall: Duration, now: Moment) {
        self.draining = true;
        (self.count, self.longest) = (self.count.saturating_add(1), self.longest.max(stall));
        if self.lately(now) <= stall {
            self.longest_lately = Some((now, stall));
        }
    }

    /// The longest of the last minute.
    pub(crate) fn lately(&self, now: Moment) -> Duration {
        self.longest_lately.filter(|(at, _)| now.since(*at) < LATELY).map_or(Duration::ZERO, |(_, stall)| stall)
    }

    /// Did it end less than `span` ago?
    pub(crate) fn just_woken(&self, span: Duration, clock: &Clock) -> bool {
        self.woke.is_some_and(|(at, _)| !clock.due(at + span))
    }
}
