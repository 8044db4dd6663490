//! Passes the states of `needs=` and `prefers=` checks to the daemon after a planned restart, so
//! that `fall=` and `rise=` hold across a reload.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_config::service_options::node_check::NodeCheck;
use systole_host::state::{self, restart};

const FILE: &str = "checks";
/// The longest planned restart.
const VALID_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct CheckState {
    pub check: NodeCheck,
    pub failure: Option<String>,
}

/// The saved states. If the file cannot be used, a check's first result counts at once.
#[derive(Debug)]
pub(super) struct CheckStates {
    run_dir: Option<PathBuf>,
    inherited: Vec<CheckState>,
    current: Vec<CheckState>,
}

impl CheckStates {
    pub(super) fn open(run_dir: Option<&Path>) -> CheckStates {
        let follows_restart = |run_dir: &&Path| {
            restart::time_since_begin(run_dir).is_some_and(|time| time < VALID_FOR)
        };
        let inherited = run_dir
            .filter(follows_restart)
            .and_then(|run_dir| state::load_runtime(run_dir, FILE).ok()?);
        CheckStates {
            run_dir: run_dir.map(Path::to_owned),
            inherited: inherited.unwrap_or_default(),
            current: Vec::new(),
        }
    }

    /// Returns the state that the previous daemon has left.
    pub(super) fn inherited(&self, check: &NodeCheck) -> Option<CheckState> {
        let mut states = self.inherited.iter();
        states.find(|state| state.check == *check).cloned()
    }

    pub(super) fn save(&mut self, new: CheckState) {
        self.current.retain(|state| state.check != new.check);
        self.current.push(new);
        if let Some(run_dir) = &self.run_dir {
            let _ = state::save_runtime(run_dir, FILE, &self.current);
        }
    }
}
