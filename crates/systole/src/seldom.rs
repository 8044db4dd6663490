//! Keeping things rare: what is told once, and what may happen only a few times in a span.
//! Not here: clocks; the caller says what time it is. A finding needs neither, as hands tells each once (hands/found.rs).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Something that is told when it begins, and not again while it lasts.
#[derive(Debug, Default)]
pub struct Once(bool);

impl Once {
    /// True the first time.
    pub fn begins(&mut self) -> bool {
        !std::mem::replace(&mut self.0, true)
    }

    /// True if it had begun.
    pub fn ends(&mut self) -> bool {
        std::mem::take(&mut self.0)
    }
}

/// A sliding window: when something happened lately.
#[derive(Debug, Clone, Default)]
pub struct Window(VecDeque<Instant>);

impl Window {
    /// How often it happened within `span` before `now`. Older moments are forgotten.
    pub fn count(&mut self, now: impl Into<Instant>, span: Duration) -> usize {
        let now = now.into();
        self.0.retain(|at| now.duration_since(*at) < span);
        self.0.len()
    }

    pub fn add(&mut self, now: impl Into<Instant>) {
        self.0.push_back(now.into());
    }

    /// Adds it, unless it has happened `most` times within `span` already.
    pub fn admit(&mut self, now: impl Into<Instant> + Copy, (most, span): (usize, Duration)) -> bool {
        let free = self.count(now, span) < most;
        if free {
            self.add(now);
        }
        free
    }
}

#[cfg(test)]
#[test]
fn a_place_in_the_window_is_free_again_after_its_span() {
    let (mut window, begun, s) = (Window::default(), Instant::now(), Duration::from_secs);
    let admitted = [0, 5, 9, 10, 14, 15].map(|at| window.admit(begun + s(at), (2, s(10))));
    assert_eq!(admitted, [true, true, false, true, false, true]);
}
