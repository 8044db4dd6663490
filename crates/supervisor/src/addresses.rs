//! Decides how a node responds when another program changes its service addresses.

mod interference;

#[cfg(test)]
mod tests;

use interference::{Interference, InterferenceCounts};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use systole_types::{GroupId, Moment};

/// The group fails when an address is missing in this many consecutive audits.
const MISSING_AUDITS_MAX: u32 = 3;

/// Decides the repairs of service addresses and their subnet routes, and when to give up.
///
/// The driver reports each change as soon as the kernel tells of it. Once a second it audits every
/// group, and then calls [`end_audit`](Self::end_audit). It asks only about addresses whose lease is
/// valid, because without one the peer may have them.
///
/// Every repair has a rate limit, so that Systole does not fight another program for ever.
///
/// The active node keeps its addresses during maintenance too. A restart of the network removes them,
/// and would give a single server its address back. Such repairs do not count against the group.
#[derive(Debug, Clone, Default)]
pub struct AddressSupervisor {
    counts: InterferenceCounts,
    /// How often each address, or its route, was put back since the last audit.
    repairs: BTreeMap<IpAddr, usize>,
    /// For how many consecutive audits each group has lacked an address.
    missing_audits: BTreeMap<GroupId, u32>,
    /// The stray addresses that stay because of maintenance.
    tolerated: BTreeMap<GroupId, BTreeSet<IpAddr>>,
}

/// An IPv4 subnet on the interface with the given index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subnet {
    pub index: u32,
    pub first: Ipv4Addr,
    pub prefix: u8,
}

/// Why a held address has disappeared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossCause {
    /// This node was too busy to renew it in time.
    Expired,
    /// Another program has removed it.
    Removed,
}

/// What to do about a held address that has disappeared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossResponse {
    Restore,
    /// A renewal has already put it back.
    Nothing,
    /// Neither restore nor renew it for `window`, and then call [`AddressSupervisor::end_pause`].
    Pause {
        removals: usize,
        window: Duration,
    },
}

/// What an audit has found for one group.
#[derive(Debug, Clone, Copy)]
pub struct GroupAudit<'a> {
    pub group: GroupId,
    pub addresses: &'a [IpAddr],
    /// On the active node the missing addresses, and on a standby those that are present. The set may
    /// include addresses of other groups.
    pub misplaced: &'a BTreeSet<IpAddr>,
    /// The answer of [`crate::groups::Supervisor::may_act`].
    pub may_act: bool,
}

/// What to do about an address on a node that does not run its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StrayResponse {
    Remove(IpAddr),
    /// It stays until maintenance ends. This is returned once.
    Tolerate(IpAddr),
    /// It stays, and the group fails on this node.
    GiveUp(AddressFailure),
}

/// Why a group cannot keep its addresses in order on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressFailure {
    NotRestored(IpAddr),
    KeepsDisappearing { repairs: usize },
    KeepsAppearing(IpAddr),
}

impl fmt::Display for AddressFailure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AddressFailure::NotRestored(ip) => write!(
                formatter,
                "{ip} was removed by another program and could not be restored"
            ),
            AddressFailure::KeepsDisappearing { repairs } => write!(
                formatter,
                "another program removed the service address or its subnet route {repairs} times within 10 min"
            ),
            AddressFailure::KeepsAppearing(ip) => write!(
                formatter,
                "another program keeps adding {ip} to this node, although its group does not run here"
            ),
        }
    }
}

impl AddressSupervisor {
    /// Records that this node has become responsible for an address.
    pub fn address_taken(&mut self, ip: IpAddr) {
        self.counts.forget(Interference::Removed(ip));
        self.counts.forget(Interference::Duplicate(ip));
    }

    /// Judges the loss of a held address, which is either still missing or back already.
    pub fn address_lost(
        &mut self,
        ip: IpAddr,
        cause: LossCause,
        is_missing: bool,
        now: Moment,
    ) -> LossResponse {
        // Counting an expiry would move a healthy group off a busy node.
        let is_interference = cause == LossCause::Removed;
        if is_interference {
            self.count_repair(ip);
        }
        if !is_missing {
            return LossResponse::Nothing;
        }

        let removed = Interference::Removed(ip);
        if is_interference && self.counts.record(removed, now) {
            let (removals, window) = removed.limit();
            return LossResponse::Pause { removals, window };
        }
        LossResponse::Restore
    }

