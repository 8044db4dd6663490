//! Records the recent decisions about each group for `systole why`: the reason, the evidence, and the time of each
//! stage from the last heartbeat to the first successful health check.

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
/// The delay before saving, so that groups which move together cause one write.
const PAUSE: Duration = Duration::from_secs(1);
/// The records kept per group: enough for the last failover and what preceded it.
const KEPT: usize = 6;
/// The limits on refusals and stages per decision. Any excess is dropped.
const REFUSED: usize = 4;
const STAGES: usize = 64;

/// The records of all groups.
#[derive(Debug)]
pub struct Decisions {
    groups: Mutex<BTreeMap<GroupId, Page>>,
    run_dir: PathBuf,
    /// True while a write is scheduled.
    due: AtomicBool,
}

/// The decisions about one group.
#[derive(Debug, Default)]
struct Page {
    records: VecDeque<Record>,
    /// The refusals since the last record.
    refused: Vec<Refusal>,
    tally: Tally,
}

impl Decisions {
    /// Loads the records that a previous hands process saved in `run_dir`.
    pub fn open(run_dir: PathBuf) -> Arc<Decisions> {
        let earlier: Vec<OfGroup> = state::left(&run_dir, FILE).unwrap_or_default();
        let page = |of: OfGroup| (of.group, Page { records: of.records.into(), refused: of.refused, tally: of.tally });
        let groups = earlier.into_iter().map(page).collect();
        Arc::new(Decisions { groups: Mutex::new(groups), run_dir, due: AtomicBool::new(false) })
    }

    /// Schedules a write on a blocking thread.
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

    /// Saves the records. Errors are ignored, because they only lose the records at the next restart.
    pub fn write(&self) {
        let _ = state::leave(&self.run_dir, FILE, &self.all());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Page>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the records of each group, oldest first.
    pub fn all(&self) -> Vec<OfGroup> {
        let of = |(group, page): (&GroupId, &Page)| OfGroup {
            group: *group,
            records: page.records.iter().cloned().collect(),
            refused: page.refused.clone(),
            tally: page.tally.clone(),
        };
        self.lock().iter().map(of).collect()
    }

    /// Records an event, if it concerns a group.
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

    /// Attaches the evidence to the group's latest decision.
    pub fn decided(&self, group: GroupId, decision: &Decision) {
        if let Some(record) = self.lock().get_mut(&group).and_then(|page| page.records.back_mut()) {
            record.learn(decision);
        }
    }

    /// Records a stage that the group's job has reached.
    pub fn reached(self: &Arc<Self>, group: GroupId, stage: Stage) {
        let answer = stage.mark == Mark::Answered;
        if let Some(page) = self.lock().get_mut(&group) {
            page.reach(stage);
        }
        // Earlier stages are saved when the job ends.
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
        // Only the first response after a start measures the start-up time.
        let known = |known: &Stage| known.mark == Mark::Answered && known.of == stage.of;
        let late = stage.mark == Mark::Answered && (!record.is_start() || record.stages.iter().any(known));
        if !late {
            record.stages.push(stage);
        }
    }
}

impl Stage {
    /// Creates a stage with the current time.
    pub fn now(mark: Mark) -> Stage {
        Stage { mark, of: None, at_ns: monotonic_ns(), took_ns: None }
    }

    /// Creates the stage for a resource's first successful health check.
    pub fn answered(of: String) -> Stage {
        Stage { of: Some(of), ..Stage::now(Mark::Answered) }
    }

    /// Creates the stage for a step that began at `begun_ns` and has just ended.
    pub fn worked(mark: Mark, of: String, begun_ns: u64) -> Stage {
        let at_ns = monotonic_ns();
        Stage { mark, of: Some(of), at_ns, took_ns: Some(at_ns.saturating_sub(begun_ns)) }
    }
}
