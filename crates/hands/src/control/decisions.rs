//! Records the recent decisions about each group for `systole why`: the reason, the evidence, and
//! the time of each stage from the last heartbeat to the first successful health check.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use systole_host::state;
use systole_protocol::GroupCounters;
use systole_protocol::decision::{
    DecisionKind, DecisionOutcome, DecisionRecord, DecisionStage, GroupDecisions, RefusedAction,
    StageKind,
};
use systole_sys::wait::monotonic_ns;
use systole_types::api::cause::GroupCause;
use systole_types::api::output::GroupChange;
use systole_types::{Event, GroupDecision, GroupId};

const FILE: &str = "decisions";
/// The delay before saving, so that groups which move together cause one write.
const PAUSE: Duration = Duration::from_secs(1);
/// The records kept per group: enough for the last failover and what preceded it.
const RECORDS_MAX: usize = 6;
/// The most refused actions and timeline stages that are stored with one decision about a group.
/// Any excess is dropped.
const REFUSALS_MAX: usize = 4;
const STAGES: usize = 64;

/// The records of all groups.
#[derive(Debug)]
pub struct DecisionLog {
    groups: Mutex<BTreeMap<GroupId, DecisionRecords>>,
    run_dir: PathBuf,
    /// True while a write is scheduled.
    due: AtomicBool,
}

/// The decisions about one group.
#[derive(Debug, Default)]
struct DecisionRecords {
    records: VecDeque<DecisionRecord>,
    /// The actions on the group that were refused since its last recorded decision.
    refused: Vec<RefusedAction>,
    tally: GroupCounters,
}

impl DecisionLog {
    /// Loads the records that a previous hands process saved in `run_dir`.
    pub fn open(run_dir: PathBuf) -> Arc<DecisionLog> {
        // The records only explain earlier decisions, which the log has too.
        let earlier: Vec<GroupDecisions> = state::load_runtime(&run_dir, FILE)
            .ok()
            .flatten()
            .unwrap_or_default();
        let history = |of: GroupDecisions| {
            (
                of.group,
                DecisionRecords {
                    records: of.records.into(),
                    refused: of.refused,
                    tally: of.tally,
                },
            )
        };
        let groups = earlier.into_iter().map(history).collect();
        Arc::new(DecisionLog {
            groups: Mutex::new(groups),
            run_dir,
            due: AtomicBool::new(false),
        })
    }

    /// Schedules a write on a blocking thread.
    fn schedule_write(self: &Arc<Self>) {
        if !self.due.swap(true, Ordering::Relaxed) {
            let this = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(PAUSE).await;
                this.due.store(false, Ordering::Relaxed);
                tokio::task::spawn_blocking(move || this.write());
            });
        }
    }

    /// Saves the records. Errors are ignored, because they only lose the records at the next
    /// restart.
    pub fn write(&self) {
        let _ = state::save_runtime(&self.run_dir, FILE, &self.all());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, DecisionRecords>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the records of each group, oldest first.
    pub fn all(&self) -> Vec<GroupDecisions> {
        let of = |(group, history): (&GroupId, &DecisionRecords)| GroupDecisions {
            group: *group,
            records: history.records.iter().cloned().collect(),
            refused: history.refused.clone(),
            tally: history.tally.clone(),
        };
        self.lock().iter().map(of).collect()
    }

    /// Records an event, if it concerns a group.
    pub fn record_event(self: &Arc<Self>, at_ms: u64, event: &Event) {
        let Event::Group {
            group,
            change,
            why,
            cause,
            ..
        } = event
        else {
            return;
        };
        let mut groups = self.lock();
        let history = groups.entry(*group).or_default();
        let begun = match change {
            GroupChange::Acquiring => Some(DecisionKind::Taken),
            GroupChange::Restarting => Some(DecisionKind::Restarted),
            GroupChange::Kept => Some(DecisionKind::Kept),
            GroupChange::Releasing => Some(DecisionKind::Released),
            _ => None,
        };
        match (begun, change) {
            (Some(what), _) => history.begin(DecisionRecord::new(what, at_ms, why.clone())),
            (_, GroupChange::Acquired) => history.end(DecisionOutcome::Done),
            (_, GroupChange::Released) => {
                history.reach(DecisionStage::now(StageKind::Released));
                history.end(DecisionOutcome::Done);
            }
            (_, GroupChange::Failed | GroupChange::Blocked) => {
                history.tally.failures += 1;
                history.end(DecisionOutcome::Failed { why: why.clone() });
            }
            (_, GroupChange::Refused) => history.refuse(RefusedAction {
                at_ms,
                why: why.clone(),
            }),
            _ => return,
        }
        // No job follows a repair.
        if *cause == Some(GroupCause::Repair) {
            history.end(DecisionOutcome::Done);
        }
        drop(groups);
        self.schedule_write();
    }

    /// Attaches the evidence to the group's latest decision.
    pub fn decided(&self, group: GroupId, decision: &GroupDecision) {
        if let Some(record) = self
            .lock()
            .get_mut(&group)
            .and_then(|history| history.records.back_mut())
        {
            record.learn(decision);
        }
    }

    /// Records a stage that the group's job has reached.
    pub fn reached(self: &Arc<Self>, group: GroupId, stage: DecisionStage) {
        let answer = stage.mark == StageKind::Answered;
        if let Some(history) = self.lock().get_mut(&group) {
            history.reach(stage);
        }
        // Save only when a service first responds. The earlier stages are saved when the start job
        // ends.
        if answer {
            self.schedule_write();
        }
    }
}

