//! The states of a group on this node, each with its own data. See transitions.rs for the
//! transitions.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::cause::GroupCause;
use systole_types::api::job::{JobKind, WarmState};
use systole_types::api::output::GroupChange;
use systole_types::message::beat::ClaimState;
use systole_types::names::{Generation, NodeName, Sequence};
use systole_types::time::Moment;

/// ```text
///              nothing runs          want            take (*)
///   Uninspected ------------> Idle <------> Want --------------> Held --. a service failed:
///    |   |                    ^  ^  withdraw                    |  | ^ <-' restart
///    |   |            stopped |  '------- the start failed -----'  | |
///    |   |  something runs    |               release              | |
///    |   '---------------> Stopping <------------------------------' |
///    |                      ^  |  ^                                  |
///    | it runs, and its     |  |  '-- cleanup --.                    |
///    | addresses are valid  |  '-- stop failed --> Blocked           |
///    v                      |                                        |
///   Found --- may not stay -'                                        |
///    '------------------------------ keep (*) -----------------------'
/// ```
///
/// (*) needs a `SafeToTake`. A start that cannot be undone leads to `Blocked` too.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum GroupState {
    /// The group has not been inspected yet. Resources may still be running, so it must not be
    /// reported as idle.
    Uninspected,
    /// The previous daemon left the group running. Whether to keep it is not decided yet.
    Found(LeftoverState),
    /// The group is stopped on this node.
    Idle(GroupRelease),
    /// The group is stopped, and will be started as soon as every peer agrees.
    Want {
        /// The active node that is asked to release the group.
        of: Option<NodeName>,
        /// The sequence number of the first heartbeat that announced this state.
        announced_in: Option<Sequence>,
    },
    Held(ActiveGroup),
    Stopping {
        release: GroupRelease,
        /// True for an orderly stop, which keeps the addresses until the services have stopped.
        /// False if a peer may already have the addresses.
        orderly: bool,
    },
    /// A stop failed, so resources may still be running on this node.
    Blocked,
}

/// The release of a group by this node, complete or in progress.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct GroupRelease {
    /// The node that should take the group.
    pub(crate) to: Option<NodeName>,
    /// The group was released because of carrier loss. The carrier may return before a peer takes
    /// over.
    pub(super) no_carrier: bool,
}

/// The state of a group that is starting or running on this node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ActiveGroup {
    /// All resources have started.
    pub(crate) up: bool,
    /// The group runs here because its home node could not run it, so it fails back when that node
    /// recovers.
    pub(crate) failback_pending: bool,
    /// Our last message before an operator put the group here, until the home node acknowledges a
    /// later one (pin.rs).
    #[serde(default)]
    pub(super) pinned_after: Option<(Generation, Sequence)>,
    /// Set while the interface of a service address has no carrier.
    pub(crate) carrier_loss: Option<ServiceCarrierLoss>,
    /// A peer that runs the group at the same time.
    pub(crate) conflicting_peer: Option<NodeName>,
    /// The silent peer that the group was taken from. It may only be stalled, and still have the
    /// addresses.
    pub(crate) taken_from: Option<(NodeName, Option<Generation>)>,
    /// Set if a resource has failed and is not restarted because of maintenance.
    #[serde(default)]
    pub(crate) deferred_failure: Option<DeferredFailure>,
    /// The progress of a split brain. Set only for groups whose failover can be cancelled.
    #[serde(default)]
    pub(super) conflict: Option<GroupConflict>,
    #[serde(default)]
    pub(crate) suspension: Option<Suspension>,
}

/// The progress of a conflict with a peer that runs the group too (conflict.rs).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct GroupConflict {
    pub(crate) since: Moment,
    pub(crate) stage: ConflictStage,
    /// Both nodes served the group at once, according to the peer's last heartbeat that reported
    /// having the group.
    pub(super) both_served: bool,
    pub(crate) reported: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ConflictStage {
    /// The peer would keep the group, having the higher epoch (start counter), but this node may
    /// still raise its own.
    Open,
    /// This node has raised the group's epoch (start counter) to win the split brain, and announces
    /// the addresses as soon as the peer has removed them.
    Raised,
    /// The split brain is decided: the node with the higher epoch (start counter) keeps the group.
    Closed,
}

/// The services run without their addresses, until the peer confirms that it has not taken over
/// (suspension.rs).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Suspension {
    pub(crate) cause: Interruption,
    /// Our first message after the interruption, which the peer must acknowledge.
    pub(super) first_after: Sequence,
    /// The group is stopped at this time, unless the peer has confirmed that it did not take over.
    pub(crate) until: Moment,
}

/// The reason why the peer may have taken a group over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Interruption {
    NoCarrier,
    /// This node stalled until its addresses expired.
    Stall,
    NoQuorum,
}

/// A failure during maintenance, and the time of the next inspection, which shows whether an
/// operator has fixed it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DeferredFailure {
    pub(crate) why: String,
    pub(crate) next_check: Moment,
}

