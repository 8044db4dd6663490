//! Checks of where groups run, and of the reasons for moving them.

pub(crate) mod announcements;
mod clients;
mod data;
mod handover;
mod leader;
mod maintenance;
pub(crate) mod manual;
pub mod moves;
mod ping_nodes;
mod spared;
mod starts;
pub(crate) mod unserved;
mod warm;
