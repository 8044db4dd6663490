//! The JSON output of `systole rehearse`.

use super::{FullResults, Rehearsal};
use serde_json::{Value, json};
use systole_sim::ClusterPlan;
use systole_sim::rehearse::{
    FaultPair, GroupLocation, GroupOutcome, IncidentKind, IncidentResult, LevelProposal, PairSummary, RehearsalCluster,
    RehearsedLevel, describe_outcome,
};

/// Renders the rehearsal as one line of JSON.
pub(super) fn text(rehearsal: &Rehearsal, all_pairs: bool) -> String {
    let plan = rehearsal.stage.plan();
    let faults: Vec<Value> = rehearsal.rows.iter().map(|row| fault(&rehearsal.stage, row)).collect();
    let mut object = json!({
        "nodes": plan.settings.iter().map(|settings| settings.me.as_str()).collect::<Vec<_>>(),
        "media": plan.links.iter().map(|(link, _)| link.0.as_ref()).collect::<Vec<_>>(),
        "faults": faults,
        "seconds": rehearsal.seconds,
    });
    if let (Some(whole), Some(object)) = (&rehearsal.whole, object.as_object_mut()) {
        object.insert("pairs".to_owned(), pairs(rehearsal, whole, all_pairs));
        object.insert("level".to_owned(), level(&whole.level, whole.proposal.as_ref()));
    }
    format!("{object}\n")
}

/// Renders the protection level.
pub(super) fn level(level: &RehearsedLevel, proposal: Option<&LevelProposal>) -> Value {
    json!({
        "number": level.number,
        "means": level.means,
        "fault": level.fault,
        "because": level.because,
        "lacks_witness": level.lacks_witness,
        "raise": proposal.map(|p| json!({"line": p.line, "expire": p.expire, "level": p.level})),
    })
}

/// Renders the result of one fault for every configured group.
pub(super) fn fault(stage: &RehearsalCluster, row: &IncidentResult) -> Value {
    let plan = stage.plan();
    let group = |group: usize| {
        let (median, worst) = row.outage_ms(group);
        let course = row.worst(group)?;
        let doubled = row.of_group(group).map(|course| course.doubled_ms).max();
        let mut value = of_course(plan, course);
        let object = value.as_object_mut()?;
        object.insert("outage_ms".to_owned(), json!({"median": median, "worst": worst}));
        object.insert("two_holders_ms".to_owned(), json!(doubled));
        Some(value)
    };
    let kind = match row.incident.kind {
        IncidentKind::Path => "path",
        IncidentKind::LinkWithoutDaemon => "path without a daemon",
        IncidentKind::Other => "other",
        IncidentKind::Planned => "planned",
        IncidentKind::Split => "split",
    };
    let verdict = match (row.has_split_brain(), row.is_down()) {
        (true, _) => "two masters", // An enumerated value of released versions.
        (false, true) => "not served",
        (false, false) => "fine",
    };
    let played: Vec<Option<Value>> = (0..plan.groups().len()).map(group).collect();
    let named = |(key, group): (&str, usize)| {
        let mut value = played.get(group)?.clone()?;
        value.as_object_mut()?.insert("group".to_owned(), json!(key));
        Some(value)
    };
    let groups: Vec<Value> = stage.representatives().filter_map(named).collect();
    json!({"fault": row.incident.name, "what": row.incident.what, "kind": kind, "verdict": verdict, "groups": groups})
}

fn of_course(plan: &ClusterPlan, course: &GroupOutcome) -> Value {
    json!({
        "story": describe_outcome(plan, course),
        "served_while_it_lasts": matches!(course.lasting, GroupLocation::On(_)),
        "a_machine_was_idle": course.idle_machine,
        "outage_ms": course.outage_ms,
        "two_holders_ms": course.doubled_ms,
        "outage_on_the_way_back_ms": course.back_ms,
        "moves": course.moves,
        "needs_cleanup": course.cleanup,
    })
}

fn pairs(rehearsal: &Rehearsal, whole: &FullResults, all: bool) -> Value {
    let plan = rehearsal.stage.plan();
    let summary = PairSummary::of(&whole.pairs);
    let name = |place: usize| rehearsal.rows.get(place).map(|row| row.incident.name.as_str());
    let pair = |pair: &FaultPair| {
        let group = plan.groups().get(pair.group).map(|group| group.key.as_str());
        json!({
            "first": name(pair.first),
            "second": name(pair.second),
            "after_ms": pair.gap_ms,
            "group": group,
            "two_masters_by_one_alone": pair.expected,
            "course": of_course(plan, &pair.course),
        })
    };
    let shown = whole.pairs.iter().filter(|pair| all || pair.has_split_brain() && !pair.expected);
    let shown: Vec<Value> = shown.take(if all { usize::MAX } else { 10 }).map(pair).collect();
    json!({
        "count": summary.pairs,
        "two_masters": summary.split_brains,
        "two_masters_only_together": summary.only_together,
        "not_served": summary.down,
        "not_served_needlessly": summary.needlessly,
        "shown": shown,
    })
}
