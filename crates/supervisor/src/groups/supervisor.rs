//! The state of all groups on one node, and the questions that drivers may ask about it.

use super::action::{Event, SaveUrgency, Severity};
use super::probation::Probations;
use super::saved::AdoptionDeadline;
use super::state::{
    Earlier, Group, GroupHandle, Member, MemberKind, MemberRef, Origin, Presence, ResourceId,
    ResourceRecord, Service, StatusEvidence,
};
use crate::maintenance::Maintenance;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use systole_config::{AddressSpec, ResourceGroup};
use systole_types::{GroupId, Input, Moment};

/// Decides every start and stop of a group's resources on one node.
///
/// The core decides where a group runs, and says so in jobs. The supervisor turns each job into
/// actions on single resources, and judges their results. It has no clock and does no IO.
///
/// Whatever takes several actions is a *procedure*: a job, the removal of an outdated definition, or
/// the review of a change. Procedures of different groups run side by side. The driver must:
///
/// 1. call [`begin_inspection`](Self::begin_inspection), inspect every configured group, and call
///    [`end_inspection`](Self::end_inspection),
///    also if that is cancelled;
/// 2. run at most one job for each group, once [`may_begin_job`](Self::may_begin_job) allows it, and
///    pass its outcome to [`conclude_job`](Self::conclude_job), unless it was a hand-back;
/// 3. advance each procedure through an [`Execution`](super::Execution), which also explains how to
///    cancel it;
/// 4. run one task for each of the [`duties`](Self::duties), and report what it sees while it monitors:
///    [`record_running`](Self::record_running),
///    [`member_failed`](Self::member_failed) and the results of `check=`;
/// 5. pass a reloaded configuration to [`configure`](Self::configure), at the point between the jobs
///    at which the core has accepted it;
/// 6. call [`poll_event`](Self::poll_event) until it returns `None`, after every call that takes
///    `&mut self`.
#[derive(Debug, Clone)]
pub struct Supervisor {
    pub(super) groups: Vec<Group>,
    pub(super) resources: Vec<ResourceRecord>,
    /// By the identity of the service.
    pub(super) resource_ids: BTreeMap<String, ResourceId>,
    /// The groups as haresources defines them, for all nodes.
    pub(super) configured: Vec<ResourceGroup>,
    /// The resources that have yet to stop, by their outdated definition. The removed part of a
    /// group has that group's ID.
    pub(super) stopping: BTreeMap<GroupHandle, ResourceGroup>,
    /// The removed groups of which it is not known yet whether they run here.
    pub(super) unchecked: BTreeMap<GroupHandle, ResourceGroup>,
    /// The outdated definitions whose removal has failed, and why. The next reload tries again.
    pub(super) stuck: BTreeMap<GroupHandle, String>,
    /// The resources that keep running if the next configuration lacks them.
    pub(super) released: BTreeSet<String>,
    /// The groups whose warm services were stopped when their last job ended.
    pub(super) cooled: BTreeSet<GroupId>,
    /// The groups whose services may run here, as far as this daemon or an earlier one has known.
    pub(super) present: BTreeSet<GroupId>,
    /// The unproven changes of the groups that have run on this node.
    pub(super) probations: Probations,
    /// What the previous daemon has left running.
    pub(super) adoption_deadline: AdoptionDeadline,
    /// What this daemon leaves running for the next.
    pub(super) left_running: AdoptionDeadline,
    pub(super) maintenance: Maintenance,
    /// Until every group is inspected, it is unknown which of them need a shared service.
    pub(super) is_inspecting: bool,
    pub(super) events: VecDeque<Event>,
}

impl Supervisor {
    pub(super) fn empty() -> Supervisor {
        Supervisor {
            groups: Vec::new(),
            resources: Vec::new(),
            resource_ids: BTreeMap::new(),
            configured: Vec::new(),
            stopping: BTreeMap::new(),
            unchecked: BTreeMap::new(),
            stuck: BTreeMap::new(),
            released: BTreeSet::new(),
            cooled: BTreeSet::new(),
            present: BTreeSet::new(),
            probations: Probations::new(),
            adoption_deadline: AdoptionDeadline::default(),
            left_running: AdoptionDeadline::default(),
            maintenance: Maintenance::default(),
            is_inspecting: false,
            events: VecDeque::new(),
        }
    }

