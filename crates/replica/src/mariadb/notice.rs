//! What one node's driver tells the other's while the servers run.
//!
//! MariaDB has no variable for that, and a replica can write no table. So a notice is a value of
//! `sync_relay_log_info`, which only an administrator and the peer may set. It has no effect, because
//! the driver deletes that file before each start.

use super::error::Result;
use super::session::MariaSession;

const VARIABLE: &str = "sync_relay_log_info";

/// A value that no administrator would choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// Set on the node's own server: its driver can log in with the separate local password.
    HasLocalPassword,
    /// Set on the peer's server: this node has got a certificate that cannot be verified.
    CannotBeVerified,
}

impl Notice {
    fn value(self) -> &'static str {
        match self {
            Notice::HasLocalPassword => "10007",
            Notice::CannotBeVerified => "10009",
        }
    }

    /// Whether the server has this notice.
    pub fn is_on(self, server: &mut MariaSession) -> Result<bool> {
        Ok(server.variables([VARIABLE])?.text(VARIABLE) == self.value())
    }

    /// Replaces the server's notice.
    pub fn post(self, server: &mut MariaSession) -> Result<()> {
        server.execute(&format!("SET GLOBAL {VARIABLE} = {}", self.value()))
    }
}

/// Removes the server's notice.
pub fn clear(server: &mut MariaSession) -> Result<()> {
    server.execute(&format!("SET GLOBAL {VARIABLE} = DEFAULT"))
}
