//! `systole plan`: simulates the given faults and shows a timeline, or compares two configurations.

use crate::cluster::{jobs, plan, start_cluster};
use crate::progress::ProgressLine;
use crate::{json, table};
use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use systole_cli::commands::level;
use systole_cli::commands::rehearse::{PlanArgs, RehearsalFormat};
use systole_config::level::LevelSummary;
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_sim::rehearse::{
    GroupLocation, GroupOutcome, IncidentResult, RehearsalCluster, RehearsalTimeline,
    describe_outcome, level_of, span,
};

/// Returns the output of `systole plan`.
pub(crate) fn run(arguments: &PlanArgs, paths: &Paths) -> Result<String> {
    let cluster = start_cluster(paths, &arguments.words.join(" "))?;
    match (&arguments.against, arguments.words.as_slice()) {
        (Some(directory), _) => change(&cluster, directory, paths, arguments.format),
        (None, []) => Ok(list(&cluster, arguments.format)),
        (None, words) => situation(&cluster, &words.join(" "), arguments.format),
    }
}

/// Lists the faults and actions for this configuration.
fn list(cluster: &RehearsalCluster, format: RehearsalFormat) -> String {
    let all = cluster.catalogue();
    if format == RehearsalFormat::Json {
        let all = all.iter().map(|i| json!({"fault": i.name, "what": i.what}));
        return format!("{}\n", Value::from(all.collect::<Vec<_>>()));
    }
    let width = all
        .iter()
        .map(|incident| incident.name.chars().count())
        .max()
        .unwrap_or(0);
    let mut text = String::from(
        "Faults and actions that you can simulate. Combine them with `and` or `and after SECONDS`:\n",
    );
    for incident in &all {
        let _ = writeln!(
            text,
            "  {:<width$}  {}",
            clean(&incident.name, 200),
            clean(&incident.what, 400)
        );
    }
    for group in
        (0..cluster.plan().groups().len()).filter(|group| cluster.keys_of(*group).nth(1).is_some())
    {
        let key = &cluster.plan().groups()[group].key;
        let more = cluster.keys_of(group).count() - 1;
        let _ = writeln!(
            text,
            "{} stands for {more} similar groups; you can name any of them instead.",
            clean(key, 200)
        );
    }
    text
}

fn situation(cluster: &RehearsalCluster, words: &str, format: RehearsalFormat) -> Result<String> {
    let (name, acts) = cluster.read(words).map_err(|why| {
        anyhow!(
            "{}; run `systole plan` to list the faults",
            clean(&why.to_string(), 400)
        )
    })?;
    let mut result = cluster.situation(name, acts);
    let RehearsalTimeline {
        lines: timeline,
        outcomes: shown,
    } = cluster.timeline(&result.incident.actions);
    result.runs.push(shown.clone());
    if format == RehearsalFormat::Json {
        let lines = timeline
            .iter()
            .map(|(at, who, what)| json!({"seconds": at, "who": who, "what": what}));
        let lines: Vec<Value> = lines.collect();
        return Ok(format!(
            "{}\n",
            json!({"situation": json::fault(cluster, &result), "timeline": lines})
        ));
    }
    let mut text = format!("{}\n\n", clean(&result.incident.name, 400));
    let width = timeline
        .iter()
        .map(|(_, who, _)| who.chars().count())
        .max()
        .unwrap_or(0);
    for (at, who, what) in &timeline {
        let _ = writeln!(text, "{at:>7.1} s  {who:<width$}  {}", clean(what, 400));
    }
    text.push('\n');
    for (group, shown) in shown.iter().enumerate() {
        let name = clean(&cluster.names(&[group]), 400);
        let _ = write!(text, "{name}: {}", outcome(cluster, &result, group, shown));
    }
    Ok(text)
}

