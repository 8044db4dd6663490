//! Checks C4: after the faults end, each node runs exactly what is configured.
//!
//! A node must get there by itself, except for the failures that it reports to the operator.

use crate::oracle::{Invariant, InvariantViolation};
use crate::plan::{SimHaresources, is_warm};
use crate::world::SimWorld;
use std::collections::BTreeSet;
use systole_config::{Resource, ResourceGroup, ResourceKind};
use systole_types::{Claim, ClaimState, Fitness, GroupId};

impl SimWorld {
    /// Checks that the nodes run what `haresources` configures, apart from the failures that they report.
    ///
    /// # Errors
    /// This or another invariant is violated.
    pub fn check_configured(
        &mut self,
        haresources: &SimHaresources,
    ) -> Result<(), InvariantViolation> {
        self.oracle.applied.count(Invariant::C4);
        if let Some(what) = self.deviation_from(haresources) {
            self.oracle.violate(Invariant::C4, self.now, what);
        }
        self.check_invariants()
    }

    /// Checks that no node reports a failure, once the operator has followed the nodes' advice.
    ///
    /// # Errors
    /// This or another invariant is violated.
    pub fn check_no_failure_remains(&mut self) -> Result<(), InvariantViolation> {
        for index in 0..self.nodes.len() {
            if self.advises_reload(index) || self.advises_cleanup(index) {
                let what = format!("{} still reports a failure", self.nodes[index].name);
                self.oracle.violate(Invariant::C4, self.now, what);
            }
        }
        self.check_invariants()
    }

    /// Returns whether maintenance may still hold a start back on any node.
    pub fn has_maintenance(&self) -> bool {
        (0..self.nodes.len()).any(|index| self.is_in_maintenance(index))
    }

    /// Returns whether the node reports a resource that it could not add or remove.
    pub fn advises_reload(&self, index: usize) -> bool {
        let mut groups = self.plan.groups().iter();
        self.has_failed_removal(index) || groups.any(|it| self.has_rejected_change(index, it.id))
    }

    /// Returns whether the node reports a group that has failed, or has failed to stop.
    pub fn advises_cleanup(&self, index: usize) -> bool {
        let mut groups = self.plan.groups().iter();
        groups.any(|it| self.claims_blocked(index, it.id) || self.claims_failed(index, it.id))
    }

    /// Describes a difference between what runs and what is configured, which no reported failure explains.
    pub fn deviation_from(&self, haresources: &SimHaresources) -> Option<String> {
        let nodes = 0..self.nodes.len();
        for group in haresources.groups() {
            let count = nodes
                .clone()
                .filter(|it| self.is_active(*it, group))
                .count();
            let is_blocked = nodes.clone().any(|it| self.claims_blocked(it, group.id));
            if count > 1 || count == 0 && !is_blocked {
                return Some(format!("{} is active on {count} nodes", group.key));
            }
        }
        nodes
            .into_iter()
            .find_map(|index| self.deviation_on(index, haresources))
    }

    fn deviation_on(&self, index: usize, haresources: &SimHaresources) -> Option<String> {
        let node = &self.nodes[index];
        if let Some((word, _)) = node
            .hands
            .services
            .iter()
            .find(|(_, it)| it.trouble.is_some())
        {
            return Some(format!("{} has not repaired {word}", node.name));
        }

        let mut surplus: BTreeSet<_> = node.hands.services.keys().cloned().collect();
        for resource in node.resources.iter().filter(|resource| resource.holds) {
            surplus.extend(resource.addresses.iter().map(ToString::to_string));
        }

        for group in haresources.groups() {
            let is_active = self.is_active(index, group);
            let is_blocked = (0..self.nodes.len()).any(|it| self.claims_blocked(it, group.id));
            for resource in &group.resources {
                // A web server that has lost its addresses lingers until a node runs the group.
                if is_blocked && resource.is_web_server() && self.is_unserved(group) {
                    surplus.remove(&resource.word);
                }
                if resource.kind == ResourceKind::MailTo || !is_active && !is_warm(resource) {
                    continue;
                }
                if !self.is_running(index, resource) && !self.may_be_incomplete(index, group) {
                    return Some(format!("{} does not run {}", node.name, resource.word));
                }
                surplus.remove(&name_of(resource));
            }
        }

        if surplus.is_empty() || self.reports_failed_stop(index) {
            return None;
        }
        Some(format!("{} still runs {surplus:?}", node.name))
    }

    /// A failed change is not repeated, and a node that is barred from a group keeps none of it warm.
    fn may_be_incomplete(&self, index: usize, group: &ResourceGroup) -> bool {
        if self.claims_blocked(index, group.id) || self.has_rejected_change(index, group.id) {
            return true;
        }
        !self.is_active(index, group) && self.claims_failed(index, group.id)
    }

    fn reports_failed_stop(&self, index: usize) -> bool {
        let mut groups = self.plan.groups().iter();
        groups.any(|it| self.claims_blocked(index, it.id)) || self.has_failed_removal(index)
    }

    fn claims_blocked(&self, index: usize, id: GroupId) -> bool {
        let claim = self.current_claim(index, id);
        claim.is_some_and(|claim| claim.state == ClaimState::Blocked)
    }

    fn claims_failed(&self, index: usize, id: GroupId) -> bool {
        let claim = self.current_claim(index, id);
        claim.is_some_and(|claim| claim.fitness == Fitness::Failed)
    }

    fn current_claim(&self, index: usize, id: GroupId) -> Option<&Claim> {
        let beat = self.oracle.observations[index].beat.as_ref()?;
        beat.claims.iter().find(|claim| claim.group == id)
    }

    fn is_unserved(&self, group: &ResourceGroup) -> bool {
        !(0..self.nodes.len()).any(|index| self.is_active(index, group))
    }

    fn is_active(&self, index: usize, group: &ResourceGroup) -> bool {
        let mut resources = group.resources.iter();
        resources.any(|resource| self.has_address(index, resource))
    }
}

fn name_of(resource: &Resource) -> String {
    match resource.address() {
        Some(address) => address.ip.to_string(),
        None => resource.word.clone(),
    }
}