    /// Returns the next thing that the driver must do or report.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns the groups of haresources.
    pub fn configured_groups(&self) -> Vec<GroupHandle> {
        self.handles(|origin| matches!(origin, Origin::Configured))
    }

    /// Returns the groups that an edit has removed entirely, and that may still run.
    pub fn removed_groups(&self) -> Vec<GroupHandle> {
        let mut all =
            self.handles(|origin| matches!(origin, Origin::Removed { .. } | Origin::Stopping));
        all.retain(|it| self.stopping.contains_key(it) || self.unchecked.contains_key(it));
        all
    }

    /// Returns the resources that must stop before the group's current definition applies, as a
    /// group of their own.
    pub fn earlier(&self, group: GroupHandle) -> Option<GroupHandle> {
        match self.group(group).earlier {
            Earlier::Pending(earlier) => Some(earlier),
            Earlier::None | Earlier::Cooling(_) => None,
        }
    }

    /// Returns the removed resources of the group that have yet to stop, on any node.
    pub fn removed_part(&self, group: GroupHandle) -> Option<GroupHandle> {
        match self.group(group).earlier {
            Earlier::Pending(earlier) | Earlier::Cooling(earlier) => Some(earlier),
            Earlier::None => None,
        }
    }

    /// Returns the group as this node runs it.
    pub fn definition(&self, group: GroupHandle) -> &ResourceGroup {
        &self.group(group).definition
    }

    /// Returns the group's name in problem reports.
    pub fn label(&self, group: GroupHandle) -> &str {
        &self.group(group).label
    }

    /// Records that the group's services still belong to the service manager, and whether a service
    /// address was in use here before the setup.
    pub fn set_unmanaged(&mut self, group: GroupHandle, had_address: bool) {
        let group = self.group_mut(group);
        group.is_unmanaged = true;
        group.had_address = had_address;
    }

    /// Returns whether the group's addresses must stay, although it is not active here. Clients have
    /// used them since before the setup.
    pub fn spares_addresses(&self, group: GroupHandle) -> bool {
        let group = self.group(group);
        group.is_unmanaged && group.had_address && !group.is_held()
    }

    /// Replaces the maintenance that is in force.
    pub fn set_maintenance(&mut self, maintenance: Maintenance) {
        self.maintenance = maintenance;
    }

    /// Begins the first inspection of all groups, and the removal of those that an edit has deleted.
    pub fn begin_inspection(&mut self) {
        self.save(SaveUrgency::Immediately);
        self.is_inspecting = true;
        for handle in self.removed_groups() {
            let group = self.definition(handle).id;
            let input = Box::new(Input::GroupRemoving { group });
            self.events.push_back(Event::TellCore(input));
            self.events.push_back(Event::Remove(handle));
        }
    }

    /// Lets shared services be stopped, because their users are known.
    pub fn end_inspection(&mut self) {
        self.is_inspecting = false;
        self.events.push_back(Event::Unblocked);
    }

    /// Returns false while the group's jobs must wait for [`Event::Unblocked`].
    pub fn may_begin_job(&self, group: GroupHandle) -> bool {
        !matches!(self.group(group).earlier, Earlier::Cooling(_))
    }

    /// Returns whether a resource of the group may be started, stopped or repaired without a job of
    /// the core. Every such action asks this function first, except the removals of an edit.
    pub fn may_act(&self, group: GroupHandle, now: Moment) -> bool {
        let group = self.group(group);
        !matches!(group.origin, Origin::Retired)
            && self.maintenance.permits_action(group.definition.id, now)
    }

    /// Returns whether containers that somebody has started on this standby may be stopped.
    pub fn may_stop_strays(&self, group: GroupHandle, now: Moment) -> bool {
        self.manages_services(group) && !self.is_held(group) && self.may_act(group, now)
    }

    /// Returns whether the group may be active on this node, including while it starts or stops.
    pub fn is_held(&self, group: GroupHandle) -> bool {
        self.group(group).is_held()
    }

    /// Returns whether the group is active on this node, or `None` before the first inspection.
    pub fn is_here(&self, group: GroupHandle) -> Option<bool> {
        let presence = self.group(group).presence;
        (presence != Presence::Unknown).then_some(presence == Presence::Present)
    }

    /// Returns whether services of the group are here, as far as this daemon or an earlier one has known.
    pub fn runs_here(&self, group: GroupId) -> bool {
        self.present.contains(&group)
    }

