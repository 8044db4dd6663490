//! The findings about an edit of a group that has failed, or has not been verified yet.

use super::runner::GroupRunner;
use crate::work::TaskReport;
use systole_protocol::{Finding, FindingKind};

/// Reports the supervisor's description of a failed change, or with `None` its end.
pub(super) fn failed(key: String, problem: Option<String>) -> TaskReport {
    let about = FindingKind::FailedChange.of(&key);
    match problem {
        Some(text) => TaskReport::Found(Finding {
            group: Some(key),
            ..Finding::new(about, text)
        }),
        None => TaskReport::Resolved(about),
    }
}

/// The finding that a change has neither worked nor failed yet. Dropping this resolves it.
pub(super) struct UnverifiedChange<'a>(&'a GroupRunner);

impl<'a> UnverifiedChange<'a> {
    pub(super) fn report(runner: &'a GroupRunner) -> Self {
        let text = format!(
            "a change of {} is not verified yet, so a failover may not work: a resource has yet to start or \
             stop, or a `check=` to pass",
            runner.label
        );
        runner.report(TaskReport::Found(Finding {
            group: Some(runner.key.clone()),
            ..Finding::new(FindingKind::UnverifiedChange.of(&runner.key), text)
        }));
        UnverifiedChange(runner)
    }
}

impl Drop for UnverifiedChange<'_> {
    fn drop(&mut self) {
        let about = FindingKind::UnverifiedChange.of(&self.0.key);
        self.0.report(TaskReport::Resolved(about));
    }
}
