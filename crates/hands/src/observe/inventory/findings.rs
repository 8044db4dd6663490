//! Turns the comparison with an inventory into findings, and into the differences that the status names.

use crate::observe::firewall;
use crate::runner::GroupRunner;
use systole_drivers::probe::inventory;
use systole_drivers::probe::inventory::{InventoryTimeout, ServiceComparison};
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::firewall::DroppedPorts;
use systole_observer::inventory::{DIFFERENCES_MAX, NodeSetup};
use systole_protocol::text::several;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::NodeName;

type Compared = Result<Vec<ServiceComparison>, InventoryTimeout>;

/// Returns the keys of the findings that a comparison of the standby can lead to.
pub fn subjects(runner: &GroupRunner) -> Vec<FindingKey> {
    let mut keys = Vec::new();
    for (_, agent) in runner
        .agents()
        .filter(|(_, agent)| inventory::applies_to(agent))
    {
        keys.push(runner.service_key(FindingKind::MissingMount, agent));
        keys.push(runner.service_key(FindingKind::MissingItem, agent));
    }
    if runner.agents().next().is_some() {
        keys.push(firewall::subject(runner));
    }
    keys.sort();
    keys.dedup();
    keys
}

pub(super) fn all_passed(runner: &GroupRunner) -> Vec<CheckResult> {
    subjects(runner)
        .into_iter()
        .map(CheckResult::passed)
        .collect()
}

/// Returns a result for each of the group's [`subjects`].
pub(super) fn of_comparison(
    runner: &GroupRunner,
    peer: &NodeName,
    compared: &Compared,
) -> Vec<CheckResult> {
    let group = &runner.label;
    let mut results = all_passed(runner);
    let services = match compared {
        Ok(services) => services,
        Err(error) => {
            results.truncate(1);
            for result in &mut results {
                result.outcome = CheckOutcome::Inconclusive(format!(
                    "{group} may not start on this node: {error}"
                ));
            }
            return results;
        }
    };

    for service in services {
        // The inventory may be of another definition of the group.
        let Some((_, agent)) = runner
            .agents()
            .find(|(_, it)| it.public_name() == service.name)
        else {
            continue;
        };
        for (kind, items, advice) in [
            (
                FindingKind::MissingMount,
                &service.missing_mounts,
                "mount it, and add it to /etc/fstab",
            ),
            (
                FindingKind::MissingItem,
                &service.missing,
                "install, copy or mirror it",
            ),
        ] {
            let about = runner.service_key(kind, agent);
            let result = results.iter_mut().find(|result| result.about == about);
            if let Some(result) = result.filter(|_| !items.is_empty()) {
                result.outcome = CheckOutcome::Failed(format!(
                    "this node lacks {}, which {} of {group} uses on {peer}; {advice}",
                    several(items.iter().map(String::as_str)),
                    service.name
                ));
            }
        }
    }
    results
}

/// Names the first differences, and counts the others.
pub(super) fn differences(dropped: Option<&DroppedPorts>, compared: &Compared) -> Vec<String> {
    let describe = |port: &String| format!("the firewall (drops {port})");
    let unproven = dropped.iter().flat_map(|dropped| &dropped.unproven);
    let mut all: Vec<String> = unproven.map(describe).collect();
    for item in compared
        .iter()
        .flatten()
        .flat_map(|service| &service.different)
    {
        if !all.contains(item) {
            all.push(item.clone());
        }
    }

    let more = all.len().saturating_sub(DIFFERENCES_MAX);
    if more > 1 {
        all.truncate(DIFFERENCES_MAX);
        all.push(format!("{more} other items"));
    }
    all
}

/// Returns the full names of the first private files that are missing or different.
pub(super) fn private_differences(compared: &Compared) -> Vec<String> {
    let all = compared
        .iter()
        .flatten()
        .flat_map(|service| &service.private);
    all.take(DIFFERENCES_MAX).cloned().collect()
}

/// Returns this node's state of the compared items, unless they could not be examined.
pub(super) fn own_setup(compared: &Compared) -> Option<NodeSetup> {
    let mut setup = NodeSetup::default();
    for service in compared.as_ref().ok()? {
        setup.extend(&service.own_setup);
    }
    Some(setup)
}
