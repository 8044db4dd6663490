//! The text output of `systole rehearse`: single faults by kind with the worst first, pairs of
//! faults, and the protection level.

use crate::rehearsal::{FullResults, Rehearsal};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use systole_cli::commands::level;
use systole_protocol::text::clean;
use systole_sim::rehearse::{
    FaultPair, GroupLocation, GroupOutcome, IncidentKind, IncidentResult, PairSummary,
    describe_outcome, span,
};

/// The number of two-fault combinations shown without `--pairs`.
const PAIRS_SHOWN: usize = 10;

const HEADINGS: [(IncidentKind, &str); 5] = [
    (IncidentKind::Path, "Failure of one link, cable or switch"),
    (
        IncidentKind::LinkWithoutDaemon,
        "Link failure while the daemon on the active node is dead",
    ),
    (
        IncidentKind::Other,
        "Failure of a node, daemon or service, or of all links at once",
    ),
    (IncidentKind::Split, "Network partitions"),
    (IncidentKind::Planned, "Planned actions"),
];

/// Renders the complete output.
pub(super) fn page(rehearsal: &Rehearsal, all_pairs: bool) -> String {
    let mut text = String::new();
    for (kind, heading) in HEADINGS {
        let mut results: Vec<&IncidentResult> = rehearsal
            .results
            .iter()
            .filter(|result| result.incident.kind == kind)
            .collect();
        results.sort_by_key(|result| std::cmp::Reverse(result.badness()));
        let lines: Vec<[String; 5]> = results
            .iter()
            .flat_map(|result| lines(rehearsal, result))
            .collect();
        if !lines.is_empty() {
            text.push_str(&format!("{heading}\n{}\n", columns(&lines)));
        }
    }
    if rehearsal.cluster.plan().has_mirror {
        text.push_str("Mirrored files are copied with a delay. After any failover, the last seconds of changes can be missing.\n\n");
    }
    text.push_str(&legend(rehearsal));
    if let Some(FullResults {
        pairs,
        level,
        proposal,
    }) = &rehearsal.full
    {
        text.push_str(&of_pairs(rehearsal, pairs, all_pairs));
        text.push_str(&level::format::text(level, proposal.as_ref()));
    }
    let faults = if rehearsal.results.len() == 1 {
        "fault"
    } else {
        "faults"
    };
    let _ = writeln!(
        text,
        "\n{} single {faults} rehearsed in {:.1} s.",
        rehearsal.results.len(),
        rehearsal.seconds
    );
    text
}

/// Explains each kind of fault by its first example.
fn legend(
    Rehearsal {
        cluster: stage,
        results,
        ..
    }: &Rehearsal,
) -> String {
    let plan = stage.plan();
    let is_argument = |word: &str| {
        word.starts_with(|letter: char| letter.is_ascii_digit())
            || (0..plan.count()).any(|node| plan.name(node).as_str() == word)
            || plan.groups().iter().any(|group| group.key == word)
    };
    let mut kinds = BTreeSet::new();
    let mut text = String::from("What the faults mean\n");
    for IncidentResult { incident, .. } in results {
        if kinds.insert(
            incident
                .name
                .split(' ')
                .filter(|word| !is_argument(word))
                .collect::<Vec<_>>(),
        ) {
            let _ = writeln!(
                text,
                "  {}: {}",
                clean(&incident.name, 200),
                clean(&incident.what, 400)
            );
        }
    }
    text + "\n"
}

/// Returns one table row for each distinct outcome among the groups. Usually all groups have the
/// same outcome.
fn lines(
    Rehearsal { cluster: stage, .. }: &Rehearsal,
    result: &IncidentResult,
) -> Vec<[String; 5]> {
    let mut ways: Vec<(String, Vec<usize>)> = Vec::new();
    for group in 0..stage.plan().groups().len() {
        let Some(group_outcome) = result.worst(group) else {
            continue;
        };
        let description = describe_outcome(stage.plan(), group_outcome);
        match ways.iter_mut().find(|(known, _)| *known == description) {
            Some((_, groups)) => groups.push(group),
            None => ways.push((description, vec![group])),
        }
    }
    let several = ways.len() > 1;
    let line = |(description, groups): (String, Vec<usize>)| {
        let description = if several {
            format!("{}: {description}", stage.names(&groups))
        } else {
            description
        };
        let worst = groups
            .iter()
            .max_by_key(|group| result.worst(**group).map(GroupOutcome::badness))
            .copied()
            .unwrap_or(0);
        let doubled = groups
            .iter()
            .flat_map(|group| result.of_group(*group))
            .map(|group_outcome| group_outcome.doubled_ms)
            .max();
        let until = result.worst(worst);
        if result.incident.is_latent()
            && result.outage_ms(worst).1 == 0
            && verdict(until).is_empty()
        {
            let description = format!(
                "{}; no effect until the next start or stop on that node",
                clean(&description, 400)
            );
            return [
                clean(&result.incident.name, 200),
                description,
                "-".to_owned(),
                "-".to_owned(),
                String::new(),
            ];
        }
        let held = until.is_some_and(|group_outcome| {
            matches!(group_outcome.lasting, GroupLocation::Doubled(_))
        });
        let duplicate_time = if held {
            "until fixed".to_owned()
        } else {
            span(doubled.unwrap_or(0))
        };
        [
            clean(&result.incident.name, 200),
            clean(&description, 400),
            outage(result, worst),
            duplicate_time,
            verdict(until).to_owned(),
        ]
    };
    ways.into_iter().map(line).collect()
}

