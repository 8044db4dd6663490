//! Tests which decisions are kept, and for how long.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use systole_types::{Moment, SilenceTimeline};

const GROUP: GroupId = GroupId(7);

fn tell(decisions: &Arc<DecisionLog>, change: GroupChange, why: &str) {
    decisions.record_event(5, &Event::Group { group: GROUP, key: "web".into(), change, why: why.into(), cause: None });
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
    let silence = SilenceTimeline { last_heard: Some(Moment(10)), questioned: None, verdict: Moment(30), limit: None };
    let decision = GroupDecision { at: Moment(40), silence: Some(silence), ..GroupDecision::default() };
    decisions.decided(GROUP, &decision);
    tell(&decisions, GroupChange::Acquired, "a is silent");
    for _ in 0..2 {
        decisions.reached(GROUP, DecisionStage::answered("apache2".into()));
    }
    let [record] = &records(&decisions)[..] else { panic!("one decision") };
    let marks: Vec<StageKind> = record.in_order().iter().map(|stage| stage.mark).collect();
    assert_eq!(
        marks,
        [StageKind::LastBeat, StageKind::Verdict, StageKind::Decided, StageKind::AddressUp, StageKind::Answered]
    );
    assert_eq!((record.refused[0].why.as_str(), &record.outcome), ("address alive", &Some(DecisionOutcome::Done)));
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
    // A service that also runs on the standby (warm) can pass a health check after the group has stopped. That must not
    // be recorded as a stage.
    decisions.reached(GROUP, DecisionStage::answered("apache2".into()));
    let records = records(&decisions);
    assert_eq!((records.len(), records[0].why.as_str()), (RECORDS_MAX, "3"));
    assert!(records.iter().all(|record| record.stages.iter().all(|stage| stage.mark == StageKind::Released)));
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
    let shown: Vec<&str> = all[0].records[0].stages.iter().filter_map(|stage| stage.of.as_deref()).collect();
    assert_eq!(shown, ["mount", "apache2", "fd00::7"]);
}
