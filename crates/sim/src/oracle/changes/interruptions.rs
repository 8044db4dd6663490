//! Checks C2: a resource that runs before a change keeps running.
//!
//! Each edit, fault and move excuses only the resources that the manual says it interrupts, and only
//! on the node where it happens.

use crate::clock::SECOND;
use crate::oracle::Invariant;
use crate::plan::is_warm;
use crate::script::{LastingFault, SimAction};
use crate::world::SimWorld;
use std::collections::{BTreeMap, BTreeSet};
use systole_config::{Resource, ResourceChanges, ResourceKind};
use systole_types::{ClusterRequest, GroupId, StopCause, ThirdVoter};

/// How long a standby treats the services that an edit has added as unproven.
const STANDBY_PROBATION_NS: u64 = 120 * SECOND;

/// The resources that must keep running, and the faults since they were chosen.
#[derive(Debug, Clone, Default)]
pub(super) struct Protection {
    /// By node and group.
    groups: BTreeMap<(usize, usize), ProtectedGroup>,
    /// The voters that have been down or cut off.
    lost: BTreeSet<Voter>,
    /// The nodes whose daemon was asked to restart.
    restarted: BTreeSet<Voter>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Voter {
    Node(usize),
    Witness,
}

/// One group on one node.
#[derive(Debug, Clone)]
struct ProtectedGroup {
    /// The definition that the node uses.
    line: Vec<Resource>,
    /// Its earlier definitions, which maintenance or a failed stop may have left running.
    earlier_lines: Vec<Vec<Resource>>,
    /// The resources that must keep running.
    kept: Vec<Resource>,
    is_active: bool,
    /// An edit or a crash restarts services, so the group cannot do without one that fails.
    is_restarting: bool,
    crashed: BTreeSet<String>,
    /// The resources that recent edits have added. If one fails, all of them are stopped.
    unproven: BTreeSet<String>,
    edited_at: u64,
}

impl ProtectedGroup {
    fn edit(&mut self, line: &[Resource], now: u64) {
        let before = std::mem::replace(&mut self.line, line.to_vec());
        if before != line {
            self.edited_at = now;
        }
        let added = line.iter().filter(|it| !names(&before, it));
        self.unproven.extend(added.map(|it| it.word.clone()));
        self.kept.retain(|resource| names(line, resource));

        let restarted = restarted_services(&before, line);
        self.kept.retain(|resource| !names(&restarted, resource));

        self.earlier_lines.push(before);
        for earlier in &self.earlier_lines {
            self.is_restarting |= replaces_all_services(earlier, line)
                || !restarted_services(earlier, line).is_empty();
        }

        // Maintenance may have postponed the restart after a crash.
        self.excuse_crashes();
        if !self.is_active {
            self.release();
        }
    }

    /// Excuses the crashed services, and everything to their right.
    fn excuse_crashes(&mut self) {
        if !self.crashed.is_disjoint(&self.unproven) {
            self.kept.retain(|kept| !self.unproven.contains(&kept.word));
        }

        let mut line = self.line.iter();
        if let Some(first) = line.position(|it| self.crashed.contains(&it.word)) {
            self.kept.retain(|kept| names(&self.line[..first], kept));
            self.is_restarting = true;
        }
    }

    /// Excuses all but the warm services.
    fn release(&mut self) {
        let mut warm = self.line.clone();
        warm.retain(is_warm);
        self.kept.retain(|kept| names(&warm, kept));
        self.is_active = false;
    }
}

fn names(line: &[Resource], resource: &Resource) -> bool {
    line.iter().any(|it| it.word == resource.word)
}

fn is_service(resource: &Resource) -> bool {
    !matches!(resource.kind, ResourceKind::Address | ResourceKind::MailTo)
}

/// Returns the restarts that are both in the manual and in the plan that `systole apply` shows.
fn restarted_services(before: &[Resource], after: &[Resource]) -> Vec<Resource> {
    let mut restarted = Vec::new();
    for ended in ResourceChanges::between(before, after).ended {
        let resource = ended.resource;
        if is_service(&resource)
            && names(after, &resource)
            && follows_edit(&resource, before, after)
        {
            restarted.push(resource);
        }
    }
    restarted
}

/// Returns whether the services to the left of this one have changed. A script restarts then.
fn follows_edit(service: &Resource, before: &[Resource], after: &[Resource]) -> bool {
    services_before(service, before) != services_before(service, after)
}

fn services_before<'a>(service: &Resource, line: &'a [Resource]) -> Vec<&'a str> {
    let earlier = line.iter().take_while(|it| it.word != service.word);
    earlier
        .filter(|it| is_service(it))
        .map(|it| it.word.as_str())
        .collect()
}

