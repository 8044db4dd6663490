//! Checks W1: a node that knows that its warm service is dead takes no group from a peer, and a clean shutdown stops
//! warm services. If no node has the group, the start is allowed, since it may repair the service.

use crate::oracle::Invariant;
use crate::world::SimWorld;
use systole_types::{Job, JobKind};

impl SimWorld {
    /// Do services of the group run on every node?
    pub(crate) fn is_warm(&self, group: usize) -> bool {
        self.plan.groups().get(group).is_some_and(|g| g.warm)
    }

    /// Checks the start of a group that the node does not hold yet.
    pub(crate) fn check_warm_start(&mut self, index: usize, group: usize, job: &Job) {
        let resource = &self.nodes[index].resources[group];
        // After a stall, the report of the failure may still be queued behind other inputs.
        let wakes = self.nodes[index].away_at == Some(self.now);
        let failure_reported = resource.down.is_some() && resource.down == resource.reported_failure && !wakes;
        // Restarting a group that the node claims is no takeover, even if its address was removed by hand.
        let own_claim =
            self.oracle.observations[index].beat.as_ref().and_then(|b| b.claims.iter().find(|c| c.group == job.group));
        let holds = resource.holds || own_claim.is_some_and(|claim| claim.state.runs());
        let served = self.nodes.iter().enumerate().any(|(other, node)| other != index && node.resources[group].holds);
        if job.kind == JobKind::Start && self.is_warm(group) && !holds && failure_reported && served {
            let what =
                format!("{} takes {}, and knows that its service there is dead", self.nodes[index].name, job.group);
            self.oracle.violate(Invariant::W1, self.now, what);
        }
    }

    /// Checks that no warm service runs after a clean shutdown.
    pub(crate) fn check_warm_exit(&mut self, index: usize) {
        let node = &self.nodes[index];
        let observed = &self.oracle.observations[index];
        let stuck = |group: usize| observed.stuck.contains_key(&group) || observed.warm_stuck.contains(&group);
        let left = (0..node.resources.len()).find(|g| self.is_warm(*g) && node.resources[*g].warm && !stuck(*g));
        if let Some(group) = left {
            let what = format!("{} exits and leaves the warm service of group {group} running", node.name);
            self.oracle.violate(Invariant::W1, self.now, what);
        }
    }
}
