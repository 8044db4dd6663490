//! Incidents in a healthy cluster, from which it must recover by itself and in time.

use super::faults::Disturbance;
use super::{Operator, Verdict};
use systole_sim::clock::SECOND;
use systole_sim::node::hands::DATABASE;
use systole_sim::oracle::Invariant;
use systole_sim::script::{LastingFault, SimAction};
use systole_types::ClusterRequest;

const PROMOTION_NS: u64 = 5 * SECOND;
/// The time to notice a hang, to confirm it, and to get the write grant from the witness.
const HUNG_DISK_NS: u64 = 25 * SECOND;
/// The time by which a restart of the daemon may delay a failover.
const RESTART_DELAY_NS: u64 = 4 * SECOND;

impl Operator<'_> {
    pub(super) fn play_incident(&mut self) -> Verdict {
        self.world.demand_in_sync()?;
        self.world.demand_no_interruption();

        let count = self.world.nodes.len();
        let primary = (0..count).find(|node| self.world.runs_database(*node));
        let node = primary.unwrap_or_else(|| self.random_node());
        match self.random.below(4) {
            0 if primary.is_some() => self.restart_primary_in_maintenance(node),
            1 if self.world.plan.third_voter().is_some() => self.hang_disk(node),
            2 if count == 2 => self.cut_power_during_restart(node),
            _ => self.trouble_resources(),
        }
    }

    fn restart_primary_in_maintenance(&mut self, node: usize) -> Verdict {
        self.begin_maintenance(node)?;
        self.world.restart_database(node);
        self.wait(PROMOTION_NS)?;
        self.demand(
            Invariant::C6,
            self.world.runs_database(node),
            "the primary stays read-only",
        )?;

        self.end_maintenance(node)
    }

    fn hang_disk(&mut self, node: usize) -> Verdict {
        let mut failing = self.groups_on(node);
        failing.retain(|group| self.notices_hung_disk(*group));
        let fault = LastingFault::DiskHangs { node };
        self.act(&SimAction::Fault { fault, ms: None });
        if self.random.chance(500) {
            // The next hands process measures the hang again, but must remember the failure.
            let delay = self.random.below(HUNG_DISK_NS);
            self.wait(delay)?;
            self.act(&SimAction::KillHands { node });
        }
        self.wait(HUNG_DISK_NS)?;

        for group in failing {
            let mut others = (0..self.world.nodes.len()).filter(|other| *other != node);
            let has_moved = others.any(|other| self.groups_on(other).contains(&group));
            self.demand(
                Invariant::C7,
                has_moved,
                &format!("a hung disk holds up group {group}"),
            )?;
        }
        self.recover()
    }

    fn notices_hung_disk(&self, group: usize) -> bool {
        let line = self.current.group(self.world.plan.groups()[group].id);
        let mut resources = line.into_iter().flat_map(|line| &line.resources);
        resources.any(|it| it.is_web_server() || it.word == DATABASE)
    }

    fn cut_power_during_restart(&mut self, node: usize) -> Verdict {
        let groups = self.groups_on(node);
        let request = ClusterRequest::Restart { within_ms: None };
        self.act(&SimAction::Command { node, request });
        let delay = self.random.span(0, 2000);
        self.wait(delay)?;
        self.cut_power(node);

        self.wait(RESTART_DELAY_NS)?;
        self.world.demand_failover(&groups);
        self.wait(2 * self.deadtime() + 2 * SECOND)?;
        self.recover()
    }

    fn trouble_resources(&mut self) -> Verdict {
        self.schedule(3, |operator| Disturbance::Trouble {
            node: operator.random_node(),
        });
        self.await_disturbances()?;
        self.follow_advice()?;

        self.world.demand_in_sync()?;
        self.world.demand_no_interruption();
        self.change_healthy_cluster()
    }

    fn groups_on(&self, node: usize) -> Vec<usize> {
        let resources = &self.world.nodes[node].resources;
        (0..resources.len())
            .filter(|group| resources[*group].holds)
            .collect()
    }

    fn demand(&mut self, invariant: Invariant, holds: bool, what: &str) -> Verdict {
        let now = self.world.now;
        self.world.oracle.applied.count(invariant);
        if !holds {
            self.world.oracle.violate(invariant, now, what.to_owned());
        }
        self.world.check_invariants()
    }
}
