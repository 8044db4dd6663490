//! Derives this node's readiness for each group from its findings. The core passes it on to the peers.

use crate::Observer;
use crate::group::ObservedGroup;
use crate::state::findings::CheckedPart;
use std::mem::discriminant;
use systole_protocol::Finding;
use systole_protocol::health::readiness::of_findings;
use systole_types::readiness::node::GroupReadiness;
use systole_types::{GroupId, Input};

impl Observer {
    /// Records that each check of this part has had a confirmed result.
    pub(crate) fn mark_checked(&mut self, part: CheckedPart) {
        self.findings.has_changed |= self.findings.checked.insert(part);
    }

    /// Records whether this node runs the group.
    pub(crate) fn set_active(&mut self, id: GroupId, is_active: bool) {
        if let Some(group) = self.groups.get_mut(&id) {
            self.findings.has_changed |= group.is_active != is_active;
            group.is_active = is_active;
        }
    }

    /// Records that a reload has added a check of the whole node.
    pub fn recheck_node(&mut self) {
        self.findings
            .retain_checked(|part| *part != CheckedPart::Node);
    }

    /// Returns whether each check of this part has had a confirmed result.
    pub fn has_checked(&self, part: CheckedPart) -> bool {
        self.findings.checked.contains(&part)
    }

    /// Returns whether the first checks of all groups have finished.
    pub fn is_checked(&self) -> bool {
        self.groups.keys().all(|id| self.is_group_checked(*id))
    }

    fn is_group_checked(&self, id: GroupId) -> bool {
        self.has_checked(CheckedPart::Node)
            && self.has_checked(CheckedPart::Group(id))
            && (self.route_subject(id).is_none() || self.has_checked(CheckedPart::Route(id)))
    }

    /// Returns whether [`Self::take_readiness`] may have news, and the saved findings may have changed.
    pub fn has_changed(&self) -> bool {
        self.findings.has_changed
    }

    /// Returns an input for the core for each group whose readiness has changed.
    pub fn take_readiness(&mut self) -> Vec<Input> {
        self.findings.has_changed = false;
        let findings = self.findings().findings;
        let mut inputs = Vec::new();
        for id in Vec::from_iter(self.groups.keys().copied()) {
            let is_checked = self.is_group_checked(id);
            let Some(group) = self.groups.get_mut(&id) else {
                continue;
            };
            let readiness = readiness_of(group, &findings, is_checked);
            if differs(&group.reported, &readiness) {
                group.reported = readiness.clone();
                inputs.push(Input::ReadinessChecked {
                    group: id,
                    readiness,
                });
            }
        }
        inputs
    }
}

/// Unfinished checks degrade only a standby. On the active node they must not hide a warning from the peers,
/// which would then say fine.
fn readiness_of(group: &ObservedGroup, findings: &[Finding], is_checked: bool) -> GroupReadiness {
    match of_findings(findings, &group.key, true) {
        warning @ GroupReadiness::Warning(_) if group.is_active => warning,
        _ => of_findings(findings, &group.key, is_checked),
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
