//! Detects a hung hands process. It renews no addresses, so the kernel would remove them while our
//! heartbeats prevent a failover. Killing it is safe, because its successor adopts the running
//! resources.

use std::time::Duration;
use systole_host::timer::FixedTimer;

const SECOND_NS: u64 = 1_000_000_000;
/// The shortest time after which the hands process counts as hung. It has normal priority, so it
/// can be slow on an overloaded host.
const TIMEOUT_MIN_NS: u64 = 2 * SECOND_NS;
/// The longest time before a silent hands process counts as hung. It also applies if addresses do
/// not expire.
const TIMEOUT_MAX_NS: u64 = 10 * SECOND_NS;
/// The restart has helped once the hands process has answered for this long.
const RECOVERY_NS: u64 = 60 * SECOND_NS;
/// The timeout is doubled at most this often.
const DOUBLINGS_MAX: u32 = 5;
/// The hands process counts as missing after this long without a message. Any successful restart
/// takes less.
const MISSING_TIMEOUT: FixedTimer = FixedTimer::new("hands-missing", Duration::from_secs(30));

/// The state of the regular checks that the hands process still responds.
#[derive(Debug)]
pub struct HangDetector {
    timeout_ns: u64,
    /// The serial number of the hands process that was checked last, and the time of that check.
    last_check: Option<(u64, u64)>,
    answered: bool,
    /// The number of hands processes that were killed without a recovery between them.
    kills: u32,
    last_kill_ns: u64,
    /// When the last message from the current or an earlier hands process arrived.
    last_message_ns: u64,
}

/// What the event loop must do next to supervise the hands process.
#[derive(Debug, PartialEq, Eq)]
pub enum LivenessAction {
    Wait,
    Check,
    /// The liveness check has been unanswered for this long.
    Hangs {
        for_ns: u64,
    },
}

impl HangDetector {
    /// Sets the timeout to half the address lifetime, so that a new hands process can still renew
    /// the addresses in time.
    pub fn new(lifetime_s: Option<u32>, now_ns: u64) -> HangDetector {
        let timeout_ns = lifetime_s
            .map_or(TIMEOUT_MAX_NS, |s| {
                (u64::from(s) * SECOND_NS / 2).max(TIMEOUT_MIN_NS)
            })
            .min(TIMEOUT_MAX_NS);
        HangDetector {
            timeout_ns,
            last_check: None,
            answered: true,
            kills: 0,
            last_kill_ns: now_ns,
            last_message_ns: now_ns,
        }
    }

    /// Returns whether to wait, check the hands process, or treat it as hung. `child` is its serial
    /// number, if it runs.
    pub fn poll(&mut self, child: Option<u64>, now_ns: u64) -> LivenessAction {
        let Some(child) = child else {
            return LivenessAction::Wait;
        };
        let last_check = self.last_check.filter(|(who, _)| *who == child);
        let since_ns = last_check.map(|(_, at_ns)| now_ns.saturating_sub(at_ns));
        match since_ns {
            Some(for_ns) if !self.answered && for_ns >= self.current_timeout_ns() => {
                self.last_check = None;
                self.kills = self.kills.saturating_add(1);
                self.last_kill_ns = now_ns;
                LivenessAction::Hangs { for_ns }
            }
            Some(for_ns) if !self.answered || for_ns < self.timeout_ns / 2 => LivenessAction::Wait,
            _ => {
                self.last_check = Some((child, now_ns));
                self.answered = false;
                LivenessAction::Check
            }
        }
    }

    /// Returns how long a check may be unanswered. If a successor hangs too, the machine may be too
    /// slow to start one in time, and the same timeout would kill every further one.
    fn current_timeout_ns(&self) -> u64 {
        self.timeout_ns << self.kills.saturating_sub(1).min(DOUBLINGS_MAX)
    }

    /// Records a response to the liveness check.
    pub fn answered(&mut self) {
        self.answered = true;
        if let Some((_, checked_ns)) = self.last_check
            && checked_ns.saturating_sub(self.last_kill_ns) >= RECOVERY_NS
        {
            self.kills = 0;
        }
    }

