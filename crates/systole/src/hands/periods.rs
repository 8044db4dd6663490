//! Saves since when each group has been running or down, for the next daemon. The file is in the run directory, so a
//! boot resets it.

use super::keeping::Keeping;
use crate::state::{self, Directory, Store, Writer};
use std::path::Path;
use systole_core::observer::Periods;

const FILE: &str = "periods";

/// Reads the periods. A missing or damaged file only makes `status` say "at least".
pub fn read(run_dir: &Path) -> Option<Periods> {
    state::left(run_dir, FILE)
}

/// Starts the writer. Failures are not reported, because losing the file does little harm.
pub fn keeping(run_dir: &Path) -> Keeping {
    let store = Store::new(Directory::until_boot(run_dir), Writer::Hands);
    Keeping::start(store, FILE, "cannot save the uptime of the groups", tokio::sync::mpsc::unbounded_channel().0)
}
