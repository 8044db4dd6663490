//! The periodic checks of each group, and what each remembers between its runs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::Evidence;
use systole_types::{GroupId, Moment, NodeName};

const PREFLIGHT_PERIOD: Duration = Duration::from_secs(60);
const PREFLIGHT_RETRY: Duration = Duration::from_secs(15);
const INVENTORY_PERIOD: Duration = Duration::from_secs(60);

/// The times between checks.
#[derive(Debug, Clone, Copy)]
pub struct CheckPeriods {
    pub preflight: Duration,
    /// A failed preflight check is repeated sooner, to confirm the fault or to show its repair.
    pub preflight_retry: Duration,
    /// Replaces that if the very first check fails, because the readiness is pending meanwhile.
    pub preflight_confirm: Duration,
    pub inventory: Duration,
    /// The time for which a group runs before its first inventory, so that its services have loaded what they
    /// need. A comparison that has not passed is also repeated after this time.
    pub inventory_soon: Duration,
    pub names: Duration,
    pub forwarding: Duration,
    /// A trial of forwarding briefly changes the packet filter, so one that has passed is repeated less often.
    pub forwarding_trial: Duration,
}

impl Default for CheckPeriods {
    fn default() -> CheckPeriods {
        CheckPeriods {
            preflight: PREFLIGHT_PERIOD,
            preflight_retry: PREFLIGHT_RETRY,
            preflight_confirm: Duration::from_secs(1),
            inventory: INVENTORY_PERIOD,
            inventory_soon: Duration::from_secs(15),
            names: Duration::from_secs(15),
            forwarding: Duration::from_secs(30),
            forwarding_trial: Duration::from_secs(600),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CheckKind {
    Preflight,
    Machine,
    Requests,
    Comparison,
    Forwarding,
    Names,
    Waiting,
}

impl CheckKind {
    /// The checks that this node's readiness waits for.
    pub(crate) const FIRST: [CheckKind; 2] = [Self::Preflight, Self::Machine];
    /// The checks that look at a group's active node, or compare this node with it.
    pub(crate) const LATER: [CheckKind; 5] = [
        Self::Requests,
        Self::Comparison,
        Self::Forwarding,
        Self::Names,
        Self::Waiting,
    ];

    /// Returns the most groups for which the check runs at the same time.
    pub(crate) fn running_max(self) -> usize {
        match self {
            // Groups that wait for a slow configuration test must not hold up the quick checks of the others.
            Self::Preflight => usize::MAX,
            Self::Machine => 1,
            Self::Comparison | Self::Forwarding => 2,
            Self::Requests | Self::Names | Self::Waiting => 8,
        }
    }
}

/// Identifies one run of a check. The results of a run that is no longer wanted are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckId {
    pub(crate) kind: CheckKind,
    pub group: GroupId,
    pub(crate) number: u64,
}

/// The part of this node in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupRole {
    Active,
    Standby,
    /// The group runs elsewhere or nowhere, and an operator may run its services here.
    Maintained,
    /// The group never runs on this node.
    Excluded,
}

/// What the supervisor and the drivers know of a group at this moment.
#[derive(Debug, Clone, Copy, Default)]
pub struct GroupActivity {
    /// Whether any of its exclusive resources may run here.
    pub is_held: bool,
    /// Whether a Compose project has changed since its last check.
    pub has_changed_project: bool,
}

/// A group as one check sees it.
#[derive(Debug, Clone)]
pub(crate) struct CheckSubject {
    /// The active node, for a check that depends on it. The check begins afresh when that changes.
    pub active: Option<NodeName>,
    pub uptime: Duration,
    /// `None` during a start or a stop, when a check would find half of the resources missing.
    pub role: Option<GroupRole>,
    pub activity: GroupActivity,
}

/// What a check remembers between its runs.
#[derive(Debug, Clone)]
pub(crate) enum CheckState {
    Preflight(PreflightState),
    Machine,
    Requests(RequestState),
    Comparison(ComparisonState),
    Forwarding,
    Names(Evidence<String>),
    Waiting(WaitingState),
}

#[derive(Debug, Clone)]
pub(crate) struct ScheduledCheck {
    pub subject: CheckSubject,
    pub state: CheckState,
    pub due: Moment,
    /// The number of the run that has not ended.
    pub running: Option<u64>,
    pub has_run: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CheckSchedule {
    pub checks: BTreeMap<(CheckKind, GroupId), ScheduledCheck>,
    pub last_number: u64,
}

impl CheckSchedule {
    /// The checks of the machine begin again too, because they depend on all groups.
    pub(crate) fn follow_reload(&mut self, is_unchanged: impl Fn(&GroupId) -> bool) {
        self.checks
            .retain(|(kind, group), _| *kind != CheckKind::Machine && is_unchanged(group));
    }

    pub(crate) fn running(&mut self, id: CheckId) -> Option<&mut ScheduledCheck> {
        let check = self.checks.get_mut(&(id.kind, id.group))?;
        (check.running == Some(id.number)).then_some(check)
    }

    pub(crate) fn state(&mut self, id: CheckId) -> Option<&mut CheckState> {
        Some(&mut self.running(id)?.state)
    }
}

/// The last runs of one group's checks.
#[derive(Debug, Clone, Default)]
pub(crate) struct PreflightState {
    pub quick: Option<CheckRun>,
    pub services: Option<CheckRun>,
    /// Whether the last check of the services had no active node to compare containers with.
    pub lacks_comparison: bool,
    /// Whether the last confirmed result is from before a stop by somebody else. A failed restart after such a
    /// stop bars this node only for seconds.
    pub is_outdated: bool,
    /// Whether a file that the services use has changed since their last check began.
    pub has_changed_file: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct CheckRun {
    pub at: Moment,
    pub role: GroupRole,
    /// `Unknown` if a failure has not been confirmed yet.
    pub health: SafeguardHealth,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ComparisonState {
    pub arrivals: Evidence,
}

/// The requests to the web servers of one group, and the comparison of their answers.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestState {
    /// The rounds in which the next requests and the next transmission are due.
    pub learn_at: u64,
    pub send_at: u64,
    pub reload_count: u64,
    /// Whether the last requests, in this run of the group, found no server error.
    pub was_healthy: bool,
    /// The peers that were listening at the last transmission.
    pub sent_to: BTreeSet<NodeName>,
    /// The round in which this standby next looks for the backends.
    pub backends_at: u64,
    /// The number of the peer's profile with which this standby was last compared.
    pub compared: Option<u64>,
}

/// A connection that the kernel has completed, and that no process has accepted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueuedClient {
    Tcp {
        local: SocketAddr,
        remote: SocketAddr,
    },
    /// The first in the queue of a Unix socket. Both ends are given by their inodes.
    Unix {
        path: String,
        listener: u32,
        client: u32,
    },
}

#[derive(Debug, Clone, Default)]
pub(crate) struct WaitingState {
    /// The connections in the last list, if there was one.
    pub waiting: Option<BTreeMap<QueuedClient, Evidence>>,
    /// Those that wait for other programs than the group's. Finding that out means searching all processes.
    pub foreign: BTreeSet<QueuedClient>,
    pub error: Option<String>,
}
