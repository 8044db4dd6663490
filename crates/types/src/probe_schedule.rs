//! The schedule of the host probe, which continuously pings a peer's kernel. The hands process and
//! the simulator share it.
//!
//! It counts unanswered probes instead of reading a clock, so a local stall is not mistaken for a
//! peer failure.

use crate::fastdead::HOST_CHECK_TIME;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// ARP is tried each time this many pings have been lost without two consecutive replies.
const ARP_AFTER: u32 = 24;

/// The protocol of a host probe, in order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HostProbeProtocol {
    /// Echo over IPv4, neighbour solicitation over IPv6.
    Icmp,
    /// The fallback if ICMP echo is filtered or rate-limited. It is sent less often, because
    /// switches limit the ARP rate.
    Arp,
}

/// A change in whether a host answers its probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HostProbeChange {
    Answers(HostProbeProtocol),
    Missing,
}

/// How often a host is probed, and when it counts as unresponsive.
#[derive(Debug)]
pub struct HostProbeTiming {
    /// The interval between probes while they are answered.
    pub period: Duration,
    timeout: Duration,
    /// The number of unanswered probes after which the host is reported as unresponsive.
    misses: u32,
    /// The number of unanswered probes that are retried immediately.
    retries: u32,
}

impl HostProbeTiming {
    /// The time from the last reply until the host is reported as unresponsive.
    pub fn missing_after(&self) -> Duration {
        self.period + self.timeout * self.misses
    }
}

impl HostProbeProtocol {
    /// The shortest time from the last reply until the peer can be declared dead.
    pub fn min_detection_time(self) -> Duration {
        self.pace().period * 2 + HOST_CHECK_TIME
    }

    /// Returns the probe intervals and limits of this protocol.
    pub fn pace(self) -> HostProbeTiming {
        let millis = Duration::from_millis;
        match self {
            HostProbeProtocol::Icmp => HostProbeTiming {
                period: millis(200),
                timeout: millis(25),
                misses: 4,
                retries: 15,
            },
            HostProbeProtocol::Arp => HostProbeTiming {
                period: millis(500),
                timeout: millis(100),
                misses: 2,
                retries: 1,
            },
        }
    }
}

/// The state machine that probes one host. Each round sends a probe, waits for a reply, records the
/// result and pauses.
#[derive(Debug, Clone, Copy, Default)]
pub struct HostProbeSchedule {
    /// The protocol of the last reply. A host that has never replied is never reported as
    /// unresponsive.
    protocol: Option<HostProbeProtocol>,
    unanswered: u32,
    /// Pings that were lost since the last two answers in a row.
    lost_pings: u32,
    pings: PingLossPattern,
    /// The last reply was read only at the end of its timeout.
    was_read_late: bool,
}

/// The pattern of ping loss. The first reply after a loss is followed by an immediate ping, which a
/// rate limit drops and random loss usually does not.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum PingLossPattern {
    /// Either all pings are answered or none are.
    #[default]
    Steady,
    /// The last ping was answered, and the one before was lost.
    JustBack,
    /// Single replies alternate with losses.
    Intermittent,
    /// The host answers ARP but only some pings, so it rate-limits ICMP. Pinging stops, because it
    /// would use up the host's allowance for all other ICMP.
    RateLimited,
}

impl HostProbeSchedule {
    fn pace(self) -> HostProbeTiming {
        self.protocol.unwrap_or(HostProbeProtocol::Icmp).pace()
    }

    /// Returns the number of unanswered probes that lasts [`HostProbeTiming::missing_after`], because
    /// the core dates the last reply by that time.
    fn miss_limit(self) -> u32 {
        let pace = self.pace();
        match self.pings {
            PingLossPattern::Steady | PingLossPattern::RateLimited => pace.misses,
            // No pause followed the last reply, so further probes fill that time.
            PingLossPattern::JustBack | PingLossPattern::Intermittent => {
                let fill = pace.period.as_millis().div_ceil(pace.timeout.as_millis());
                let fill = fill - u128::from(self.was_read_late);
                pace.misses
                    .saturating_add(u32::try_from(fill).unwrap_or(u32::MAX))
            }
        }
    }

    /// Whether the host answered pings steadily and then stopped.
    pub fn have_pings_stopped(self) -> bool {
        self.protocol == Some(HostProbeProtocol::Icmp)
            && self.pings == PingLossPattern::Steady
            && self.unanswered >= self.pace().misses
    }

    /// Returns whether the next probe of the host includes a ping.
    pub fn wants_ping(self) -> bool {
        self.pings != PingLossPattern::RateLimited
    }

    /// Returns whether the next probe of the host includes an ARP request.
    pub fn wants_arp(self) -> bool {
        self.protocol == Some(HostProbeProtocol::Arp)
            || self.lost_pings > 0 && self.lost_pings.is_multiple_of(ARP_AFTER)
    }

    /// How long to wait for the reply to a probe. A later reply counts for the next probe.
    pub fn timeout(self) -> Duration {
        self.pace().timeout
    }

    /// Records the result of one probe. Returns the change in the host's responsiveness to report
    /// to the core, if any.
    pub fn note(&mut self, answer: Option<HostProbeProtocol>) -> Option<HostProbeChange> {
        let miss_limit = self.miss_limit();
        self.note_ping(answer);
        let Some(protocol) = answer else {
            self.unanswered = self.unanswered.saturating_add(1);
            let missing = self.protocol.is_some() && self.unanswered == miss_limit;
            return missing.then_some(HostProbeChange::Missing);
        };
        let before = std::mem::replace(
            self,
            HostProbeSchedule {
                protocol: answer,
                unanswered: 0,
                was_read_late: false,
                ..*self
            },
        );
        (before.protocol != answer || before.unanswered >= miss_limit)
            .then_some(HostProbeChange::Answers(protocol))
    }

