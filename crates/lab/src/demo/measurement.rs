//! One outage of the demo, and its verdict. Only a mistake of Systole fails, never a long time.

use super::decisions::Detection;
use super::outage::Outage;
use std::fmt;
use std::time::Duration;

/// Something that Systole must not do, however busy the host is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    SplitBrain,
    /// Systole waited for the named timer, although it had quicker evidence.
    NeedlessWait(&'static str),
    /// The address moved or Apache was restarted, although it worked.
    NeedlessInterruption,
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mistake::SplitBrain => f.write_str("Both nodes had the service address."),
            Mistake::NeedlessWait(timer) => write!(f, "Systole needlessly waited for {timer}."),
            Mistake::NeedlessInterruption => f.write_str("Systole interrupted a working service."),
        }
    }
}

/// What a step has observed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Measurement {
    pub outage: Outage,
    /// The time within which Systole's share stays on an idle host.
    pub usual: Duration,
    pub split_brain: Duration,
    pub needless: Option<Mistake>,
}

impl Measurement {
    /// Describes a move that `expected` should have triggered, and `actual` did.
    pub fn of_move(
        outage: Outage,
        split_brain: Duration,
        expected: Detection,
        actual: Detection,
    ) -> Measurement {
        let usual = match expected {
            Detection::Handover => Duration::from_millis(500),
            // The probes take up to 0.7 s.
            Detection::Fast => Duration::from_secs(1),
            Detection::Deadtime | Detection::RestartTimeout => {
                super::DEADTIME + Duration::from_millis(300)
            }
        };
        Measurement {
            outage,
            usual,
            split_brain,
            needless: (actual > expected).then_some(Mistake::NeedlessWait(actual.awaited())),
        }
    }

    /// Returns the reason why the step fails, if it does.
    pub fn mistake(&self) -> Option<Mistake> {
        if !self.split_brain.is_zero() {
            return Some(Mistake::SplitBrain);
        }
        self.needless
    }

    /// Returns whether Systole did everything right, but took longer than usual.
    pub fn is_slow(&self) -> bool {
        self.mistake().is_none() && self.outage.systole() > self.usual
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn power_failure(outage_ms: u64, split_brain_ms: u64, actual: Detection) -> Measurement {
        let outage = Outage::without_apache(Duration::from_millis(outage_ms));
        Measurement::of_move(
            outage,
            Duration::from_millis(split_brain_ms),
            Detection::Fast,
            actual,
        )
    }

    #[test]
    fn a_slow_move_passes_and_is_noted() {
        let slow = power_failure(20_000, 0, Detection::Fast);
        assert_eq!((slow.mistake(), slow.is_slow()), (None, true));
        assert!(!power_failure(600, 0, Detection::Fast).is_slow());
    }

    #[test]
    fn a_split_brain_or_a_needless_wait_fails_however_short() {
        assert_eq!(
            power_failure(1, 1, Detection::Fast).mistake(),
            Some(Mistake::SplitBrain)
        );
        assert_eq!(
            power_failure(1, 0, Detection::Deadtime).mistake(),
            Some(Mistake::NeedlessWait("deadtime"))
        );
    }
}
