//! Since when each group runs here or is down, kept for the next daemon in the run directory. A boot empties it and ends them all.
//! Not here: what counts as a period (systole-core, observer).

use super::keeping::Keeping;
use crate::state::{self, Directory, Store, Writer};
use std::path::Path;
use systole_core::observer::Periods;

const FILE: &str = "periods";

/// A missing or damaged file only makes `status` say "at least".
pub fn read(run_dir: &Path) -> Option<Periods> {
    state::left(run_dir, FILE)
}

/// For the same reason a failed write is reported to nobody.
pub fn keeping(run_dir: &Path) -> Keeping {
    let store = Store::new(Directory::until_boot(run_dir), Writer::Hands);
    Keeping::start(store, FILE, "cannot save the uptime of the groups", tokio::sync::mpsc::unbounded_channel().0)
}
