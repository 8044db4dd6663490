//! The hands process during maintenance: it persists the maintenance record and leaves services
//! running.

use crate::clock::SECOND;
use crate::node::logic::NodeLogic;
use crate::run::nanos;
use crate::world::SimWorld;
use systole_supervisor::survival::SparedGroups;
use systole_types::{Input, MaintenanceRecord};

impl SimWorld {
    /// Records whether the core is in maintenance after an input.
    pub(crate) fn note_maintenance(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        let left = nanos(
            node.core
                .as_ref()
                .map(NodeLogic::maintenance_left)
                .unwrap_or_default(),
        );
        if left > 0 {
            let end = node.maintained.map_or(0, |(_, end)| end);
            node.maintained = Some((now, end.max(now + left / 100 * 102)));
            let running = node
                .core
                .as_ref()
                .and_then(NodeLogic::maintenance_addresses);
            if let Some((groups, _)) = running {
                node.disk.maintained.extend(groups);
                node.hands.has_maintained = true;
            }
        }
    }

    /// Would the hands process leave services running if the heart process died?
    pub(crate) fn is_spared(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let mut spared = SparedGroups::default();
        if node.hands_up
            && let Some((groups, until)) = node
                .core
                .as_ref()
                .and_then(NodeLogic::maintenance_addresses)
        {
            spared.replace(groups, until);
        }
        let running = node.hands.groups_that_may_run();
        spared
            .reprieve(node.clock.shows(self.now), &running)
            .is_some()
    }

    /// The time from the last repair until any maintenance is over on all nodes, including the dead
    /// time that follows it.
    pub(crate) fn maintenance_left_ns(&self) -> u64 {
        let end = self
            .nodes
            .iter()
            .filter_map(|node| node.maintained)
            .map(|(_, end)| end)
            .max();
        let dead = nanos(self.plan.timing().deadtime()) / 100 * 102;
        end.map_or(0, |end| (end + dead + 3 * SECOND).saturating_sub(self.now))
    }

    /// Saves the maintenance record to the simulated disk at once. Only the other state files
    /// simulate slow writes.
    pub(crate) fn persist_maintenance(&mut self, index: usize, record: MaintenanceRecord) {
        self.supervise_maintenance(index, &record);
        let maintained = &mut self.nodes[index].disk.maintained;
        maintained.retain(|group| record.covers(*group));
        let wall = self.wall_s(index);
        self.nodes[index].disk.maintenance =
            Some((record, wall)).filter(|(record, _)| record.left_ms.max(record.echo_ms) > 0);
    }

    /// Returns the persisted maintenance record with its remaining times, unless it has expired.
    pub(crate) fn stored_maintenance(&self, index: usize) -> Option<MaintenanceRecord> {
        let (mut record, written) = self.nodes[index].disk.maintenance.clone()?;
        let passed_s = self.wall_s(index).saturating_sub(written);
        let passed_ms = u32::try_from(passed_s.saturating_mul(1000)).unwrap_or(u32::MAX);
        record.left_ms = record.left_ms.saturating_sub(passed_ms);
        record.echo_ms = record.echo_ms.saturating_sub(passed_ms);
        (record.left_ms.max(record.echo_ms) > 0).then_some(record)
    }

    /// Reports the persisted maintenance record to the core when the hands process starts.
    pub(crate) fn restore_maintenance(&mut self, index: usize) {
        let Some(record) = self.stored_maintenance(index) else {
            self.nodes[index].disk.maintenance = None;
            self.nodes[index].disk.maintained.clear();
            return;
        };
        self.input(index, Input::MaintenanceLoaded { pause: record });

        let node = &self.nodes[index];
        if !node.hands.has_maintained && !node.disk.maintained.is_empty() {
            let groups = node.disk.maintained.iter().copied().collect();
            self.input(index, Input::RanBeforeBoot { groups });
        }
    }
}
