//! Detects a hung hands process. It renews no addresses, so the kernel would remove them while our heartbeats prevent a
//! failover. Killing it is safe, because its successor adopts the running resources.

use std::time::Duration;
use systole_host::timer::FixedTimer;

const SECOND_NS: u64 = 1_000_000_000;
/// The shortest timeout. The hands process has normal priority, so it can be slow on an overloaded host.
const TIMEOUT_MIN_NS: u64 = 2 * SECOND_NS;
/// The longest timeout, which also applies if addresses do not expire.
const TIMEOUT_MAX_NS: u64 = 10 * SECOND_NS;
/// The hands process counts as missing after this long without a message. Any successful restart takes less.
const MISSED: FixedTimer = FixedTimer::new("hands-missing", Duration::from_secs(30));

/// The state of the liveness checks.
#[derive(Debug)]
pub struct HangDetector {
    timeout_ns: u64,
    /// The child that was checked last, and when.
    asked: Option<(u64, u64)>,
    answered: bool,
    /// When the last message from any child arrived.
    spoke_ns: u64,
}

/// The action that the loop must take.
#[derive(Debug, PartialEq, Eq)]
pub enum LivenessAction {
    Wait,
    Ask,
    /// The liveness check has been unanswered for this long.
    Hangs {
        for_ns: u64,
    },
}

impl HangDetector {
    /// Sets the timeout to half the address lifetime, so that a new hands process can still renew the addresses in
    /// time.
    pub fn new(lifetime_s: Option<u32>, now_ns: u64) -> HangDetector {
        let timeout_ns = lifetime_s
            .map_or(TIMEOUT_MAX_NS, |s| (u64::from(s) * SECOND_NS / 2).max(TIMEOUT_MIN_NS))
            .min(TIMEOUT_MAX_NS);
        HangDetector { timeout_ns, asked: None, answered: true, spoke_ns: now_ns }
    }

    /// Returns the next action. `child` is the serial number of the running child, if any.
    pub fn poll(&mut self, child: Option<u64>, now_ns: u64) -> LivenessAction {
        let Some(child) = child else { return LivenessAction::Wait };
        let asked = self.asked.filter(|(who, _)| *who == child);
        let since_ns = asked.map(|(_, at_ns)| now_ns.saturating_sub(at_ns));
        match since_ns {
            Some(for_ns) if !self.answered && for_ns >= self.timeout_ns => {
                self.asked = None;
                LivenessAction::Hangs { for_ns }
            }
            Some(for_ns) if !self.answered || for_ns < self.timeout_ns / 2 => LivenessAction::Wait,
            _ => {
                self.asked = Some((child, now_ns));
                self.answered = false;
                LivenessAction::Ask
            }
        }
    }

    /// Records a response to the liveness check.
    pub fn answered(&mut self) {
        self.answered = true;
    }

    /// Records that a message from the child has arrived.
    pub fn spoke(&mut self, now_ns: u64) {
        self.spoke_ns = now_ns;
    }

    /// Returns true if no hands process has worked for a long time, for example because the system disk has failed.
    pub fn is_missed(&self, now_ns: u64) -> bool {
        Duration::from_nanos(now_ns.saturating_sub(self.spoke_ns)) >= MISSED.get()
    }

    /// Resets the timers after a stall of this process, which must not count against the child.
    pub fn stalled(&mut self, now_ns: u64) {
        self.spoke_ns = now_ns;
        if let Some((_, at_ns)) = &mut self.asked {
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
        assert_eq!(hang.poll(Some(1), 0), LivenessAction::Ask);
        assert_eq!(hang.poll(Some(1), 4 * S), LivenessAction::Wait);
        hang.answered();
        assert_eq!(hang.poll(Some(1), 4 * S), LivenessAction::Ask);
        assert_eq!(hang.poll(Some(1), 8 * S), LivenessAction::Wait);
        assert_eq!(hang.poll(Some(1), 8 * S + S / 2), LivenessAction::Hangs { for_ns: 4 * S + S / 2 });
    }

    #[test]
    fn new_child_gets_a_fresh_check() {
        let mut hang = HangDetector::new(None, 0);
        assert_eq!(hang.poll(Some(1), 0), LivenessAction::Ask);
        assert_eq!(hang.poll(None, 20 * S), LivenessAction::Wait);
        assert_eq!(hang.poll(Some(2), 20 * S), LivenessAction::Ask);
    }

    #[test]
    fn hands_is_missed_when_none_has_spoken_for_long_and_not_because_heart_slept() {
        let mut hang = HangDetector::new(None, 0);
        assert!(!hang.is_missed(29 * S) && hang.is_missed(30 * S));
        hang.spoke(30 * S);
        hang.stalled(70 * S);
        assert!(!hang.is_missed(99 * S) && hang.is_missed(100 * S));
    }

    #[test]
    fn own_stall_does_not_count_against_the_child() {
        let mut hang = HangDetector::new(Some(1), 0);
        assert_eq!(hang.poll(Some(1), 0), LivenessAction::Ask);
        hang.stalled(30 * S);
        assert_eq!(hang.poll(Some(1), 30 * S), LivenessAction::Wait);
        assert_eq!(hang.poll(Some(1), 32 * S), LivenessAction::Hangs { for_ns: 2 * S });
    }
}
