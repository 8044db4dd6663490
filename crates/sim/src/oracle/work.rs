//! The work on groups: nothing is started after it failed or where a stop failed (S8), a failed stop is shown (S9), and
//! what is not held is not announced (L5). Not here: who else holds it (oracle.rs), who leaves (leaving.rs).

use super::Invariant;
use crate::clock::SECOND;
use crate::run::nanos;
use crate::world::World;
use systole_core::{Ask, Beat, ClaimState, Condition, Fitness, GroupId, Input, Job, JobKind, Outcome};

/// A failed stop is visible within this time.
const SHOWN_NS: u64 = SECOND;
/// What failed is not tried again so soon while another node serves it or could; clocks may be fast by a percent.
const PAUSE_NS: u64 = 10 * SECOND / 100 * 97;

impl World {
    /// A node wants a job done.
    pub(crate) fn judge_job(&mut self, index: usize, job: &Job) {
        let Some(group) = self.plan.groups().iter().position(|g| g.id == job.group) else { return };
        if self.nodes[index].old {
            return;
        }
        let hasty = self.is_hasty(index, group);
        let resource = &self.nodes[index].resources[group];
        // What somebody takes away by hand is noticed within a second.
        let (name, holds) = (&self.nodes[index].name, resource.holds || resource.taken_away || resource.withheld);
        // What became of a start while it did not run it reads in its turn.
        let wakes = self.nodes[index].away_at == Some(self.now);
        let watch = &mut self.oracle.watches[index];
        let broken = match job.kind {
            JobKind::Start if watch.stuck.contains_key(&group) => {
                Some((Invariant::S8, format!("{name} starts {} on what it could not stop", job.group)))
            }
            JobKind::Start | JobKind::Warm if hasty => {
                let what = format!("{name} starts {} again after it failed, and another node does better", job.group);
                Some((Invariant::S8, what))
            }
            JobKind::Announce if !holds && !wakes => {
                Some((Invariant::L5, format!("{name} announces the addresses of {}, and has none", job.group)))
            }
            _ => None,
        };
        if matches!(job.kind, JobKind::Start | JobKind::Warm) && !hasty {
            // It was let in because no node was better. A node that comes later does not change
            // that.
            watch.failed.remove(&group);
        }
        match job.kind {
            JobKind::Start => drop(watch.lapsed.remove(&group)),
            JobKind::Stop | JobKind::Yield => drop(watch.stuck.remove(&group)),
            JobKind::Warm | JobKind::Cool => {
                watch.warm_jobs.insert(job.id);
                watch.warm_stuck.remove(&group);
            }
            JobKind::Announce => drop(watch.sleepers.remove(&group)),
            JobKind::Inspect => {}
        }
        // What becomes of a start that was given up says nothing about the next one.
        if job.kind != JobKind::Announce {
            watch.jobs.retain(|_, of| *of != group);
            watch.jobs.insert(job.id, group);
        }
        self.judge_warm_start(index, group, job);
        if let Some((rule, what)) = broken {
            self.oracle.break_rule(rule, self.now, what);
        }
    }

    /// A node lets a group in again that had failed there. That is the decision, whatever it hears before the start.
    pub(super) fn judge_retry(&mut self, index: usize, id: GroupId) {
        let Some(group) = self.plan.groups().iter().position(|g| g.id == id) else { return };
        if self.is_hasty(index, group) {
            let what =
                format!("{} lets {id} in again after it failed, and another node does better", self.nodes[index].name);
            self.oracle.break_rule(Invariant::S8, self.now, what);
        }
        self.oracle.watches[index].failed.remove(&group);
    }

    fn is_hasty(&mut self, index: usize, group: usize) -> bool {
        let failed_at = self.oracle.watches[index].failed.get(&group).copied();
        failed_at.is_some_and(|at| self.now - at < PAUSE_NS && self.is_another_better(index, group, at))
    }

