//! Checks of where groups run, and of the reasons for moving them.

pub(crate) mod announcements;
mod clients;
mod handover;
mod leader;
mod maintenance;
pub(crate) mod manual;
mod ping_nodes;
mod starts;
pub(crate) mod unserved;
mod warm;
