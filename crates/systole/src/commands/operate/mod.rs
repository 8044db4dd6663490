//! Commands that act on a running cluster.

mod changes;
pub(crate) mod drill;
pub(crate) mod maintenance;
pub(crate) mod restart;
pub(crate) mod switchover;
