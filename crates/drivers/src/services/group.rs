//! The services of one group, as far as a probe may know them.

use super::agent::ServiceAgent;
use crate::process::{ProcessLock, ProcessLocks};
use crate::task::Locked;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// What has been seen of a group's services. They are identified by their index among its members.
#[derive(Debug, Default)]
pub struct ServiceHistory {
    /// Services that have passed a health check since the daemon started.
    pub passed_check: BTreeSet<usize>,
    /// When each service's last start action ran, in clock ticks since boot. Its processes were
    /// created then.
    pub start_ticks: BTreeMap<usize, RangeInclusive<u64>>,
}

/// A view of a group, for the length of one probe.
#[derive(Debug)]
pub struct GroupServices<'a> {
    /// The services, by their index among the group's members.
    pub by_index: BTreeMap<usize, &'a ServiceAgent>,
    pub addresses: Vec<IpAddr>,
    /// Whether the group may be active on this node, including while it starts or stops.
    pub is_held: bool,
    pub history: &'a Locked<ServiceHistory>,
    pub process_locks: &'a ProcessLocks,
}

impl<'a> GroupServices<'a> {
    /// Iterates over the services with their indexes, in start order.
    pub fn agents(&self) -> impl Iterator<Item = (usize, &'a ServiceAgent)> {
        self.by_index.iter().map(|(index, agent)| (*index, *agent))
    }

    /// Returns the member at `index` if it is a service.
    pub fn agent(&self, index: usize) -> Option<&'a ServiceAgent> {
        self.by_index.get(&index).copied()
    }

    /// Returns the lock that keeps the calls of one agent apart.
    pub fn process_lock(&self, agent: &ServiceAgent) -> ProcessLock {
        self.process_locks.of(&agent.resource)
    }
}
