//! Since when each group runs here or is down, kept for the next daemon in the run directory. A boot empties it and ends them all.
//! Not here: what counts as a period (systole-core, observer).

use super::keeping::Keeping;
use crate::state::{Directory, Found, Store, Writer};
use std::path::Path;
use systole_core::observer::Periods;

const FILE: &str = "periods";

fn store(run_dir: &Path) -> Store<Directory> {
    Store::new(Directory::new(run_dir), Writer::Hands)
}

/// A missing or damaged file only makes `status` say "at least".
pub fn read(run_dir: &Path) -> Option<Periods> {
    let Found::Bytes(bytes) = store(run_dir).read(FILE) else { return None };
    serde_json::from_slice(&bytes).ok()
}

/// For the same reason a failed write is reported to nobody.
pub fn keeping(run_dir: &Path) -> Keeping {
    Keeping::start(store(run_dir), FILE, "periods cannot be kept", tokio::sync::mpsc::unbounded_channel().0)
}
