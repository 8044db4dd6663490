//! Sums over a run: the time in split brain, and the time without service.

use crate::clock::{MS, SECOND};
use crate::oracle::{ExcusedShares, InvariantCounts};
use crate::world::SimWorld;
use std::fmt;
use systole_types::GroupCondition;

/// If two nodes have a group's address for longer than this, that counts as a split brain rather
/// than a handover.
const SPLIT_BRAIN_NS: u64 = 500 * MS;

/// Statistics of one or more runs. Times are summed over groups: two groups for one second count as
/// two seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RunTotals {
    /// The total simulated time.
    pub groups_ns: u64,
    /// The time for which several running nodes had the address.
    pub split_brain_ns: u64,
    /// The time for which no node had both the address and a running service.
    pub outage_ns: u64,
    /// The runs in which a group was in split brain for more than half a second in total.
    pub runs_with_split_brain: u64,
    /// The number of failovers triggered by the host probe (unanswered pings of the peer's
    /// machine).
    pub probe_failovers: u64,
    /// The number of failovers triggered by unanswered pings although clients could reach the node.
    pub probe_failovers_reachable: u64,
    /// The number of failovers triggered by unanswered pings of a frozen node that resumed just
    /// after the last ping.
    pub probe_failovers_thawing: u64,
    /// How often each invariant applied.
    pub applied: InvariantCounts,
    /// How much of the time each invariant was excused.
    pub excused: ExcusedShares,
}

/// The current state of a group, and its time in split brain so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GroupTally {
    split_brain: bool,
    down: bool,
    split_brain_ns: u64,
}

impl SimWorld {
    /// Adds `span` to each group's total, outage and split-brain times, according to the group's
    /// last recorded state.
    pub(crate) fn count_time(&mut self, span: u64) {
        self.sample_exemptions(span);
        for group in &mut self.tallies {
            self.totals.groups_ns += span;
            self.totals.outage_ns += if group.down { span } else { 0 };
            group.split_brain_ns += if group.split_brain { span } else { 0 };
        }
    }

    /// Notes how many nodes have the group's address.
    pub(crate) fn update_tally(&mut self, group: usize) {
        let mut active_nodes = self
            .nodes
            .iter()
            .filter(|node| node.frozen.is_none() && node.resources[group].holds);
        let first = active_nodes.next();
        let second = active_nodes.next();
        let runs = first.into_iter().chain(second).chain(active_nodes);
        let down = !runs
            .map(|node| node.resources[group].found)
            .any(|found| found == GroupCondition::Running);
        if let Some(tally) = self.tallies.get_mut(group) {
            tally.split_brain = second.is_some();
            tally.down = down;
        }
    }

    /// The sums of the whole run.
    pub(crate) fn totals(&self) -> RunTotals {
        let split_brain_ns = self.tallies.iter().map(|group| group.split_brain_ns).sum();
        let runs_with_split_brain = u64::from(
            self.tallies
                .iter()
                .any(|group| group.split_brain_ns > SPLIT_BRAIN_NS),
        );
        RunTotals {
            split_brain_ns,
            runs_with_split_brain,
            applied: self.oracle.applied,
            ..self.totals
        }
    }
}

impl RunTotals {
    /// Adds the totals of another run.
    pub fn add(&mut self, other: &RunTotals) {
        self.groups_ns += other.groups_ns;
        self.split_brain_ns += other.split_brain_ns;
        self.outage_ns += other.outage_ns;
        self.runs_with_split_brain += other.runs_with_split_brain;
        self.probe_failovers += other.probe_failovers;
        self.probe_failovers_reachable += other.probe_failovers_reachable;
        self.probe_failovers_thawing += other.probe_failovers_thawing;
        self.applied.add(&other.applied);
        self.excused.add(&other.excused);
    }
}

impl fmt::Display for RunTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let share = |ns: u64| 100.0 * ns as f64 / self.groups_ns.max(1) as f64;
        let seconds = |ns: u64| ns as f64 / SECOND as f64;
        write!(
            f,
            "split brain {:.0} s ({:.3} %), for more than 0.5 s in {} runs; no service {:.0} s ({:.2} %) of \
             {:.0} s; {} failovers by host probe, {} from a node that clients reached, {} from one that had \
             just thawed",
            seconds(self.split_brain_ns),
            share(self.split_brain_ns),
            self.runs_with_split_brain,
            seconds(self.outage_ns),
            share(self.outage_ns),
            seconds(self.groups_ns),
            self.probe_failovers,
            self.probe_failovers_reachable,
            self.probe_failovers_thawing
        )?;
        write!(f, "\ninvariants applied: {}", self.applied)
    }
}