fn replaces_all_services(before: &[Resource], after: &[Resource]) -> bool {
    let keeps_one = before.iter().any(|it| is_service(it) && names(after, it));
    !keeps_one && before.iter().any(is_service) && after.iter().any(is_service)
}

impl Protection {
    fn groups_on(&mut self, node: usize) -> impl Iterator<Item = &mut ProtectedGroup> {
        let groups = self.groups.range_mut((node, 0)..(node + 1, 0));
        groups.map(|(_, group)| group)
    }

    fn lose_node(&mut self, node: usize) {
        self.groups.retain(|(at, _), _| *at != node);
        self.lost.insert(Voter::Node(node));
    }

    /// Returns whether two voters are affected. The remaining node then has no quorum, and a daemon that
    /// restarts without its peer can leave its addresses only for a few seconds.
    fn has_double_fault(&self) -> bool {
        !self.lost.is_empty() && self.lost.union(&self.restarted).count() >= 2
    }
}

impl SimWorld {
    /// Demands that the resources which are running keep running. This ends all earlier excuses.
    pub fn demand_no_interruption(&mut self) {
        let mut protection = Protection::default();
        for node in 0..self.nodes.len() {
            for group in 0..self.plan.groups().len() {
                protection
                    .groups
                    .insert((node, group), self.protect(node, group));
            }
        }

        let applies = protection.groups.values().any(|it| !it.kept.is_empty());
        self.oracle.applied.count_if(Invariant::C2, applies);
        self.oracle.changes.protection = protection;
    }

    /// Returns whether any running resource of the group is excused.
    pub(crate) fn may_be_interrupted(&self, node: usize, group: usize) -> bool {
        let Some(protected) = self.oracle.changes.protection.groups.get(&(node, group)) else {
            return true;
        };
        let original = protected.earlier_lines.first().unwrap_or(&protected.line);
        original
            .iter()
            .any(|it| self.is_running(node, it) && !names(&protected.kept, it))
    }

    fn protect(&self, node: usize, group: usize) -> ProtectedGroup {
        let line = self.line_in_use(node, group).to_vec();
        let resource = &self.nodes[node].resources[group];
        let is_active = resource.holds && !resource.job.is_some_and(|(_, kind)| kind.releases());
        let mut kept = line.clone();
        kept.retain(|it| self.is_running(node, it) && (is_active || is_warm(it)));

        let earlier = self.oracle.changes.protection.groups.get(&(node, group));
        let edited_at = earlier.map_or(0, |it| it.edited_at);
        let unproven = match earlier {
            Some(it) if !is_active && self.now < edited_at + STANDBY_PROBATION_NS => {
                it.unproven.clone()
            }
            _ => BTreeSet::new(),
        };
        ProtectedGroup {
            line,
            earlier_lines: Vec::new(),
            kept,
            is_active,
            is_restarting: false,
            crashed: BTreeSet::new(),
            unproven,
            edited_at,
        }
    }

    pub(super) fn check_interruptions(&mut self) {
        if let Some(what) = self.find_interruption() {
            self.oracle.violate(Invariant::C2, self.now, what);
        }
    }

    fn find_interruption(&self) -> Option<String> {
        for (&(node, _), group) in &self.oracle.changes.protection.groups {
            if let Some(resource) = group.kept.iter().find(|it| !self.is_running(node, it)) {
                let name = &self.nodes[node].name;
                return Some(format!(
                    "the unchanged {} is interrupted on {name}",
                    resource.word
                ));
            }
        }
        None
    }