/// Formats the median outage, followed by the worst one if that is clearly longer:
/// `9.7 s (10.3 s)`.
pub(super) fn outage(result: &IncidentResult, group: usize) -> String {
    if result
        .of_group(group)
        .any(|group_outcome| group_outcome.lasting == GroupLocation::Nowhere)
    {
        return "until fixed".to_owned();
    }
    let (median, worst) = result.outage_ms(group);
    if worst > median + median / 10 {
        format!("{} ({})", span(median), span(worst))
    } else {
        span(worst)
    }
}

fn verdict(group_outcome: Option<&GroupOutcome>) -> &'static str {
    match group_outcome {
        Some(group_outcome) if group_outcome.badness().0 => "SPLIT BRAIN",
        Some(group_outcome) if group_outcome.lasting == GroupLocation::Nowhere => "SERVICE DOWN",
        Some(group_outcome) if group_outcome.cleanup => "needs cleanup",
        _ => "",
    }
}

fn of_pairs(rehearsal: &Rehearsal, pairs: &[FaultPair], all: bool) -> String {
    let summary = PairSummary::of(pairs);
    let share = |count: usize| {
        format!(
            "{count} ({} %)",
            (count * 100 + summary.pairs / 2) / summary.pairs.max(1)
        )
    };
    let mut text = format!(
        "Pairs of faults: {} simulated, at the same time and {} or {} apart, in both orders.\n  {} cause a \
         split brain; in {} of these, neither fault does so alone.\n  {} leave a group down until a fault is \
         fixed; in {} of these, a node could have run it.\n",
        summary.pairs,
        gap(rehearsal, 1),
        gap(rehearsal, 2),
        share(summary.split_brains),
        summary.only_together,
        share(summary.down),
        summary.needlessly,
    );
    let plan = rehearsal.cluster.plan();
    let shown = pairs
        .iter()
        .filter(|pair| all || pair.has_split_brain() && !pair.expected);
    let shown = shown.take(if all { usize::MAX } else { PAIRS_SHOWN });
    let name = |place: usize| {
        rehearsal
            .results
            .get(place)
            .map_or("", |result| result.incident.name.as_str())
    };
    let line = |pair: &FaultPair| {
        let later = if pair.gap_ms == 0 {
            "and".to_owned()
        } else {
            format!("and {} later", span(pair.gap_ms))
        };
        let both = format!("{} {later} {}", name(pair.first), name(pair.second));
        let group_outcome = &pair.outcome;
        let until = |ends: bool, ms: u64| {
            if ends {
                span(ms)
            } else {
                "until fixed".to_owned()
            }
        };
        let outage = until(
            group_outcome.lasting != GroupLocation::Nowhere,
            group_outcome.outage_ms,
        );
        let duplicate_time = until(
            !matches!(group_outcome.lasting, GroupLocation::Doubled(_)),
            group_outcome.doubled_ms,
        );
        [
            clean(&both, 400),
            clean(&describe_outcome(plan, group_outcome), 400),
            outage,
            duplicate_time,
            verdict(Some(group_outcome)).to_owned(),
        ]
    };
    let lines: Vec<[String; 5]> = shown.map(line).collect();
    if !lines.is_empty() {
        text.push_str(if all {
            "\nAll pairs\n"
        } else {
            "\nWorst pairs that cause a split brain only in combination\n"
        });
        text.push_str(&columns(&lines));
    }
    text.push('\n');
    text
}

/// Formats the simulated delay with index `number` between a first and a second fault.
fn gap(rehearsal: &Rehearsal, number: usize) -> String {
    span(
        rehearsal
            .cluster
            .gaps_ms()
            .get(number)
            .copied()
            .unwrap_or(0),
    )
}

fn columns(lines: &[[String; 5]]) -> String {
    let head = ["fault", "what happens", "outage", "duplicate address", ""].map(str::to_owned);
    let wide = |n: usize| {
        lines
            .iter()
            .chain([&head])
            .map(|line| line[n].chars().count())
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..5).map(wide).collect();
    let mut text = String::new();
    for line in [&head].into_iter().chain(lines) {
        let mut result = String::from(" ");
        for (cell, width) in line.iter().zip(&widths) {
            let _ = write!(result, " {cell:<width$} ");
        }
        text.push_str(result.trim_end());
        text.push('\n');
    }
    text
}
