//! Simulates service probes and standby checks with the daemon's own evaluation code, and compares their verdict with
//! the actual state.

use crate::oracle::{Invariant, InvariantViolation};
use crate::world::SimWorld;
use std::collections::BTreeMap;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::service::{ProbeSeries, ProvenTargets, ServiceResponse, ServiceTarget};
use systole_types::readiness::standby::{StandbyEvidence, StandbyFault};

const PORT: ServiceTarget = ServiceTarget::Port(80);

/// The results of all standbys' service probes and self-checks.
#[derive(Debug, Default)]
pub(super) struct ServiceChecks {
    /// The service probe results, keyed by standby, group and active node.
    series: BTreeMap<(usize, usize, usize), ProbeSeries>,
    standbys: BTreeMap<usize, StandbyEvidence>,
}

impl ServiceChecks {
    /// Runs one round of checks on every standby. False if one of them reports a problem.
    pub(super) fn pass(&mut self, world: &SimWorld) -> bool {
        active_nodes(world).into_iter().all(|(group, active)| {
            let mut standbys = (0..world.nodes.len()).filter(|node| *node != active);
            standbys.all(|node| self.probe(world, node, group, active) && self.inspect(world, node, group))
        })
    }

    fn probe(&mut self, world: &SimWorld, standby: usize, group: usize, active: usize) -> bool {
        let faults = |node: usize| world.nodes[node].resources[group].faults;
        let (address, port) = match faults(active) {
            theirs if theirs.unreachable + faults(standby).unreachable > 0 => {
                (ServiceResponse::Silent, ServiceResponse::Silent)
            }
            theirs if theirs.port_refuses > 0 => (ServiceResponse::Open, ServiceResponse::Refused),
            _ => (ServiceResponse::Open, ServiceResponse::Open),
        };
        let series = self.series.entry((standby, group, active)).or_default();
        series.record(ServiceTarget::Address, address);
        series.record(PORT, port);
        // Every simulation boots without a fault, so treat the address and the port as having answered before.
        let mut proven = ProvenTargets::default();
        for results in
            [vec![(ServiceTarget::Address, ServiceResponse::Open), (PORT, ServiceResponse::Open)], series.results()]
        {
            proven.learn(&results, &world.nodes[active].name);
        }
        proven.health(&series.results()) != SafeguardHealth::Failed
    }

    fn inspect(&mut self, world: &SimWorld, standby: usize, group: usize) -> bool {
        let evidence = self.standbys.entry(standby).or_default();
        let subject = format!("group {group}");
        let cannot_start = world.nodes[standby].resources[group].faults.start_fails > 0;
        evidence.record(StandbyFault::CannotStart, &subject, cannot_start.then_some("its preflight check fails"));
        evidence.record(StandbyFault::Stray, &subject, is_stray(world, standby, group).then_some("it runs here too"));
        evidence.check(&world.nodes[standby].name, None).is_healthy()
    }
}

/// Returns the index of each active group, with the index of the node that has its address.
pub(super) fn active_nodes(world: &SimWorld) -> Vec<(usize, usize)> {
    let holder = |group: usize| Some((group, world.nodes.iter().position(|node| node.resources[group].holds)?));
    (0..world.plan.groups().len()).filter_map(holder).collect()
}

fn is_stray(world: &SimWorld, node: usize, group: usize) -> bool {
    let resource = &world.nodes[node].resources[group];
    resource.faults.stray > 0 && !resource.holds && !world.is_warm(group)
}

/// Checks a cluster that reports no problem: each service runs on one node, and clients can reach it and every standby.
/// A port that would refuse connections on a standby is ignored, because only a move reveals it.
pub(super) fn demand_service(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    for (group, active) in active_nodes(world) {
        for node in 0..world.nodes.len() {
            let problem = match world.nodes[node].resources[group].faults {
                faults if faults.unreachable > 0 => "is cut off from its clients",
                faults if faults.port_refuses > 0 && node == active => "refuses its clients",
                _ if is_stray(world, node, group) => "runs a second time",
                _ => continue,
            };
            let what = format!("all nodes are fine, and group {group} {problem} on {}", world.nodes[node].name);
            world.oracle.violate(Invariant::V4, world.now, what);
        }
    }
    world.check_invariants()
}
