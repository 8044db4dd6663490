//! The inputs of the core, including operator requests and their responses.

use crate::api::job::{GroupCondition, JobId, JobOutcome};
use crate::api::network::NetworkResponse;
use crate::api::reload::Reconfiguration;
use crate::api::signals::{LeaderState, PowerSignal};
use crate::fastdead::ObservedGaps;
use crate::grant::{GrantRecord, ReplicaObservation};
use crate::message::Message;
use crate::message::beat::MaintenanceRecord;
use crate::names::{GroupId, LinkName, NodeName};
use crate::node_check::CheckFailures;
use crate::overrides::OverrideSet;
use crate::readiness::node::GroupReadiness;
use crate::status::ClusterStatus;
use crate::switchover::{MoveTask, StepReport};
use crate::vote::QuorumRecord;
use serde::{Deserialize, Serialize};

/// One input of the core. Serialises to one JSON line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// A message has arrived. The caller must have authenticated it.
    #[serde(rename = "Heard")]
    Received { link: LinkName, message: Message },
    /// A frame that bears a peer's name, or comes from its known address (`placed`), was rejected.
    /// Its content is ignored, but it suggests that the peer is up.
    Refused {
        link: LinkName,
        node: NodeName,
        why: RejectReason,
        placed: bool,
    },
    /// The peer's host reports the heartbeat port as closed, so no daemon runs there. Reported only
    /// if all network links are unicast, because other kinds get no such error.
    Unreachable { link: LinkName },
    /// A link of this node has opened or failed. `why` is a description for messages.
    LinkChanged {
        link: LinkName,
        open: bool,
        why: String,
    },
    /// The kernel reports the carrier state of a network interface.
    CarrierChanged { interface: String, carrier: bool },
    /// The peer's power state, read from the control lines of a serial link. Reported when the link
    /// opens, and on each change.
    Power { link: LinkName, power: PowerSignal },
    /// The interfaces for a group's service addresses have changed. Until the first such input, the
    /// settings apply.
    Placed {
        group: GroupId,
        #[serde(rename = "place")]
        placement: AddressPlacement,
    },
    /// The check of whether this node is the application's leader (`follow=`) has a new result.
    /// `said` is the check's response, for messages.
    #[serde(rename = "Followed")]
    LeaderChecked {
        group: GroupId,
        lead: LeaderState,
        said: String,
    },
    /// New results of a group's `needs=` and `prefers=` checks. `reason` describes the most serious
    /// failure.
    NodeChecked {
        group: GroupId,
        failures: CheckFailures,
        reason: String,
    },
    /// This node's readiness for a group has changed.
    ReadinessChecked {
        group: GroupId,
        readiness: GroupReadiness,
    },
    /// The progress or the result of an [`Output::MoveStep`](crate::Output::MoveStep).
    MoveStepped {
        group: GroupId,
        task: MoveTask,
        report: StepReport,
    },
    /// A ping node, or a member of a `ping_group`, has answered.
    Pinged { node: NodeName },
    /// The hands process, which runs the resources, has started and has checked which groups are
    /// running.
    HandsUp {
        found: Vec<(GroupId, GroupCondition)>,
    },
    /// The hands process has exited; the heart process restarts it.
    HandsDown,
    /// The operator has reloaded the configuration. The response is
    /// [`Output::Reconfigured`](crate::Output::Reconfigured).
    Reconfigure(Box<Reconfiguration>),
    /// A new hands process has to stop a group that is no longer configured. This precedes
    /// [`Input::HandsUp`], and [`Input::GroupRemoved`] follows.
    GroupRemoving { group: GroupId },
    /// Nothing runs any more of a group that an edit has removed.
    GroupRemoved { group: GroupId },
    /// The persisted statistics of a peer's heartbeat gaps over the last seven days, including the
    /// gaps seen since this daemon started.
    Gaps {
        node: NodeName,
        observed: ObservedGaps,
    },
    /// The maintenance record that the previous daemon persisted.
    #[serde(rename = "Paused")]
    MaintenanceLoaded { pause: MaintenanceRecord },
    /// The machine has booted during maintenance, and ran these groups before. Follows
    /// [`Input::MaintenanceLoaded`].
    RanBeforeBoot { groups: Vec<GroupId> },
    /// This daemon follows a planned restart or a crash, and would hear these peers as well as its
    /// predecessor did. Their first heartbeat is due within deadtime instead of initdead.
    PeersRemembered { nodes: Vec<NodeName> },
    /// The quorum rule from [`Output::PersistRule`](crate::Output::PersistRule) has been persisted.
    RuleWritten { agreed: QuorumRecord },
    /// The set from [`Output::PersistOverrides`](crate::Output::PersistOverrides) has been
    /// persisted.
    OverridesWritten { overrides: OverrideSet },
    /// The write grants from [`Output::PersistGrants`](crate::Output::PersistGrants) have been
    /// persisted.
    #[serde(rename = "RightsWritten")]
    GrantsWritten {
        records: Vec<(GroupId, GrantRecord)>,
    },
    /// The observed state of a group's replica has changed.
    #[serde(rename = "Sighted")]
    ReplicaObserved {
        group: GroupId,
        #[serde(rename = "sight")]
        observation: ReplicaObservation,
    },
    /// A resource has failed; `why` names it. The hands process stops monitoring the group until it
    /// is started again.
    ///
    /// On a standby, this means that a service which runs on all nodes (`warm=yes`) has failed, or
    /// that a resource which should be stopped keeps reappearing.
    ResourceFailed { group: GroupId, why: String },
    /// Like `ResourceFailed`, but an administrator or a package upgrade stopped the resource, so it
    /// does not count against this node.
    ResourceStopped { group: GroupId, why: String },
    /// The supervisor restarts a failed service by itself, while its group keeps running.
    MemberRestarting { group: GroupId, why: String },
    /// A running group has a fault that a restart here does not repair, such as a port that worked on
    /// another node and refuses connections. Repeated while that lasts.
    #[serde(rename = "PortRefused")]
    StillFailing { group: GroupId, why: String },
    /// A failed group can neither restart nor stop, because a disk hangs. It has no data that two nodes
    /// could write to. Repeated while that lasts.
    DiskHangs { group: GroupId, why: String },
    /// The resources of a group that failed to stop have exited by themselves.
    EndedAfterAll { group: GroupId },
    /// The hands process has finished a job.
    JobDone {
        id: JobId,
        group: GroupId,
        outcome: JobOutcome,
    },
    /// A request has arrived from a command or a signal.
    #[serde(rename = "Asked")]
    Requested {
        id: RequestId,
        #[serde(rename = "ask")]
        request: ClusterRequest,
    },
    /// This process did not run for `for_ms`. The queued inputs follow, and no group is taken until
    /// the next `Tick`.
    Stalled { for_ms: u64 },
    /// The service addresses expired during a stall, so a peer may have taken over. Follows
    /// `Stalled`.
    #[serde(rename = "Lapsed")]
    AddressesExpired,
    /// Moves the schedule of regular heartbeats earlier, to save wake-ups. Peers see one shorter
    /// interval.
    AdvanceHeartbeats { by: std::time::Duration },
    /// Reports on many groups that have arrived together. The rules run once for all of them, because
    /// each run visits every group. An input for which [`Input::is_group_report`] is false is ignored.
    Batch(Vec<Input>),
    /// The time of the last `SleepUntil` has come. Extra ticks are harmless.
    Tick,
    /// The result of a probe or request to another host. Serialised under the name of the inner
    /// variant.
    #[serde(untagged)]
    Reply(NetworkResponse),
}