    /// Lets an address be restored again after [`LossResponse::Pause`].
    pub fn end_pause(&mut self, ip: IpAddr) {
        self.counts.forget(Interference::Removed(ip));
    }

    /// Records that a held address has failed duplicate address detection. Returns whether to add it
    /// again.
    pub fn address_duplicated(&mut self, ip: IpAddr, now: Moment) -> bool {
        !self.counts.record(Interference::Duplicate(ip), now)
    }

    /// Returns whether the lost route to a subnet may be added at this moment.
    pub fn may_restore_route(&mut self, subnet: Subnet, now: Moment) -> bool {
        let route = Interference::Route(subnet);
        let (repairs_max, _) = route.limit();
        self.counts.count(route, now) < repairs_max
    }

    /// Records an attempt to add the route to a subnet. `restored` are the addresses that it has helped.
    pub fn route_added(&mut self, subnet: Subnet, restored: &[Ipv4Addr], now: Moment) {
        self.counts.record(Interference::Route(subnet), now);
        for ip in restored {
            self.count_repair(IpAddr::V4(*ip));
        }
    }

    /// Forgets a subnet in which this node no longer holds an address.
    pub fn subnet_released(&mut self, subnet: Subnet) {
        self.counts.forget(Interference::Route(subnet));
    }

    /// Judges a group that is active on this node. Returns the reason if it has failed.
    pub fn audit_active(&mut self, audit: GroupAudit<'_>, now: Moment) -> Option<AddressFailure> {
        self.tolerated.remove(&audit.group);
        let repaired = Interference::Repaired(audit.group);
        if audit.may_act {
            // Addresses that disappear together, as in a network restart, count once.
            let repairs = audit.addresses.iter().map(|ip| self.repairs_of(*ip));
            for _ in 0..repairs.max().unwrap_or(0) {
                self.counts.record(repaired, now);
            }
        }

        let failure = if let Some(ip) = self.long_missing_address(audit) {
            AddressFailure::NotRestored(ip)
        } else if self.counts.exceeds_limit(repaired, now) {
            let repairs = self.counts.count(repaired, now);
            AddressFailure::KeepsDisappearing { repairs }
        } else {
            return None;
        };
        self.counts.forget(repaired);
        Some(failure)
    }

    /// Judges a group that is not active on this node.
    pub fn audit_standby(&mut self, audit: GroupAudit<'_>, now: Moment) -> Vec<StrayResponse> {
        self.missing_audits.remove(&audit.group);
        self.counts.forget(Interference::Repaired(audit.group));
        let already_tolerated = self.tolerated.remove(&audit.group).unwrap_or_default();

        let added = Interference::Stray(audit.group);
        let mut responses = Vec::new();
        for &ip in audit.addresses {
            if !audit.misplaced.contains(&ip) {
                continue;
            }
            if self.counts.exceeds_limit(added, now) {
                break;
            }

            if !audit.may_act {
                self.tolerated.entry(audit.group).or_default().insert(ip);
                if !already_tolerated.contains(&ip) {
                    responses.push(StrayResponse::Tolerate(ip));
                }
            } else if self.counts.record(added, now) {
                responses.push(StrayResponse::GiveUp(AddressFailure::KeepsAppearing(ip)));
            } else {
                responses.push(StrayResponse::Remove(ip));
            }
        }
        responses
    }

    /// Ends a round of audits.
    pub fn end_audit(&mut self) {
        self.repairs.clear();
    }

    /// Returns how often an address, or its route, was put back since the last audit.
    pub fn repairs_of(&self, ip: IpAddr) -> usize {
        self.repairs.get(&ip).copied().unwrap_or(0)
    }

    fn count_repair(&mut self, ip: IpAddr) {
        *self.repairs.entry(ip).or_default() += 1;
    }

    /// Counts one audit. Returns an address once, when the group has lacked one for too long.
    fn long_missing_address(&mut self, audit: GroupAudit<'_>) -> Option<IpAddr> {
        let mut addresses = audit.addresses.iter();
        let Some(ip) = addresses.find(|ip| audit.misplaced.contains(ip)) else {
            self.missing_audits.remove(&audit.group);
            return None;
        };

        let audits = self.missing_audits.entry(audit.group).or_default();
        *audits = audits.saturating_add(1);
        (*audits == MISSING_AUDITS_MAX).then_some(*ip)
    }
}
