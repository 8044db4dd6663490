//! Tracks past split brains. The nodes' data may differ afterwards, so both nodes keep reporting
//! each one, across restarts, until `systole cleanup`.

use crate::Observer;
use crate::saved::PastSplitBrain;
use systole_protocol::text::several;
use systole_protocol::{Finding, FindingKind};
use systole_types::{GroupId, NodeName};

/// The peer is told about the split brains of at most this many groups, so that a thousand groups
/// do not flood a link that has just recovered.
const SENT_MAX: usize = 16;

impl Observer {
    /// Records a split brain that this node has detected. Returns whether to tell `peer`, which may not notice
    /// it if this node stops the group quickly.
    pub fn record_split_brain(&mut self, group: GroupId, peer: NodeName, at_ms: u64) -> bool {
        self.saved
            .split_brains
            .insert(group, PastSplitBrain { peer, at_ms });
        self.report_split_brains();
        self.saved.split_brains.len() <= SENT_MAX
    }

    /// Handles a split brain that `peer` has detected.
    pub fn receive_split_brain(&mut self, group: GroupId, peer: NodeName, at_ms: u64) {
        if self.groups.contains_key(&group)
            && self.reported_split_brains.insert(group, at_ms) != Some(at_ms)
        {
            self.record_split_brain(group, peer, at_ms);
        }
    }

    /// Forgets the split brain of one group, or of all groups. Returns true if there was one.
    pub fn forget_split_brains(&mut self, group: Option<GroupId>) -> bool {
        let before = self.saved.split_brains.len();
        self.saved
            .split_brains
            .retain(|open, _| group.is_some_and(|group| group != *open));
        self.report_split_brains();
        self.saved.split_brains.len() < before
    }

    /// Causes no event, because the core's own has been logged and notified.
    pub(crate) fn report_split_brains(&mut self) {
        let all = &self.saved.split_brains;
        let Some(last) = all.values().max_by_key(|it| it.at_ms) else {
            self.findings.remove(&FindingKind::SplitBrain.into());
            return;
        };

        let groups = all.keys().filter_map(|id| self.groups.get(id));
        let labels: Vec<_> = groups.map(|group| group.label.as_str()).collect();
        let nodes = [&self.settings.me, &last.peer];
        self.findings.add(Finding::of_split_brain(
            &several(labels.into_iter()),
            nodes,
            last.at_ms,
        ));
    }
}
