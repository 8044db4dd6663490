//! Sends this node's readiness for each group to the core, which passes it on to the peers.

use super::Readiness;
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_protocol::health::readiness::of_findings;
use systole_types::readiness::node::GroupReadiness;
use systole_types::{GroupId, Input};
use tokio::time::timeout;

/// The findings are also read at this interval, because a slow start becomes one by the passage of
/// time.
const REFRESH: Duration = Duration::from_secs(10);

/// Reports every change of readiness until dropped.
pub async fn on_change(source: Readiness) {
    let mut found = source.found.subscribe();
    let mut reported = BTreeMap::<GroupId, GroupReadiness>::new();
    loop {
        let open = found.borrow_and_update().clone();
        let findings = open.snapshot().findings;
        let mut before = std::mem::take(&mut reported);
        for (&group, checked) in source.groups.lock().iter() {
            // The core also begins with this value for a group that a reload adds.
            let mut last = before.remove(&group).unwrap_or(GroupReadiness::Pending);
            let readiness = of_findings(&findings, &checked.runner.key, open.is_checked(group));
            if differs(&last, &readiness) {
                last.clone_from(&readiness);
                let input = Input::ReadinessChecked { group, readiness };
                let _ = source.reports.send(TaskReport::Input(input));
            }
            reported.insert(group, last);
        }
        if let Ok(Err(_)) = timeout(REFRESH, found.changed()).await {
            return;
        }
    }
}

/// Ignores the digits in a reason's text: its ages and process IDs change all the time, and each
/// change costs the core one input for every group.
fn differs(one: &GroupReadiness, other: &GroupReadiness) -> bool {
    let essence = |readiness: &GroupReadiness| {
        readiness.reason().map(|reason| {
            (
                reason.key.clone(),
                reason.text.replace(|c: char| c.is_ascii_digit(), ""),
            )
        })
    };
    discriminant(one) != discriminant(other) || essence(one) != essence(other)
}
