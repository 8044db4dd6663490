//! Shows an open transaction of `systole apply`, `init` or `join` in the status.

use std::path::{Path, PathBuf};
use systole_drivers::reports::TaskReport;
use systole_drivers::tick;
use systole_host::state::change::{self, ChangeState, OpenChange};
use systole_protocol::{Finding, FindingKind};
use tokio::sync::mpsc::UnboundedSender;

/// Polls the run directory, which is in memory, until the process exits.
pub async fn watch(run_dir: PathBuf, reports: UnboundedSender<TaskReport>) {
    while reports.send(report(&run_dir)).is_ok() {
        tick::next().await;
    }
}

/// Looks for an open transaction once.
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
