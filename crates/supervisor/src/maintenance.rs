//! Decides whether a node may act on a group by itself.

use std::time::Duration;
use systole_types::{GroupId, MaintenanceRecord, Moment};

/// The maintenance that is in force on this node.
///
/// Maintenance acts on nothing and observes everything. The core withholds its jobs. Every start,
/// stop or repair that is not a job must ask [`Maintenance::permits_action`] first.
#[derive(Debug, Clone, Default)]
pub struct Maintenance {
    /// Empty means all groups.
    groups: Vec<GroupId>,
    until: Moment,
}

impl Maintenance {
    /// Takes over a record whose times count from `now`.
    pub fn new(record: &MaintenanceRecord, now: Moment) -> Maintenance {
        Maintenance {
            groups: record.groups.clone(),
            until: now + Duration::from_millis(record.left_ms.into()),
        }
    }

    /// Returns whether the group's resources may be started, stopped or repaired without a job.
    pub fn permits_action(&self, group: GroupId, now: Moment) -> bool {
        let is_named = self.groups.is_empty() || self.groups.contains(&group);
        !is_named || now >= self.until
    }
}

#[cfg(test)]
#[test]
fn maintenance_holds_back_its_groups_until_it_ends() {
    let (shop, mail) = (GroupId(1), GroupId(2));
    let permitted = |groups: &[GroupId], left_ms, at_ms| {
        let record = MaintenanceRecord {
            number: 1,
            left_ms,
            echo_ms: 5000,
            groups: groups.to_vec(),
            why: String::new(),
        };
        let maintenance = Maintenance::new(&record, Moment::from_ms(100));
        [shop, mail].map(|group| maintenance.permits_action(group, Moment::from_ms(at_ms)))
    };

    assert_eq!(permitted(&[], 1000, 1099), [false, false]);
    assert_eq!(permitted(&[shop], 1000, 1099), [false, true]);
    assert_eq!(permitted(&[], 1000, 1100), [true, true]);
    assert_eq!(permitted(&[], 0, 100), [true, true]);
}
