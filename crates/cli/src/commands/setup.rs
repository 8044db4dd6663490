//! Commands that set up a cluster, and set up and test its keys, witnesses, replicas and fence
//! devices.

pub(crate) mod cluster;
pub(crate) mod fence;
pub(crate) mod import;
pub(crate) mod keys;
pub(crate) mod replica;
pub(crate) mod witness;
