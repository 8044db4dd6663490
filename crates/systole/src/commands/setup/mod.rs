//! Commands that set up and test keys, witnesses, replicas and fence devices.

pub(crate) mod fence;
pub(crate) mod import;
pub(crate) mod keys;
pub(crate) mod replica;
pub(crate) mod witness;
