//! The faults and commands that happen at random moments of a change.

use super::{Operator, Verdict};
use std::cmp::Reverse;
use systole_sim::clock::SECOND;
use systole_sim::script::{LastingFault, SimAction, SimAgentFault, SimWitnessFault};
use systole_types::{ClusterRequest, GroupSelection};

/// Something that happens while the operator works.
#[derive(Debug, Clone)]
pub(super) enum Disturbance {
    Action(SimAction),
    ServiceCrash {
        node: usize,
    },
    Trouble {
        node: usize,
    },
    /// The node loses power, and those of these groups that it runs must fail over in time.
    Failover {
        node: usize,
        groups: Vec<usize>,
    },
}

impl Operator<'_> {
    /// Lets `span` nanoseconds pass, with the disturbances that are due.
    pub(super) fn wait(&mut self, span: u64) -> Verdict {
        let end = self.world.now + span;
        while let Some((at, disturbance)) = self.pending.pop_if(|(at, _)| *at <= end) {
            self.world.run(at.saturating_sub(self.world.now))?;
            self.disturb(disturbance);
            self.world.check_invariants()?;
        }
        self.world.run(end - self.world.now)
    }

    /// Waits for the remaining disturbances, and for the restart that one may cause.
    pub(super) fn await_disturbances(&mut self) -> Verdict {
        let last = self.pending.first().map_or(0, |(at, _)| *at);
        self.wait(last.saturating_sub(self.world.now) + 10 * SECOND)
    }

    /// Schedules up to `most` disturbances of one kind.
    pub(super) fn schedule(&mut self, most: u64, draw: fn(&mut Self) -> Disturbance) {
        for _ in 0..self.random.below(most + 1) {
            let at = self.world.now + self.random_delay();
            let disturbance = draw(self);
            self.pending.push((at, disturbance));
        }
        self.pending.sort_by_key(|(at, _)| Reverse(*at));
    }

    /// Prefers the first seconds, in which a change starts and stops its services.
    pub(super) fn random_delay(&mut self) -> u64 {
        let longest_ms = if self.random.chance(600) {
            2500
        } else {
            20_000
        };
        self.random.span(0, longest_ms)
    }

    fn disturb(&mut self, disturbance: Disturbance) {
        match disturbance {
            Disturbance::Action(action) => self.act(&action),
            Disturbance::ServiceCrash { node } => self.world.crash_any_service(node),
            Disturbance::Trouble { node } => self.world.trouble_any_resource(node),
            Disturbance::Failover { node, mut groups } => {
                groups.retain(|group| self.world.nodes[node].resources[*group].holds);
                self.cut_power(node);
                self.world.demand_failover(&groups);
            }
        }
    }

    pub(super) fn cut_power(&mut self, node: usize) {
        self.act(&SimAction::PowerCut {
            node,
            back_ms: None,
        });
    }

    pub(super) fn act(&mut self, action: &SimAction) {
        self.world.excuse_action(action);
        self.world.act(action);
    }

    /// Draws a planned restart, or the death of the hands process.
    pub(super) fn harmless_disturbance(&mut self) -> Disturbance {
        let node = self.random_node();
        Disturbance::Action(if self.random.chance(500) {
            SimAction::KillHands { node }
        } else {
            let request = ClusterRequest::Restart { within_ms: None };
            SimAction::Command { node, request }
        })
    }

    /// Draws something to which a cluster in maintenance must not respond.
    pub(super) fn maintenance_disturbance(&mut self) -> Disturbance {
        if self.random.chance(500) {
            return self.harmless_disturbance();
        }
        let node = self.random_node();
        Disturbance::ServiceCrash { node }
    }

    /// Draws a fault of the network, or any other disturbance.
    pub(super) fn network_disturbance(&mut self) -> Disturbance {
        let node = self.random_node();
        let fault = match self.random.below(8) {
            0 => LastingFault::Alone { node },
            1 => LastingFault::Carrier { node, link: 0 },
            2 => LastingFault::Witness(SimWitnessFault::Down),
            _ => return self.node_disturbance(),
        };
        let ms = Some(500 + self.random.below(20_000));
        Disturbance::Action(SimAction::Fault { fault, ms })
    }

    /// Draws a command, or a fault of a node, its daemon or its agents.
    pub(super) fn node_disturbance(&mut self) -> Disturbance {
        let node = self.random_node();
        let ms = 500 + self.random.below(20_000);
        let back_ms = Some(ms);
        Disturbance::Action(match self.random.below(16) {
            0..4 => return self.maintenance_disturbance(),
            4 | 5 => SimAction::PowerCut { node, back_ms },
            6 => SimAction::KillHeart { node },
            7 => SimAction::KillBoth { node, back_ms },
            8..11 => SimAction::Command {
                node,
                request: self.random_request(ms),
            },
            _ => SimAction::Fault {
                fault: self.random_agent_fault(node),
                ms: Some(ms),
            },
        })
    }

    fn random_request(&mut self, ms: u64) -> ClusterRequest {
        let which = GroupSelection::All;
        let groups = self.world.plan.groups();
        let group = groups[self.random.index(groups.len())].key.clone();
        match self.random.below(6) {
            0 => ClusterRequest::Standby { which },
            1 => ClusterRequest::Takeover { which },
            2 => ClusterRequest::Shutdown,
            3 => ClusterRequest::RestartGroup { group },
            _ => ClusterRequest::Maintain {
                groups: Vec::new(),
                for_ms: Some(ms + 1000),
                why: String::new(),
            },
        }
    }

    fn random_agent_fault(&mut self, node: usize) -> LastingFault {
        let misdeed = match self.random.below(4) {
            0 => SimAgentFault::StartFails,
            1 => SimAgentFault::StopFails,
            2 => SimAgentFault::Slow,
            _ => SimAgentFault::Hangs,
        };
        let group = self.random.index(self.world.plan.groups().len());
        LastingFault::Agent {
            misdeed,
            node,
            group,
        }
    }
}
