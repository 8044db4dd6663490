//! Copies the primary's files with `mariadb-backup`, which has to run beside them.
//!
//! The standby's server is down during a copy, so its reserved port is free, and the firewall admits
//! the peer there. The standby listens on it, and the primary connects. They meet through named
//! locks on the primary's server, which need no privilege and end with their sessions.

mod channel;
pub mod receiver;
pub mod sender;

use crate::command;
use std::path::Path;

/// Held by the primary's job while it waits for a request. The number is the protocol's version.
const OFFER_LOCK: &str = "'systole.copy.1.offer'";
/// Held by the standby while it listens.
const REQUEST_LOCK: &str = "'systole.copy.1.request'";
/// Held with the request by a standby that takes the copy's position from the binary log. Versions up to 0.6
/// rely on the backup's `gtid_current_pos`.
const EXACT_LOCK: &str = "'systole.copy.1.exact'";
const BACKUP: &str = "mariadb-backup";
const CHUNK_BYTES: usize = 256 << 10;

/// Whether this node has `mariadb-backup`.
pub fn is_installed() -> bool {
    command::PATH
        .split(':')
        .any(|directory| Path::new(directory).join(BACKUP).exists())
}