    /// Returns true unless all members are verified to be stopped.
    pub fn may_run(&self, group: GroupHandle) -> bool {
        let group = self.group(group);
        group.presence != Presence::Absent || group.warm_services_may_run()
    }

    /// Returns whether services were left running on purpose, although the group is not active here.
    pub fn spares_services(&self, group: GroupHandle) -> bool {
        let group = self.group(group);
        group.presence == Presence::Withdrawn || group.is_unmanaged
    }

    /// Returns false while the services still run as on a single server.
    pub fn manages_services(&self, group: GroupHandle) -> bool {
        !self.group(group).is_unmanaged
    }

    /// Returns whether the service's `status` has reported that it runs.
    pub fn status_evidence(&self, member: MemberRef) -> StatusEvidence {
        match self.service(member) {
            Some(service) => service.evidence,
            None => StatusEvidence::Never,
        }
    }

    /// Records that a service has reported running, which makes a later "stopped" a failure.
    pub fn record_running(&mut self, member: MemberRef) {
        if let Some(service) = self.service_mut(member) {
            service.evidence = StatusEvidence::CurrentRun;
        }
    }

    /// Ends the time in which the group's services run as on a single server (decision 52).
    pub(super) fn take_over_services(&mut self, handle: GroupHandle) {
        let group = self.group_mut(handle);
        if std::mem::take(&mut group.is_unmanaged) {
            let label = group.label.clone();
            self.events.push_back(Event::TakeOver {
                group: handle,
                label,
            });
        }
    }

    /// Records whether a group is active here, also for the next daemon.
    pub(super) fn set_presence(&mut self, handle: GroupHandle, presence: Presence) {
        self.group_mut(handle).presence = presence;
        if !self.is_held(handle) {
            self.end_recovery(handle);
            self.group_mut(handle).reset_health();
        }
        let group = self.group(handle);
        if !matches!(group.origin, Origin::Configured) {
            return;
        }

        let id = group.definition.id;
        let has_changed = match presence {
            Presence::Present | Presence::Withdrawn => self.present.insert(id),
            Presence::Absent => self.present.remove(&id),
            Presence::Unknown => false,
        };
        if has_changed {
            self.save(SaveUrgency::Soon);
        }
    }

    /// Returns whether the group is known to be here, was left here by the previous daemon, or has one
    /// of these addresses here.
    pub(super) fn was_left_here(
        &self,
        group: GroupHandle,
        addresses: &[AddressSpec],
        present: &[AddressSpec],
    ) -> bool {
        let group = self.group(group);
        group.is_known_here()
            || self.present.contains(&group.definition.id)
            || self.adoption_deadline.groups.contains(&group.definition.id)
            || addresses.iter().any(|address| present.contains(address))
    }

    pub(super) fn log(&mut self, severity: Severity, text: String) {
        self.events.push_back(Event::Log(severity, text));
    }

    /// Returns the sentence that reports a fault of a member.
    pub(super) fn describe(&self, member: MemberRef, why: &str) -> String {
        let name = self.member(member).map_or("", |member| &member.name);
        format!("{name}: {why}")
    }

    fn handles(&self, is_wanted: impl Fn(&Origin) -> bool) -> Vec<GroupHandle> {
        let all = (0..self.groups.len()).map(GroupHandle);
        all.filter(|handle| is_wanted(&self.group(*handle).origin))
            .collect()
    }

    // Only the supervisor creates handles and resource IDs, and it never removes an entry.

    pub(super) fn group(&self, handle: GroupHandle) -> &Group {
        &self.groups[handle.0]
    }

    pub(super) fn group_mut(&mut self, handle: GroupHandle) -> &mut Group {
        &mut self.groups[handle.0]
    }

    pub(super) fn resource(&self, id: ResourceId) -> &ResourceRecord {
        &self.resources[id.0]
    }

    pub(super) fn resource_mut(&mut self, id: ResourceId) -> &mut ResourceRecord {
        &mut self.resources[id.0]
    }

    pub(super) fn member(&self, member: MemberRef) -> Option<&Member> {
        self.group(member.group).members.get(member.index)
    }

    pub(super) fn service(&self, member: MemberRef) -> Option<&Service> {
        self.member(member)?.service()
    }

    pub(super) fn service_mut(&mut self, member: MemberRef) -> Option<&mut Service> {
        let members = &mut self.group_mut(member.group).members;
        match &mut members.get_mut(member.index)?.kind {
            MemberKind::Service(service) => Some(service),
            _ => None,
        }
    }
}
