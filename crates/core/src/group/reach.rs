//! Tracks whether a peer has reached more ping nodes than this node for long enough to move a group. This replaces
//! Heartbeat's ipfail (decision 18).

use crate::doubling::{doubled, forgotten_after};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The reachability history of one group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reach {
    /// The time since which a peer has reached more hosts than this node.
    since: Option<Moment>,
    /// The peer's lead in ping nodes when an operator moved the group here. A lead up to this size does not move it
    /// back.
    accepted: u16,
    /// The number of recent moves caused by reachability, in either direction.
    moves: u32,
    moved: Option<Moment>,
}

impl Reach {
    /// Records how many more hosts the best peer reaches than this node.
    pub(crate) fn note(&mut self, more: u16, deadtime: Duration, now: Moment) {
        if more > 0 {
            self.goes_on(deadtime, now);
        }
        if more == 0 {
            (self.since, self.accepted) = (None, 0);
        } else {
            self.since = if more > self.accepted { self.since.or(Some(now)) } else { None };
        }
    }

    /// Restarts the timer after a stall, during which the peer's lead may have ended.
    pub(crate) fn excuse(&mut self) {
        self.since = None;
    }

    /// Keeps the backoff from resetting while the nodes still differ in reachability.
    pub(crate) fn goes_on(&mut self, deadtime: Duration, now: Moment) {
        if self.lately(deadtime, now) > 0 {
            self.moved = Some(now);
        }
    }

    /// Tolerates a peer's lead of `more` hosts, because the group was moved here deliberately.
    pub(crate) fn accept(&mut self, more: u16) {
        (self.since, self.accepted) = (None, more);
    }

    /// Records a move caused by reachability, which lengthens the backoff.
    pub(crate) fn note_move(&mut self, deadtime: Duration, now: Moment) {
        (self.moves, self.moved, self.since) = (self.lately(deadtime, now).saturating_add(1), Some(now), None);
    }

    fn lately(&self, deadtime: Duration, now: Moment) -> u32 {
        let lately = self.moved.is_some_and(|at| now.since(at) < forgotten_after(deadtime));
        if lately { self.moves } else { 0 }
    }

    /// Returns how long a change in reachability must last before the group moves. `usual` applies without recent
    /// moves.
    pub(crate) fn pause(&self, usual: Duration, deadtime: Duration, now: Moment) -> Duration {
        match self.lately(deadtime, now) {
            0 => usual,
            // Wait for two deadtimes after the first move, four after the second, and so on.
            moves => usual.max(doubled(deadtime, moves.saturating_add(1))),
        }
    }

    /// Returns when the group moves if the peer keeps its lead. `most` caps the delay.
    pub(crate) fn due_at(&self, usual: Duration, most: Duration, deadtime: Duration, now: Moment) -> Option<Moment> {
        self.since.map(|since| since + self.pause(usual, deadtime, now).min(most))
    }
}

#[cfg(test)]
mod tests {
    use super::Reach;
    use crate::time::Moment;
    use std::time::Duration;

    const USUAL: Duration = Duration::from_secs(6);
    const DEADTIME: Duration = Duration::from_secs(10);

    fn at(s: u64) -> Moment {
        Moment(s * 1_000_000_000)
    }

    fn due(reach: &Reach, now: u64) -> Option<Moment> {
        reach.due_at(USUAL, Duration::MAX, DEADTIME, at(now))
    }

    #[test]
    fn a_difference_must_last_and_one_that_ends_was_none() {
        let mut reach = Reach::default();
        reach.note(1, DEADTIME, at(10));
        reach.note(2, DEADTIME, at(12));
        assert_eq!(due(&reach, 12), Some(at(16)));
        reach.note(0, DEADTIME, at(13));
        assert_eq!(due(&reach, 13), None);
    }

    #[test]
    fn each_move_makes_the_next_one_wait_twice_as_long_and_quiet_times_forget_it() {
        let mut reach = Reach::default();
        let mut now = 0;
        for wanted in [6, 20, 40, 80, 160, 320, 640, 640] {
            assert_eq!(reach.pause(USUAL, DEADTIME, at(now)), Duration::from_secs(wanted));
            reach.note_move(DEADTIME, at(now));
            now += 100;
        }
        reach.note(1, DEADTIME, at(now));
        assert_eq!(due(&reach, now), Some(at(now + 640)));
        assert_eq!(reach.due_at(USUAL, DEADTIME, DEADTIME, at(now)), Some(at(now + 10)));
        assert_eq!(reach.pause(USUAL, DEADTIME, at(now + 1300)), USUAL);
    }

    #[test]
    fn what_was_accepted_counts_only_where_it_grows_or_ends() {
        let mut reach = Reach::default();
        reach.accept(1);
        reach.note(1, DEADTIME, at(10));
        assert_eq!(due(&reach, 10), None);
        reach.note(2, DEADTIME, at(20));
        assert_eq!(due(&reach, 20), Some(at(26)));
        reach.note(0, DEADTIME, at(30));
        reach.note(1, DEADTIME, at(40));
        assert_eq!(due(&reach, 40), Some(at(46)));
    }
}
