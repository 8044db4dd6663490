//! The text output of `systole rehearse`: single faults by kind with the worst first, pairs of faults, and the
//! protection level.

use super::{FullResults, Rehearsal};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use systole_protocol::text::clean;
use systole_sim::rehearse::{
    FaultPair, GroupLocation, GroupOutcome, IncidentKind, IncidentResult, LevelProposal, PairSummary, RehearsedLevel,
    describe_outcome, span,
};

/// The number of pairs shown without `--pairs`.
const PAIRS_SHOWN: usize = 10;
const WITNESS: &str =
    "`#@ witness NAME` for a third host, or `#@ witness ssh:USER@HOST/DIRECTORY` for a directory on a NAS";

const HEADINGS: [(IncidentKind, &str); 5] = [
    (IncidentKind::Path, "Failure of one link, cable or switch"),
    (IncidentKind::LinkWithoutDaemon, "Link failure while the daemon on the active node is dead"),
    (IncidentKind::Other, "Failure of a node, daemon or service, or of all links at once"),
    (IncidentKind::Split, "Network partitions"),
    (IncidentKind::Planned, "Planned actions"),
];

/// Renders the complete output.
pub(super) fn page(rehearsal: &Rehearsal, all_pairs: bool) -> String {
    let mut text = String::new();
    for (kind, heading) in HEADINGS {
        let mut rows: Vec<&IncidentResult> = rehearsal.rows.iter().filter(|row| row.incident.kind == kind).collect();
        rows.sort_by_key(|row| std::cmp::Reverse(row.badness()));
        let lines: Vec<[String; 5]> = rows.iter().flat_map(|row| lines(rehearsal, row)).collect();
        if !lines.is_empty() {
            text.push_str(&format!("{heading}\n{}\n", columns(&lines)));
        }
    }
    text.push_str(&legend(rehearsal));
    if let Some(FullResults { pairs, level, proposal }) = &rehearsal.whole {
        text.push_str(&of_pairs(rehearsal, pairs, all_pairs));
        text.push_str(&of_level(level, proposal.as_ref()));
    }
    let faults = if rehearsal.rows.len() == 1 { "fault" } else { "faults" };
    let _ = writeln!(text, "\n{} single {faults} rehearsed in {:.1} s.", rehearsal.rows.len(), rehearsal.seconds);
    text
}

/// Explains each kind of fault by its first example.
fn legend(Rehearsal { stage, rows, .. }: &Rehearsal) -> String {
    let plan = stage.plan();
    let is_argument = |word: &str| {
        word.starts_with(|letter: char| letter.is_ascii_digit())
            || (0..plan.count()).any(|node| plan.name(node).as_str() == word)
            || plan.groups().iter().any(|group| group.key == word)
    };
    let mut kinds = BTreeSet::new();
    let mut text = String::from("What the faults mean\n");
    for IncidentResult { incident, .. } in rows {
        if kinds.insert(incident.name.split(' ').filter(|word| !is_argument(word)).collect::<Vec<_>>()) {
            let _ = writeln!(text, "  {}: {}", clean(&incident.name, 200), clean(&incident.what, 400));
        }
    }
    text + "\n"
}

/// Returns one table row for each distinct outcome among the groups. Usually all groups have the same outcome.
fn lines(Rehearsal { stage, .. }: &Rehearsal, row: &IncidentResult) -> Vec<[String; 5]> {
    let mut ways: Vec<(String, Vec<usize>)> = Vec::new();
    for group in 0..stage.plan().groups().len() {
        let Some(course) = row.worst(group) else { continue };
        let story = describe_outcome(stage.plan(), course);
        match ways.iter_mut().find(|(known, _)| *known == story) {
            Some((_, groups)) => groups.push(group),
            None => ways.push((story, vec![group])),
        }
    }
    let several = ways.len() > 1;
    let line = |(story, groups): (String, Vec<usize>)| {
        let story = if several { format!("{}: {story}", stage.names(&groups)) } else { story };
        let worst =
            groups.iter().max_by_key(|group| row.worst(**group).map(GroupOutcome::badness)).copied().unwrap_or(0);
        let doubled = groups.iter().flat_map(|group| row.of_group(*group)).map(|course| course.doubled_ms).max();
        let until = row.worst(worst);
        if row.incident.is_latent() && row.outage_ms(worst).1 == 0 && verdict(until).is_empty() {
            let story = format!("{}; no effect until the next start or stop on that node", clean(&story, 400));
            return [clean(&row.incident.name, 200), story, "-".to_owned(), "-".to_owned(), String::new()];
        }
        let held = until.is_some_and(|course| matches!(course.lasting, GroupLocation::Doubled(_)));
        let two = if held { "until fixed".to_owned() } else { span(doubled.unwrap_or(0)) };
        [clean(&row.incident.name, 200), clean(&story, 400), outage(row, worst), two, verdict(until).to_owned()]
    };
    ways.into_iter().map(line).collect()
}

