//! Decides when a change makes the checks of a project due.
//!
//! The checks run Compose several times. During the user's `up -d` that would take processor time from
//! the update while the site is down, and create the standby's containers for each intermediate state.

use std::time::Duration;
use systole_types::Moment;

/// A failure counts when a second check confirms it.
const CHECKS_AFTER_CHANGE: u8 = 2;
/// An update has ended when no container has changed for this long.
const SETTLE: Duration = Duration::from_secs(2);
/// The longest that changes put off a check, because a container may crash again and again.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The checks that have yet to follow a change.
#[derive(Debug, Default)]
pub(super) struct DueChecks {
    count: u8,
    update: Option<ContainerUpdate>,
}

/// The changes to the active node's containers since the last check.
#[derive(Debug, Clone, Copy)]
struct ContainerUpdate {
    first_at: Moment,
    last_at: Moment,
}

impl DueChecks {
    /// Makes the checks due at once.
    pub fn request(&mut self) {
        self.count = CHECKS_AFTER_CHANGE;
        self.update = None;
    }

    /// Makes the checks due when the active node's containers have settled.
    pub fn request_after_update(&mut self, now: Moment) {
        let is_urgent = self.count == CHECKS_AFTER_CHANGE && self.update.is_none();
        if is_urgent {
            return;
        }
        self.count = CHECKS_AFTER_CHANGE;
        self.update = Some(ContainerUpdate {
            first_at: self.update.map_or(now, |update| update.first_at),
            last_at: now,
        });
    }

    /// Returns whether a check is left, and no update holds it back.
    pub fn is_due(&self, now: Moment) -> bool {
        let Some(update) = self.update else {
            return self.count > 0;
        };
        now.since(update.last_at) >= SETTLE || now.since(update.first_at) >= DELAY_MAX
    }

    /// Counts a check that begins.
    pub fn begin(&mut self) {
        self.count = self.count.saturating_sub(1);
        self.update = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn two_checks_follow_the_end_of_an_update() {
        let mut checks = DueChecks::default();
        assert!(!checks.is_due(at(0)));
        for second in 1..=4 {
            checks.request_after_update(at(second));
            assert!(!checks.is_due(at(second + 1)));
        }

        for _ in 0..2 {
            assert!(checks.is_due(at(6)));
            checks.begin();
        }
        assert!(!checks.is_due(at(60)));
    }

    #[test]
    fn containers_that_never_settle_are_still_checked() {
        let mut checks = DueChecks::default();
        let mut checked = Vec::new();
        for second in 0..25 {
            checks.request_after_update(at(second));
            if checks.is_due(at(second)) {
                checks.begin();
                checked.push(second);
            }
        }
        assert_eq!(checked, [10, 21]);
    }

    #[test]
    fn an_update_does_not_delay_another_request() {
        let mut checks = DueChecks::default();
        checks.request_after_update(at(0));
        checks.request();
        checks.request_after_update(at(1));
        assert!(checks.is_due(at(1)));
    }
}
