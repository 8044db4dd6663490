//! Checks that the hands process runs on every node, and whose results decide where a group runs.

pub(super) mod leader;
pub(super) mod node;
