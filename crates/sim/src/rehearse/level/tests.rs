//! Compares the computed protection level with the simulated one, on generated configurations. They
//! must agree, except that the computed level may be lower if the configuration has something
//! [`Uncounted`](files::Uncounted).
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod files;

use super::*;
use crate::script::{LastingFault, SimAction, TimedAction};
use files::GeneratedFiles;
use std::collections::BTreeSet;
use systole_types::level::{LevelUpgrade, SafeguardEvidence, level};

const SEEDS: usize = 20;
/// The number of seeds if `EVERY_SEED` is set in the environment.
const ALL_SEEDS: usize = 120;

fn start_cluster(files: &GeneratedFiles) -> RehearsalCluster {
    RehearsalCluster::start(ClusterPlan::of(&files.read()))
        .unwrap_or_else(|why| panic!("{why}{files}"))
}

/// Returns the faults to simulate. The standard list has full partitions only for clusters with a
/// quorum, so one is added where fencing replaces the quorum.
fn incidents(cluster: &RehearsalCluster) -> Vec<RehearsedIncident> {
    let mut all = cluster.catalogue();
    if cluster.plan().third_voter().is_none() && cluster.plan().ceiling.level() > 2 {
        let actions = vec![TimedAction {
            at_ms: 0,
            action: SimAction::Fault {
                fault: LastingFault::Alone { node: 0 },
                ms: None,
            },
        }];
        all.push(RehearsedIncident {
            name: "partition".into(),
            what: "partition".into(),
            kind: IncidentKind::Split,
            actions,
            lasts_ms: None,
        });
    }
    all.sort_by_key(|incident| incident.kind);
    all
}

/// Finds the protection level by simulation. To save time, most faults run only once. Link faults
/// after a killed daemon run at several moments, as in `systole rehearse`, because their split
/// brain can be brief enough to miss.
fn rehearsed(cluster: &RehearsalCluster, seed: u64) -> LevelSummary {
    let mut rows = Vec::new();
    for incident in incidents(cluster) {
        let moments = if incident.kind == IncidentKind::LinkWithoutDaemon {
            1..=crate::rehearse::trial::RUNS_PER_INCIDENT
        } else {
            seed..=seed
        };
        let row = IncidentResult {
            runs: moments
                .map(|moment| cluster.play(&incident, moment))
                .collect(),
            incident,
        };
        let decides = row.has_split_brain();
        rows.push(row);
        if decides {
            break;
        }
    }
    level_of(cluster.plan(), &rows)
}

/// Tries each possible change to ha.cf, the smallest first, and returns the first that raises the
/// simulated protection level.
fn rehearsed_raise(files: &GeneratedFiles, seed: u64) -> Option<LevelUpgrade> {
    let safeguards = files.read().safeguards();
    let spare = spare_link(&safeguards.links);
    let changes = [
        (None, true),
        (Some(spare.clone()), false),
        (Some(spare), true),
    ];
    changes
        .into_iter()
        .filter(|(_, expire)| !(*expire && safeguards.expire))
        .find_map(|(link, expire)| {
            let mut better = files.clone();
            if expire {
                better.ha_cf = better.ha_cf.replace("#@ expire off", "#@ expire on");
            }
            better
                .ha_cf
                .extend(link.iter().map(|link| text::line(link) + "\n"));
            let level = rehearsed(&start_cluster(&better), seed).number;
            (level > 0).then_some(LevelUpgrade {
                link,
                expire,
                level,
            })
        })
}

/// Checks that the computed and simulated protection levels agree for a seed's configuration.
/// Returns the level, or `None` if the configuration is a deliberate exception.
fn compare(seed: u64) -> Result<Option<(u8, bool)>, String> {
    let files = GeneratedFiles::drawn(seed);
    let cluster = match RehearsalCluster::start(ClusterPlan::of(&files.read())) {
        Ok(cluster) => cluster,
        // A cluster that never starts its groups cannot be simulated. That is acceptable only if
        // `systole check` warns about its short lease.
        Err(_) if files.has_short_lease() => return Ok(None),
        Err(why) => return Err(format!("seed {seed}: {why}{files}")),
    };
    let safeguards = files.read().safeguards();
    let rule = level(&safeguards, &SafeguardEvidence::default()).unwrap();
    let found = rehearsed(&cluster, seed);
    let differ = |what: String| {
        Err(format!(
            "seed {seed}: {what}\nrule: {rule:?}\nrehearsal: {found:?}{files}"
        ))
    };
    if let Some(uncounted) = files.uncounted {
        return if rule.number() <= found.number {
            Ok(None)
        } else {
            differ(format!("too high with {uncounted:?}"))
        };
    }
    if rule.number() != found.number {
        return differ("the levels differ".into());
    }
    let fault = text::fault(&rule.limit, &safeguards.timing);
    let causes_split_brain = |fault: &String| {
        let (name, actions) = cluster.read(fault).unwrap();
        cluster.situation(name, actions).has_split_brain()
    };
    if fault.iter().any(causes_split_brain) != (found.number < 2) {
        return differ(format!(
            "the limiting fault {fault:?} causes no split brain"
        ));
    }
    let raise = if found.number == 0 {
        rehearsed_raise(&files, seed)
    } else {
        None
    };
    if rule.raise != raise {
        return differ(format!("the rehearsal proposes {raise:?}"));
    }
    Ok(Some((found.number, raise.is_some())))
}

#[test]
fn the_rule_agrees_with_the_rehearsal() {
    let seeds = if std::env::var_os("EVERY_SEED").is_some() {
        ALL_SEEDS
    } else {
        SEEDS
    };
    let results: Vec<_> =
        crate::rehearse::parallel_map(seeds, 2, |seed| compare(seed as u64), |_, _| {});
    let differences: Vec<&str> = results
        .iter()
        .filter_map(|result| result.as_ref().err())
        .map(String::as_str)
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    // The seeds must cover every protection level, level 0 with and without a proposed fix, and a
    // configuration exempt from the comparison (`None`).
    let expected = [None, Some((0, false)), Some((0, true))]
        .into_iter()
        .chain((1..=4).map(|level| Some((level, false))));
    assert_eq!(
        results.into_iter().flatten().collect::<BTreeSet<_>>(),
        expected.collect()
    );
}
