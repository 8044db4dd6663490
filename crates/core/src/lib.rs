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

pub use beat::{Beat, Claim, ClaimState, Fitness, Hears, Outlook, Pause, Seen, Waits};
pub use cause::{GroupCause, StartCause, StopCause};
pub use cluster::Cluster;
pub use decision::{Decision, Silent};
pub use fastdead::{FastDead, Observed};
pub use input::{Answer, Ask, AskId, Input, Place, Refusal, Which};
pub use job::{Condition, Job, JobId, JobKind, Outcome, Warmth};
pub use message::{Body, Message, NodeState};
pub use names::{Generation, GroupId, LinkName, NameError, NodeName, Sequence, Uuid};
pub use node::Identity;
pub use output::{Assertion, Event, Output};
pub use outside::{Lead, Power};
pub use pulse::{Echo, Protocol, Pulser};
pub use question::{ArpTest, ChallengeResult, ChallengeStep, StoreFault};
pub use question::{Creation, Made, Outsider, Probing, Pulse, Question, Reply, Wire};
pub use settings::{Failback, FormerReading, GroupSettings, Retries, Settings};
pub use status::{Apart, Elsewhere, FollowStatus, Named, Status, WarmStatus};
pub use time::Moment;
pub use timing::{Timing, TimingError};
pub use voices::witness::Witness;
pub use vote::{Agreed, Newest, Rule, Third, ThirdVoice, Vote};
