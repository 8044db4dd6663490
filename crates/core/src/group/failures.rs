//! How often a group failed on this node: restarts within a sliding window, giving up, and when it may be tried again.
//! Not here: how a failure is noticed (hands), who takes the group instead (placement.rs).

use crate::doubling::doubled;
use crate::settings::Retries;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

/// While nobody serves it, it is tried at once, then after this pause, then after twice as long, and so on.
const PAUSE: Duration = Duration::from_millis(500);
/// Nobody waits longer for a machine that may be well again by now.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A failure this long after the try before was begun is the first of a new row.
const ROW: Duration = Duration::from_secs(30);
/// While another node serves it, this one is out of the question for the window, but never for less than this.
const BAR_MIN: Duration = Duration::from_secs(10);

/// The failures of one group here.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failures {
    /// It is not to be tried here again for now.
    pub(crate) failed: Option<Failed>,
    /// The oldest first; each is forgotten by itself when it is older than the window. At most one more than the restarts
    /// that are allowed.
    recent: VecDeque<Moment>,
    given_up: Option<GivenUp>,
    /// Since it was given up it has not yet run for a whole window: one failure is one too many.
    on_trial: bool,
    /// How many tries failed soon after each other, and when the last of them was begun.
    row: u32,
    begun: Option<Moment>,
}

/// Why, and since when it has been served nowhere.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Failed {
    pub(crate) why: String,
    pub(crate) unserved_since: Option<Moment>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct GivenUp {
    /// The last time.
    at: Moment,
    /// How often, each time before the one before was forgotten.
    times: u32,
}

impl Failures {
    /// What was begun at that moment has failed. Gives how often that happened within the window, and whether it may be
    /// started here again although another node could have it.
    pub(crate) fn note(&mut self, retries: &Retries, begun: Moment, now: Moment) -> (u32, bool) {
        let follows = self.begun.is_some_and(|before| now.since(before) < ROW);
        self.row = if follows { self.row.saturating_add(1) } else { 1 };
        self.begun = Some(begun);
        self.recent.retain(|at| now.since(*at) < retries.within);
        self.recent.push_back(now);
        let count = u32::try_from(self.recent.len()).unwrap_or(u32::MAX);
        if count > retries.count {
            // What lies further back changes nothing any more.
            self.recent.pop_front();
        }
        self.on_trial &= now.since(begun) < retries.within;
        (count, count <= retries.count && !self.on_trial)
    }

    /// It is another node's turn.
    pub(crate) fn give_up(&mut self, retries: &Retries, why: &str, now: Moment) {
        let unserved_since = self.failed.take().and_then(|before| before.unserved_since);
        self.failed = Some(Failed { why: why.to_owned(), unserved_since });
        let times = match self.given_up {
            // It was let in before its time, as nobody else served: that makes nothing worse.
            Some(before) if now.since(before.at) < barred(retries, before.times) => before.times,
            Some(before) if now.since(before.at) < barred(retries, before.times) * 2 => before.times.saturating_add(1),
            _ => 1,
        };
        self.given_up = Some(GivenUp { at: now, times });
        self.on_trial = true;
    }

    /// When a node that gave it up may have it again, while another one serves.
    pub(crate) fn barred_until(&self, retries: &Retries) -> Option<Moment> {
        self.given_up.map(|g| g.at + barred(retries, g.times))
    }

    /// When it is tried here again while nobody serves it. Counted from the beginning of the last try: what ran for a while,
    /// or took long to fail, has waited.
    pub(crate) fn next_try(&self) -> Moment {
        let pause = if self.row > 1 { doubled(PAUSE, self.row - 1).min(PAUSE_MAX) } else { Duration::ZERO };
        self.begun.map_or(Moment::default(), |begun| begun + pause)
    }

    /// When it was given up last.
    pub(crate) fn given_up_at(&self) -> Option<Moment> {
        self.given_up.map(|g| g.at)
    }
}

/// How long it is barred after having been given up this many times.
fn barred(retries: &Retries, times: u32) -> Duration {
    doubled(retries.within.max(BAR_MIN), times)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const RETRIES: Retries = Retries { count: 3, within: Duration::from_secs(600) };

    fn at(s: u64) -> Moment {
        Moment::from_ms(s * 1000)
    }

    /// It had run for a second.
    fn fails(failures: &mut Failures, retries: &Retries, s: u64) -> (u32, bool) {
        failures.note(retries, at(s.saturating_sub(1)), at(s))
    }

    #[test]
    fn failures_age_one_by_one() {
        let mut failures = Failures::default();
        for (s, count) in [(0, 1), (300, 2), (500, 3)] {
            assert_eq!(fails(&mut failures, &RETRIES, s), (count, true));
        }
        // The first has aged out, the others have not.
        assert_eq!(fails(&mut failures, &RETRIES, 600), (3, true));
        assert_eq!(fails(&mut failures, &RETRIES, 700), (4, false));
        // A failure that was one too many does not push the others out of the window.
        assert_eq!(fails(&mut failures, &RETRIES, 800), (4, false));
        assert_eq!(fails(&mut failures, &RETRIES, 2000), (1, true));
    }

    #[test]
    fn after_it_was_given_up_it_has_one_try_until_it_has_run_for_a_window() {
        let mut failures = Failures::default();
        failures.give_up(&RETRIES, "it ended", at(0));
        assert_eq!(failures.note(&RETRIES, at(5000 - 599), at(5000)), (1, false));
        assert_eq!(failures.note(&RETRIES, at(5100 - 600), at(5100)), (2, true));
        assert_eq!(fails(&mut failures, &RETRIES, 5200), (3, true));
    }

    #[test]
    fn without_retries_the_first_failure_is_one_too_many() {
        let none = Retries { count: 0, within: Duration::from_secs(600) };
        let mut failures = Failures::default();
        assert_eq!(fails(&mut failures, &none, 0), (1, false));
        assert_eq!(fails(&mut failures, &none, 1), (1, false));
    }

    #[test]
    fn while_nobody_serves_it_pauses_grow_to_ten_seconds_and_begin_anew_with_each_row() {
        let mut failures = Failures::default();
        for (begun, late) in [(at(1000), 0), (at(5000), 0), (at(9000), 40)] {
            let mut begun = begun;
            for wanted in [0, 500, 1000, 2000, 4000, 8000, 10_000, 10_000] {
                failures.note(&RETRIES, begun, begun + Duration::from_millis(late));
                failures.give_up(&RETRIES, "it ended", begun);
                assert_eq!(failures.next_try().since(begun), Duration::from_millis(wanted));
                begun = failures.next_try();
            }
        }
    }

    #[test]
    fn another_node_that_serves_bars_it_for_twice_as_long_each_time() {
        let mut failures = Failures::default();
        assert_eq!(failures.barred_until(&RETRIES), None);
        let mut now = at(1000);
        for wanted in [600, 1200, 2400, 4800, 9600, 19_200, 38_400, 38_400] {
            failures.give_up(&RETRIES, "it ended", now);
            // Tried before its time, as the last resort, it is barred no longer than before.
            now = now + Duration::from_secs(1);
            failures.give_up(&RETRIES, "it ended", now);
            let next = failures.barred_until(&RETRIES).unwrap();
            assert_eq!(next.since(now), Duration::from_secs(wanted));
            now = next;
        }
        // Twice as long as it was barred without another failure: as if it had never failed.
        let quiet = now + Duration::from_secs(600 * 128);
        failures.give_up(&RETRIES, "it ended", quiet);
        assert_eq!(failures.barred_until(&RETRIES).unwrap().since(quiet), Duration::from_secs(600));
    }
}
