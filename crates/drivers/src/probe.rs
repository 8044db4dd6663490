//! Examines services, as a client or as their standby. Nothing here starts or stops one.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | [`health_check`], [`server`] | Run a configured health check, or the default one of a web server. |
//! | [`files`] | Checks the certificate files of a server that need not be running. |
//! | [`profile`] | Records how a group answers on its active node. |
//! | [`compare`] | Holds a warm standby, or the target of a move, to that record. |
//! | [`pages`] | Makes the requests from a peer or a witness. |
//! | [`inventory`] | Lists what running services use, and looks for the same on a standby. |
//! | [`space`] | Finds full file systems. |

pub mod compare;
pub mod files;
pub mod health_check;
pub mod inventory;
pub mod pages;
pub mod profile;
pub mod server;
pub mod space;
#[cfg(test)]
mod tests;
