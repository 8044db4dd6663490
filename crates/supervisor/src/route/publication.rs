//! Judges whether the writes to a DNS route reach one server from which clients read.
//!
//! Each write raises a counter. A server must show a value once its cache has expired and a grace
//! period has passed. It is compared with the value that it first lacked, because later writes keep
//! a caching server behind at every moment.

use std::time::Duration;
use systole_types::Moment;

/// A server's answer to the query for the counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReaderAnswer {
    pub counter: Option<u64>,
    /// The time for which the server may repeat this answer from its cache.
    pub cached_for: Duration,
}

/// What is known about a server, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReaderVerdict {
    /// It has shown a write in time, and is not late with a newer one.
    Current,
    /// It has shown no write yet, but still has time.
    Pending,
    /// It does not answer. A client would turn to another server.
    Unanswered,
    /// It has missed a write, and has shown no later one in time.
    Stale,
}

/// The history of one server's answers for one name.
#[derive(Debug, Clone, Default)]
pub struct ReaderEvidence {
    /// The last value that it has shown.
    confirmed: Option<u64>,
    awaited: Option<AwaitedWrite>,
    is_stale: bool,
    silent_from: Option<Moment>,
}

#[derive(Debug, Clone, Copy)]
struct AwaitedWrite {
    value: u64,
    due: Moment,
    is_late: bool,
}

impl ReaderEvidence {
    /// Records an answer, or the lack of one. `stored` is the provider's value just before the query.
    pub fn record(
        &mut self,
        now: Moment,
        stored: u64,
        answer: Option<ReaderAnswer>,
        grace: Duration,
    ) {
        let Some(answer) = answer else {
            self.silent_from.get_or_insert(now + grace);
            return;
        };
        self.silent_from = None;

        // The counter begins again if its record is deleted.
        let oldest = self.awaited.map_or(stored, |it| it.value.min(stored));
        if let Some(found) = answer.counter
            && (oldest..=stored).contains(&found)
        {
            // A server that is late with every write must not look repaired between them.
            let was_late = self.awaited.is_some_and(|it| it.is_late);
            self.is_stale &= was_late || self.confirmed == Some(found);
            self.confirmed = Some(found);
            self.awaited = None;
            if found == stored {
                return;
            }
        }

        let awaited = self.awaited.get_or_insert(AwaitedWrite {
            value: stored,
            due: now + answer.cached_for + grace,
            is_late: false,
        });
        awaited.is_late = now >= awaited.due;
        self.is_stale |= awaited.is_late;
    }

    /// Returns whether the server's last answer lacked a write.
    pub fn is_behind(&self) -> bool {
        self.awaited.is_some() && self.silent_from.is_none()
    }

    /// Returns the verdict.
    pub fn verdict(&self, now: Moment) -> ReaderVerdict {
        if self.silent_from.is_some_and(|from| now >= from) {
            ReaderVerdict::Unanswered
        } else if self.is_stale {
            ReaderVerdict::Stale
        } else if self.confirmed.is_some() {
            ReaderVerdict::Current
        } else {
            ReaderVerdict::Pending
        }
    }
}

/// The pause before a failed test write is repeated, and the first one for a stale server.
const RETRY_INTERVAL: Duration = Duration::from_secs(90);

/// What another test write could show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteNeed {
    /// Nothing is known to be wrong, or a server still lacks the last write.
    Routine,
    /// Whether the failure of the last write was more than an accident.
    ConfirmFailure,
    /// Whether writes work again.
    Retry,
    /// Whether a stale server that has caught up gets a write in time.
    Recheck,
}

/// Decides when a name gets a test write, which raises the serial of the user's zone.
#[derive(Debug, Clone, Copy)]
pub struct WriteSchedule {
    last_write: Option<Moment>,
    /// Doubles, so that a server that is late on purpose ends up with the routine interval.
    recheck_after: Duration,
}

