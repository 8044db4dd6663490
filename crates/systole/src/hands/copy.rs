//! The copies of one group on this node: does what heart steers them to, and tells it how they stand.
//! Not here: the right (core), calling one verb (copy/verbs.rs), `start` and `stop` (agent).

mod answer;
mod course;
pub mod verbs;

use super::agent::process::Turn;
use super::task::{Locked, Task};
use super::work::Report;
use course::Course;
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_config::{Configuration, Group};
use systole_core::right::Steer;
use tokio::sync::mpsc::UnboundedSender;
use verbs::Verbs;

/// Clones are the same copies.
#[derive(Debug, Clone)]
pub struct Copies(Locked<Inner>);

#[derive(Debug)]
struct Inner {
    course: Course,
    /// Nothing is run before heart has spoken.
    steered: bool,
    /// Starts and stops under way. No other verb runs beside them.
    busy: usize,
    task: Option<Task>,
}

/// One of them, for the agent that starts and stops it.
#[derive(Debug)]
pub struct Half {
    copies: Copies,
    place: usize,
}

/// The other verbs rest while this lives.
pub struct Busy<'a>(&'a Half);

impl Copies {
    /// Nothing for a group without a copy.
    pub fn of(group: &Group, configuration: &Configuration, reports: &UnboundedSender<Report>) -> Option<Copies> {
        let scripts: Vec<_> = Verbs::of(group, configuration).map(|verbs| (verbs, false)).collect();
        if scripts.is_empty() {
            return None;
        }
        let label =
            systole_config::labels(&configuration.groups).remove(&group.key).unwrap_or_else(|| group.key.clone());
        let (turn, reports, key) = (Turn::default(), reports.clone(), group.key.clone());
        let course = Course {
            group: group.id,
            key,
            label,
            scripts,
            steer: Steer::default(),
            turn,
            verb_failed: Arc::default(),
            aside: Locked::new(BTreeSet::new()),
            reports,
        };
        Some(Copies(Locked::new(Inner { course, steered: false, busy: 0, task: None })))
    }

    pub fn half(&self, word: &str) -> Option<Half> {
        let place = self.0.lock().course.scripts.iter().position(|(verbs, _)| verbs.word == word)?;
        Some(Half { copies: self.clone(), place })
    }

    pub fn steer(&self, steer: Steer) {
        {
            let inner = &mut *self.0.lock();
            // Only `keep_primary` has changed, which must not interrupt a verb.
            if inner.steered && (inner.course.steer.serial, inner.course.steer.role) == (steer.serial, steer.role) {
                inner.course.steer = steer;
                return;
            }
        }
        self.change(|inner| (inner.course.steer, inner.steered) = (steer, true));
    }

    /// Heart is gone, so its last steer may be out of date.
    pub fn rest(&self) {
        self.change(|inner| inner.steered = false);
    }

    /// What ran is killed, and the course begins anew.
    fn change(&self, change: impl FnOnce(&mut Inner)) {
        let inner = &mut *self.0.lock();
        change(inner);
        inner.task = (inner.steered && inner.busy == 0).then(|| Task::spawn(inner.course.clone().follow()));
    }
}

impl Half {
    /// Waits until no other verb runs.
    pub async fn hold(&self) -> Busy<'_> {
        self.copies.change(|inner| inner.busy += 1);
        let (busy, turn) = (Busy(self), self.copies.0.lock().course.turn.clone());
        turn.wait().await;
        busy
    }

    /// Waits until a verb fails on the primary. That is the first sign of its death, and only its status can tell.
    pub async fn verb_failed(&self) {
        let failed = Arc::clone(&self.copies.0.lock().course.verb_failed);
        failed.notified().await;
    }

    /// Would stopping this primary keep the peer from catching up, and so from taking the group?
    pub fn is_needed_by_peer(&self) -> bool {
        let inner = self.copies.0.lock();
        inner.steered && inner.course.steer.keep_primary && inner.course.scripts[self.place].1
    }

    /// Whether it is the writer, by its start, its stop or its status.
    pub fn writes(&self, writes: bool) {
        if self.copies.0.lock().course.scripts[self.place].1 != writes {
            self.copies.change(|inner| inner.course.scripts[self.place].1 = writes);
        }
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        // Tasks are dropped with their runtime too, and then none can begin.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.0.copies.change(|inner| inner.busy -= 1);
        }
    }
}
