//! The situations for the exhaustive search, in which the first few messages are critical: a join,
//! a failback, a switchover, the end of a partition and others.

use systole_sim::clock::{MS, SECOND};
use systole_sim::network::SimLinkKind;
use systole_sim::oracle::InvariantViolation;
use systole_sim::plan::{ClusterPlan, groups_of, timing_of};
use systole_sim::run::nanos;
use systole_sim::script::{LastingFault, SimAction, SimAgentFault};
use systole_sim::world::SimWorld;
use systole_types::{ClusterRequest, Failback, GroupSelection, LinkName, NodeName};

/// A transition, and the cluster in which it happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScopeSituation {
    /// The transition.
    pub what: ScopeTransition,
    /// The value of `auto_failback`.
    pub failback: Failback,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of groups. Each has a different home node.
    pub groups: usize,
}

/// A change in the cluster, such as a node joining, that the exhaustive search tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScopeTransition {
    /// All nodes start at once.
    ColdStart,
    /// The last node starts; the others serve.
    Join,
    /// The home of the first group comes back after a power cut.
    Return,
    /// The first group is about to be stopped for its failback.
    Failback,
    /// An operator runs `standby` on the active node.
    Standby,
    /// An operator runs `takeover` on the standby.
    Takeover,
    /// A switchover to a node on which the start fails.
    StandbyIntoFailure,
    /// A partition ends while both nodes hold the group.
    Heal,
    /// A stalled node resumes after its address has expired and its peer has taken over.
    Thaw,
    /// The active node shuts down.
    Shutdown,
    /// The active node's hands process is killed.
    HandsKilled,
    /// The active node's heart process is killed.
    HeartKilled,
    /// The service interface is unplugged, while a second link still works.
    Unplug,
}

impl ScopeTransition {
    const ALL: [ScopeTransition; 13] = [
        ScopeTransition::ColdStart,
        ScopeTransition::Join,
        ScopeTransition::Return,
        ScopeTransition::Failback,
        ScopeTransition::Standby,
        ScopeTransition::Takeover,
        ScopeTransition::StandbyIntoFailure,
        ScopeTransition::Heal,
        ScopeTransition::Thaw,
        ScopeTransition::Shutdown,
        ScopeTransition::HandsKilled,
        ScopeTransition::HeartKilled,
        ScopeTransition::Unplug,
    ];
}

impl ScopeSituation {
    /// Returns every situation that is explored.
    pub fn all() -> Vec<ScopeSituation> {
        let mut all = Vec::new();
        for what in ScopeTransition::ALL {
            let failbacks: &[Failback] = match what {
                ScopeTransition::Failback => &[Failback::On],
                _ => &[Failback::Off, Failback::On],
            };
            for failback in failbacks {
                all.push(ScopeSituation {
                    what,
                    failback: *failback,
                    nodes: 2,
                    groups: 1,
                });
            }
            if !matches!(what, ScopeTransition::Heal | ScopeTransition::Thaw) {
                all.push(ScopeSituation {
                    what,
                    failback: Failback::On,
                    nodes: 3,
                    groups: 2,
                });
            }
        }
        all
    }

