//! The periodic comparison of a standby with the active node: its inventory, and its firewall.

use super::CheckWork;
use crate::Observer;
use crate::inventory::FileStamps;
use crate::state::findings::CheckResult;
use crate::state::schedule::{CheckId, CheckKind, CheckState};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::{GroupId, NodeName};

impl Observer {
    pub(super) fn plan_comparison(&self, id: GroupId, active: &NodeName) -> Option<CheckWork> {
        if *active != self.settings.me {
            return self.observes(active).then(|| CheckWork::Inventory {
                active: active.clone(),
            });
        }

        // A failover does not mount what is missing, and the group then runs without its data. Any other item has
        // shown by the start that it is not needed, or has made a health check fail.
        let subjects = &self.groups.get(&id)?.traits.inventory_subjects;
        let is_open = self.has_unused_mounts(id) || self.findings.failing.contains_any(subjects);
        is_open.then_some(CheckWork::Mounts)
    }

    /// Records the results of [`CheckWork::Inventory`] or [`CheckWork::Mounts`].
    pub fn record_comparison(&mut self, id: CheckId, results: Vec<CheckResult>) {
        let Some(check) = self.schedule.running(id) else {
            return;
        };
        if let CheckState::Comparison(state) = &mut check.state {
            state.arrivals = Evidence::default();
        }
        let is_active = check.subject.active.as_ref() == Some(&self.settings.me);

        let periods = self.settings.periods;
        if self.record_checks(Some(id.group), results) != SafeguardHealth::Healthy {
            return self.postpone(id, periods.inventory_soon);
        }
        if is_active {
            self.record_mounts_used(id.group);
        }
        self.postpone(id, periods.inventory);
    }

    /// Records that no inventory has arrived. Returns whether the last comparison no longer counts.
    pub fn record_missing_inventory(&mut self, id: CheckId) -> bool {
        self.postpone(id, self.settings.periods.inventory_soon);
        let Some(CheckState::Comparison(state)) = self.schedule.state(id) else {
            return false;
        };
        state.arrivals.record(Err(()), Thresholds::TWICE) == SafeguardHealth::Failed
    }

    /// Records the state of [`Self::examined_files`]. A change makes the checks that have examined them due.
    pub fn record_stamps(&mut self, group: GroupId, stamps: FileStamps) {
        let Some(comparisons) = self.comparisons.get_mut(&group) else {
            return;
        };
        if !comparisons.replace_stamps(stamps) {
            return;
        }

        let checks = &mut self.schedule.checks;
        if let Some(check) = checks.get_mut(&(CheckKind::Preflight, group))
            && let CheckState::Preflight(state) = &mut check.state
        {
            state.has_changed_file = true;
        }
        if let Some(check) = checks.get_mut(&(CheckKind::Comparison, group))
            && check.has_run
        {
            check.due = self.now;
        }
    }
}
