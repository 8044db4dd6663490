//! Rehearsals: simulates every single fault and every pair of faults for one configuration, and
//! derives its protection level. All figures describe the actual state of the simulated world, not
//! what the nodes believe.

mod catalogue;
mod describe;
mod level;
mod pairs;
mod representatives;
mod situation;
mod trial;

use crate::clock::{MS, SECOND};
use crate::plan::ClusterPlan;
use crate::run::nanos;
use crate::scenario::StoryLine;
use crate::scenario::timeline::lines as timeline_lines;
use crate::script::{SimAction, TimedAction};
use crate::world::SimWorld;
use crate::world::run_log::RunLog;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use thiserror::Error;

pub use catalogue::{IncidentKind, RehearsedIncident};
pub use describe::{describe_outcome, span};
pub use level::{level_of, proposal};
pub use pairs::{FaultPair, PairSummary};
pub use trial::{GroupLocation, GroupOutcome, IncidentResult};

/// The longest time for which two nodes may hold a group during a handover. Anything longer is a
/// split brain.
pub const SPLIT_BRAIN_MS: u64 = 500;

/// A healthy, idle simulated cluster, from which every run of a rehearsal starts.
#[derive(Debug)]
pub struct RehearsalCluster {
    world: SimWorld,
    /// The nodes that run at least one group.
    pub active_nodes: Vec<usize>,
    groups: representatives::GroupRepresentatives,
}

/// The events and outcomes of one simulated run of a sequence of actions.
#[derive(Debug)]
pub struct RehearsalTimeline {
    /// Seconds since the first action, the source, and the event. The source is a node, `*` for an
    /// action, or `=` for the actual state.
    pub lines: Vec<(f64, String, String)>,
    /// The outcome of this very run for each group.
    pub outcomes: Vec<GroupOutcome>,
}

/// The cluster fails to start a group even without any fault.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "cannot simulate this configuration: {group} does not run even without a fault; run `systole check`"
)]
pub struct NeverServed {
    /// The display name of the group.
    pub group: String,
}

impl RehearsalCluster {
    /// Starts all nodes and waits until the cluster is stable.
    ///
    /// # Errors
    /// A group is not running by then.
    pub fn start(plan: ClusterPlan) -> Result<RehearsalCluster, NeverServed> {
        let timing = plan.timing();
        let groups = representatives::GroupRepresentatives::whole(&plan);
        let mut world = SimWorld::new(plan, 1, false);
        world.checks_invariants = false;
        world.rehearses = true;
        world.in_order = true;
        world.idle.enabled = true;
        world.run_log = Some(RunLog::default());
        (0..world.nodes.len()).for_each(|node| world.act(&SimAction::Boot { node }));
        let settled = 4 * nanos(timing.deadtime()) + 20 * SECOND;
        world.run_unchecked(settled);
        let placement: Vec<GroupLocation> = (0..world.plan.groups().len())
            .map(|group| trial::location(&world, group))
            .collect();
        for (group, placement) in placement.iter().enumerate() {
            if !matches!(placement, GroupLocation::On(_)) {
                return Err(NeverServed {
                    group: world.plan.groups()[group].label().to_owned(),
                });
            }
        }
        let owns = |node: &usize| placement.contains(&GroupLocation::On(*node));
        let active_nodes = (0..world.nodes.len()).filter(owns).collect();
        // Each trial clones the world, and needs neither of these.
        world.recorded.clear();
        world.run_log = Some(RunLog::default());
        Ok(RehearsalCluster {
            world,
            active_nodes,
            groups,
        })
    }

    /// Returns the description of the cluster.
    pub fn plan(&self) -> &ClusterPlan {
        &self.world.plan
    }

    /// Returns where a group runs in the healthy cluster.
    pub fn active_node(&self, group: usize) -> GroupLocation {
        trial::location(&self.world, group)
    }

    /// Returns all faults and planned actions that apply to this cluster.
    pub fn catalogue(&self) -> Vec<RehearsedIncident> {
        catalogue::catalogue(self.plan(), &self.active_nodes)
    }

    /// Simulates each incident alone with several random seeds, on `jobs` threads. `progress`
    /// receives the number done and the total.
    pub fn singles(
        &self,
        incidents: Vec<RehearsedIncident>,
        jobs: usize,
        progress: impl Fn(usize, usize),
    ) -> Vec<IncidentResult> {
        let outcomes = parallel_map(
            incidents.len(),
            jobs,
            |n| self.outcomes(&incidents[n].actions, incidents[n].lasts_ms),
            progress,
        );
        let rows = incidents.into_iter().zip(outcomes);
        rows.map(|(incident, runs)| IncidentResult { incident, runs })
            .collect()
    }

    /// Simulates a user-defined sequence of actions with several random seeds.
    pub fn situation(&self, name: String, actions: Vec<TimedAction>) -> IncidentResult {
        let runs = self.outcomes(&actions, None);
        IncidentResult {
            incident: RehearsedIncident {
                what: name.clone(),
                name,
                kind: IncidentKind::Other,
                actions,
                lasts_ms: None,
            },
            runs,
        }
    }

    /// Simulates a sequence of actions once, and records its events.
    pub fn timeline(&self, actions: &[TimedAction]) -> RehearsalTimeline {
        let trial::RecordedRun {
            run_log,
            end,
            outcomes,
        } = trial::watch(&self.world, actions);
        let begun = self.world.now;
        let words = |step: &TimedAction| catalogue::name(std::slice::from_ref(step), self.plan());
        let story: Vec<StoryLine> = actions
            .iter()
            .map(|step| StoryLine {
                at_ms: begun / MS + step.at_ms,
                words: words(step),
            })
            .collect();
        let lines = timeline_lines(self.plan(), &story, &run_log, end);
        let since = |at: u64| at.saturating_sub(begun) as f64 / SECOND as f64;
        RehearsalTimeline {
            lines: lines
                .into_iter()
                .map(|(at, who, what)| (since(at), who, what))
                .collect(),
            outcomes,
        }
    }

    fn play(&self, incident: &RehearsedIncident, seed: u64) -> Vec<GroupOutcome> {
        trial::play(&self.world, &incident.actions, incident.lasts_ms, seed)
    }

    fn outcomes(&self, actions: &[TimedAction], lasts_ms: Option<u64>) -> Vec<Vec<GroupOutcome>> {
        let actions = trial::limit_loss(
            actions,
            self.plan().timing().keepalive(),
            trial::LOSSY_BEATS_ALONE,
        );
        (1..=trial::RUNS_PER_INCIDENT)
            .map(|seed| trial::play(&self.world, &actions, lasts_ms, seed))
            .collect()
    }
}

/// Runs `work` for each index below `count` on `jobs` threads, and returns the results in index
/// order.
fn parallel_map<T: Send>(
    count: usize,
    jobs: usize,
    work: impl Fn(usize) -> T + Sync,
    progress: impl Fn(usize, usize),
) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let (sender, done) = mpsc::channel();
    let mut results: Vec<(usize, T)> = Vec::with_capacity(count);
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            let sender = sender.clone();
            let next = &next;
            let work = &work;
            scope.spawn(move || {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count || sender.send((number, work(number))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for result in done {
            results.push(result);
            progress(results.len(), count);
        }
    });
    results.sort_by_key(|(number, _)| *number);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod skipping_tests;
#[cfg(test)]
mod tests;
