//! Exemptions for maintenance: no start, move or takeover is required during it, or for one
//! deadtime afterwards. A split brain is never excused.

use crate::clock::SECOND;
use crate::run::nanos;
use crate::world::SimWorld;

/// The time for an ARP probe and the transit of a heartbeat.
const SLACK_NS: u64 = 2 * SECOND;

impl SimWorld {
    /// Is the node in maintenance, or in the grace period after it?
    pub(crate) fn is_in_maintenance(&self, index: usize) -> bool {
        self.nodes[index]
            .maintained
            .is_some_and(|(at, _)| self.now - at <= self.maintenance_grace())
    }

    /// Could a silent node still have its addresses, because maintenance extended their lifetime?
    /// No node can know whether it had received the maintenance of another, even a refused one.
    pub(crate) fn may_have_stayed(&self) -> bool {
        let mut maintenances = self.nodes.iter().filter_map(|node| node.maintained);
        maintenances.any(|(_, end)| end > 0 && self.now <= end + self.maintenance_grace())
    }

    fn maintenance_grace(&self) -> u64 {
        nanos(self.plan.timing().deadtime()) / 100 * 102 + SLACK_NS
    }
}