/// Describes a group's outcome in the simulated run that the timeline shows, then any different
/// outcomes of other runs, and statistics over all runs.
fn outcome(
    cluster: &RehearsalCluster,
    result: &IncidentResult,
    group: usize,
    shown: &GroupOutcome,
) -> String {
    let describe =
        |group_outcome: &GroupOutcome| clean(&describe_outcome(cluster.plan(), group_outcome), 400);
    let mut text = describe(shown);
    let others: BTreeSet<String> = result
        .of_group(group)
        .map(describe)
        .filter(|other| *other != text)
        .collect();
    if !others.is_empty() {
        text.push_str(" (the run shown above)");
    }
    for other in &others {
        let _ = write!(text, "\n  with different timing: {other}");
    }
    let duplicate_time = if result
        .of_group(group)
        .any(|group_outcome| matches!(group_outcome.lasting, GroupLocation::Doubled(_)))
    {
        "until fixed".to_owned()
    } else {
        span(
            result
                .of_group(group)
                .map(|group_outcome| group_outcome.doubled_ms)
                .max()
                .unwrap_or(0),
        )
    };
    format!(
        "{text}\n  outage {}, duplicate address {duplicate_time} ({} simulated runs)\n",
        table::outage(result, group),
        result.runs.len()
    )
}

/// Compares the current configuration with the one in `directory`.
fn change(
    now: &RehearsalCluster,
    directory: &std::path::Path,
    paths: &Paths,
    format: RehearsalFormat,
) -> Result<String> {
    let theirs = Paths {
        config_dir: Some(directory.to_owned()),
        ..paths.clone()
    };
    let then = RehearsalCluster::with_representatives(plan(&theirs)?, "")
        .with_context(|| directory.display().to_string())?;
    let progress = ProgressLine::on_stderr();
    let rehearsed = |cluster: &RehearsalCluster, phase| {
        cluster.singles(cluster.catalogue(), jobs(), progress.counted(phase))
    };
    let rows_now = rehearsed(now, "single faults, current configuration");
    let rows_then = rehearsed(&then, "single faults, new configuration");
    let levels = (
        level_of(now.plan(), &rows_now),
        level_of(then.plan(), &rows_then),
    );
    let groups = moves(now, &then);
    let faults = differences((now, &rows_now), (&then, &rows_then));
    if format == RehearsalFormat::Json {
        let level = |level: &LevelSummary| level::format::json(level, None);
        let faults: Vec<Value> = faults
            .iter()
            .map(|(fault, was, will)| json!({"fault": fault, "was": was, "will_be": will}))
            .collect();
        let levels = json!({"was": level(&levels.0), "will_be": level(&levels.1)});
        return Ok(format!(
            "{}\n",
            json!({"groups": groups, "faults": faults, "level": levels})
        ));
    }
    let mut text = String::from("Groups\n");
    groups
        .iter()
        .for_each(|line| text.push_str(&format!("  {}\n", clean(line, 400))));
    text.push_str("\nFaults with a different result\n");
    for (fault, was, will) in &faults {
        let _ = writeln!(
            text,
            "  {}\n    was:     {}\n    will be: {}",
            clean(fault, 200),
            clean(was, 400),
            clean(will, 400)
        );
    }
    if faults.is_empty() {
        text.push_str("  none\n");
    }
    let level = |level: &LevelSummary| {
        format!(
            "{} ({}; {})",
            level.number,
            level.means,
            clean(&level.because, 1000)
        )
    };
    let _ = writeln!(
        text,
        "\nProtection level\n  was:     {}\n  will be: {}",
        level(&levels.0),
        level(&levels.1)
    );
    Ok(text)
}

