//! Changes one node after the other, and rolls all back after a failure, as `systole apply` does.

use super::{Change, Operator, Verdict};
use systole_sim::clock::SECOND;
use systole_sim::node::hands::{ChangeProgress, ReloadError};
use systole_sim::oracle::Invariant;
use systole_sim::plan::SimHaresources;

/// How long a refused reload is repeated.
const RELOAD_TIMEOUT_NS: u64 = 10 * SECOND;
const ROLLBACK_TIMEOUT_NS: u64 = 120 * SECOND;
const RESULT_TIMEOUT_NS: u64 = 60 * SECOND;

impl Operator<'_> {
    /// Makes the change on all nodes that have power.
    pub(super) fn apply(&mut self, change: Change) -> Verdict {
        let count = self.world.nodes.len();
        let first = self.random_node();
        let mut touched = Vec::new();
        let mut has_worked = true;
        for node in (0..count).map(|offset| (first + offset) % count) {
            if has_worked && self.world.has_power(node) {
                touched.push(node);
                has_worked = self.install(node, &change.haresources, RELOAD_TIMEOUT_NS)?;
                if !has_worked && change.must_work {
                    self.fail_change(node, "it has failed or timed out");
                }
            }
        }

        if has_worked && !change.is_withdrawn {
            self.draft = change.draft;
            self.current = change.haresources;
            return Ok(());
        }

        let previous = self.current.clone();
        for node in touched.into_iter().rev() {
            self.install(node, &previous, ROLLBACK_TIMEOUT_NS)?;
        }
        Ok(())
    }

    /// Writes and reloads a haresources. Returns whether the change has worked on this node.
    pub(super) fn install(
        &mut self,
        node: usize,
        haresources: &SimHaresources,
        timeout: u64,
    ) -> Verdict<bool> {
        self.world.write_haresources(node, haresources);
        let limit = self.world.now + timeout;
        while let Err(error) = self.world.reload_haresources(node) {
            if error == ReloadError::NeedsRestart {
                self.fail_change(node, &error.to_string());
            }
            if self.world.now >= limit || !self.world.has_power(node) {
                return Ok(false);
            }
            self.pause()?;
        }

        let limit = self.world.now + RESULT_TIMEOUT_NS;
        loop {
            self.pause()?;
            let progress = self.world.change_progress(node);
            if progress != ChangeProgress::Undecided {
                return Ok(progress == ChangeProgress::Done);
            }
            if self.world.now >= limit || !self.world.has_power(node) {
                return Ok(false);
            }
        }
    }

    fn fail_change(&mut self, node: usize, why: &str) {
        let name = &self.world.nodes[node].name;
        let what = format!("{name} has not applied a sound change: {why}");
        let now = self.world.now;
        self.world.oracle.violate(Invariant::C4, now, what);
    }

    /// Lets the time of a request pass.
    fn pause(&mut self) -> Verdict {
        let longest_ms = if self.random.chance(500) { 50 } else { 1500 };
        let span = self.random.span(1, longest_ms);
        self.wait(span)
    }
}