    /// Returns the world just before the transition.
    ///
    /// # Errors
    /// An invariant was violated during the set-up.
    pub fn begin(self, traced: bool) -> Result<SimWorld, InvariantViolation> {
        let mut world = self.world(traced);
        if self.what == ScopeTransition::ColdStart {
            return Ok(world);
        }
        let last = self.nodes - 1;
        (0..self.nodes)
            .filter(|node| self.what != ScopeTransition::Join || *node != last)
            .for_each(|node| world.boot(node));
        world.run(nanos(world.plan.timing().initdead()) + 3 * SECOND)?;
        let deadtime = nanos(world.plan.timing().deadtime());
        match self.what {
            ScopeTransition::Return | ScopeTransition::Failback => {
                world.act(&SimAction::PowerCut {
                    node: 0,
                    back_ms: None,
                });
                world.run(2 * deadtime + SECOND)?;
                if self.nodes > 2 {
                    // This cluster has no leases and so never takes over from a silent node. Hand
                    // the groups over by command first.
                    world.boot(0);
                    world.run(3 * deadtime)?;
                    world.act(&SimAction::Command {
                        node: 0,
                        request: ClusterRequest::Standby {
                            which: GroupSelection::All,
                        },
                    });
                    world.run(deadtime / 2)?;
                    world.act(&SimAction::PowerCut {
                        node: 0,
                        back_ms: None,
                    });
                    world.run(2 * deadtime)?;
                }
                if self.what == ScopeTransition::Failback {
                    world.boot(0);
                    let before = world.stops;
                    while world.stops == before && world.now < 3600 * SECOND {
                        let earlier = world.clone();
                        world.run(5 * MS)?;
                        if world.stops != before {
                            world = earlier;
                            break;
                        }
                    }
                }
            }
            ScopeTransition::Heal => {
                world.act(&SimAction::Fault {
                    fault: LastingFault::Alone { node: 0 },
                    ms: None,
                });
                world.run(3 * deadtime)?;
            }
            ScopeTransition::Thaw => {
                world.act(&SimAction::Pause {
                    node: 0,
                    ms: nanos(world.plan.timing().deadtime()) * 3 / MS,
                });
                world.run(3 * deadtime - MS)?;
            }
            ScopeTransition::StandbyIntoFailure => {
                let fault = LastingFault::Agent {
                    misdeed: SimAgentFault::StartFails,
                    node: 1,
                    group: 0,
                };
                world.act(&SimAction::Fault { fault, ms: None });
            }
            _ => {}
        }
        Ok(world)
    }

    /// Triggers the transition.
    pub(crate) fn trigger(self, world: &mut SimWorld) {
        let last = self.nodes - 1;
        let request = |node, request| SimAction::Command { node, request };
        match self.what {
            ScopeTransition::ColdStart => (0..self.nodes).for_each(|node| world.boot(node)),
            ScopeTransition::Join => world.boot(last),
            ScopeTransition::Return => world.boot(0),
            ScopeTransition::Failback | ScopeTransition::Thaw => {}
            ScopeTransition::Standby | ScopeTransition::StandbyIntoFailure => {
                world.act(&request(
                    0,
                    ClusterRequest::Standby {
                        which: GroupSelection::All,
                    },
                ));
            }
            ScopeTransition::Takeover => world.act(&request(
                1,
                ClusterRequest::Takeover {
                    which: GroupSelection::All,
                },
            )),
            ScopeTransition::Heal => {
                world.act(&SimAction::Repair);
            }
            ScopeTransition::Shutdown => world.act(&request(0, ClusterRequest::Shutdown)),
            ScopeTransition::HandsKilled => world.act(&SimAction::KillHands { node: 0 }),
            ScopeTransition::HeartKilled => world.act(&SimAction::KillHeart { node: 0 }),
            ScopeTransition::Unplug => {
                let fault = LastingFault::Carrier { node: 0, link: 0 };
                world.act(&SimAction::Fault { fault, ms: None });
            }
        }
    }

    fn world(self, traced: bool) -> SimWorld {
        let names: Vec<NodeName> = ["ada", "bob", "cyd"]
            .iter()
            .take(self.nodes)
            .filter_map(|n| NodeName::new(n).ok())
            .collect();
        let links = vec![
            (LinkName("eth0".into()), SimLinkKind::Lan),
            (LinkName("eth1".into()), SimLinkKind::Lan),
        ];
        let timing = timing_of([200, 600, 1000, 2000]);
        SimWorld::new(
            ClusterPlan::uniform(
                &names,
                links,
                timing,
                self.failback,
                &groups_of(&names, self.groups),
            ),
            1,
            traced,
        )
    }
}
