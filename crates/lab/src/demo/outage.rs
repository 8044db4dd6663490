//! Splits an outage into Apache's share and Systole's. On a busy host Apache can take seconds to
//! stop or start, which says nothing about Systole.

use std::ops::Range;
use std::time::{Duration, Instant};

/// A time without responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Outage {
    pub length: Duration,
    /// The part in which Apache was stopping or starting.
    pub apache: Duration,
}

impl Outage {
    /// Creates an outage in which Apache neither stopped nor started.
    pub fn without_apache(length: Duration) -> Outage {
        Outage {
            length,
            apache: Duration::ZERO,
        }
    }

    /// Creates the outage `gap`, given the times in which Apache was stopping or starting.
    pub fn of(gap: &Range<Instant>, mut apache: Vec<Range<Instant>>) -> Outage {
        apache.sort_by_key(|span| span.start);
        let mut outage = Outage::without_apache(gap.end.saturating_duration_since(gap.start));
        let mut counted_until = gap.start;
        for span in apache {
            let end = span.end.min(gap.end);
            outage.apache += end.saturating_duration_since(span.start.max(counted_until));
            counted_until = counted_until.max(end);
        }
        outage
    }

    /// Returns the part that is not Apache's.
    pub fn systole(self) -> Duration {
        self.length.saturating_sub(self.apache)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_within_the_outage_counts_and_none_counts_twice() {
        let origin = Instant::now();
        let span = |from, until| {
            origin + Duration::from_millis(from)..origin + Duration::from_millis(until)
        };
        let apache = vec![span(700, 2000), span(0, 50), span(90, 300), span(200, 400)];

        let outage = Outage::of(&span(100, 1000), apache);
        assert_eq!(
            (outage.apache.as_millis(), outage.systole().as_millis()),
            (600, 300)
        );
    }
}
