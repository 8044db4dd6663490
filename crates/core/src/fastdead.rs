//! The time of an early verdict, as arithmetic: what is known of a peer's gaps goes in, a time comes out.
//! Not here: whether a verdict may come early at all (peer/verdict.rs), and measuring (gaps.rs).

use crate::time::ms;
use crate::timing::Timing;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// `#@ fastdead`: may a verdict come before deadtime?
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FastDead {
    /// Always at deadtime.
    Off,
    /// As early as what was observed allows, and never below a floor that a virtual machine needs.
    #[default]
    Auto,
    /// The same with a floor of the owner's own.
    AtLeast(Duration),
}

impl FastDead {
    /// The least silence that the owner asks for; nothing where only deadtime counts.
    pub(crate) fn floor(self) -> Option<Duration> {
        match self {
            FastDead::Off => None,
            FastDead::Auto => Some(Duration::ZERO),
            FastDead::AtLeast(floor) => Some(floor),
        }
    }
}

/// The floor of `auto`, and a lower one for the fastest beats, which only quick machines keep up.
const FLOOR: Duration = Duration::from_millis(800);
const FLOOR_FAST: Duration = Duration::from_millis(250);
const FAST_KEEPALIVE: Duration = Duration::from_millis(50);
/// Before a day was observed nobody knows what is usual.
pub(crate) const LEARNT_S: u64 = 24 * 3600;
/// The pause between two questions to a silent node.
pub(crate) const PROBE_PAUSE: Duration = Duration::from_millis(20);
/// The time for the answer to the first question, with each floor; of an own one it gets a third. On a network that
/// is slow for a moment three questions within 60 ms are as good as none, and one lost beat would be a verdict.
const ANSWER: Duration = Duration::from_millis(500);
const ANSWER_FAST: Duration = Duration::from_millis(150);
/// Questions to a closed port go on for this long before that means anything.
const REFUSED: Duration = Duration::from_millis(100);
/// How long a suspected machine is examined. Its kernel answers within a millisecond whatever its daemon does, and
/// one question in ten may be lost.
pub(crate) const EXAMINED: Duration = Duration::from_millis(200);
/// Without a witness, a peer must miss this many beats.
const UNWITNESSED: u32 = 3;
const PROBES_MIN: u32 = 3;
const PROBES_MAX: u32 = 250;
/// A verdict against a living node by lost frames alone: once in a hundred years.
const CENTURY_S: f64 = 100.0 * 365.25 * 24.0 * 3600.0;

/// What is known of a peer's silences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Observed {
    /// The longest silence that it survived in the last seven days.
    pub worst_ms: u64,
    /// For how long of these it was watched, in seconds.
    pub for_s: u64,
    /// The longest gap of its pulse that it survived in these days.
    #[serde(default)]
    pub pulse_ms: u64,
}

impl Timing {
    /// From this silence on a node is suspected, and asked.
    pub(crate) fn suspicion(&self) -> Duration {
        self.keepalive() + self.keepalive() / 4 + Duration::from_millis(5)
    }

    /// How long a node is silent at least whose machine says that no daemon runs there.
    pub(crate) fn refused_verdict(&self) -> Duration {
        self.suspicion() + REFUSED
    }

    /// How long a node is silent at least whose cable went dead while nobody else was there to be asked.
    pub(crate) fn unwitnessed_verdict(&self) -> Duration {
        self.keepalive().saturating_mul(UNWITNESSED)
    }

    /// The early verdict time; nothing while there is none below deadtime. `loss`: share of frames that do not come.
    pub fn early_verdict(&self, observed: Observed, loss: f64) -> Option<Duration> {
        let (floor, answer) = match self.fastdead() {
            FastDead::Auto if self.keepalive() <= FAST_KEEPALIVE => (FLOOR_FAST, ANSWER_FAST),
            FastDead::Auto => (FLOOR, ANSWER),
            own => own.floor().map(|floor| (floor, floor / 3))?,
        };
        if observed.for_s < LEARNT_S {
            return None;
        }
        let asked = self.suspicion() + answer.max(PROBE_PAUSE * self.probes(loss));
        // A stall that begins just before a beat shows as a gap of a keepalive and the stall: twice that stall survives.
        let worst = Duration::from_millis(observed.worst_ms);
        let twice = self.keepalive() + worst.saturating_sub(self.keepalive()) * 2;
        let early = floor.max(asked).max(twice);
        (early < self.deadtime()).then_some(early)
    }

    /// This many questions in a row get no answer by loss alone less than once in a hundred years.
    pub(crate) fn probes(&self, loss: f64) -> u32 {
        let come = (1.0 - loss.clamp(0.0, 1.0)) * (1.0 - loss.clamp(0.0, 1.0));
        let wanted = self.keepalive().as_secs_f64() / CENTURY_S;
        let mut chance = 1.0;
        for count in 1..PROBES_MAX {
            // Products only: the same on every machine.
            chance *= 1.0 - come;
            if chance <= wanted && count >= PROBES_MIN {
                return count;
            }
        }
        PROBES_MAX
    }

    /// What `deadtime` should rather be, when the one of the files is far from what was observed.
    pub fn better_deadtime(&self, observed: Observed) -> Option<Duration> {
        if observed.for_s < LEARNT_S {
            return None;
        }
        let worst = Duration::from_millis(observed.worst_ms);
        let least = (worst * 2).max(self.keepalive() * 5 / 2);
        let ample = (worst * 3).max(self.keepalive() * 5).max(Duration::from_secs(1));
        let far = self.deadtime() < least || self.deadtime() > ample * 4;
        far.then(|| Duration::from_millis(ms(ample).div_ceil(100) * 100))
    }
}

#[cfg(test)]
mod tests;