    /// Excuses what the haresources that a node has just read removes or restarts.
    pub(crate) fn excuse_edit(&mut self, node: usize) {
        let now = self.now;
        for group in 0..self.plan.groups().len() {
            let line = self.line_in_use(node, group).to_vec();
            if let Some(protected) = self.protected(node, group) {
                protected.edit(&line, now);
            }
        }
    }

    pub(crate) fn excuse_crash(&mut self, node: usize, word: &str) {
        for group in self.oracle.changes.protection.groups_on(node) {
            group.crashed.insert(word.to_owned());
            group.excuse_crashes();
        }
    }

    /// Excuses the services of a group that an operator restarts, also in the groups that share them.
    pub(crate) fn excuse_restart(&mut self, node: usize, group: usize) {
        let line = self.line_in_use(node, group).to_vec();
        for service in line.iter().filter(|it| is_service(it)) {
            self.excuse_crash(node, &service.word);
        }
    }

    /// Excuses a group in which a start or stop has failed, unless it was serving throughout its change.
    pub(crate) fn excuse_failure(&mut self, node: usize, group: usize) {
        if let Some(protected) = self.protected(node, group)
            && (protected.is_restarting || !protected.is_active)
        {
            protected.kept.clear();
        }
    }

    /// Treats the exit of a defective service as a failed start.
    pub(crate) fn excuse_exit(&mut self, node: usize) {
        for group in 0..self.plan.groups().len() {
            if self.has_defective_service(node, group) {
                self.excuse_failure(node, group);
            }
        }
    }

    /// Excuses a group that moves for a cause which other invariants judge.
    pub(crate) fn excuse_release(&mut self, node: usize, id: GroupId, cause: StopCause) {
        let group = self.plan.groups().iter().position(|it| it.id == id);
        let Some(protected) = group.and_then(|group| self.protected(node, group)) else {
            return;
        };
        match cause {
            StopCause::Failback
            | StopCause::Operator
            | StopCause::SplitBrain
            | StopCause::FailoverCancelled => protected.release(),
            // The crash may have exceeded the limit of restarts.
            StopCause::Failed if !protected.crashed.is_empty() && protected.is_restarting => {
                protected.kept.clear()
            }
            _ => {}
        }
    }

    /// Excuses what a fault or command is about to interrupt.
    pub fn excuse_action(&mut self, action: &SimAction) {
        let protection = &mut self.oracle.changes.protection;
        match action {
            SimAction::PowerCut { node, .. }
            | SimAction::KillHeart { node }
            | SimAction::KillBoth { node, .. }
            | SimAction::Fault {
                fault: LastingFault::DiskHangs { node },
                ..
            } => protection.lose_node(*node),
            // Only the hands process reaches a witness store.
            SimAction::KillHands { .. }
                if matches!(self.plan.third_voter(), Some(ThirdVoter::Store { .. })) =>
            {
                protection.lost.insert(Voter::Witness);
            }
            SimAction::Command { node, request } => match request {
                ClusterRequest::Shutdown => protection.lose_node(*node),
                ClusterRequest::Restart { .. } => {
                    protection.restarted.insert(Voter::Node(*node));
                    // A standby whose own restart outlasts deadtime counts as dead.
                    let alive = &self.oracle.observations[*node].alive_since;
                    for (other, peer) in self.nodes.iter().enumerate() {
                        if other != *node && !alive.contains_key(&peer.name) {
                            protection.lost.insert(Voter::Node(other));
                        }
                    }
                }
                _ => {}
            },
            SimAction::Fault {
                fault: LastingFault::Alone { node } | LastingFault::Carrier { node, .. },
                ..
            } => {
                protection
                    .groups_on(*node)
                    .for_each(ProtectedGroup::release);
                protection.lost.insert(Voter::Node(*node));
            }
            SimAction::Fault {
                fault: LastingFault::Witness(_),
                ..
            } if self.nodes.len() == 2 && self.plan.third_voter().is_some() => {
                protection.lost.insert(Voter::Witness);
            }
            _ => {}
        }

        if protection.has_double_fault() {
            protection
                .groups
                .values_mut()
                .for_each(ProtectedGroup::release);
        }
    }

    fn protected(&mut self, node: usize, group: usize) -> Option<&mut ProtectedGroup> {
        self.oracle
            .changes
            .protection
            .groups
            .get_mut(&(node, group))
    }
}
