//! The client's recorded HTTP results, and queries that measure outages in them.

use std::time::{Duration, Instant};

/// The result of one HTTP request. `served_by` names the node that answered, or is `None` if the
/// request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestResult {
    pub started_at: Instant,
    /// The time at which the request completed or failed.
    pub done: Instant,
    pub served_by: Option<String>,
}

/// The time from one successful response to the next, or to the end of the observation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResponseGap {
    pub length: Duration,
    pub end: Instant,
    /// The node that served the last response before the gap, if any.
    pub before: Option<String>,
    /// The node that served the first response after the gap, or `None` if no response has arrived
    /// yet.
    pub after: Option<String>,
}

/// All results, in order of completion.
#[derive(Debug, Clone, Default)]
pub struct ResponseTimeline {
    pub answers: Vec<RequestResult>,
}

impl ResponseTimeline {
    fn successes(&self) -> impl DoubleEndedIterator<Item = (Instant, &str)> {
        self.answers
            .iter()
            .filter_map(|answer| Some((answer.done, answer.served_by.as_deref()?)))
    }

    /// Returns the longest gap between successful responses in the interval. A gap that started
    /// before `from` counts in full; one that is still open ends at `until`.
    pub fn longest_gap(&self, from: Instant, until: Instant) -> ResponseGap {
        let last = self
            .successes()
            .rev()
            .find(|(at, _)| *at <= from)
            .map_or((from, None), |(at, who)| (at, Some(who)));
        self.longest(last, from, until)
    }

    /// Like [`ResponseTimeline::longest_gap`], but a gap that started earlier counts only from
    /// `from`.
    pub fn longest_gap_after(&self, from: Instant, until: Instant) -> ResponseGap {
        self.longest((from, None), from, until)
    }

    fn longest<'s>(
        &'s self,
        mut last: (Instant, Option<&'s str>),
        from: Instant,
        until: Instant,
    ) -> ResponseGap {
        let mut longest = ResponseGap {
            length: Duration::ZERO,
            end: until,
            before: None,
            after: None,
        };
        let within = self
            .successes()
            .filter(|(at, _)| *at > from && *at <= until)
            .map(|(at, who)| (at, Some(who)));
        for (at, who) in within.chain([(until, None)]) {
            let length = at.saturating_duration_since(last.0);
            if length > longest.length {
                longest = ResponseGap {
                    length,
                    end: at,
                    before: last.1.map(str::to_owned),
                    after: who.map(str::to_owned),
                };
            }
            last = (at, who);
        }
        longest
    }

    /// Sums the gaps between successful responses from `from` to `until`, ignoring gaps shorter
    /// than `least`.
    pub fn total_outage(&self, from: Instant, until: Instant, least: Duration) -> Duration {
        let within = self
            .successes()
            .map(|(at, _)| at)
            .filter(|at| *at > from && *at <= until);
        let mut last = from;
        let gaps = within
            .chain([until])
            .map(|at| at.saturating_duration_since(std::mem::replace(&mut last, at)));
        gaps.filter(|gap| *gap >= least).sum()
    }

    /// Returns the time from the last response of any other node to the first response of `new`
    /// after `from`. `None` if `new` has not responded yet.
    pub fn moved(&self, from: Instant, new: &str) -> Option<Duration> {
        let first = self
            .successes()
            .find(|(at, who)| *at > from && *who == new)?
            .0;
        let last = self
            .successes()
            .rev()
            .find(|(at, who)| *at <= first && *who != new)
            .map_or(from, |(at, _)| at);
        Some(first.saturating_duration_since(last))
    }

    /// Returns the time of the first successful response from `new` after `from`.
    pub fn first(&self, from: Instant, new: &str) -> Option<Instant> {
        self.successes()
            .find(|(at, who)| *at > from && *who == new)
            .map(|(at, _)| at)
    }

    /// Returns whether `who` served all of the last `count` requests since `from`.
    pub fn steady(&self, from: Instant, who: &str, count: usize) -> bool {
        let recent = self
            .answers
            .iter()
            .rev()
            .take_while(|answer| answer.done > from)
            .take(count);
        recent
            .filter(|answer| answer.served_by.as_deref() == Some(who))
            .count()
            == count
    }

