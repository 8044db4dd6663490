//! Shows an open transaction of `systole apply`, `init` or `join` in the status.

use std::path::Path;
use systole_drivers::reports::TaskReport;
use systole_host::state::change::{self, ChangeState, OpenChange};
use systole_protocol::{Finding, FindingKind};

/// Looks for an open transaction. The run directory is in memory, so this does not block.
pub fn report(run_dir: &Path) -> TaskReport {
    let found = match change::read(run_dir) {
        Ok(change) => change.map(finding),
        Err(error) => Some(Finding::new(FindingKind::OpenChange, error.to_string())),
    };
    TaskReport::finding(FindingKind::OpenChange, found)
}

fn finding(change: OpenChange) -> Finding {
    let OpenChange {
        command,
        origin,
        state,
        ..
    } = change;
    let progress = match state {
        ChangeState::InProgress | ChangeState::Leaving => "is in progress",
        ChangeState::Abandoned => {
            "has stopped responding, so this node is about to undo the change. To keep it, run that command again"
        }
        ChangeState::Interrupted => "was interrupted. To finish it, run that command again",
    };

    let text = format!("`systole {command}` on {origin} {progress}");
    Finding {
        remark: matches!(state, ChangeState::InProgress | ChangeState::Leaving),
        ..Finding::new(FindingKind::OpenChange, text)
    }
}
