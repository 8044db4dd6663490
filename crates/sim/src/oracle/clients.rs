//! The reach of clients (W3): no group leaves a node that is reached because neighbours say otherwise, and none stays on one
//! that is not while another one is. Not here: who is reached (outside.rs).

use super::Invariant;
use crate::clock::{MS, SECOND};
use crate::network::Weather;
use crate::run::nanos;
use crate::world::World;
use systole_core::{Event, Fitness, GroupId};

/// The reasons of the core, in its sentences.
const LEFT: &str = "no neighbour on its network answers";
const ASKED: &str = "asked for by the operator, to ";
const CUT_OFF: &str = "no neighbour on its network answers this node";

impl World {
    /// The medium of a group's address.
    fn link_of(&self, group: usize) -> Option<usize> {
        let interface = self.plan.groups().get(group)?.interfaces.first()?;
        self.links.iter().position(|(name, _)| *name.0 == **interface)
    }

    /// Whichever way a group left a node that is cut off, it waits longer the next time.
    pub(super) fn note_cut_off(&mut self, event: &Event) {
        if let Event::Group { why, .. } = event {
            self.cut_off += u64::from(why.contains(LEFT));
        }
    }

    /// A node lets a group go because it is cut off, as it says.
    pub(super) fn judge_cut_off(&mut self, index: usize, group: GroupId, why: &str) {
        let Some(place) = self.plan.groups().iter().position(|g| g.id == group) else { return };
        let Some(link) = self.link_of(place) else { return };
        let sent = why.strip_prefix(ASKED).and_then(|to| self.nodes.iter().position(|node| node.name.as_str() == to));
        if let Some(to) = sent.filter(|to| !self.is_reached(*to, link)) {
            self.oracle.watches[to].sent.insert(place);
        }
        if !why.contains(CUT_OFF) {
            return;
        }
        // What changed in this moment it cannot know yet, nor ask again where answers were lost.
        let changed = self.oracle.ports_at.max(Some(self.weather_at).filter(|at| *at > 0));
        let lately = changed.is_some_and(|at| self.now - at < 2 * SECOND);
        if self.is_reached(index, link) && !lately && self.weather == Weather::default() {
            let what = format!("{} lets go of {group} ({why}), and clients reach it", self.nodes[index].name);
            self.oracle.break_rule(Invariant::W3, self.now, what);
        }
    }

    /// Is a group on a node that nobody reaches, while another one could take it that is reached?
    pub(crate) fn judge_clients(&mut self) {
        if self.nodes.len() != 2 || self.nodes.iter().all(|node| node.view.shut.iter().all(|causes| *causes == 0)) {
            return self.oracle.watches.iter_mut().for_each(|watch| watch.unreached.clear());
        }
        for group in 0..self.plan.groups().len() {
            let Some(link) = self.link_of(group) else { continue };
            for index in 0..self.nodes.len() {
                let other = 1 - index;
                let holds = self.nodes[index].resources[group].holds;
                if self.is_reached(index, link) {
                    self.oracle.watches[index].sent.remove(&group);
                }
                // An operator who sends it where nobody reaches it is not contradicted.
                let dark = holds
                    && !self.is_in_peace(index)
                    && !self.oracle.watches[index].sent.contains(&group)
                    && !self.is_reached(index, link)
                    && self.is_reached(other, link)
                    && self.compare_in_peace(index, other, group);
                if !dark {
                    self.oracle.watches[index].unreached.remove(&group);
                    continue;
                }
                self.quiet = false;
                let since = *self.oracle.watches[index].unreached.entry(group).or_insert(self.now);
                // A missed beat, five rounds of questions, and the way to the other node and back.
                let timing = self.plan.timing();
                let allowed = nanos(timing.deadtime()).max(3 * nanos(timing.keepalive()) + 6 * SECOND) + 2 * SECOND;
                if self.now - since > allowed {
                    let ms = (self.now - since) / MS;
                    let name = &self.nodes[index].name;
                    let what = format!("{name} keeps group {group} for {ms} ms where nobody reaches it");
                    self.oracle.break_rule(Invariant::W3, self.now, what);
                }
            }
        }
    }

    /// Do both run and hear each other on another medium, with neighbours that answer, and may the other one take the group?
    fn compare_in_peace(&self, index: usize, other: usize, group: usize) -> bool {
        let (holder, taker) = (&self.nodes[index], &self.nodes[other]);
        let settings = &taker.settings.groups[group];
        let patience = nanos(self.plan.timing().keepalive()) * 3 / 2;
        let hears =
            |to: usize, from: usize| self.oracle.last_heard(to, from).is_some_and(|at| self.now - at < patience);
        let claim = |beat: &std::sync::Arc<systole_core::Beat>| {
            let claim = beat.claims.iter().find(|claim| claim.group == settings.id);
            !beat.leaving && claim.is_some_and(|claim| claim.fitness == Fitness::Fit && !claim.state.is_held())
        };
        let whole = |node: &crate::node::Node| {
            node.runs()
                && node.hands_up
                && !node.old
                && node.pulled.iter().all(|causes| *causes == 0)
                && node.files.is_none()
        };
        // A group that was moved for this lately is not moved again at once.
        let first = self.cut_off == 0 && self.drawn_off == 0;
        first
            && self.router_down == 0
            && self.plan.hosts().is_empty()
            && self.weather == Weather::default()
            && self.lossy_at.is_none_or(|at| at < self.now)
            && whole(holder)
            && whole(taker)
            && holder.settings.digest == taker.settings.digest
            && !self.oracle.is_cloned(index, self.now)
            && !self.oracle.is_cloned(other, self.now)
            && hears(index, other)
            && hears(other, index)
            && !self.is_stuck(index, group)
            // A stop takes as long as its agent.
            && holder.resources[group].job.is_none()
            && self.oracle.watches[other].beat.as_ref().is_some_and(claim)
    }
}
