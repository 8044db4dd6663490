//! The decision logic of Systole: membership, failure detection, quorum, and the placement of resource groups.
//!
//! [`Cluster`] is a pure state machine that takes an [`Input`] and produces [`Output`]s. It uses no clock, IO, threads
//! or randomness, so the same inputs at the same times give the same outputs on every host.
#![forbid(unsafe_code)]

pub mod beat;
mod cause;
mod clock;
pub mod cluster;
mod command;
mod copies;
mod decision;
mod doubling;
mod fastdead;
mod fencing;
mod group;
mod guard;
mod heartbeat;
pub mod input;
pub mod job;
pub mod level;
pub mod message;
pub mod names;
mod node;
pub mod observer;
mod outbox;
pub mod output;
mod outside;
mod peer;
mod pulse;
mod question;
pub mod readiness;
pub mod record;
pub mod replication;
pub mod right;
pub mod settings;
pub mod status;
mod table;
pub mod time;
pub mod timing;
mod told;
mod voices;
pub mod vote;

pub use beat::{
    Beat, Claim, ClaimState, Fitness, MaintenanceRecord, NeighbourReport, NeighbourResult, PeerAck, RestartWait,
};
pub use cause::{GroupCause, StartCause, StopCause};
pub use cluster::Cluster;
pub use decision::{GroupDecision, SilenceTimeline};
pub use fastdead::{FastDead, ObservedGaps};
pub use input::{AddressPlacement, ClusterRequest, ClusterResponse, GroupSelection, Input, RejectReason, RequestId};
pub use job::{GroupCondition, Job, JobId, JobKind, JobOutcome, WarmState};
pub use message::{Message, MessageBody, NodeState};
pub use names::{Generation, GroupId, LinkName, NameError, NodeName, Sequence, Uuid};
pub use node::NodeIdentity;
pub use output::{Assertion, Event, Output};
pub use outside::{LeaderState, PowerSignal};
pub use pulse::{HostProbeChange, HostProbeProtocol, HostProbeSchedule};
pub use question::{
    ArpProbeMode, ArpProbeResult, EntryOrigin, ExternalHost, HostCheckResult, NetworkRequest, NetworkResponse,
    NewStoreEntry,
};
pub use question::{ArpTest, ChallengeResult, ChallengeStep, StoreFault};
pub use settings::{ClusterSettings, Failback, FormerReading, GroupSettings, RetryLimit};
pub use status::{ClusterStatus, FollowStatus, LinkPartition, PeerProblem, UnknownLocation, WarmStatus};
pub use time::Moment;
pub use timing::{Timing, TimingError};
pub use voices::witness::WitnessVoter;
pub use vote::{QuorumRecord, QuorumRule, QuorumSettings, StoreHead, ThirdVoter, Vote};
