//! Tracks frames from a peer that are rejected for a wrong key or version.
//!
//! Their content is ignored, but they show that the peer is not dead (decision 16). The heart
//! process attributes them to a peer; see group/safety.rs for their effect on failover.

use crate::clock::CoreClock;
use crate::peer::Peer;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::input::RejectReason;
use systole_types::names::{Generation, LinkName};
use systole_types::time::Moment;

/// This many consecutive rejected frames indicate a misconfigured peer rather than corruption.
const STREAK_MIN: u32 = 3;
/// How long rejected frames from an unknown source address can block a failover. Any host can put a
/// peer's name in a frame.
const UNKNOWN_SOURCE_MAX: Duration = Duration::from_secs(600);

/// The rejected messages that claimed to be from one peer.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RejectedMessages {
    /// The frames rejected since the last accepted one.
    pub(super) streak: Option<RejectionStreak>,
    /// The peer's highest generation (start counter) that was rejected as too old, so that each is
    /// reported only once. `reported_at` is the time of the last report.
    pub(crate) old_generation: Option<Generation>,
    pub(crate) reported_at: Option<Moment>,
    /// Whether messages below the peer's highest sequence number arrive while it is considered
    /// gone.
    pub(crate) overtaken: bool,
}

/// A streak of frames from one peer that were rejected for the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RejectionStreak {
    pub(crate) why: RejectReason,
    pub(crate) link: LinkName,
    count: u32,
    since: Moment,
    pub(crate) last: Moment,
    /// When the latest frame from a known address of the peer arrived, if any did.
    known_source_at: Option<Moment>,
    pub(crate) reported: bool,
}

impl RejectionStreak {
    /// Counts a rejected frame. `known_source` means that it came from a known address of the peer.
    pub(super) fn add(
        streak: &mut Option<RejectionStreak>,
        (why, link, known_source): (RejectReason, LinkName, bool),
        fresh: Duration,
        now: Moment,
    ) {
        let before = streak
            .take()
            .filter(|r| r.why == why && now.since(r.last) < fresh);
        let count = before.as_ref().map_or(0, |r| r.count).saturating_add(1);
        let since = before.as_ref().map_or(now, |r| r.since);
        let reported = before.as_ref().is_some_and(|r| r.reported);
        let known_source = if known_source {
            Some(now)
        } else {
            before.and_then(|r| r.known_source_at)
        };
        *streak = Some(RejectionStreak {
            why,
            link,
            count,
            since,
            last: now,
            known_source_at: known_source,
            reported,
        });
    }

    /// Until when these rejected frames show that the peer is alive; `None` if too few. Each counts
    /// for `fresh`.
    pub(crate) fn until(&self, fresh: Duration) -> Option<Moment> {
        let strange = (self.last + fresh).min(self.since + UNKNOWN_SOURCE_MAX);
        let until = self
            .known_source_at
            .map_or(strange, |at| strange.max(at + fresh));
        (self.count >= STREAK_MIN).then_some(until)
    }

    /// Whether enough frames in a row were rejected to rule out corruption, the last of them within
    /// `fresh`.
    pub(crate) fn lasts(&self, fresh: Duration, now: Moment) -> bool {
        self.count >= STREAK_MIN && now.since(self.last) < fresh
    }
}

impl Peer {
    /// Whether the peer's frames keep being rejected, even if it has not been declared dead yet.
    pub(crate) fn is_rejected(&self, fresh: Duration, now: Moment) -> bool {
        let streak = self.rejected.streak.as_ref();
        streak.is_some_and(|streak| streak.until(fresh) > Some(now))
    }

    /// The reason for rejection, if rejected frames are the only evidence that the peer is alive.
    pub(crate) fn ongoing_rejection(
        &self,
        fresh: Duration,
        clock: &CoreClock,
    ) -> Option<RejectReason> {
        if self.is_alive() {
            return None;
        }
        let streak = self.rejected.streak.as_ref()?;
        streak
            .until(fresh)
            .filter(|until| !clock.due(*until))
            .map(|_| streak.why)
    }
}

#[cfg(test)]
mod tests {
    use super::{RejectionStreak, UNKNOWN_SOURCE_MAX};
    use std::time::Duration;
    use systole_types::api::input::RejectReason;
    use systole_types::names::LinkName;
    use systole_types::time::Moment;

    const FRESH: Duration = Duration::from_secs(10);

    fn at(s: u64) -> Moment {
        Moment(s * 1_000_000_000)
    }

    fn row(seconds: impl Iterator<Item = u64>, known_source: bool) -> RejectionStreak {
        let mut streak = None;
        for s in seconds {
            RejectionStreak::add(
                &mut streak,
                (RejectReason::Key, LinkName("eth0".into()), known_source),
                FRESH,
                at(s),
            );
        }
        streak.unwrap_or_else(|| unreachable!())
    }

    #[test]
    fn two_damaged_frames_are_not_a_streak() {
        let two = row(0..2, true);
        assert_eq!((two.until(FRESH), two.lasts(FRESH, at(2))), (None, false));
        let many = row(0..20, true);
        assert_eq!(
            (
                many.until(FRESH),
                many.lasts(FRESH, at(28)),
                many.lasts(FRESH, at(29))
            ),
            (Some(at(29)), true, false)
        );
    }

    #[test]
    fn frames_far_apart_are_not_a_streak() {
        assert_eq!(row((0..10).map(|n| n * 11), true).until(FRESH), None);
    }

    #[test]
    fn streak_expires_only_for_an_unknown_source() {
        let strange = row(0..2000, false);
        assert_eq!(strange.until(FRESH), Some(at(0) + UNKNOWN_SOURCE_MAX));
        assert!(strange.lasts(FRESH, at(2001)), "it is still shown");
        assert_eq!(row(0..2000, true).until(FRESH), Some(at(2009)));
    }
}