impl Input {
    /// Returns whether this is a result of the hands process that concerns only one group.
    pub fn is_group_report(&self) -> bool {
        matches!(
            self,
            Input::JobDone { .. }
                | Input::Placed { .. }
                | Input::ReadinessChecked { .. }
                | Input::NodeChecked { .. }
                | Input::GroupRemoving { .. }
                | Input::GroupRemoved { .. }
                | Input::Reply(NetworkResponse::Probed { .. })
        )
    }
}

/// The reason why a peer's frames are rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RejectReason {
    /// Authentication failed: the digest does not match, or the key number is unknown.
    Key,
    /// The frame is authentic but cannot be parsed, so the peer runs an incompatible version.
    Version,
}

/// The interfaces for a group's service addresses. Interfaces can appear, vanish or be renamed
/// while the daemon runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressPlacement {
    /// The name and the carrier state of each interface.
    pub interfaces: Vec<(String, bool)>,
    /// A message that explains why an address matches no interface.
    pub lacks: Option<String>,
}

/// Identifies a request. The caller chooses the number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RequestId(pub u64);

/// A request to the core, usually from an operator's command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterRequest {
    /// Report the status of the cluster.
    Status,
    /// Move these groups to a peer (`hb_standby`).
    Standby { which: GroupSelection },
    /// Move these groups to this node (`hb_takeover`).
    Takeover { which: GroupSelection },
    /// Take all groups without waiting for initdead or for an unreachable witness. The operator
    /// asserts that the peer is powered off.
    TakeoverNow,
    /// Like `TakeoverNow`, even if this node's replica may lack committed writes.
    AcceptLoss,
    /// Request permission to commit writes alone (the write grant) for the group with this key,
    /// whose primary has lost its replica.
    Outdate { group: String },
    /// Move one group, named by its key, to a node.
    Move { group: String, node: NodeName },
    /// Move groups without preparing the move (`--force`).
    Force(MoveRequest),
    /// Move all groups to a peer, ready or not, because this machine is shutting down.
    Evacuate,
    /// Forget the failures of a group, or of all.
    Cleanup { group: Option<String> },
    /// Release all groups, announce the shutdown, and exit.
    Shutdown,
    /// Exit and leave all services running for the next daemon, which starts within `within_ms`.
    /// `None` selects the default.
    Restart { within_ms: Option<u64> },
    /// Pause restarts and failover on all nodes. `groups` lists keys, and empty means all groups.
    /// `for_ms` defaults to one hour.
    Maintain {
        #[serde(default)]
        groups: Vec<String>,
        #[serde(default)]
        for_ms: Option<u64>,
        #[serde(default)]
        why: String,
    },
    /// End maintenance immediately.
    EndMaintenance,
    /// Make a node the last resort for all groups, or end that. The caller moves its groups away.
    Drain { node: NodeName, on: bool },
    /// Stop a group, and keep it stopped on all nodes.
    StopGroup { group: String },
    /// Let a stopped group run again.
    StartGroup { group: String },
    /// Restart the services of a group that runs on this node.
    RestartGroup { group: String },
}

