//! Remembers the states of `needs=` and `prefers=` checks, so that `fall=` and `rise=` hold across a
//! reload or a planned restart.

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
    /// A reload has added the check, and it has not passed yet.
    #[serde(default)]
    pub is_unproven: bool,
}

/// The saved states. If the file cannot be used, a check's first result counts at once.
#[derive(Debug)]
pub(super) struct CheckStates {
    run_dir: Option<PathBuf>,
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
            current: inherited.unwrap_or_default(),
        }
    }

    /// Forgets the states of the checks that are no longer configured.
    pub(super) fn retain(&mut self, is_configured: impl Fn(&NodeCheck) -> bool) {
        self.current.retain(|state| is_configured(&state.check));
    }

    /// Returns the last state of the check, under this daemon or the previous one.
    pub(super) fn known(&self, check: &NodeCheck) -> Option<CheckState> {
        let mut states = self.current.iter();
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