impl DeferredFailure {
    const PAUSE: Duration = Duration::from_secs(10);
    const PROMOTION_PAUSE: Duration = Duration::from_secs(2);

    pub(crate) fn new(why: &str, now: Moment) -> DeferredFailure {
        DeferredFailure {
            why: why.to_owned(),
            next_check: now + DeferredFailure::PAUSE,
        }
    }

    /// Returns the earlier time of the next check if a database may be waiting to accept writes.
    pub(crate) fn next_promotion(&self) -> Moment {
        let sooner = DeferredFailure::PAUSE - DeferredFailure::PROMOTION_PAUSE;
        let start = Moment::default();
        start + self.next_check.since(start + sooner)
    }
}

/// A loss of carrier on the interface of a running group.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ServiceCarrierLoss {
    #[serde(default)]
    pub(crate) since: Moment,
    /// The sequence number of our first heartbeat that reported the loss.
    pub(crate) announced_in: Option<Sequence>,
    /// The deadline for the peer's acknowledgement. After it, the group is released anyway.
    pub(crate) until: Moment,
}

/// A group that was already running when this daemon started.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LeftoverState {
    /// The time at which the addresses set by the previous daemon expire.
    pub(crate) until: Moment,
    /// The sequence number of our first heartbeat that reported the group.
    pub(crate) announced_in: Option<Sequence>,
    /// Some resources still have to be started or stopped.
    pub(super) partial: bool,
}

impl GroupState {
    /// Returns the state as it is announced in heartbeats.
    pub(crate) fn claim(&self) -> ClaimState {
        match self {
            GroupState::Uninspected | GroupState::Found(_) | GroupState::Stopping { .. } => {
                ClaimState::Stopping
            }
            GroupState::Idle(_) => ClaimState::Idle,
            GroupState::Want { .. } => ClaimState::Want,
            GroupState::Held(ActiveGroup { up: false, .. }) => ClaimState::Starting,
            GroupState::Held(ActiveGroup { up: true, .. }) => ClaimState::Running,
            GroupState::Blocked => ClaimState::Blocked,
        }
    }

    /// Returns the node that the group is released to or, for `Want`, requested from.
    pub(crate) fn to(&self) -> Option<&NodeName> {
        match self {
            GroupState::Idle(release) | GroupState::Stopping { release, .. } => release.to.as_ref(),
            GroupState::Want { of, .. } => of.as_ref(),
            _ => None,
        }
    }

    /// Returns the slot for the heartbeat number that peers must acknowledge, if this state needs
    /// an acknowledgement.
    fn awaited(&mut self) -> Option<&mut Option<Sequence>> {
        match self {
            GroupState::Want { announced_in, .. }
            | GroupState::Found(LeftoverState { announced_in, .. }) => Some(announced_in),
            GroupState::Held(ActiveGroup {
                carrier_loss: Some(no_carrier),
                ..
            }) => Some(&mut no_carrier.announced_in),
            _ => None,
        }
    }

    /// Records that heartbeat `number` announces this state, unless an earlier one did.
    pub(crate) fn mark_announced(&mut self, number: Sequence) {
        if let Some(announced_in) = self.awaited() {
            announced_in.get_or_insert(number);
        }
    }

    /// Forgets which heartbeat announced this state, so that peers must acknowledge a new one.
    pub(crate) fn forget_announcement(&mut self) {
        if let Some(announced_in) = self.awaited() {
            *announced_in = None;
        }
    }
}

/// The state on this node of a group's warm services, which also run on standbys, and since when
/// they have run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct WarmServices {
    pub(crate) state: WarmState,
    pub(crate) since: Option<Moment>,
    /// The error of the last attempt to start the always-on (warm) services without the service
    /// address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) start_error: Option<String>,
}

impl WarmServices {
    /// Marks the state of the always-on services as unknown, so that they are started again. A
    /// restarted hands (worker) process does not monitor them until then.
    pub(crate) fn forget(&mut self) {
        self.state = WarmState::Unknown;
    }
}

/// The effects of a state transition: at most one job and at most one event.
#[derive(Debug, Default)]
pub(crate) struct GroupStep {
    pub(crate) job: Option<JobKind>,
    pub(crate) change: Option<(GroupChange, String)>,
    pub(crate) cause: Option<GroupCause>,
    /// The other node of a switchover.
    pub(crate) with: Option<NodeName>,
    /// The start restarts services of the active group for an edit.
    pub(crate) applies_edit: bool,
    pub(crate) may_promote: bool,
}

impl GroupStep {
    pub(crate) fn job(kind: JobKind) -> Self {
        GroupStep {
            job: Some(kind),
            ..GroupStep::default()
        }
    }
    pub(super) fn event(change: GroupChange, why: impl Into<String>) -> Self {
        GroupStep {
            change: Some((change, why.into())),
            ..GroupStep::default()
        }
    }
    pub(super) fn job_and_event(job: JobKind, change: GroupChange, why: impl Into<String>) -> Self {
        GroupStep {
            job: Some(job),
            change: Some((change, why.into())),
            ..GroupStep::default()
        }
    }
}