    /// Counts the requests that failed in the interval.
    pub fn failed(&self, from: Instant, until: Instant) -> usize {
        self.answers
            .iter()
            .filter(|a| a.done > from && a.done <= until && a.served_by.is_none())
            .count()
    }

    /// Returns the node that served the latest successful response.
    pub fn newest(&self) -> Option<&str> {
        self.successes().next_back().map(|(_, who)| who)
    }
}

#[cfg(test)]
mod tests {
    //! Unit tests for `timeline`.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;

    fn timeline(start: Instant, answers: &[(u64, Option<&str>)]) -> ResponseTimeline {
        let answer = |(at, who): &(u64, Option<&str>)| RequestResult {
            started_at: start + Duration::from_millis(*at),
            done: start + Duration::from_millis(*at),
            served_by: who.map(str::to_owned),
        };
        ResponseTimeline {
            answers: answers.iter().map(answer).collect(),
        }
    }

    const A: Option<&str> = Some("a");
    const B: Option<&str> = Some("b");

    #[test]
    fn a_gap_runs_from_good_page_to_good_page() {
        let start = Instant::now();
        let ms = |n| start + Duration::from_millis(n);
        let seen = timeline(
            start,
            &[(10, A), (20, A), (25, None), (90, None), (120, B), (125, B)],
        );
        let gap = seen.longest_gap(ms(0), ms(126));
        assert_eq!(
            gap,
            ResponseGap {
                length: Duration::from_millis(100),
                end: ms(120),
                before: Some("a".into()),
                after: Some("b".into())
            }
        );
        // A gap that started before the interval counts in full.
        assert_eq!(
            seen.longest_gap(ms(50), ms(126)).length,
            Duration::from_millis(100)
        );
        // A gap that is still open counts up to the end of the interval.
        assert_eq!(
            seen.longest_gap(ms(0), ms(80)),
            ResponseGap {
                length: Duration::from_millis(60),
                end: ms(80),
                before: Some("a".into()),
                after: None
            }
        );
        assert_eq!(
            seen.longest_gap(ms(121), ms(126)).length,
            Duration::from_millis(5)
        );
        // `longest_gap_after` ignores the part of a gap before the interval, so an earlier fault's
        // outage is not counted.
        assert_eq!(
            seen.longest_gap_after(ms(100), ms(126)).length,
            Duration::from_millis(20)
        );
        assert_eq!(seen.failed(ms(0), ms(126)), 2);
    }

    #[test]
    fn total_outage_ignores_short_gaps() {
        let start = Instant::now();
        let ms = |n| start + Duration::from_millis(n);
        let seen = timeline(start, &[(10, A), (100, None), (210, B), (230, B), (400, A)]);
        assert_eq!(
            seen.total_outage(ms(0), ms(550), Duration::from_millis(100)),
            Duration::from_millis(200 + 170 + 150)
        );
        assert_eq!(
            seen.total_outage(ms(220), ms(300), Duration::from_millis(50)),
            Duration::from_millis(70)
        );
    }

    #[test]
    fn no_answer_at_all_is_one_gap() {
        let start = Instant::now();
        let until = start + Duration::from_secs(3);
        assert_eq!(
            ResponseTimeline::default().longest_gap(start, until).length,
            Duration::from_secs(3)
        );
    }

    #[test]
    fn a_move_is_from_the_last_of_the_old_to_the_first_of_the_new() {
        let start = Instant::now();
        let seen = timeline(start, &[(10, A), (20, A), (25, None), (70, B), (80, B)]);
        assert_eq!(seen.moved(start, "b"), Some(Duration::from_millis(50)));
        assert_eq!(seen.moved(start, "c"), None);
        assert_eq!(
            seen.moved(start + Duration::from_millis(75), "b"),
            Some(Duration::from_millis(60))
        );
    }

    #[test]
    fn steady_needs_the_full_number_without_a_miss() {
        let start = Instant::now();
        let seen = timeline(start, &[(10, A), (20, None), (30, A), (40, A)]);
        assert!(seen.steady(start, "a", 2));
        assert!(!seen.steady(start, "a", 3));
        assert!(!seen.steady(start, "b", 1));
        assert!(
            !seen.steady(start + Duration::from_millis(35), "a", 2),
            "only what came since the moment counts"
        );
        assert!(!seen.steady(start + Duration::from_millis(40), "a", 1));
    }
}
