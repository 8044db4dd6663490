//! Commands that show the state of a cluster without changing it.

pub(crate) mod decode;
pub(crate) mod diff;
pub(crate) mod history;
pub(crate) mod report;
pub(crate) mod top;
pub(crate) mod why;
