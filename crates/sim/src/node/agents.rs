//! The actual state of the groups on a node, and the faults of their agents. The node's core may
//! believe something else.

use crate::actions::SimAddressLifetime;
use crate::node::moves::SimMove;
use std::collections::BTreeSet;
use std::net::IpAddr;
use systole_types::{GroupCondition, JobId, JobKind};

/// One group on one node.
#[derive(Debug, Clone)]
pub struct SimResource {
    /// The service address is up on this node.
    pub holds: bool,
    /// The addresses that the supervisor has added. They are up while `holds` is true.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// The condition that an inspection would find.
    pub found: GroupCondition,
    /// When the address was added.
    pub(crate) held_since: u64,
    /// The end of the node's current ARP probe for the address.
    pub(crate) probing_until: u64,
    /// The job under way.
    pub job: Option<(JobId, JobKind)>,
    /// The newest job for the group, with the number of the hands process's run that received it.
    pub(crate) newest: Option<(u64, JobId)>,
    /// The active faults of the agents and the service.
    pub faults: AgentFaultCounts,
    pub(crate) moves: SimMove,
    /// The last start reported success, but the service does not run.
    pub lied: bool,
    /// The number of the current failure, while the service is dead or hung.
    pub down: Option<u64>,
    pub(crate) failure_count: u64,
    /// The service runs. A warm one does so on a standby too.
    pub runs: bool,
    /// The service has failed to stop, and no start or stop has succeeded since.
    pub(crate) is_half_stopped: bool,
    /// The number of the failure that was last reported to the core.
    pub(crate) reported_failure: Option<u64>,
    /// An operator has stopped the group by hand, and no job has changed it since.
    pub taken_away: bool,
    /// A new hands process has found such a group stopped, and no job has changed it since.
    pub(crate) was_found_taken_away: bool,
    /// The address is removed until the node regains quorum.
    pub(crate) addresses_disabled: bool,
    /// The group was released without stopping its service.
    pub(crate) lingers: bool,
    /// The group's condition just before its address expired. `None` if the group has changed
    /// since.
    pub(crate) expired: Option<GroupCondition>,
    /// The lifetime of the address while it is not being renewed.
    pub lifetime: Option<SimAddressLifetime>,
    /// The driver has noted that the disk of the group's volume lacks committed writes.
    pub(crate) is_outdated: bool,
}

/// The faults of a group's agents and service on one node, as counts of active faults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AgentFaultCounts {
    /// The number of active faults that make a start fail.
    pub start_fails: u32,
    /// The number of those faults that the preflight check detects.
    pub preflight_fails: u32,
    /// A stop fails and leaves everything as it is.
    pub stop_fails: u32,
    /// An agent hangs until it is killed at its timeout.
    pub hangs: u32,
    /// Agents take most of their timeout.
    pub slow: u32,
    /// The hands process is slow, even to remove an address.
    pub overloaded: u32,
    /// A start reports success, but the service does not run.
    pub start_lies: u32,
    /// An agent reports a running service as stopped.
    pub status_lies: u32,
    /// Half of all agents die during their job.
    pub dies: u32,
    /// The service crashes soon after each start, which is detected at once.
    pub service_dies: u32,
    /// The service hangs soon after each start, which is detected after two failed health checks.
    pub service_hangs: u32,
    /// The port of the running service refuses clients.
    pub port_refuses: u32,
    /// The clients' network does not reach this node.
    pub unreachable: u32,
    /// The service runs on this node even while its group is on another.
    pub stray: u32,
    /// The disk of the group's volume is detached.
    pub disk_detaches: u32,
    /// This node lacks a disk that the service uses on the others.
    pub(crate) lacks_mount: bool,
    /// The inventories that this node asks for do not arrive.
    pub(crate) loses_inventories: bool,
    /// Failures hit only a worker, whose restart clients do not notice.
    pub(crate) fails_in_worker: bool,
    /// A stop reports success without stopping anything. No cluster survives that, so it is used
    /// only to test the invariant checker.
    pub stop_lies: bool,
}

impl SimResource {
    pub(crate) fn nothing() -> SimResource {
        SimResource {
            holds: false,
            addresses: BTreeSet::new(),
            found: GroupCondition::Stopped,
            held_since: 0,
            probing_until: 0,
            job: None,
            newest: None,
            faults: AgentFaultCounts::default(),
            moves: SimMove::default(),
            lied: false,
            down: None,
            failure_count: 0,
            runs: false,
            is_half_stopped: false,
            reported_failure: None,
            taken_away: false,
            was_found_taken_away: false,
            addresses_disabled: false,
            lingers: false,
            expired: None,
            lifetime: None,
            is_outdated: false,
        }
    }

    /// Returns whether the service is running and healthy.
    pub(crate) fn is_ready(&self) -> bool {
        self.runs && self.down.is_none()
    }

    /// Returns whether a client's request to this node would work.
    pub(crate) fn answers_clients(&self) -> bool {
        self.holds && self.found == GroupCondition::Running && self.faults.port_refuses == 0
    }

    /// Starts the service without the daemon. The group is whole as soon as it has its address.
    pub(crate) fn start_by_hand(&mut self) {
        self.runs = true;
        if self.holds || self.addresses_disabled {
            self.found = GroupCondition::Running;
        }
        if let Some(before_expiry) = &mut self.expired {
            *before_expiry = GroupCondition::Running;
        }
    }

    /// Removes the address because its lifetime has ended.
    pub(crate) fn expire(&mut self) {
        let before = self.found;
        self.taken_away = false;
        self.lose_address();
        self.expired = Some(before);
    }

    /// Removes the address, and leaves the services running.
    pub(crate) fn lose_address(&mut self) {
        self.expired = None;
        if std::mem::take(&mut self.addresses_disabled) || self.holds {
            self.holds = false;
            self.found = if self.found == GroupCondition::Stopped {
                GroupCondition::Stopped
            } else {
                GroupCondition::Partial
            };
        }
    }

    /// Resets the state after a power failure.
    pub(crate) fn vanish(&mut self) {
        self.expired = None;
        self.holds = false;
        self.found = GroupCondition::Stopped;
        self.job = None;
        self.lied = false;
        self.taken_away = false;
        self.down = None;
        self.runs = false;
        self.is_half_stopped = false;
        self.reported_failure = None;
        self.lifetime = None;
        self.addresses_disabled = false;
        self.lingers = false;
    }
}
