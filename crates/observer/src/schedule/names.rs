//! Judges the standby's lookups of a group's public names. Until they have a confirmed result, the last one stands.

use super::CheckWork;
use crate::Observer;
use crate::state::schedule::{CheckId, CheckState, CheckSubject};
use systole_types::GroupId;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::Thresholds;

const THRESHOLDS: Thresholds = Thresholds { fall: 3, rise: 1 };

impl Observer {
    pub(super) fn plan_lookup(&mut self, id: GroupId, subject: &CheckSubject) -> Option<CheckWork> {
        let active = subject.active.clone()?;
        // The new standby takes over the lookups, and reports their result.
        if active == self.settings.me {
            self.set_name_result(id, Ok(()));
            return None;
        }
        Some(CheckWork::Names {
            active,
            uptime: subject.uptime,
        })
    }

    /// Records the result of [`CheckWork::Names`].
    pub fn record_lookup(&mut self, id: CheckId, result: Result<(), String>) {
        self.postpone(id, self.settings.periods.names);
        if let Some(CheckState::Names(evidence)) = self.schedule.state(id)
            && evidence.record(result.clone(), THRESHOLDS) != SafeguardHealth::Unknown
        {
            self.set_name_result(id.group, result);
        }
    }
}
