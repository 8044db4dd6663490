//! Passes a route's budget to the next daemon, and to the route that replaces it after an edit.

use std::path::{Path, PathBuf};
use systole_host::state::{load_runtime, save_runtime};
use systole_supervisor::route::SavedRoute;
use systole_types::GroupId;

/// The file of one route. Its errors are ignored: without it, the next daemon has a full budget and
/// takes the route as after a boot.
#[derive(Debug)]
pub(super) struct RouteFile {
    run_dir: PathBuf,
    name: String,
    pub content: SavedRoute,
}

impl RouteFile {
    /// Reads the file of a group's route.
    pub fn open(run_dir: &Path, group: GroupId) -> RouteFile {
        let name = format!("budget-{group}");
        let content = load_runtime(run_dir, &name).ok().flatten();
        RouteFile {
            run_dir: run_dir.to_owned(),
            name,
            content: content.unwrap_or_default(),
        }
    }

    /// Writes the file if its content has changed.
    pub fn save(&mut self, content: SavedRoute) {
        if content != self.content && save_runtime(&self.run_dir, &self.name, &content).is_ok() {
            self.content = content;
        }
    }
}
