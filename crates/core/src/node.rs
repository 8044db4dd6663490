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

pub(crate) use history::Again;
pub use life::Identity;
pub(crate) use life::{Course, OwnLife};
pub(crate) use maintenance::Maintenance;
pub(crate) use media::Media;
pub(crate) use pings::Pings;
pub(crate) use speaking::HURRY;
pub(crate) use stalls::Stalls;
pub(crate) use start::before_first;
pub(crate) use voice::Voice;