    /// Records that a message from the child has arrived.
    pub fn message_received(&mut self, now_ns: u64) {
        self.last_message_ns = now_ns;
    }

    /// Returns true if no hands process has worked for a long time, for example because the system
    /// disk has failed.
    pub fn is_missing(&self, now_ns: u64) -> bool {
        Duration::from_nanos(now_ns.saturating_sub(self.last_message_ns)) >= MISSING_TIMEOUT.get()
    }

    /// Resets the timers after a stall of this process, which must not count against the child.
    pub fn stalled(&mut self, now_ns: u64) {
        self.last_message_ns = now_ns;
        if let Some((_, at_ns)) = &mut self.last_check {
            *at_ns = now_ns;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: u64 = SECOND_NS;

    #[test]
    fn child_that_stops_responding_is_hung() {
        let mut hang = HangDetector::new(Some(9), 0);
        assert_eq!(hang.poll(Some(1), 0), LivenessAction::Check);
        assert_eq!(hang.poll(Some(1), 4 * S), LivenessAction::Wait);
        hang.answered();
        assert_eq!(hang.poll(Some(1), 4 * S), LivenessAction::Check);
        assert_eq!(hang.poll(Some(1), 8 * S), LivenessAction::Wait);
        assert_eq!(
            hang.poll(Some(1), 8 * S + S / 2),
            LivenessAction::Hangs {
                for_ns: 4 * S + S / 2
            }
        );
    }

    /// Lets a new child stay silent until it is killed, and returns how many seconds that took.
    fn silence(hang: &mut HangDetector, child: u64, now_ns: &mut u64) -> u64 {
        loop {
            if let LivenessAction::Hangs { for_ns } = hang.poll(Some(child), *now_ns) {
                return for_ns / S;
            }
            *now_ns += S;
        }
    }

    #[test]
    fn slow_successors_get_more_time_until_one_has_recovered() {
        let mut hang = HangDetector::new(Some(4), 0);
        let mut now_ns = 0;
        let waits = [1, 2, 3, 4, 5, 6, 7, 8].map(|child| silence(&mut hang, child, &mut now_ns));
        assert_eq!(waits, [2, 2, 4, 8, 16, 32, 64, 64]);

        // One answer is no recovery: the work that follows it may be what takes too long.
        hang.poll(Some(9), now_ns);
        hang.answered();
        assert_eq!(silence(&mut hang, 9, &mut now_ns), 64);

        now_ns += RECOVERY_NS;
        hang.poll(Some(10), now_ns);
        hang.answered();
        assert_eq!(silence(&mut hang, 10, &mut now_ns), 2);
    }

    #[test]
    fn new_child_gets_a_fresh_check() {
        let mut hang = HangDetector::new(None, 0);
        assert_eq!(hang.poll(Some(1), 0), LivenessAction::Check);
        assert_eq!(hang.poll(None, 20 * S), LivenessAction::Wait);
        assert_eq!(hang.poll(Some(2), 20 * S), LivenessAction::Check);
    }

    #[test]
    fn hands_is_missing_after_long_silence_but_not_after_own_stall() {
        let mut hang = HangDetector::new(None, 0);
        assert!(!hang.is_missing(29 * S) && hang.is_missing(30 * S));
        hang.message_received(30 * S);
        hang.stalled(70 * S);
        assert!(!hang.is_missing(99 * S) && hang.is_missing(100 * S));
    }

    #[test]
    fn own_stall_does_not_count_against_the_child() {
        let mut hang = HangDetector::new(Some(1), 0);
        assert_eq!(hang.poll(Some(1), 0), LivenessAction::Check);
        hang.stalled(30 * S);
        assert_eq!(hang.poll(Some(1), 30 * S), LivenessAction::Wait);
        assert_eq!(
            hang.poll(Some(1), 32 * S),
            LivenessAction::Hangs { for_ns: 2 * S }
        );
    }
}
