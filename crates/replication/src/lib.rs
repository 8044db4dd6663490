//! The pure parts of replication, which the daemon, the drivers and the simulator share.
//!
//! [`script`] is the protocol between daemon and driver. [`rejoin`] decides how a node becomes a
//! replica, and whether its data may be deleted. [`replace`] orders the steps that replace data,
//! so that the [`markers`] are true after a crash. [`confirmation`] lets a replica confirm commits
//! from memory. [`volume`] decides what may be overwritten on a replicated disk, whose copies are
//! compared by their [`history`].
#![forbid(unsafe_code)]

pub mod confirmation;
pub mod history;
pub mod markers;
pub mod rejoin;
pub mod replace;
pub mod script;
pub mod volume;
