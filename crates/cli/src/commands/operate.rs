//! Commands that act on a running cluster.

pub(crate) mod apply;
mod change_result;
pub(crate) mod drain;
pub(crate) mod drill;
pub(crate) mod group;
mod health;
pub(crate) mod maintenance;
pub(crate) mod reload;
pub(crate) mod restart;
pub(crate) mod switchover;
