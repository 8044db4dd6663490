//! Measures a peer's heartbeat gaps and packet loss for fast failure detection.
//!
//! See types/src/fastdead/mod.rs for the resulting timeout. The hands process persists seven days of statistics.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::fastdead::ObservedGaps;
use systole_types::time::{Moment, ms};

/// How often heartbeat statistics are persisted. A new longest gap is saved sooner, at most once per `REPORT_PAUSE`.
const REPORT_EVERY: Duration = Duration::from_secs(600);
const REPORT_PAUSE: Duration = Duration::from_secs(10);
/// The number of messages over which packet loss is averaged.
const LOSS_OVER: u64 = 5000;
const BILLION: u64 = 1_000_000_000;

/// The gap and loss statistics of one peer.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct GapTracker {
    /// The heartbeat gap statistics stored on disk, which include those that this tracker reported earlier.
    remembered: ObservedGaps,
    /// The longest heartbeat gap not yet in `remembered`. `unreported` is the longest not yet sent to be persisted.
    since: Duration,
    unreported: Duration,
    /// The longest gaps between host probe replies, in ms: not yet in `remembered`, and not yet sent to be persisted.
    #[serde(default)]
    probe_gaps: (u64, u64),
    /// How long the peer has been observed since its statistics were last sent to be persisted.
    watched: Duration,
    reported: Moment,
    /// The share of messages lost on all links, in parts per billion.
    loss: u64,
    pub(crate) lost: u64,
    /// The number of gaps between heartbeats that were longer than half the failure timeout.
    pub(crate) near_misses: u64,
}

impl GapTracker {
    /// Records a message that arrived after `gap`, with `lost` messages missing before it. `limit` is the current
    /// failure timeout.
    pub(crate) fn note(&mut self, gap: Duration, lost: u64, limit: Duration) {
        self.since = self.since.max(gap);
        self.unreported = self.unreported.max(gap);
        self.watched = self.watched.saturating_add(gap);
        self.lost = self.lost.saturating_add(lost);
        self.near_misses = self.near_misses.saturating_add(u64::from(gap > limit / 2));
        for _ in 0..lost.min(LOSS_OVER) {
            self.loss += (BILLION - self.loss) / LOSS_OVER;
        }
        self.loss -= self.loss.div_ceil(LOSS_OVER).min(self.loss);
    }

    pub(super) fn note_probe_gap(&mut self, gap: Duration) {
        self.probe_gaps = (self.probe_gaps.0.max(ms(gap)), self.probe_gaps.1.max(ms(gap)));
    }

    /// Loads the persisted statistics of the last seven days.
    pub(super) fn remember(&mut self, observed: ObservedGaps) {
        self.remembered = observed;
        self.since = self.unreported;
        self.probe_gaps.0 = self.probe_gaps.1;
    }

    /// The longest gaps of the last seven days, including those not yet persisted.
    pub(crate) fn observed(&self) -> ObservedGaps {
        let ObservedGaps { worst_ms, for_s, probe_gap_ms: host_probe_ms } = self.remembered;
        ObservedGaps {
            worst_ms: worst_ms.max(ms(self.since)),
            for_s,
            probe_gap_ms: host_probe_ms.max(self.probe_gaps.0),
        }
    }

    /// The assumed packet loss ratio: 1.5 times the measured one, since rare losses may not have been observed.
    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn loss(&self) -> f64 {
        self.loss as f64 / BILLION as f64 * 1.5
    }

    /// Returns the statistics to persist, if a report is due.
    pub(crate) fn report(&mut self, now: Moment) -> Option<ObservedGaps> {
        let worst_ms = ms(self.unreported);
        let ago = now.since(self.reported);
        let news = (worst_ms > self.remembered.worst_ms || self.probe_gaps.1 > self.remembered.probe_gap_ms)
            && ago >= REPORT_PAUSE;
        if self.watched.is_zero() || !(news || ago >= REPORT_EVERY) {
            return None;
        }
        let for_s = self.watched.as_secs();
        self.watched -= Duration::from_secs(for_s);
        self.reported = now;
        self.unreported = Duration::ZERO;
        Some(ObservedGaps { worst_ms, for_s, probe_gap_ms: std::mem::take(&mut self.probe_gaps.1) })
    }
}

#[cfg(test)]
mod tests;
