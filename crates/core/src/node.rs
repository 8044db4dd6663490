//! The local node: its incarnation, links, outgoing heartbeats and operator commands.

pub(crate) mod asks;
mod cables;
mod connectivity;
mod course;
mod history;
mod last_words;
mod life;
pub(crate) mod maintenance;
mod media;
pub(crate) mod orders;
mod outlook;
mod pings;
pub(crate) mod progress;
pub(crate) mod report;
pub(crate) mod restart;
pub(crate) mod speaking;
mod stalls;
mod start;
pub(crate) mod unable;
mod voice;
mod waking;

pub(crate) use history::RetransmitResponse;
pub use life::NodeIdentity;
pub(crate) use life::{LifecycleStage, LocalIncarnation};
pub(crate) use maintenance::MaintenanceState;
pub(crate) use media::LocalNetwork;
pub(crate) use pings::PingNodes;
pub(crate) use speaking::FAST_INTERVAL;
pub(crate) use stalls::StallHistory;
pub(crate) use start::before_first;
pub(crate) use voice::HeartbeatSender;
