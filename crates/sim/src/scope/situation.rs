//! The situations whose first frames are critical, such as a join, a failback, a switchover, or the end of a partition.

use crate::clock::{MS, SECOND};
use crate::network::Medium;
use crate::oracle::Violation;
use crate::plan::{Plan, groups_of, timing_of};
use crate::run::nanos;
use crate::script::{Act, Misdeed, Trouble};
use crate::world::World;
use systole_core::{Ask, Failback, LinkName, NodeName, Which};

/// A transition, and the cluster in which it happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Situation {
    /// The transition.
    pub what: What,
    /// The value of `auto_failback`.
    pub failback: Failback,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of groups. Each has a different home node.
    pub groups: usize,
}

/// The transition that is explored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum What {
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

impl What {
    const ALL: [What; 13] = [
        What::ColdStart,
        What::Join,
        What::Return,
        What::Failback,
        What::Standby,
        What::Takeover,
        What::StandbyIntoFailure,
        What::Heal,
        What::Thaw,
        What::Shutdown,
        What::HandsKilled,
        What::HeartKilled,
        What::Unplug,
    ];
}

impl Situation {
    /// Returns every situation that is explored.
    pub fn all() -> Vec<Situation> {
        let mut all = Vec::new();
        for what in What::ALL {
            let failbacks: &[Failback] = match what {
                What::Failback => &[Failback::On],
                _ => &[Failback::Off, Failback::On],
            };
            for failback in failbacks {
                all.push(Situation { what, failback: *failback, nodes: 2, groups: 1 });
            }
            if !matches!(what, What::Heal | What::Thaw) {
                all.push(Situation { what, failback: Failback::On, nodes: 3, groups: 2 });
            }
        }
        all
    }

    /// Returns the world just before the transition.
    ///
    /// # Errors
    /// An invariant was violated during the set-up.
    pub fn begin(self, told: bool) -> Result<World, Violation> {
        let mut world = self.world(told);
        if self.what == What::ColdStart {
            return Ok(world);
        }
        let last = self.nodes - 1;
        (0..self.nodes).filter(|node| self.what != What::Join || *node != last).for_each(|node| world.boot(node));
        world.run(nanos(world.plan.timing().initdead()) + 3 * SECOND)?;
        let dead = nanos(world.plan.timing().deadtime());
        match self.what {
            What::Return | What::Failback => {
                world.act(&Act::PowerCut { node: 0, back_ms: None });
                world.run(2 * dead + SECOND)?;
                if self.nodes > 2 {
                    // Without a lease, silence does not free a group here, so hand it over first.
                    world.boot(0);
                    world.run(3 * dead)?;
                    world.act(&Act::Ask { node: 0, ask: Ask::Standby { which: Which::All } });
                    world.run(dead / 2)?;
                    world.act(&Act::PowerCut { node: 0, back_ms: None });
                    world.run(2 * dead)?;
                }
                if self.what == What::Failback {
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
            What::Heal => {
                world.act(&Act::Trouble { trouble: Trouble::Alone { node: 0 }, ms: None });
                world.run(3 * dead)?;
            }
            What::Thaw => {
                world.act(&Act::Pause { node: 0, ms: nanos(world.plan.timing().deadtime()) * 3 / MS });
                world.run(3 * dead - MS)?;
            }
            What::StandbyIntoFailure => {
                let trouble = Trouble::Agent { misdeed: Misdeed::StartFails, node: 1, group: 0 };
                world.act(&Act::Trouble { trouble, ms: None });
            }
            _ => {}
        }
        Ok(world)
    }

    /// Triggers the transition.
    pub(crate) fn happen(self, world: &mut World) {
        let last = self.nodes - 1;
        let ask = |node, ask| Act::Ask { node, ask };
        match self.what {
            What::ColdStart => (0..self.nodes).for_each(|node| world.boot(node)),
            What::Join => world.boot(last),
            What::Return => world.boot(0),
            What::Failback | What::Thaw => {}
            What::Standby | What::StandbyIntoFailure => {
                world.act(&ask(0, Ask::Standby { which: Which::All }));
            }
            What::Takeover => world.act(&ask(1, Ask::Takeover { which: Which::All })),
            What::Heal => {
                world.act(&Act::Mend);
            }
            What::Shutdown => world.act(&ask(0, Ask::Shutdown)),
            What::HandsKilled => world.act(&Act::KillHands { node: 0 }),
            What::HeartKilled => world.act(&Act::KillHeart { node: 0 }),
            What::Unplug => {
                let trouble = Trouble::Carrier { node: 0, link: 0 };
                world.act(&Act::Trouble { trouble, ms: None });
            }
        }
    }

    fn world(self, told: bool) -> World {
        let names: Vec<NodeName> =
            ["ada", "bob", "cyd"].iter().take(self.nodes).filter_map(|n| NodeName::new(n).ok()).collect();
        let links = vec![(LinkName("eth0".into()), Medium::Lan), (LinkName("eth1".into()), Medium::Lan)];
        let timing = timing_of([200, 600, 1000, 2000]);
        World::new(Plan::alike(&names, links, timing, self.failback, &groups_of(&names, self.groups)), 1, told)
    }
}
