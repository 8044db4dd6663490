//! Compares this node's files and packages with those from when each group last ran here. Once they change,
//! that run no longer shows that the group would start.

use super::NodeSetup;
use crate::Observer;
use systole_protocol::RunEvidence;
use systole_types::GroupId;

impl Observer {
    /// Records the setup with which the group runs here. If it is unknown, the next comparison stands in.
    pub fn record_active_setup(&mut self, group: GroupId, setup: Option<NodeSetup>) {
        let Some(comparisons) = self.comparisons.get_mut(&group) else {
            return;
        };
        comparisons.has_changed = false;
        match setup {
            Some(setup) => self.saved.setups.insert(group, setup),
            None => self.saved.setups.remove(&group),
        };
    }

    /// Records the setup of this standby. Returns the item whose change has just made its start unverified.
    pub fn record_standby_setup(&mut self, group: GroupId, setup: NodeSetup) -> Option<String> {
        let Some(started_with) = self.saved.setups.get(&group) else {
            self.record_active_setup(group, Some(setup));
            return None;
        };

        let item = setup.change_since(started_with);
        let comparisons = self.comparisons.get_mut(&group)?;
        let was_known = std::mem::replace(&mut comparisons.has_changed, item.is_some());
        if was_known || !self.has_run(group, &self.settings.me, RunEvidence::Started) {
            return None;
        }
        item.map(str::to_owned)
    }

    /// Returns the groups for which this node has changed since they ran here.
    pub fn changed_since_start(&self) -> impl Iterator<Item = GroupId> {
        let changed = self.comparisons.iter().filter(|(_, it)| it.has_changed);
        changed.map(|(group, _)| *group)
    }
}
