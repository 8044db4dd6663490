//! The decision logic of Systole: membership, failure detection, quorum, and the placement of resource groups.
//!
//! [`Cluster`] is a pure state machine that takes an [`Input`] and produces [`Output`]s. It uses no clock, IO, threads
//! or randomness, so the same inputs at the same times give the same outputs on every host.
#![forbid(unsafe_code)]

pub mod api;
pub mod cluster;
mod group;
mod guard;
mod legacy;
pub mod level;
pub mod message;
pub mod names;
mod node;
pub mod observer;
mod peer;
pub mod quorum;
pub mod readiness;
pub mod replica;
pub mod settings;
pub mod status;
pub mod time;
mod util;

pub use api::cause::{GroupCause, StartCause, StopCause};
pub use api::decision::{GroupDecision, SilenceTimeline};
pub use api::input::{
    AddressPlacement, ClusterRequest, ClusterResponse, GroupSelection, Input, RejectReason, RequestId,
};
pub use api::job::{GroupCondition, Job, JobId, JobKind, JobOutcome, WarmState};
pub use api::network::{
    ArpProbeMode, ArpProbeResult, EntryOrigin, ExternalHost, HostCheckResult, NetworkRequest, NetworkResponse,
    NewStoreEntry,
};
pub use api::network::{ArpTest, ChallengeResult, ChallengeStep, StoreFault};
pub use api::output::{Assertion, Event, Output};
pub use api::signals::{LeaderState, PowerSignal};
pub use cluster::Cluster;
pub use message::beat::{
    Beat, Claim, ClaimState, Fitness, MaintenanceRecord, NeighbourReport, NeighbourResult, PeerAck, RestartWait,
};
pub use message::{Message, MessageBody, NodeState};
pub use names::{Generation, GroupId, LinkName, NameError, NodeName, Sequence, Uuid};
pub use node::NodeIdentity;
pub use peer::fastdead::{FastDead, ObservedGaps};
pub use peer::probe_schedule::{HostProbeChange, HostProbeProtocol, HostProbeSchedule};
pub use quorum::vote::{QuorumRecord, QuorumRule, QuorumSettings, StoreHead, ThirdVoter, Vote};
pub use quorum::witness::WitnessVoter;
pub use settings::timing::{Timing, TimingError};
pub use settings::{ClusterSettings, Failback, FormerReading, GroupSettings, RetryLimit};
pub use status::{ClusterStatus, FollowStatus, LinkPartition, PeerProblem, UnknownLocation, WarmStatus};
pub use time::Moment;