/// Formats the median outage, followed by the worst one if that is clearly longer: `9.7 s (10.3 s)`.
pub(super) fn outage(row: &IncidentResult, group: usize) -> String {
    if row.of_group(group).any(|course| course.lasting == GroupLocation::Nowhere) {
        return "until fixed".to_owned();
    }
    let (median, worst) = row.outage_ms(group);
    if worst > median + median / 10 { format!("{} ({})", span(median), span(worst)) } else { span(worst) }
}

fn verdict(course: Option<&GroupOutcome>) -> &'static str {
    match course {
        Some(course) if course.badness().0 => "SPLIT BRAIN",
        Some(course) if course.lasting == GroupLocation::Nowhere => "SERVICE DOWN",
        Some(course) if course.cleanup => "needs cleanup",
        _ => "",
    }
}

fn of_pairs(rehearsal: &Rehearsal, pairs: &[FaultPair], all: bool) -> String {
    let summary = PairSummary::of(pairs);
    let share = |count: usize| format!("{count} ({} %)", (count * 100 + summary.pairs / 2) / summary.pairs.max(1));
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
    let plan = rehearsal.stage.plan();
    let shown = pairs.iter().filter(|pair| all || pair.has_split_brain() && !pair.expected);
    let shown = shown.take(if all { usize::MAX } else { PAIRS_SHOWN });
    let name = |place: usize| rehearsal.rows.get(place).map_or("", |row| row.incident.name.as_str());
    let line = |pair: &FaultPair| {
        let later = if pair.gap_ms == 0 { "and".to_owned() } else { format!("and {} later", span(pair.gap_ms)) };
        let both = format!("{} {later} {}", name(pair.first), name(pair.second));
        let course = &pair.course;
        let until = |ends: bool, ms: u64| if ends { span(ms) } else { "until fixed".to_owned() };
        let outage = until(course.lasting != GroupLocation::Nowhere, course.outage_ms);
        let two = until(!matches!(course.lasting, GroupLocation::Doubled(_)), course.doubled_ms);
        [clean(&both, 400), clean(&describe_outcome(plan, course), 400), outage, two, verdict(Some(course)).to_owned()]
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

/// Formats one of the delays between the two faults of a pair.
fn gap(rehearsal: &Rehearsal, number: usize) -> String {
    span(rehearsal.stage.gaps_ms().get(number).copied().unwrap_or(0))
}

/// Describes the level, the risk that limits it, and how to raise it.
pub(super) fn of_level(level: &RehearsedLevel, proposal: Option<&LevelProposal>) -> String {
    let mut text = format!("Protection level {} of 4: {}.\n", level.number, level.means);
    let because = clean(&level.because, 1000);
    let _ = match level.number {
        4 => Ok(()),
        2.. => writeln!(text, "Limit: {because}."),
        _ => writeln!(text, "Risk: {because}."),
    };
    if level.lacks_witness {
        let _ =
            writeln!(text, "A witness prevents a split brain during a partition. Add one line to ha.cf: {WITNESS}.");
    }
    match proposal {
        Some(proposal) => text.push_str(&raise(proposal)),
        None if level.number == 1 && !level.lacks_witness => {
            text.push_str("This version has no setting that raises the protection level for this cluster.\n")
        }
        None => {}
    }
    text
}

/// Words a proposal as an instruction.
fn raise(LevelProposal { line, expire, level }: &LevelProposal) -> String {
    let second = |line| {
        format!(
            "add a second network between the nodes (a separate cable or your provider's private network, with \
             `{line}` in ha.cf on all nodes)"
        )
    };
    let medium = line.as_ref().map(second);
    let expire = expire.then(|| "enable address expiry (`#@ expire on`, the default)".to_owned());
    let both: Vec<String> = expire.into_iter().chain(medium).collect();
    format!("To raise it: {}. That gives level {level}.\n", both.join(", and "))
}

fn columns(lines: &[[String; 5]]) -> String {
    let head = ["fault", "what happens", "outage", "duplicate address", ""].map(str::to_owned);
    let wide = |n: usize| lines.iter().chain([&head]).map(|line| line[n].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..5).map(wide).collect();
    let mut text = String::new();
    for line in [&head].into_iter().chain(lines) {
        let mut row = String::from(" ");
        for (cell, width) in line.iter().zip(&widths) {
            let _ = write!(row, " {cell:<width$} ");
        }
        text.push_str(row.trim_end());
        text.push('\n');
    }
    text
}