impl WriteSchedule {
    /// Without a last write, one is due at once.
    pub fn new(last_write: Option<Moment>) -> WriteSchedule {
        WriteSchedule {
            last_write,
            recheck_after: RETRY_INTERVAL,
        }
    }

    /// Returns whether a write is due, and counts it if so.
    pub fn begin(&mut self, now: Moment, need: WriteNeed, routine: Duration) -> bool {
        let pause = match need {
            WriteNeed::Routine => routine,
            WriteNeed::ConfirmFailure => Duration::ZERO,
            WriteNeed::Retry => RETRY_INTERVAL,
            WriteNeed::Recheck => self.recheck_after,
        };
        if self
            .last_write
            .is_some_and(|at| now < at + pause.min(routine))
        {
            return false;
        }

        self.last_write = Some(now);
        self.recheck_after = match need {
            WriteNeed::Recheck => self.recheck_after.saturating_mul(2),
            _ => RETRY_INTERVAL,
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::ReaderVerdict::{Current, Pending, Stale, Unanswered};
    use super::*;

    /// Checks every 30 s for an hour, with a write every 90 s. `answer` gets the time in seconds.
    /// Returns each change of the verdict.
    fn verdicts(answer: impl Fn(u64) -> Option<(Option<u64>, u64)>) -> Vec<ReaderVerdict> {
        let mut evidence = ReaderEvidence::default();
        let mut all = Vec::new();
        for second in (900..4500).step_by(30) {
            let now = Moment::default() + Duration::from_secs(second);
            let answer = answer(second).map(|(counter, cached_s)| ReaderAnswer {
                counter,
                cached_for: Duration::from_secs(cached_s),
            });
            evidence.record(now, second / 90, answer, Duration::from_secs(60));
            all.push(evidence.verdict(now));
        }
        all.dedup();
        all
    }

    #[test]
    fn zone_gets_one_write_a_day_even_if_a_server_is_always_late() {
        const DAY_S: u64 = 86_400;
        for (need, expected) in [
            (WriteNeed::Routine, [1; 3]),
            (WriteNeed::Recheck, [9, 1, 1]),
        ] {
            let mut schedule = WriteSchedule::new(None);
            let writes = [0, 1, 2].map(|day| {
                let seconds = (day * DAY_S..(day + 1) * DAY_S).step_by(30);
                seconds
                    .map(|second| Moment::from_ms(second * 1000))
                    .filter(|now| schedule.begin(*now, need, Duration::from_secs(DAY_S)))
                    .count()
            });
            assert_eq!(writes, expected, "{need:?}");
        }
    }

    #[test]
    fn cache_that_expires_is_no_fault() {
        let cached = |second: u64| Some((Some(second / 600 * 600 / 90), 600 - second % 600));
        assert_eq!(verdicts(cached), [Pending, Current]);
    }

    #[test]
    fn server_with_another_zone_is_stale_once_its_cache_has_expired() {
        assert_eq!(verdicts(|_| Some((None, 1800))), [Pending, Stale]);
        assert_eq!(verdicts(|_| Some((Some(9999), 0))), [Pending, Stale]);
    }

    #[test]
    fn interrupted_transfers_are_reported_until_they_work_again() {
        let frozen = |second| match second {
            1800..2700 => Some((Some(19), 0)),
            _ => Some((Some(second / 90), 0)),
        };
        assert_eq!(verdicts(frozen), [Current, Stale, Current]);
    }

    #[test]
    fn server_that_is_late_with_every_write_stays_stale() {
        let slow = |second| Some((Some((second - 85) / 90), 0));
        assert_eq!(verdicts(slow), [Pending, Stale]);
    }

    #[test]
    fn only_a_lasting_silence_counts() {
        let silent = |second| match second {
            1200 | 1800..2700 => None,
            _ => Some((Some(second / 90), 0)),
        };
        assert_eq!(verdicts(silent), [Current, Unanswered, Current]);
    }
}
