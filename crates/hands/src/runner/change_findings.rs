//! The findings about an edit of a group that has failed, or has not been verified yet.

use super::group::GroupRunner;
use systole_drivers::reports::TaskReport;
use systole_protocol::FindingKind;

/// Reports the supervisor's description of a failed change, or with `None` its end.
pub(super) fn failed(key: String, problem: Option<String>) -> TaskReport {
    TaskReport::group_problem(FindingKind::FailedChange.of(&key), &key, problem)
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
        let change = UnverifiedChange(runner);
        change.publish(Some(text));
        change
    }

    fn publish(&self, text: Option<String>) {
        let about = FindingKind::UnverifiedChange.of(&self.0.key);
        self.0
            .report(TaskReport::group_problem(about, &self.0.key, text));
    }
}

impl Drop for UnverifiedChange<'_> {
    fn drop(&mut self) {
        self.publish(None);
    }
}
