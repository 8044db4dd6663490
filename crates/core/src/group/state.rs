//! The states of a group on this node, each with its own data. See steps.rs for the transitions.

use crate::beat::ClaimState;
use crate::cause::GroupCause;
use crate::job::{JobKind, Warmth};
use crate::names::{Generation, NodeName, Sequence};
use crate::output::GroupChange;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// ```text
///              nothing runs          wish            take (*)
///   Unlooked ---------------> Idle <------> Want --------------> Held --. a service failed:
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
pub(crate) enum State {
    /// The group has not been inspected yet. Resources may still be running, so it must not be reported as idle.
    Unlooked,
    /// The previous daemon left the group running. Whether to keep it is not decided yet.
    Found(Leftover),
    /// The group is stopped on this node.
    Idle(Gift),
    /// The group is stopped, and will be started as soon as every peer agrees.
    Want {
        /// The active node that is asked to release the group.
        of: Option<NodeName>,
        /// The sequence number of the first heartbeat that announced this state.
        said: Option<Sequence>,
    },
    Held(Hold),
    Stopping {
        gift: Gift,
        /// True for an orderly stop, which keeps the addresses until the services have stopped. False if a peer may
        /// already have the addresses.
        in_order: bool,
    },
    /// A stop failed, so resources may still be running on this node.
    Blocked,
}

/// The release of a group by this node, complete or in progress.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Gift {
    /// The node that should take the group.
    pub(crate) to: Option<NodeName>,
    /// The group was released because of carrier loss. The carrier may return before a peer takes over.
    pub(crate) uncabled: bool,
}

/// The state of a group that is starting or running on this node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Hold {
    /// All resources have started.
    pub(crate) up: bool,
    /// The group runs here because its home node could not run it, so it fails back when that node recovers.
    pub(crate) due_home: bool,
    /// Set while the interface of a service address has no carrier.
    pub(crate) uncabled: Option<Uncabled>,
    /// A peer that runs the group at the same time.
    pub(crate) rival: Option<NodeName>,
    /// The silent peer that the group was taken from. It may only be stalled, and still have the addresses.
    pub(crate) taken_from: Option<(NodeName, Option<Generation>)>,
    /// Set if a resource has failed and is not restarted because of maintenance.
    #[serde(default)]
    pub(crate) ailing: Option<Ailing>,
    /// The progress of a split brain. Set only for groups whose failover can be cancelled.
    #[serde(default)]
    pub(crate) conflict: Option<Conflict>,
    #[serde(default)]
    pub(crate) suspension: Option<Suspension>,
}

/// The progress of a conflict with a peer that runs the group too (conflict.rs).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Conflict {
    pub(crate) since: Moment,
    pub(crate) stage: ConflictStage,
    /// In its last heartbeat that claimed the group, the peer served it while this node had the addresses too.
    pub(crate) both_served: bool,
    pub(crate) reported: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ConflictStage {
    /// The peer has the later epoch, and this node may still raise its own.
    Open,
    /// This node has raised its epoch, and announces the addresses as soon as the peer has removed them.
    Raised,
    /// Only the epochs decide.
    Closed,
}

/// The services run without their addresses, until the peer confirms that it has not taken over (suspension.rs).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Suspension {
    pub(crate) cause: Interruption,
    /// Our first message after the interruption, which the peer must acknowledge.
    pub(crate) first_after: Sequence,
    /// Without a confirmation the group is stopped at this moment.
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

/// A failure during maintenance, and the time of the next inspection, which shows whether an operator has fixed it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Ailing {
    pub(crate) why: String,
    pub(crate) look: Moment,
}

impl Ailing {
    const PAUSE: Duration = Duration::from_secs(10);

    pub(crate) fn new(why: &str, now: Moment) -> Ailing {
        Ailing { why: why.to_owned(), look: now + Ailing::PAUSE }
    }
}

/// A loss of carrier on the interface of a running group.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Uncabled {
    #[serde(default)]
    pub(crate) since: Moment,
    /// The sequence number of our first heartbeat that reported the loss.
    pub(crate) said: Option<Sequence>,
    /// The deadline for the peer's acknowledgement. After it, the group is released anyway.
    pub(crate) until: Moment,
}

/// A group that was already running when this daemon started.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Leftover {
    /// The time at which the addresses set by the previous daemon expire.
    pub(crate) until: Moment,
    /// The sequence number of our first heartbeat that reported the group.
    pub(crate) said: Option<Sequence>,
    /// Some resources still have to be started or stopped.
    pub(crate) in_part: bool,
}

impl State {
    /// Returns the state as it is announced in heartbeats.
    pub(crate) fn claim(&self) -> ClaimState {
        match self {
            State::Unlooked | State::Found(_) | State::Stopping { .. } => ClaimState::Stopping,
            State::Idle(_) => ClaimState::Idle,
            State::Want { .. } => ClaimState::Want,
            State::Held(Hold { up: false, .. }) => ClaimState::Starting,
            State::Held(Hold { up: true, .. }) => ClaimState::Running,
            State::Blocked => ClaimState::Blocked,
        }
    }

    /// Returns the node that the group is released to or, for `Want`, requested from.
    pub(crate) fn to(&self) -> Option<&NodeName> {
        match self {
            State::Idle(gift) | State::Stopping { gift, .. } => gift.to.as_ref(),
            State::Want { of, .. } => of.as_ref(),
            _ => None,
        }
    }

    /// Returns the slot for the heartbeat number that peers must acknowledge, if this state needs an acknowledgement.
    fn awaited(&mut self) -> Option<&mut Option<Sequence>> {
        match self {
            State::Want { said, .. } | State::Found(Leftover { said, .. }) => Some(said),
            State::Held(Hold { uncabled: Some(uncabled), .. }) => Some(&mut uncabled.said),
            _ => None,
        }
    }

    /// Records that heartbeat `number` announces this state, unless an earlier one did.
    pub(crate) fn is_said(&mut self, number: Sequence) {
        if let Some(said) = self.awaited() {
            said.get_or_insert(number);
        }
    }

    /// Forgets which heartbeat announced this state, so that peers must acknowledge a new one.
    pub(crate) fn forget_said(&mut self) {
        if let Some(said) = self.awaited() {
            *said = None;
        }
    }
}

/// The state of a group's warm services on this node, and the time since which they have been running.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Warm {
    pub(crate) state: Warmth,
    pub(crate) since: Option<Moment>,
    /// The error of the last attempt to start the warm services without the service address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) alone: Option<String>,
}

impl Warm {
    /// Marks the state as unknown, so that the services are started again. A restarted hands process does not monitor
    /// them until then.
    pub(crate) fn forget(&mut self) {
        self.state = Warmth::Unknown;
    }
}

/// The effects of a state transition: at most one job and at most one event.
#[derive(Debug, Default)]
pub(crate) struct Step {
    pub(crate) job: Option<JobKind>,
    pub(crate) change: Option<(GroupChange, String)>,
    pub(crate) cause: Option<GroupCause>,
    /// The other node of a switchover.
    pub(crate) with: Option<NodeName>,
}

impl Step {
    pub(crate) fn job(kind: JobKind) -> Self {
        Step { job: Some(kind), ..Step::default() }
    }
    pub(crate) fn told(change: GroupChange, why: impl Into<String>) -> Self {
        Step { change: Some((change, why.into())), ..Step::default() }
    }
    pub(super) fn doing(job: JobKind, change: GroupChange, why: impl Into<String>) -> Self {
        Step { job: Some(job), change: Some((change, why.into())), ..Step::default() }
    }
}