impl DecisionRecords {
    fn begin(&mut self, record: DecisionRecord) {
        if self.records.len() >= RECORDS_MAX {
            self.records.pop_front();
        }
        self.records.push_back(DecisionRecord {
            refused: std::mem::take(&mut self.refused),
            ..record
        });
    }

    fn end(&mut self, outcome: DecisionOutcome) {
        let Some(record) = self
            .records
            .back_mut()
            .filter(|record| record.outcome.is_none())
        else {
            return;
        };
        if record.what == DecisionKind::Taken && outcome == DecisionOutcome::Done {
            self.tally.count_takeover(record, monotonic_ns());
        }
        record.outcome = Some(outcome);
    }

    fn refuse(&mut self, refusal: RefusedAction) {
        if self.refused.len() >= REFUSALS_MAX {
            self.refused.remove(0);
        }
        self.refused.push(refusal);
    }

    fn reach(&mut self, stage: DecisionStage) {
        let Some(record) = self
            .records
            .back_mut()
            .filter(|record| record.stages.len() < STAGES)
        else {
            return;
        };
        // Only the first response after a start measures the start-up time.
        let known =
            |known: &DecisionStage| known.mark == StageKind::Answered && known.of == stage.of;
        let late = stage.mark == StageKind::Answered
            && (!record.is_start() || record.stages.iter().any(known));
        if !late {
            record.stages.push(stage);
        }
    }
}

#[cfg(test)]
mod tests {
    //! Tests which decisions are kept, and for how long.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;
    use systole_types::{Moment, SilenceTimeline};

    const GROUP: GroupId = GroupId(7);

    fn tell(decisions: &Arc<DecisionLog>, change: GroupChange, why: &str) {
        decisions.record_event(
            5,
            &Event::Group {
                group: GROUP,
                key: "web".into(),
                change,
                why: why.into(),
                cause: None,
            },
        );
    }

    fn open() -> (tempfile::TempDir, Arc<DecisionLog>) {
        let dir = tempfile::tempdir().unwrap();
        let decisions = DecisionLog::open(dir.path().into());
        (dir, decisions)
    }

    fn records(decisions: &Arc<DecisionLog>) -> Vec<DecisionRecord> {
        decisions.all().remove(0).records
    }

    #[tokio::test]
    async fn a_takeover_gathers_facts_stages_and_refusals_and_outlives_its_hands() {
        let (dir, decisions) = open();
        tell(&decisions, GroupChange::Refused, "address alive");
        tell(&decisions, GroupChange::Acquiring, "a is silent");
        decisions.reached(GROUP, DecisionStage::now(StageKind::AddressUp));
        let silence = SilenceTimeline {
            last_heard: Some(Moment(10)),
            questioned: None,
            declared_dead: Moment(30),
            limit: None,
        };
        let decision = GroupDecision {
            at: Moment(40),
            silence: Some(silence),
            ..GroupDecision::default()
        };
        decisions.decided(GROUP, &decision);
        tell(&decisions, GroupChange::Acquired, "a is silent");
        for _ in 0..2 {
            decisions.reached(GROUP, DecisionStage::answered("apache2".into()));
        }
        let [record] = &records(&decisions)[..] else {
            panic!("one decision")
        };
        let marks: Vec<StageKind> = record.in_order().iter().map(|stage| stage.mark).collect();
        assert_eq!(
            marks,
            [
                StageKind::LastBeat,
                StageKind::Verdict,
                StageKind::Decided,
                StageKind::AddressUp,
                StageKind::Answered
            ]
        );
        assert_eq!(
            (record.refused[0].why.as_str(), &record.outcome),
            ("address alive", &Some(DecisionOutcome::Done))
        );
        decisions.write();
        assert_eq!(DecisionLog::open(dir.path().into()).all(), decisions.all());
    }

    #[tokio::test]
    async fn only_the_last_decisions_are_kept_and_a_release_waits_for_no_answer() {
        let (_dir, decisions) = open();
        for count in 0..RECORDS_MAX + 3 {
            tell(&decisions, GroupChange::Refused, "again and again");
            tell(&decisions, GroupChange::Releasing, &count.to_string());
            tell(&decisions, GroupChange::Released, "");
        }
        // A service that also runs on the standby (warm) can pass a health check after the group
        // has stopped. That must not be recorded as a stage.
        decisions.reached(GROUP, DecisionStage::answered("apache2".into()));
        let records = records(&decisions);
        assert_eq!((records.len(), records[0].why.as_str()), (RECORDS_MAX, "3"));
        assert!(records.iter().all(|record| {
            record
                .stages
                .iter()
                .all(|stage| stage.mark == StageKind::Released)
        }));
        for _ in 0..2 * REFUSALS_MAX {
            tell(&decisions, GroupChange::Refused, "nobody may");
        }
        assert_eq!(decisions.all()[0].refused.len(), REFUSALS_MAX);
    }

    #[tokio::test]
    async fn arguments_of_a_script_are_for_those_who_may_act() {
        let (_dir, decisions) = open();
        tell(&decisions, GroupChange::Acquiring, "");
        for word in ["mount::user=x,password=y", "apache2", "fd00::7"] {
            decisions.reached(GROUP, DecisionStage::answered(word.into()));
        }
        let mut all = decisions.all();
        all[0].hide_arguments();
        let shown: Vec<&str> = all[0].records[0]
            .stages
            .iter()
            .filter_map(|stage| stage.of.as_deref())
            .collect();
        assert_eq!(shown, ["mount", "apache2", "fd00::7"]);
    }
}
