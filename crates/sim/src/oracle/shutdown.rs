//! Checks clean shutdowns: the daemon exits as soon as everything is stopped (L7), and leaves
//! nothing running (S7).

use super::Invariant;
use crate::clock::SECOND;
use crate::run::nanos;
use crate::world::SimWorld;
use systole_types::switchover::SHUTDOWN_PREPARE_TIMEOUT;

/// The longest time for which a daemon that is shutting down may stay up with nothing left to stop.
/// It includes up to four seconds of repeating the shutdown message to a Linux-HA Heartbeat peer.
const LONGEST_NS: u64 = 10 * SECOND;

impl SimWorld {
    /// Checks that every node which has announced its shutdown exits soon after its last job.
    pub(crate) fn check_leaving(&mut self) {
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            let observed = &self.oracle.observations[index];
            let leaves = observed.beat.as_ref().is_some_and(|beat| beat.leaving);
            let idle = node.runs()
                && node.hands_up
                && node.resources.iter().all(|resource| resource.job.is_none());
            if node.legacy || !leaves || !idle {
                self.oracle.observations[index].leaves_since = None;
                continue;
            }
            self.quiet = false;
            self.oracle
                .applied
                .count_if(Invariant::L7, observed.leaves_since.is_none());
            let since = *self.oracle.observations[index]
                .leaves_since
                .get_or_insert(self.now);
            // A primary keeps serving while its replica catches up, even if it has yet to notice a stop
            // by hand. Its clock may be one percent slow.
            let is_primary = self
                .replicated_groups()
                .into_iter()
                .any(|group| self.has_own_group(index, group));
            let preparation = if is_primary {
                nanos(SHUTDOWN_PREPARE_TIMEOUT) / 100 * 102
            } else {
                0
            };
            if self.now > since + LONGEST_NS.max(preparation) {
                let what = format!(
                    "{} is shutting down and has no job left, but does not exit",
                    self.nodes[index].name
                );
                self.oracle.violate(Invariant::L7, self.now, what);
            }
        }
    }

    /// Checks S7: after a clean shutdown, a node holds only groups that failed to stop.
    pub(crate) fn check_exit(&mut self, index: usize) {
        let node = &self.nodes[index];
        if node.legacy || !node.hands_up {
            return;
        }
        self.check_warm_exit(index);
        let node = &self.nodes[index];
        let observed = &self.oracle.observations[index];
        let left = (0..node.resources.len())
            .find(|g| node.resources[*g].holds && !observed.stuck.contains_key(g));
        if let Some(group) = left {
            let what = format!("{} exits while it holds group {group}", node.name);
            self.oracle.violate(Invariant::S7, self.now, what);
        }
    }
}
