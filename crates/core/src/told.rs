//! What was told lately, so that the same thing is not told again at every moment, also where two things take turns.
//! Not here: what is worth telling.

use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The same thing is told again after this long at the earliest.
const AGAIN: Duration = Duration::from_secs(60);
/// This many different ones are kept apart; more are told as they come.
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
    /// Is it worth telling? Then it counts as told.
    pub(crate) fn is_news(&mut self, what: T, now: Moment) -> bool {
        self.0.retain(|(_, at)| now.since(*at) < AGAIN);
        let known = self.0.iter().any(|(told, _)| *told == what);
        if !known && self.0.len() < MOST {
            self.0.push((what, now));
        }
        !known
    }
}
