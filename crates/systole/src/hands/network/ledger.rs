//! Fights with other programs on this machine: how often one may undo our work before we stop redoing it. Pure.
//! Not here: noticing and repairing (upkeep/), other machines (rivals.rs).

use super::snapshot::Subnet;
use crate::seldom::Window;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use systole_core::GroupId;

/// What another program did, and what follows beyond the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fight {
    /// It removed a held address. We pause for one window.
    Removed(IpAddr),
    /// It added a held address with duplicate detection, which failed. We leave it so.
    Duplicate(IpAddr),
    /// It removed the route to a network of held addresses. The repair waits.
    Route(Subnet),
    /// It made us put back an address or a route of the group. The group fails.
    Repaired(GroupId),
    /// It added an address of a group that runs elsewhere. We leave it, and the node is unfit for the group.
    Stray(GroupId),
}

impl Fight {
    /// How many times are tolerated, and within which window.
    pub fn limit(self) -> (usize, Duration) {
        match self {
            Fight::Removed(_) => (3, Duration::from_secs(10)),
            Fight::Duplicate(_) => (1, Duration::from_mins(10)),
            Fight::Route(_) => (1, Duration::from_secs(1)),
            Fight::Repaired(_) => (5, Duration::from_mins(10)),
            Fight::Stray(_) => (3, Duration::from_mins(10)),
        }
    }
}

#[derive(Debug, Default)]
pub struct Ledger {
    fights: BTreeMap<Fight, Window>,
    /// How often each address, or its route, was put back since the last audit.
    pub repairs: BTreeMap<IpAddr, usize>,
}

impl Ledger {
    /// It has happened once more. True if that is beyond the limit.
    pub fn record(&mut self, fight: Fight, now: Instant) -> bool {
        self.fights.entry(fight).or_default().add(now);
        self.is_lost(fight, now)
    }

    pub fn is_lost(&mut self, fight: Fight, now: Instant) -> bool {
        self.count(fight, now) > fight.limit().0
    }

    /// How often it has happened within its window.
    pub fn count(&mut self, fight: Fight, now: Instant) -> usize {
        self.fights.get_mut(&fight).map_or(0, |window| window.count(now, fight.limit().1))
    }

    pub fn forget(&mut self, fight: Fight) {
        self.fights.remove(&fight);
    }

    pub fn repaired(&mut self, ip: IpAddr) {
        *self.repairs.entry(ip).or_default() += 1;
    }
}
