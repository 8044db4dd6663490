//! The jobs that the core gives to the hands process, and their results.

use crate::names::{GroupId, NodeName};
use serde::{Deserialize, Serialize};

/// Identifies a job. Unique within one run of the heart process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobId(pub u64);

/// One operation on one group. At most one job per group is in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub id: JobId,
    pub group: GroupId,
    pub kind: JobKind,
    /// For `Start` and `Yield`: the other node of a switchover, which cooperates so that no
    /// connection is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with: Option<NodeName>,
    /// For `Stop` and `Yield`: remove the addresses before stopping the services, because a peer
    /// may already have them. A running stop is reissued with this flag when that becomes
    /// necessary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub addresses_first: bool,
    /// For `Stop` and `Yield`: the move can be undone, so the job may end with
    /// [`JobOutcome::NotHandedOver`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub voluntary: bool,
    /// For `Start`: stop the running services first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restart: bool,
    /// For `Start`: no other node could take the group, so a part of it is better than nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_resort: bool,
    /// For `Inspect`: this node is the rightful primary, so first promote a database that an
    /// administrator has restarted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_promote: bool,
}

/// The operation that a job performs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobKind {
    /// Start the resources from left to right. After a failure, stop those that were started.
    /// Idempotent.
    Start,
    /// Stop the resources from right to left, continuing after a failed stop. Idempotent.
    Stop,
    /// Like `Stop`, but keep the services that run on all nodes (`warm=yes`). Idempotent.
    Yield,
    /// Like `Stop`, but remove only the addresses. The services keep running, unmonitored.
    /// Idempotent.
    Withdraw,
    /// Start only the services that run on all nodes (`warm=yes`). After a failure, stop those that
    /// were started. Idempotent.
    Warm,
    /// Stop the services that run on all nodes (`warm=yes`), in a group that is otherwise stopped.
    /// Idempotent.
    Cool,
    /// Check which resources are running, without changing anything.
    Inspect,
    /// Announce the service addresses again, to update the neighbours' caches.
    Announce,
}

impl JobKind {
    /// Whether the job releases the group, so that another node may start it afterwards.
    pub fn releases(self) -> bool {
        matches!(self, JobKind::Stop | JobKind::Yield | JobKind::Withdraw)
    }
}

/// The result of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobOutcome {
    /// The job succeeded.
    Done,
    /// The result of an `Inspect` job.
    Found(GroupCondition),
    /// A `Start` or `Warm` job failed, and everything that it started was stopped again.
    Failed { why: String },
    /// A stop failed or hung, so resources may still be running.
    Stuck { why: String },
    /// The last data of a voluntary stop did not reach the target. If a driver cannot run, nothing
    /// was stopped.
    NotHandedOver { why: String },
    /// A newer job replaced this one. The state of the resources is unknown.
    Cancelled,
}

/// The result of inspecting a group on this node. Warm services do not count, because they run on
/// every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupCondition {
    /// Every resource with a status check is stopped.
    Stopped,
    /// Only some resources are running.
    Partial,
    /// Every resource with a status check is running.
    Running,
    /// Like `Running`, with service addresses that expire in `for_s` seconds.
    Lasts { for_s: u32 },
    /// The addresses that are present expire in `for_s` seconds, but a service is down or must
    /// be restarted. A start adds only what is missing.
    LastsInPart { for_s: u32 },
    /// Like `Lasts`, or `Running` without `for_s`, but the configuration has changed. A start
    /// applies the change while the group keeps serving.
    Changed { for_s: Option<u32> },
    /// The cluster is being set up. The group has no address here, and its services run or not as
    /// they did before.
    Unmanaged,
    /// During maintenance, somebody else has started services of a group that is not active here.
    /// They count as stopped until the maintenance ends.
    Strays,
}

impl GroupCondition {
    /// Returns whether nothing runs that Systole has started.
    pub fn is_idle(self) -> bool {
        matches!(
            self,
            GroupCondition::Stopped | GroupCondition::Unmanaged | GroupCondition::Strays
        )
    }
}

/// The state, on a standby, of a group's warm services: those that run on all nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WarmState {
    /// The services may be running: they were not checked, or their last job was cancelled.
    #[default]
    Unknown,
    /// The services are stopped.
    Cold,
    /// The services are being started.
    Warming,
    /// All services are running and monitored.
    Warm,
    /// The services are being stopped.
    Cooling,
    /// The services failed to stop.
    Stuck,
}
