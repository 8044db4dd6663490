//! Suppresses repeated reports, even when several different ones alternate.

use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Minimum interval between two reports of the same value.
const AGAIN: Duration = Duration::from_secs(60);
/// Maximum number of values tracked. Further ones are not suppressed.
const MOST: usize = 16;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Told<T>(Vec<(T, Moment)>);

impl<T> Default for Told<T> {
    fn default() -> Self {
        Told(Vec::new())
    }
}

impl<T: PartialEq> Told<T> {
    /// Returns whether `what` should be reported, and if so records it as reported.
    pub(crate) fn is_news(&mut self, what: T, now: Moment) -> bool {
        self.0.retain(|(_, at)| now.since(*at) < AGAIN);
        let known = self.0.iter().any(|(told, _)| *told == what);
        if !known && self.0.len() < MOST {
            self.0.push((what, now));
        }
        !known
    }

    /// Returns the values that are still suppressed, the newest first.
    pub(crate) fn recent(&self, now: Moment) -> impl Iterator<Item = &T> {
        self.0.iter().rev().filter(move |(_, at)| now.since(*at) < AGAIN).map(|(value, _)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().map(|(value, _)| value)
    }
}
