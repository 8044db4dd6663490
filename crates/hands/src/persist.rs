//! Writes the daemon's state to disk without blocking the main loop.

pub(crate) mod copies;
pub(crate) mod evidence;
pub mod history;
pub(crate) mod instances;
pub(crate) mod lost_peers;
pub(crate) mod maintained;
pub(crate) mod maintenance;
pub(crate) mod overrides;
pub(crate) mod peers;
pub(crate) mod periods;
pub(crate) mod private;
pub(crate) mod record;
pub(crate) mod rule;
pub(crate) mod silences;
pub(crate) mod writer;
