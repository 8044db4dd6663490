//! The local node: its incarnation, links, outgoing heartbeats and operator commands.

pub(crate) mod commands;
mod connectivity;
mod crash_notice;
mod incarnation;
mod lifecycle;
mod link_changes;
mod links;
pub(crate) mod maintenance;
mod neighbours;
pub(crate) mod overrides;
mod pings;
pub(crate) mod progress;
pub(crate) mod reload;
pub(crate) mod report;
pub(crate) mod requests;
pub(crate) mod restart;
mod resume;
mod retransmit;
mod sender;
pub(crate) mod sending;
mod stalls;
pub(crate) mod text_budget;

pub(crate) use connectivity::ALL_PROBED_AFTER;
pub(crate) use incarnation::initial_sequence::before_first;
pub(crate) use incarnation::{LifecycleStage, LocalIncarnation};
pub(crate) use links::LocalNetwork;
pub(crate) use maintenance::MaintenanceState;
pub(crate) use neighbours::service_links;
pub(crate) use pings::PingNodes;
pub(crate) use restart::DEFAULT_RESTART_TIMEOUT;
pub(crate) use retransmit::RetransmitResponse;
pub(crate) use sender::HeartbeatSender;
pub(crate) use sending::FAST_INTERVAL;
pub(crate) use sending::{changes_beat, fast_interval};
pub(crate) use stalls::StallHistory;
