//! How often a group was taken here, by what ground and in what time, and how often something of it failed: for metrics.
//! Not here: the single decisions (record).

use super::decision::{Mark, Record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The counts of one group since the machine started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    pub takeovers: BTreeMap<Ground, u64>,
    pub failures: u64,
    pub took: Took,
}

/// What allowed a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ground {
    /// An operator asked for it on this node.
    Asked,
    /// The former owner counted as dead.
    Silence,
    /// The former owner let it go.
    Release,
    /// Nobody had it.
    Free,
}

impl Ground {
    /// As a label.
    pub fn word(self) -> &'static str {
        match self {
            Ground::Asked => "asked",
            Ground::Silence => "silence",
            Ground::Release => "release",
            Ground::Free => "free",
        }
    }

    fn of(record: &Record) -> Ground {
        let has = |mark| record.stages.iter().any(|stage| stage.mark == mark);
        match record.from {
            _ if has(Mark::Asked) => Ground::Asked,
            _ if has(Mark::Verdict) => Ground::Silence,
            Some(_) => Ground::Release,
            None => Ground::Free,
        }
    }
}

/// A histogram with fixed limits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Took {
    counts: [u64; LIMITS.len() + 1],
    pub sum_ms: u64,
}

/// From a planned move of a warm group to a data base that recovers.
const LIMITS: [u64; 10] = [50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 120_000];

impl Took {
    fn add(&mut self, ms: u64) {
        let place = LIMITS.iter().position(|limit| ms <= *limit).unwrap_or(LIMITS.len());
        if let Some(count) = self.counts.get_mut(place) {
            *count += 1;
        }
        self.sum_ms = self.sum_ms.saturating_add(ms);
    }

    /// Each limit with what lies below it and above the one before; the last has none.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<u64>, u64)> + '_ {
        LIMITS.iter().copied().map(Some).chain([None]).zip(self.counts)
    }
}

impl Tally {
    /// A start has ended well at that moment.
    pub fn taken(&mut self, record: &Record, now_ns: u64) {
        *self.takeovers.entry(Ground::of(record)).or_default() += 1;
        if let Some(first) = record.stages.iter().map(|stage| stage.at_ns).min() {
            self.took.add(now_ns.saturating_sub(first) / 1_000_000);
        }
    }
}