    /// Has another node served a group, or could it have, ever since it failed on this one?
    fn is_another_better(&mut self, index: usize, group: usize, since: u64) -> bool {
        let id = self.plan.groups()[group].id;
        // A peer that could have taken it all this time, and did not, has a reason that is not known
        // here.
        let had = self.oracle.watches[index].had.get(&id).copied().unwrap_or(self.nodes[index].booted_at);
        let hesitates = self.now.saturating_sub(had) >= PAUSE_NS;
        (0..self.nodes.len()).filter(|other| *other != index).any(|other| {
            let node = &self.nodes[other];
            // What it said before its present life, or its death to this node, or longer ago than a dead time, proves nothing.
            let lately = node.booted_at.max(self.now.saturating_sub(nanos(node.settings.timing.deadtime())));
            let dead = self.oracle.watches[index].deaths.get(&other).copied();
            let heard = self.oracle.last_heard(index, other).is_some_and(|at| at >= lately && Some(at) > dead);
            let present = heard && self.oracle.goes_by(index, other);
            // Its newest word may be older than the truth.
            let newest = self.oracle.latest[index][other].beat.iter().flat_map(|beat| &beat.claims);
            let said_unfit = newest.filter(|claim| claim.group == id).any(|claim| claim.fitness != Fitness::Fit);
            // While the group could not run there either, this node was let in because no node was
            // better.
            let was_unfit = self.oracle.watches[index].barred.get(&(other, id)) >= Some(&since);
            let could = !hesitates && !was_unfit && self.could_take(index, other, id) == Some(true);
            // What it could not stop serves nobody.
            let stuck = self.oracle.words[other].says(id).is_some_and(|claim| claim.state == ClaimState::Blocked);
            let able = present && !said_unfit && (node.resources[group].holds && !stuck || could);
            let whole = node.pulled.iter().all(|causes| *causes == 0);
            // A cable with a bad contact may have been out in between.
            let flapped = (0..self.links.len()).any(|link| self.wire(other, index, link).broken_at >= Some(since));
            able && whole
                && !flapped
                && !self.impaired_since(other, index, since)
                && !self.impaired_since(index, other, since)
        })
    }

    /// A node is told something about the work.
    pub(crate) fn note_work(&mut self, index: usize, input: &Input) {
        let now = self.now;
        self.note_lead(index, input);
        if let Input::ResourceFailed { group, .. } | Input::JobDone { group, outcome: Outcome::Failed { .. }, .. } =
            input
            && let Some(group) = self.plan.groups().iter().position(|g| g.id == *group)
        {
            // It did no better.
            self.oracle.watches.iter_mut().for_each(|watch| {
                watch.failed.remove(&group);
            });
            self.oracle.watches[index].failures.insert(group, now);
        }
        let watch = &mut self.oracle.watches[index];
        match input {
            Input::HandsDown => watch.jobs.clear(),
            Input::HandsUp { found } => {
                watch.failed.clear();
                watch.jobs.clear();
                for (id, _) in found.iter().filter(|(_, c)| *c == Condition::Stopped) {
                    let group = self.plan.groups().iter().position(|g| g.id == *id);
                    group.map(|group| watch.stuck.remove(&group));
                }
            }
            Input::JobDone { id, outcome, .. } => {
                let Some(group) = watch.jobs.remove(id) else { return };
                let aside = watch.warm_jobs.remove(id);
                match outcome {
                    Outcome::Failed { .. } => drop(watch.failed.insert(group, now)),
                    Outcome::Stuck { .. } if aside => {
                        watch.failed.insert(group, now);
                        watch.failures.insert(group, now);
                        watch.warm_stuck.insert(group);
                    }
                    Outcome::Stuck { .. } => drop(watch.stuck.insert(group, now)),
                    Outcome::Found(Condition::Stopped) => drop(watch.stuck.remove(&group)),
                    _ => {}
                }
            }
            Input::Asked { ask: Ask::Cleanup { .. }, .. } => watch.failed.clear(),
            _ => {}
        }
    }

    /// Was it told that it could not stop the group?
    pub(crate) fn is_stuck(&self, index: usize, group: usize) -> bool {
        self.oracle.watches[index].stuck.contains_key(&group)
    }

    /// S9: where a stop failed the node says so.
    pub(super) fn judge_stuck(&mut self, index: usize, beat: &Beat) {
        let own = self.plan.groups().iter().enumerate();
        let shown = |group: usize, id| {
            let claim = beat.claims.iter().find(|claim| claim.group == id);
            let since = self.oracle.watches[index].stuck.get(&group);
            since.is_none_or(|at| self.now - at <= SHOWN_NS)
                || claim.is_none_or(|c| matches!(c.state, ClaimState::Blocked | ClaimState::Stopping))
        };
        if let Some((_, settings)) = own.rev().find(|(group, g)| !shown(*group, g.id)) {
            let what = format!("{} could not stop {}, and does not say so", self.nodes[index].name, settings.id);
            self.oracle.break_rule(Invariant::S9, self.now, what);
        }
    }
}