/// Describes where each group runs under the current and the new configuration.
fn moves(now: &RehearsalCluster, then: &RehearsalCluster) -> Vec<String> {
    let active_node = |cluster: &RehearsalCluster, key: &str| match cluster.active_node_of(key)? {
        GroupLocation::On(node) => Some(cluster.plan().name(node).to_string()),
        GroupLocation::Nowhere | GroupLocation::Doubled(_) => None,
    };
    let keys = |cluster: &RehearsalCluster| {
        cluster
            .representatives()
            .map(|(key, _)| key.to_owned())
            .collect::<Vec<_>>()
    };
    let old = keys(now);
    let new = keys(then);
    let added = new.iter().filter(|key| !old.contains(key));
    let line = |key: &String| {
        let label = now
            .label_of(key)
            .or_else(|| then.label_of(key))
            .unwrap_or(key);
        match (active_node(now, key), active_node(then, key)) {
            (Some(was), Some(will)) if was == will => format!("{label} stays on {was}"),
            (Some(was), Some(will)) => format!("{label} moves from {was} to {will}"),
            (Some(was), None) => format!("{label} is stopped on {was}"),
            (None, Some(will)) => format!("{label} is started on {will}"),
            (None, None) => format!("{label} does not run on any node"),
        }
    };
    old.iter().chain(added).map(line).collect()
}

/// Returns the name, the old result and the new result of each fault that differs or applies to
/// only one configuration.
fn differences(
    now: (&RehearsalCluster, &[IncidentResult]),
    then: (&RehearsalCluster, &[IncidentResult]),
) -> Vec<(String, String, String)> {
    let told = |(cluster, results): (&RehearsalCluster, &[IncidentResult]), name: &str| {
        let result = results.iter().find(|result| result.incident.name == name)?;
        let groups = (0..cluster.plan().groups().len()).filter_map(|group| {
            let group_outcome = result.worst(group)?;
            let duplicate_time = span(
                result
                    .of_group(group)
                    .map(|group_outcome| group_outcome.doubled_ms)
                    .max()
                    .unwrap_or(0),
            );
            let label = cluster.plan().groups()[group].label();
            Some(format!(
                "{label}: {}, outage {}, duplicate address {duplicate_time}",
                describe_outcome(cluster.plan(), group_outcome),
                table::outage(result, group)
            ))
        });
        Some(groups.collect::<Vec<_>>().join("; "))
    };
    let alike = |name: &str| {
        let results = [now.1, then.1]
            .map(|results| results.iter().find(|result| result.incident.name == name));
        let [Some(one), Some(other)] = results else {
            return false;
        };
        let key = |(cluster, result): (&RehearsalCluster, &IncidentResult)| {
            let description = |group| {
                result
                    .worst(group)
                    .map(|group_outcome| describe_outcome(cluster.plan(), group_outcome))
            };
            (0..cluster.plan().groups().len())
                .map(description)
                .collect::<Vec<_>>()
        };
        // Random timing varies the figures slightly, so report only differences that users would
        // notice.
        let close = |a: u64, b: u64| a.abs_diff(b) <= 1000 + a.max(b) / 4;
        let outage = |result: &IncidentResult| {
            (0..now.0.plan().groups().len())
                .map(|g| result.outage_ms(g).1)
                .max()
                .unwrap_or(0)
        };
        key((now.0, one)) == key((then.0, other))
            && close(one.doubled_ms(), other.doubled_ms())
            && close(outage(one), outage(other))
    };
    let names = now
        .1
        .iter()
        .chain(then.1)
        .map(|result| result.incident.name.as_str());
    let mut found: Vec<(String, String, String)> = Vec::new();
    for name in names.filter(|name| !alike(name)) {
        if found.iter().all(|(known, ..)| known != name) {
            let none = || "not applicable".to_owned();
            let was = told(now, name).unwrap_or_else(none);
            let will = told(then, name).unwrap_or_else(none);
            found.push((name.to_owned(), was, will));
        }
    }
    found
}

/// Gives tests access to the output of the command.
#[cfg(test)]
pub(super) mod tests_only {
    use super::*;

    /// Returns the human-readable plan for the described situation.
    pub fn situation(paths: &Paths, words: &str) -> Result<String> {
        super::situation(&start_cluster(paths, words)?, words, RehearsalFormat::Human)
    }

    /// Returns the human-readable plan for changing to the configuration in `directory`.
    pub fn change(paths: &Paths, directory: &std::path::Path) -> Result<String> {
        super::change(
            &start_cluster(paths, "")?,
            directory,
            paths,
            RehearsalFormat::Human,
        )
    }
}
