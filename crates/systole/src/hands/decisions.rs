//! The last decisions about each group here: why, on what facts, and when each stage was reached, from the last beat heard
//! to the first good answer. Not here: the decisions (core), measuring (executor, heart), showing them (ctl/why.rs).

#[cfg(test)]
mod tests;

use crate::protocol::Tally;
use crate::protocol::decision::{Mark, OfGroup, Outcome, Record, Refusal, Stage, What};
use crate::state;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use systole_core::output::GroupChange;
use systole_core::{Decision, Event, GroupId};
use systole_sys::wait::monotonic_ns;

const FILE: &str = "decisions";
/// Several groups that move together are one write.
const PAUSE: Duration = Duration::from_secs(1);
/// Records kept of each group: the last takeover, and what came before it.
const KEPT: usize = 6;
/// The most refusals and stages that one decision keeps. A group has few services; what is beyond is not
/// told.
const REFUSED: usize = 4;
const STAGES: usize = 64;

/// The records of all groups.
#[derive(Debug)]
pub struct Decisions {
    groups: Mutex<BTreeMap<GroupId, Page>>,
    run_dir: PathBuf,
    /// A write is about to begin.
    due: AtomicBool,
}

/// One group.
#[derive(Debug, Default)]
struct Page {
    records: VecDeque<Record>,
    /// Since the last record.
    refused: Vec<Refusal>,
    tally: Tally,
}

impl Decisions {
    /// With what an earlier hands wrote down in that directory.
    pub fn open(run_dir: PathBuf) -> Arc<Decisions> {
        let earlier: Vec<OfGroup> = state::left(&run_dir, FILE).unwrap_or_default();
        let page = |of: OfGroup| (of.group, Page { records: of.records.into(), refused: of.refused, tally: of.tally });
        let groups = earlier.into_iter().map(page).collect();
        Arc::new(Decisions { groups: Mutex::new(groups), run_dir, due: AtomicBool::new(false) })
    }

    /// Has them written down soon, by another thread.
    fn keep(self: &Arc<Self>) {
        if !self.due.swap(true, Ordering::Relaxed) {
            let this = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(PAUSE).await;
                this.due.store(false, Ordering::Relaxed);
                tokio::task::spawn_blocking(move || this.write());
            });
        }
    }

    /// A failure only costs the records after the next restart.
    pub fn write(&self) {
        let _ = state::leave(&self.run_dir, FILE, &self.all());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Page>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Each group that something is known of; the newest record last.
    pub fn all(&self) -> Vec<OfGroup> {
        let of = |(group, page): (&GroupId, &Page)| OfGroup {
            group: *group,
            records: page.records.iter().cloned().collect(),
            refused: page.refused.clone(),
            tally: page.tally.clone(),
        };
        self.lock().iter().map(of).collect()
    }

    /// Heart told of something.
    pub fn told(self: &Arc<Self>, at_ms: u64, event: &Event) {
        let Event::Group { group, change, why, .. } = event else { return };
        let mut groups = self.lock();
        let page = groups.entry(*group).or_default();
        let begun = match change {
            GroupChange::Acquiring => Some(What::Taken),
            GroupChange::Restarting => Some(What::Restarted),
            GroupChange::Kept => Some(What::Kept),
            GroupChange::Releasing => Some(What::Released),
            _ => None,
        };
        match (begun, change) {
            (Some(what), _) => page.begin(Record::new(what, at_ms, why.clone())),
            (_, GroupChange::Acquired) => page.end(Outcome::Done),
            (_, GroupChange::Released) => {
                page.reach(Stage::now(Mark::Released));
                page.end(Outcome::Done);
            }
            (_, GroupChange::Failed | GroupChange::Blocked) => {
                page.tally.failures += 1;
                page.end(Outcome::Failed { why: why.clone() });
            }
            (_, GroupChange::Refused) => page.refuse(Refusal { at_ms, why: why.clone() }),
            _ => return,
        }
        drop(groups);
        self.keep();
    }

    /// The facts of the decision that was told of last.
    pub fn decided(&self, group: GroupId, decision: &Decision) {
        if let Some(record) = self.lock().get_mut(&group).and_then(|page| page.records.back_mut()) {
            record.learn(decision);
        }
    }

    /// A job of the group has come so far.
    pub fn reached(self: &Arc<Self>, group: GroupId, stage: Stage) {
        let answer = stage.mark == Mark::Answered;
        if let Some(page) = self.lock().get_mut(&group) {
            page.reach(stage);
        }
        // The stages before it are written down with the end of the job.
        if answer {
            self.keep();
        }
    }
}

impl Page {
    fn begin(&mut self, record: Record) {
        if self.records.len() >= KEPT {
            self.records.pop_front();
        }
        self.records.push_back(Record { refused: std::mem::take(&mut self.refused), ..record });
    }

    fn end(&mut self, outcome: Outcome) {
        let Some(record) = self.records.back_mut().filter(|record| record.outcome.is_none()) else { return };
        if record.what == What::Taken && outcome == Outcome::Done {
            self.tally.taken(record, monotonic_ns());
        }
        record.outcome = Some(outcome);
    }

    fn refuse(&mut self, refusal: Refusal) {
        if self.refused.len() >= REFUSED {
            self.refused.remove(0);
        }
        self.refused.push(refusal);
    }

    fn reach(&mut self, stage: Stage) {
        let Some(record) = self.records.back_mut().filter(|record| record.stages.len() < STAGES) else { return };
        // Only the first answer after a start tells how long it took.
        let known = |known: &Stage| known.mark == Mark::Answered && known.of == stage.of;
        let late = stage.mark == Mark::Answered && (!record.is_start() || record.stages.iter().any(known));
        if !late {
            record.stages.push(stage);
        }
    }
}

impl Stage {
    /// Something that has just happened.
    pub fn now(mark: Mark) -> Stage {
        Stage { mark, of: None, at_ns: monotonic_ns(), took_ns: None }
    }

    /// The first good answer of a resource, at this moment.
    pub fn answered(of: String) -> Stage {
        Stage { of: Some(of), ..Stage::now(Mark::Answered) }
    }

    /// A piece of work that has just ended.
    pub fn worked(mark: Mark, of: String, begun_ns: u64) -> Stage {
        let at_ns = monotonic_ns();
        Stage { mark, of: Some(of), at_ns, took_ns: Some(at_ns.saturating_sub(begun_ns)) }
    }
}
