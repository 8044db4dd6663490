//! The moment of the input at hand, and the next one at which something is due by itself. A rule that asks whether a moment has come
//! sets the alarm for it by that, so that nobody can wait without being woken.
//! Not here: any clock of a machine; moments come with the inputs.

use crate::node::Stalls;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Clock {
    pub(crate) now: Moment,
    /// Rules only read, and ask all the same. (Atomic, as the simulator shares worlds between its threads.)
    alarm: AtomicU64,
    /// When this node did not run, and so could not see what its clock shows.
    pub(crate) stalls: Stalls,
}

impl Clock {
    pub(crate) fn starting(now: Moment) -> Clock {
        Clock { now, alarm: AtomicU64::new(u64::MAX), stalls: Stalls::default() }
    }

    /// Everything that waits is about to ask anew.
    pub(crate) fn clear_alarm(&mut self) {
        *self.alarm.get_mut() = u64::MAX;
    }

    /// Has that moment come? If not, this node is woken when it has.
    pub(crate) fn due(&self, at: Moment) -> bool {
        let due = at <= self.now;
        if !due && at < self.alarm() {
            self.alarm.store(at.0, Relaxed);
        }
        due
    }

    /// Somebody has to look again at once.
    pub(crate) fn ring(&self) {
        self.alarm.store(self.now.0, Relaxed);
    }

    pub(crate) fn alarm(&self) -> Moment {
        Moment(self.alarm.load(Relaxed))
    }
}

impl Clone for Clock {
    fn clone(&self) -> Clock {
        Clock { now: self.now, alarm: AtomicU64::new(self.alarm().0), stalls: self.stalls.clone() }
    }
}
