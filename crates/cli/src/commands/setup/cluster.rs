//! `systole init`, `systole invite` and `systole join`: set up a cluster with one command on each
//! machine.
//!
//! The configuration travels in an invitation, a line that the operator pastes, so no SSH or extra
//! port is needed. `steps` extends the common plan with the changes to a machine, `installation` makes
//! them, and `leave` undoes them from the `record`.

mod contact;
mod distance;
mod files;
pub mod init;
mod input;
mod installation;
mod invitation;
pub mod invite;
pub mod join;
mod keepalived;
pub mod leave;
mod record;
pub mod start;
mod steps;
pub mod switch;
pub mod units;
