//! Derives the protection level from the simulated single faults, and finds a change that raises
//! it. `check` and `status` use the rule in `systole_types::level` instead.

use super::catalogue::{IncidentKind, RehearsedIncident};
use super::describe::span;
use super::trial::{self, GroupLocation, IncidentResult};
use super::{NeverServed, RehearsalCluster, SPLIT_BRAIN_MS, parallel_map};
use crate::network::SimLinkKind;
use crate::plan::ClusterPlan;
use std::sync::atomic::{AtomicBool, Ordering};
use systole_config::level::{self as text, LevelProposal, LevelSummary};
use systole_types::LinkName;
use systole_types::level::spare_link;

/// Derives the protection level from the simulated results of single incidents.
pub fn level_of(plan: &ClusterPlan, results: &[IncidentResult]) -> LevelSummary {
    let worst = |kinds: &[IncidentKind]| {
        let limiting = results
            .iter()
            .filter(|result| kinds.contains(&result.incident.kind) && result.has_split_brain());
        limiting.max_by_key(|result| result.doubled_ms())
    };
    let classes: [(u8, &[IncidentKind]); 4] = [
        (0, &[IncidentKind::Path]),
        (0, &[IncidentKind::LinkWithoutDaemon]),
        (1, &[IncidentKind::Other, IncidentKind::Planned]),
        (2, &[IncidentKind::Split]),
    ];
    let limiting = classes
        .into_iter()
        .find_map(|(number, kinds)| Some((number, worst(kinds)?)));
    let (number, because) = match (limiting, lost_writes(plan, results)) {
        (Some((number, result)), _) => (number, describe_split_brain(plan, result)),
        (None, Some(lost)) if plan.ceiling.level() >= 3 => (3, lost),
        (None, _) => (plan.ceiling.level(), text::because(&plan.ceiling)),
    };
    let lacks_witness = plan.count() == 2 && plan.third_voter().is_none() && number < 3;
    let fault = limiting.map(|(_, result)| result.incident.name.clone());
    LevelSummary {
        number,
        means: text::means(number),
        lacks_witness,
        fault,
        because,
    }
}

/// Names the first fault after which a committed write was missing.
fn lost_writes(plan: &ClusterPlan, results: &[IncidentResult]) -> Option<String> {
    let lost = |result: &IncidentResult| {
        result
            .runs
            .iter()
            .find_map(|run| run.iter().position(|outcome| outcome.lost))
    };
    let (result, group) = results
        .iter()
        .find_map(|result| Some((result, lost(result)?)))?;
    Some(format!(
        "when {}, {} loses committed writes",
        result.incident.what,
        plan.groups()[group].label()
    ))
}

/// Returns whether the incident is a link fault. These are simulated first, because a split brain
/// from one means protection level 0 whatever other faults do.
fn is_link_fault(incident: &RehearsedIncident) -> bool {
    matches!(
        incident.kind,
        IncidentKind::Path | IncidentKind::LinkWithoutDaemon
    )
}

fn describe_split_brain(plan: &ClusterPlan, result: &IncidentResult) -> String {
    let longest = |group: &usize| {
        result
            .of_group(*group)
            .map(|outcome| outcome.doubled_ms)
            .max()
    };
    let group = (0..plan.groups().len()).max_by_key(longest).unwrap_or(0);
    let label = plan.groups().get(group).map_or("", |group| group.label());
    let who = if plan.count() == 2 {
        "both nodes"
    } else {
        "several nodes"
    };
    let held = result
        .of_group(group)
        .any(|outcome| matches!(outcome.lasting, GroupLocation::Doubled(_)));
    let long = if held {
        "until the fault is fixed".to_owned()
    } else {
        format!("for {}", span(result.doubled_ms()))
    };
    format!(
        "when {}, {label} is active on {who} {long}",
        result.incident.what
    )
}

impl RehearsalCluster {
    /// Simulates faults to find the protection level and its reason. If a link fault causes a split
    /// brain, the remaining faults are skipped.
    pub fn level(&self, jobs: usize) -> LevelSummary {
        let (paths, others): (Vec<RehearsedIncident>, Vec<RehearsedIncident>) =
            self.catalogue().into_iter().partition(is_link_fault);
        let mut results = self.singles(paths, jobs, |_, _| {});
        if level_of(self.plan(), &results).number > 0 {
            results.extend(self.singles(others, jobs, |_, _| {}));
        }
        level_of(self.plan(), &results)
    }

    /// Returns the protection level without its reason. Stops at the first split brain, and does
    /// not check for lost writes.
    pub fn level_number(&self, jobs: usize) -> u8 {
        let (paths, others): (Vec<RehearsedIncident>, Vec<RehearsedIncident>) =
            self.catalogue().into_iter().partition(is_link_fault);
        let (splits, others): (Vec<RehearsedIncident>, Vec<RehearsedIncident>) = others
            .into_iter()
            .partition(|i| i.kind == IncidentKind::Split);
        if self.any_split_brain(&paths, jobs) {
            0
        } else if self.any_split_brain(&others, jobs) {
            1
        } else if self.any_split_brain(&splits, jobs) {
            2
        } else {
            self.plan().ceiling.level()
        }
    }

    fn any_split_brain(&self, incidents: &[RehearsedIncident], jobs: usize) -> bool {
        let found = AtomicBool::new(false);
        let doubles = |n: usize| {
            let doubled = |seed| {
                self.play(&incidents[n], seed)
                    .iter()
                    .any(|outcome| outcome.doubled_ms > SPLIT_BRAIN_MS)
            };
            if (1..=trial::RUNS_PER_INCIDENT)
                .any(|seed| !found.load(Ordering::Relaxed) && doubled(seed))
            {
                found.store(true, Ordering::Relaxed);
            }
        };
        parallel_map(incidents.len(), jobs, doubles, |_, _| {});
        found.into_inner()
    }
}

/// Finds, by simulation, the smallest configuration change that lifts a cluster above protection
/// level 0. Returns `None` at other levels, or if no change helps.
///
/// # Errors
/// As [`RehearsalCluster::start`].
pub fn proposal(
    plan: &ClusterPlan,
    level: &LevelSummary,
    jobs: usize,
) -> Result<Option<LevelProposal>, NeverServed> {
    if level.number > 0 {
        return Ok(None);
    }
    let (line, link) = second_network(plan);
    for (add_link, expire) in [(false, true), (true, false), (true, true)] {
        if expire && plan.expire {
            continue;
        }
        let mut better = plan.clone();
        better.expire |= expire;
        if add_link {
            better
                .settings
                .iter_mut()
                .for_each(|settings| settings.links.push(link.0.clone()));
            better.links.push(link.clone());
        }
        let found = RehearsalCluster::start(better)?.level_number(jobs);
        if found > level.number {
            return Ok(Some(LevelProposal {
                line: add_link.then_some(line),
                expire,
                level: found,
            }));
        }
    }
    Ok(None)
}

/// Returns the ha.cf line and the link for a second network. Unlike a serial link, that is
/// available on rented servers too.
pub(super) fn second_network(plan: &ClusterPlan) -> (String, (LinkName, SimLinkKind)) {
    let link = spare_link(
        &plan
            .links
            .iter()
            .map(|(link, _)| link.clone())
            .collect::<Vec<_>>(),
    );
    (text::line(&link), (link, SimLinkKind::Lan))
}

#[cfg(test)]
mod tests;
