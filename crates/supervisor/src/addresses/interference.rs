//! Counts how often other programs interfere with addresses and routes, so that Systole does not
//! repair them endlessly.

use super::Subnet;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;
use systole_types::{GroupId, Moment};

/// A kind of interference by another program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interference {
    /// A held address was removed. Above the limit, repairs pause for one window.
    Removed(IpAddr),
    /// A held address was re-added and failed duplicate address detection. Above the limit, it is
    /// left unusable.
    Duplicate(IpAddr),
    /// The subnet route of a held address was removed. Above the limit, the repair is delayed.
    Route(Subnet),
    /// An address or route of the group had to be restored. Above the limit, the group fails.
    Repaired(GroupId),
    /// An address of a group that runs elsewhere was added. Above the limit, it stays, and this
    /// node cannot run the group.
    Stray(GroupId),
}

impl Interference {
    /// Returns how many occurrences of this interference are tolerated, and within which time
    /// window.
    pub fn limit(self) -> (usize, Duration) {
        match self {
            Interference::Removed(_) => (3, Duration::from_secs(10)),
            Interference::Duplicate(_) => (1, Duration::from_mins(10)),
            Interference::Route(_) => (1, Duration::from_secs(1)),
            Interference::Repaired(_) => (5, Duration::from_mins(10)),
            Interference::Stray(_) => (3, Duration::from_mins(10)),
        }
    }
}

/// The times of recent interference, by kind and subject.
#[derive(Debug, Clone, Default)]
pub struct InterferenceCounts(BTreeMap<Interference, VecDeque<Moment>>);

impl InterferenceCounts {
    /// Records one occurrence, and returns whether the limit is exceeded.
    pub fn record(&mut self, kind: Interference, now: Moment) -> bool {
        self.0.entry(kind).or_default().push_back(now);
        self.exceeds_limit(kind, now)
    }

    /// Returns whether the limit is currently exceeded.
    pub fn exceeds_limit(&mut self, kind: Interference, now: Moment) -> bool {
        let (tolerated, _) = kind.limit();
        self.count(kind, now) > tolerated
    }

    /// Returns the number of occurrences within the window.
    pub fn count(&mut self, kind: Interference, now: Moment) -> usize {
        let Some(times) = self.0.get_mut(&kind) else {
            return 0;
        };
        let (_, window) = kind.limit();
        times.retain(|at| now.since(*at) < window);
        times.len()
    }

    /// Resets a count.
    pub fn forget(&mut self, kind: Interference) {
        self.0.remove(&kind);
    }
}
