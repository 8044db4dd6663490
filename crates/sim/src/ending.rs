//! Abrupt ends of a node or its daemon: power failures and kills.

use crate::agents::Resource;
use crate::brain::Brain;
use crate::clock::SECOND;
use crate::world::{Happening, World};

/// During a boot, the kernel is up this long before the daemon.
const KERNEL_FIRST: u64 = 2 * SECOND;

impl World {
    /// Discards the daemon's volatile state when the heart process ends.
    pub(crate) fn end_heart(&mut self, index: usize) {
        let node = &self.nodes[index];
        let late = node.keeping > 0 || node.unkept || !node.hands_up;
        if late && node.generation_in_force().is_some_and(|g| g > node.disk.generation) {
            // The current generation was never persisted.
            self.oracle.forgets(index, self.now);
        }
        self.copies_forget(index, true);
        let node = &mut self.nodes[index];
        (node.keeping, node.unkept) = (0, false);
        (node.core, node.refuses_from) = (None, None);
        node.life += 1;
        node.hands_life += 1;
        node.hands_up = false;
        node.paused_until = None;
        if let Some((since, _)) = node.frozen.take() {
            node.clock.stood += node.clock.length_of(self.now - since);
        }
        node.waiting.clear();
        node.resources.iter_mut().for_each(|resource| resource.told = None);
        node.away_at = Some(self.now);
    }

    /// Cuts the node's power. It boots after `back_after` nanoseconds, if given.
    pub fn power_cut(&mut self, index: usize, back_after: Option<u64>) {
        self.tell(|w| format!("{}: loses power", w.nodes[index].name));
        self.end_heart(index);
        self.copies_forget(index, false);
        self.nodes[index].releasing_until = None;
        self.nodes[index].view.powered = false;
        self.nodes[index].resources.iter_mut().for_each(Resource::vanish);
        let life = self.nodes[index].life;
        self.cables_tell();
        self.leaders_change();
        if let Some(span) = back_after {
            self.nodes[index].refuses_from = Some(self.now + span - KERNEL_FIRST.min(span / 2));
            self.push(self.now + span, Happening::Boot { node: index, life });
        }
    }

    /// Kills the heart process. The hands process releases everything, and the service manager restarts the daemon.
    pub fn kill_heart(&mut self, index: usize) {
        if self.nodes[index].core.is_none() {
            return;
        }
        self.tell(|w| format!("{}: heart is killed", w.nodes[index].name));
        let node = &self.nodes[index];
        let words =
            if node.hands_up { node.core.as_ref().map(Brain::last_words).unwrap_or_default() } else { Vec::new() };
        self.nodes[index].last_words = (words, self.now + crate::run::nanos(self.plan.timing().deadtime()));
        self.rights_run_out(index);
        let spared = self.is_spared(index);
        self.end_heart(index);
        if spared {
            self.nodes[index].resources.iter_mut().for_each(|resource| resource.job = None);
        } else {
            self.hands_release(index);
        }
        self.start_again(index, 5000);
    }

    /// Schedules a restart within `longest_ms`, if a service manager is simulated.
    pub(crate) fn start_again(&mut self, index: usize, longest_ms: u64) {
        if self.restarts {
            let (life, pause) = (self.nodes[index].life, self.duration(500, longest_ms));
            self.push(self.now + pause, Happening::Boot { node: index, life });
        }
    }
}
