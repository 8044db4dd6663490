//! The JSON output of `systole rehearse`.

use crate::rehearsal::{FullResults, Rehearsal};
use serde_json::{Value, json};
use systole_cli::commands::level;
use systole_sim::ClusterPlan;
use systole_sim::rehearse::{
    FaultPair, GroupLocation, GroupOutcome, IncidentKind, IncidentResult, PairSummary,
    RehearsalCluster, describe_outcome,
};

/// Renders the rehearsal as one line of JSON.
pub(super) fn text(rehearsal: &Rehearsal, all_pairs: bool) -> String {
    let plan = rehearsal.cluster.plan();
    let faults: Vec<Value> = rehearsal
        .results
        .iter()
        .map(|result| fault(&rehearsal.cluster, result))
        .collect();
    let mut object = json!({
        "nodes": plan.settings.iter().map(|settings| settings.me.as_str()).collect::<Vec<_>>(),
        "media": plan.links.iter().map(|(link, _)| link.0.as_ref()).collect::<Vec<_>>(),
        "faults": faults,
        "seconds": rehearsal.seconds,
    });
    if let (Some(results), Some(object)) = (&rehearsal.full, object.as_object_mut()) {
        object.insert("pairs".to_owned(), pairs(rehearsal, results, all_pairs));
        object.insert(
            "level".to_owned(),
            level::format::json(&results.level, results.proposal.as_ref()),
        );
    }
    format!("{object}\n")
}

/// Renders the result of one fault for every configured group.
pub(super) fn fault(cluster: &RehearsalCluster, result: &IncidentResult) -> Value {
    let plan = cluster.plan();
    let group = |group: usize| {
        let (median, worst) = result.outage_ms(group);
        let group_outcome = result.worst(group)?;
        let doubled = result
            .of_group(group)
            .map(|group_outcome| group_outcome.doubled_ms)
            .max();
        let mut value = outcome_json(plan, group_outcome);
        let object = value.as_object_mut()?;
        object.insert(
            "outage_ms".to_owned(),
            json!({"median": median, "worst": worst}),
        );
        object.insert("two_holders_ms".to_owned(), json!(doubled));
        Some(value)
    };
    let kind = match result.incident.kind {
        IncidentKind::Path => "path",
        IncidentKind::LinkWithoutDaemon => "path without a daemon",
        IncidentKind::Other => "other",
        IncidentKind::Planned => "planned",
        IncidentKind::Split => "split",
    };
    let verdict = match (result.has_split_brain(), result.is_down()) {
        (true, _) => "two masters", // An enumerated value of released versions.
        (false, true) => "not served",
        (false, false) => "fine",
    };
    let played: Vec<Option<Value>> = (0..plan.groups().len()).map(group).collect();
    let named = |(key, group): (&str, usize)| {
        let mut value = played.get(group)?.clone()?;
        value
            .as_object_mut()?
            .insert("group".to_owned(), json!(key));
        Some(value)
    };
    let groups: Vec<Value> = cluster.representatives().filter_map(named).collect();
    json!({"fault": result.incident.name, "what": result.incident.what, "kind": kind, "verdict": verdict, "groups": groups})
}

fn outcome_json(plan: &ClusterPlan, group_outcome: &GroupOutcome) -> Value {
    json!({
        "story": describe_outcome(plan, group_outcome),
        "served_while_it_lasts": matches!(group_outcome.lasting, GroupLocation::On(_)),
        "a_machine_was_idle": group_outcome.idle_machine,
        "outage_ms": group_outcome.outage_ms,
        "two_holders_ms": group_outcome.doubled_ms,
        "outage_on_the_way_back_ms": group_outcome.back_ms,
        "moves": group_outcome.moves,
        "needs_cleanup": group_outcome.cleanup,
    })
}

fn pairs(rehearsal: &Rehearsal, results: &FullResults, all: bool) -> Value {
    let plan = rehearsal.cluster.plan();
    let summary = PairSummary::of(&results.pairs);
    let name = |index: usize| {
        rehearsal
            .results
            .get(index)
            .map(|result| result.incident.name.as_str())
    };
    let pair = |pair: &FaultPair| {
        let group = plan
            .groups()
            .get(pair.group)
            .map(|group| group.key.as_str());
        json!({
            "first": name(pair.first),
            "second": name(pair.second),
            "after_ms": pair.gap_ms,
            "group": group,
            "two_masters_by_one_alone": pair.expected,
            "course": outcome_json(plan, &pair.outcome),
        })
    };
    let shown = results
        .pairs
        .iter()
        .filter(|pair| all || pair.has_split_brain() && !pair.expected);
    let shown: Vec<Value> = shown
        .take(if all { usize::MAX } else { 10 })
        .map(pair)
        .collect();
    json!({
        "count": summary.pairs,
        "two_masters": summary.split_brains,
        "two_masters_only_together": summary.only_together,
        "not_served": summary.down,
        "not_served_needlessly": summary.needlessly,
        "shown": shown,
    })
}