    /// Records that the reply which was just noted may be one timeout old.
    pub fn note_late_reading(&mut self) {
        self.was_read_late = true;
    }

    fn note_ping(&mut self, answer: Option<HostProbeProtocol>) {
        let lost = self.lost_pings;
        (self.pings, self.lost_pings) = match (self.pings, answer) {
            (PingLossPattern::RateLimited, _)
            | (PingLossPattern::Intermittent, Some(HostProbeProtocol::Arp)) => {
                (PingLossPattern::RateLimited, lost.wrapping_add(1))
            }
            (PingLossPattern::JustBack, Some(HostProbeProtocol::Icmp)) => {
                (PingLossPattern::Steady, 0)
            }
            (PingLossPattern::Steady, Some(HostProbeProtocol::Icmp)) if lost == 0 => {
                (PingLossPattern::Steady, 0)
            }
            // Cap the count of lost pings, so that one long outage weighs less than repeated
            // losses.
            (PingLossPattern::Steady, Some(HostProbeProtocol::Icmp)) => {
                (PingLossPattern::JustBack, lost.min(ARP_AFTER / 2))
            }
            (PingLossPattern::Intermittent, Some(HostProbeProtocol::Icmp)) => {
                (PingLossPattern::JustBack, lost)
            }
            (PingLossPattern::Steady, _) => (PingLossPattern::Steady, lost.wrapping_add(1)),
            (PingLossPattern::JustBack, Some(HostProbeProtocol::Arp)) => {
                (PingLossPattern::RateLimited, lost.wrapping_add(1))
            }
            (PingLossPattern::JustBack | PingLossPattern::Intermittent, None) => {
                (PingLossPattern::Intermittent, lost.wrapping_add(1))
            }
        };
    }

    /// Returns how long to pause before the next probe.
    pub fn pause(self) -> Duration {
        let pace = self.pace();
        if (1..=pace.retries).contains(&self.unanswered) || self.pings == PingLossPattern::JustBack
        {
            Duration::ZERO
        } else {
            pace.period
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Probes a living machine for `span`. `passes` says whether a ping at that time is answered.
    /// Returns the time of the last ping.
    fn last_ping(
        span: Duration,
        mut passes: impl FnMut(Duration) -> bool,
    ) -> (Duration, HostProbeSchedule) {
        let mut schedule = HostProbeSchedule::default();
        let mut now = Duration::ZERO;
        let mut last = Duration::ZERO;
        while now < span {
            last = if schedule.wants_ping() { now } else { last };
            let echo = (schedule.wants_ping() && passes(now)).then_some(HostProbeProtocol::Icmp);
            let waited = if echo.is_some() {
                Duration::ZERO
            } else {
                schedule.timeout()
            };
            schedule.note(echo.or(schedule.wants_arp().then_some(HostProbeProtocol::Arp)));
            now += waited.max(schedule.pause());
        }
        (last, schedule)
    }

    #[test]
    fn a_host_is_missing_at_the_same_time_after_any_last_reply() {
        let reply = Some(HostProbeProtocol::Icmp);
        for history in 0..1_u32 << 9 {
            let mut schedule = HostProbeSchedule::default();
            for round in 0..8 {
                schedule.note(reply.filter(|_| history >> round & 1 == 1));
            }
            schedule.note(reply);

            // The pause counts from the probe, so it includes the wait for a reply that is read late.
            let mut silence = schedule.pause();
            if history >> 8 == 1 {
                schedule.note_late_reading();
                silence = silence.max(schedule.timeout());
            }
            loop {
                silence += schedule.timeout();
                if schedule.note(None) == Some(HostProbeChange::Missing) {
                    break;
                }
            }

            let expected = HostProbeProtocol::Icmp.pace().missing_after();
            assert_eq!(silence, expected, "after the replies {history:09b}");
            assert_eq!(schedule.note(reply), reply.map(HostProbeChange::Answers));
        }
    }

    #[test]
    fn a_rate_limit_ends_the_pings_for_good() {
        for interval in [210, 250, 333, 500, 1000, 6000].map(Duration::from_millis) {
            let mut next = Duration::ZERO;
            let (last, schedule) = last_ping(Duration::from_secs(60), |now| {
                let passes = now >= next;
                next = if passes { now + interval } else { next };
                passes
            });
            assert!(
                last < interval + Duration::from_secs(1),
                "one ping in {interval:?}: pinged until {last:?}"
            );
            assert_eq!(schedule.protocol, Some(HostProbeProtocol::Arp));
        }
    }

    #[test]
    fn lost_pings_and_a_filter_that_is_removed_are_no_rate_limit() {
        let mut count = 0;
        let (_, lossy) = last_ping(Duration::from_secs(60), |_| {
            count += 1;
            count % 3 != 0
        });
        let (_, filtered) = last_ping(Duration::from_secs(60), |now| {
            !(10..30).contains(&now.as_secs())
        });
        assert_eq!(
            [lossy.protocol, filtered.protocol],
            [Some(HostProbeProtocol::Icmp); 2]
        );
    }
}
