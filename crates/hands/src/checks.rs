//! Background checks of this node and its peers. The problems that they find are shown until they
//! are resolved.

pub mod arp_suppression;
pub(crate) mod clocks;
pub(crate) mod config_changes;
pub(crate) mod data_figures;
pub(crate) mod etcd_history;
pub(crate) mod host_names;
pub(crate) mod keepalived;
pub(crate) mod no_groups;
pub(crate) mod open_change;

pub mod unreplicated;
pub mod witness_host;
