//! The parts of the observer's state. The modules beside this one have the rules that connect them.

pub(crate) mod arp;
pub(crate) mod findings;
pub(crate) mod group;
pub(crate) mod location;
pub(crate) mod peers;
pub(crate) mod readers;
pub(crate) mod route;
pub(crate) mod schedule;
pub(crate) mod subjects;
