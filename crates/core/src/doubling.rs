//! What happens again and again waits twice as long each time, and after a long quiet time it begins anew.
//! Not here: what is counted, and from when on.

use std::time::Duration;

/// No pause is longer than the first one so often doubled.
const DOUBLINGS: u32 = 6;

/// The pause after the first time is `first`, then twice as long each time.
pub(crate) fn doubled(first: Duration, times: u32) -> Duration {
    first.saturating_mul(1 << times.saturating_sub(1).min(DOUBLINGS))
}

/// After this long without another time all of them are forgotten: twice the longest pause.
pub(crate) fn forgotten_after(first: Duration) -> Duration {
    doubled(first, u32::MAX).saturating_mul(2)
}
