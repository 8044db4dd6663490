//! Exit statuses of the `systole` commands. Heartbeat's tools keep their own.

/// `status`: the services run, but there is a problem.
pub const DEGRADED: u8 = 1;
/// An action was refused or failed.
pub const REFUSED: u8 = 1;
/// `status`: a group is down.
pub const DOWN: u8 = 2;
/// `diff`: the configuration of a node differs.
pub const DIFFERENT: u8 = 1;
/// `diff`: the configuration of a node could not be fetched.
pub const UNKNOWN: u8 = 2;
/// No daemon answers on this machine.
pub const NO_DAEMON: u8 = 3;