/// The requests that move running groups. They mean the same as in [`ClusterRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveRequest {
    Standby { which: GroupSelection },
    Takeover { which: GroupSelection },
    Move { group: String, node: NodeName },
}

impl From<MoveRequest> for ClusterRequest {
    fn from(request: MoveRequest) -> ClusterRequest {
        match request {
            MoveRequest::Standby { which } => ClusterRequest::Standby { which },
            MoveRequest::Takeover { which } => ClusterRequest::Takeover { which },
            MoveRequest::Move { group, node } => ClusterRequest::Move { group, node },
        }
    }
}

/// The group selector of `hb_standby` and `hb_takeover`, relative to the node that gets the
/// command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupSelection {
    All,
    /// Groups whose home is this node.
    Local,
    /// Groups whose home is another node.
    Foreign,
    /// A synonym of `Foreign`, used to request a failback.
    Failback,
}

/// The response to a [`ClusterRequest`]. It is sent when the work is complete, not when the request
/// is accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterResponse {
    Status(Box<ClusterStatus>),
    /// The request succeeded. `said` is a message for the operator.
    Done {
        said: String,
    },
    /// The request was refused or has failed. `why` is a message for the operator.
    Refused {
        why: String,
    },
    /// A move stopped a group and then failed. The control socket sends this as a refusal with a
    /// flag.
    Undone {
        why: String,
    },
}
