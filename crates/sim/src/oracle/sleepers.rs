//! A node that takes a group from a silent holder announces it again when that holder is heard and has let go. The holder
//! may only have stalled, and the neighbours may have its hardware address (L5). Not here: two that hold it at once
//! (oracle.rs).

use super::Invariant;
use crate::clock::SECOND;
use crate::world::World;
use systole_core::output::GroupChange;
use systole_core::{Beat, ClaimState, Event, Generation};

/// The deadline of the announcement, from when the sleeper was heard.
const ANNOUNCED_NS: u64 = SECOND;
/// The reason of the core, in its sentence.
const SILENCE: &str = "is silent on all links";

/// A silent node from which a group was taken.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sleeper {
    node: usize,
    life: Generation,
    /// The taker's own running time then.
    taken_own: u64,
    /// Since when, in the taker's own running time, it is known to be awake without the group.
    awake: Option<u64>,
}

impl World {
    /// A node tells that it takes, or no longer has, a group.
    pub(super) fn note_taking(&mut self, index: usize, event: &Event) {
        let Event::Group { group, change, why, .. } = event else { return };
        let Some(group) = self.plan.groups().iter().position(|g| g.id == *group) else { return };
        if matches!(change, GroupChange::Acquired | GroupChange::Refused) {
            return;
        }
        let (taken_own, other) = (self.nodes[index].own_time(self.now), 1 - index.min(1));
        let watch = &mut self.oracle.watches[index];
        watch.sleepers.remove(&group);
        if *change == GroupChange::Acquiring && why.contains(SILENCE) && self.nodes.len() == 2 && !self.nodes[other].old
        {
            let life = watch.named.get(&other).map(|(life, _)| *life);
            life.map(|life| watch.sleepers.insert(group, Sleeper { node: other, life, taken_own, awake: None }));
        }
    }

    /// A node says a beat.
    pub(super) fn judge_sleepers(&mut self, index: usize, beat: &Beat) {
        for (group, sleeper) in self.oracle.watches[index].sleepers.clone() {
            let hears = beat.hears.iter().find(|hears| hears.node == self.nodes[sleeper.node].name);
            let heard = self.oracle.last_heard_own(index, sleeper.node).is_some_and(|own| own > sleeper.taken_own);
            let (Some(hears), true) = (hears, heard) else { continue };
            let id = self.plan.groups()[group].id;
            let holds = self.oracle.words[index].last_said(sleeper.node, id).is_none_or(|claim| claim.state.is_held());
            let keeps = beat
                .claims
                .iter()
                .any(|claim| claim.group == id && matches!(claim.state, ClaimState::Starting | ClaimState::Running));
            let doubtful = self.oracle.doubtful(sleeper.node) || self.oracle.forged_at[index].is_some();
            let newest = self.oracle.heard[index][sleeper.node].as_ref().map(|heard| heard.number.0);
            let lives = [Some(hears.generation), newest];
            let watch = &mut self.oracle.watches[index];
            if lives != [Some(sleeper.life); 2] || !keeps || doubtful {
                // In a new life, believed or not yet, it has never had it, and a start announces by itself.
                watch.sleepers.remove(&group);
                continue;
            }
            // Without its hands a node announces nothing.
            let able = !holds && self.nodes[index].hands_up;
            let own = self.nodes[index].own_time(self.now);
            let awake = able.then(|| sleeper.awake.unwrap_or(own));
            watch.sleepers.insert(group, Sleeper { awake, ..sleeper });
            // What it said last may be too late to be heard behind a goodbye that was heard; then it is held for dead first.
            let gone = !self.nodes[sleeper.node].runs();
            let dead = if gone { crate::run::nanos(self.plan.timing().deadtime()) } else { 0 };
            if awake.is_some_and(|since| own - since > ANNOUNCED_NS + dead) {
                let (name, other) = (&self.nodes[index].name, &self.nodes[sleeper.node].name);
                let what = format!("{other} has slept and let go of group {group}, and {name} does not announce it");
                self.oracle.break_rule(Invariant::L5, self.now, what);
            }
        }
    }
}
