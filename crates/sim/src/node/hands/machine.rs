//! The services and addresses of a node, and the effect of the supervisor's actions on them.

use super::{DATABASE, SimHands};
use crate::clock::SECOND;
use crate::plan::is_warm;
use crate::world::{ScheduledEvent, SimWorld};
use systole_config::{AddressSpec, Resource, ResourceGroup};
use systole_supervisor::attempts::{NextAttempt, StartAttempts, StartFault};
use systole_supervisor::groups::{
    Action, GroupHandle, MemberDefinition, MemberRef, Reply, members,
};
use systole_types::GroupCondition;

/// A fault of a service on all nodes, such as an error in its configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceDefect {
    FailsToStart,
    /// It exits within three seconds after each start.
    Exits,
}

/// A fault of a running service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceTrouble {
    /// Only a restart of the whole service helps.
    Unresponsive,
    /// A container without clients has exited.
    WorkerCrashed,
}

/// How a start or stop of a service ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ActionResult {
    Works,
    Fails,
}

/// A service that runs on a node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunningService {
    /// The group for which it may run on one node only. `None` if it is warm, shared or lingering.
    pub(crate) exclusive_to: Option<usize>,
    pub(crate) trouble: Option<ServiceTrouble>,
    started_at: u64,
}

impl SimHands {
    pub(super) fn service(&self, member: MemberRef) -> Option<&Resource> {
        match members(self.supervisor.definition(member.group)).get(member.index)? {
            MemberDefinition::Service(resource) => Some(resource),
            _ => None,
        }
    }

    fn addresses(&self, member: MemberRef) -> Vec<AddressSpec> {
        match members(self.supervisor.definition(member.group)).get(member.index) {
            Some(MemberDefinition::Addresses { specs, .. }) => specs.clone(),
            _ => Vec::new(),
        }
    }

    pub(super) fn word_of(&self, member: MemberRef) -> &str {
        self.service(member).map_or("", |service| &service.word)
    }

    pub(super) fn runs(&self, member: MemberRef) -> bool {
        self.services.contains_key(self.word_of(member))
    }

    /// Returns whether the file in use lets the service run on several nodes at once.
    fn is_warm_or_shared(&self, word: &str) -> bool {
        let groups = self.in_use.iter().flat_map(|file| file.groups());
        let resources = groups.flat_map(|group| &group.resources);
        let uses: Vec<_> = resources.filter(|it| it.word == word).collect();
        uses.len() > 1 || uses.into_iter().any(is_warm)
    }
}

fn addresses_of(group: &ResourceGroup) -> Vec<AddressSpec> {
    let resources = group.resources.iter();
    resources.filter_map(Resource::address).collect()
}

impl SimWorld {
    /// Gives an action its effect, and returns the reply.
    pub(super) fn perform(&mut self, index: usize, action: &Action, result: ActionResult) -> Reply {
        let hands = &self.nodes[index].hands;
        match action {
            Action::Query(member) | Action::QueryBeforeStart(member) => {
                return Reply::Status(self.service_status(index, *member));
            }
            Action::VerifyStart(member) => {
                return Reply::Verified(Some(self.service_status(index, *member)));
            }
            Action::CheckHealth(member) => {
                let service = hands.services.get(hands.word_of(*member));
                let fails =
                    service.is_none_or(|it| it.trouble == Some(ServiceTrouble::Unresponsive));
                return Reply::Answer(fails || self.has_hung_disk(index));
            }
            Action::CheckExit { member, .. } => {
                return Reply::Answer(!hands.runs(*member));
            }
            Action::FindAddresses(addresses) => {
                let mut present = addresses.clone();
                present.retain(|address| self.slot_with(index, address).is_some());
                return Reply::Addresses(Ok(present));
            }
            Action::FindLifetime(addresses) => {
                let slot = addresses.first().and_then(|it| self.slot_with(index, it));
                return Reply::Lifetime(slot.and_then(|slot| self.seconds_left(index, slot)));
            }
            Action::CheckSite(_) => return Reply::Answer(false),
            Action::ResumePrimary(member) if hands.stopped_by_hand.contains(DATABASE) => {
                return Reply::Finished(self.start_service(index, *member, result));
            }
            Action::ResumePrimary(_) => return Reply::Finished(Ok(())),
            Action::Diagnose { .. } => return Reply::Advice(None),

            Action::StartService { member, .. } => {
                return Reply::Finished(self.start_service(index, *member, result));
            }
            Action::StopService(stop) => {
                return Reply::Finished(self.stop_service(index, stop.member, result));
            }
            Action::AddAddresses(member) => {
                return Reply::Added(Ok(self.add_addresses(index, *member)));
            }
            Action::RemoveAddresses { member, .. } => {
                self.remove_addresses(index, member.group, &hands.addresses(*member));
                return Reply::Finished(Ok(()));
            }
            Action::DropAddresses(group) => self.drop_addresses(index, *group),
            Action::AdoptService(member) => self.claim_service(index, *member),
            Action::Monitor(group) => self.start_monitoring(index, *group),
            Action::Wait(_)
            | Action::Sleep(_)
            | Action::SendMail(..)
            | Action::AdoptGroup { .. }
            | Action::AwaitReplicas { .. } => {}
        }
        Reply::Done
    }

    /// Shows the oracle an action that begins, if that starts or stops anything.
    pub(super) fn check_action(&mut self, index: usize, action: &Action, is_removal: bool) {
        let hands = &self.nodes[index].hands;
        let is_up = |address: &AddressSpec| self.slot_with(index, address).is_some();
        let (member, has_effect) = match action {
            Action::StartService { member, .. } => (*member, true),
            Action::StopService(stop) => (stop.member, hands.runs(stop.member)),
            Action::AddAddresses(member) => (*member, !hands.addresses(*member).iter().all(is_up)),
            Action::RemoveAddresses { member, .. } => {
                (*member, hands.addresses(*member).iter().any(is_up))
            }
            _ => return,
        };
        if !has_effect {
            return;
        }

        self.trace_line(true, |w| format!("{}: {action:?}", w.nodes[index].name));
        if !is_removal {
            self.check_not_in_maintenance(index, self.slot_of(index, member.group), action);
        }
    }

    /// Returns the group under which the node has this address.
    pub(crate) fn slot_with(&self, index: usize, address: &AddressSpec) -> Option<usize> {
        let mut resources = self.nodes[index].resources.iter();
        resources.position(|it| it.holds && it.addresses.contains(&address.ip))
    }

    /// Returns the lifetime of addresses that no daemon renews, in whole seconds as the kernel reports it.
    pub(super) fn seconds_left(&self, index: usize, slot: usize) -> Option<u32> {
        let lifetime = self.nodes[index].resources[slot].lifetime?;
        let left = lifetime.until.saturating_sub(self.moment(index).0) / SECOND;
        u32::try_from(left).ok().filter(|seconds| *seconds > 0)
    }

    fn add_addresses(&mut self, index: usize, member: MemberRef) -> bool {
        let slot = self.slot_of(index, member.group);
        let node = &mut self.nodes[index];
        let resource = &mut node.resources[slot];
        if !resource.holds && !resource.addresses_disabled {
            resource.addresses.clear();
            resource.holds = true;
            resource.held_since = self.now;
        }

        let mut was_missing = false;
        for address in node.hands.addresses(member) {
            was_missing |= resource.addresses.insert(address.ip);
        }
        was_missing
    }

    pub(super) fn drop_addresses(&mut self, index: usize, group: GroupHandle) {
        let addresses = addresses_of(self.supervisor(index).definition(group));
        self.remove_addresses(index, group, &addresses);
    }

    fn remove_addresses(&mut self, index: usize, group: GroupHandle, addresses: &[AddressSpec]) {
        let slot = self.slot_of(index, group);
        let resource = &mut self.nodes[index].resources[slot];
        for address in addresses {
            resource.addresses.remove(&address.ip);
        }
        if resource.addresses.is_empty() {
            resource.lose_address();
        }
    }

    fn start_service(
        &mut self,
        node: usize,
        member: MemberRef,
        result: ActionResult,
    ) -> Result<(), String> {
        let word = self.nodes[node].hands.word_of(member).to_owned();
        let defect = self.service_defects.get(&word).copied();
        let mut attempts = StartAttempts::default();
        if std::mem::take(&mut self.nodes[node].hands.kills_next_start)
            && attempts.failed(StartFault::Killed) == NextAttempt::GiveUp
        {
            return Err("killed by signal 9".to_owned());
        }
        if result == ActionResult::Fails || defect == Some(ServiceDefect::FailsToStart) {
            self.excuse_failure(node, self.slot_of(node, member.group));
            return Err("exit code 1".to_owned());
        }

        self.log_resources(node, &format!("{word} has started"));
        self.nodes[node].hands.stopped_by_hand.remove(&word);
        if word == DATABASE {
            self.promote(node, self.slot_of(node, member.group));
        }
        let started_at = self.now;
        let service = RunningService {
            exclusive_to: None,
            trouble: None,
            started_at,
        };
        let services = &mut self.nodes[node].hands.services;
        services.insert(word.clone(), service);
        self.claim_service(node, member);

        if defect == Some(ServiceDefect::Exits) {
            let at = self.now + self.duration(50, 3000);
            let exit = ScheduledEvent::ServiceExits {
                node,
                word,
                started_at,
            };
            self.push(at, exit);
        }
        Ok(())
    }

    /// Records that a running service serves the member's group.
    fn claim_service(&mut self, index: usize, member: MemberRef) {
        let slot = self.slot_of(index, member.group);
        let hands = &mut self.nodes[index].hands;
        let word = hands.word_of(member).to_owned();
        let is_exclusive = !hands.is_warm_or_shared(&word);
        if let Some(service) = hands.services.get_mut(&word) {
            service.exclusive_to = is_exclusive.then_some(slot);
        }
    }

    /// Records the running services that a new haresources makes warm or shared, or gives to another
    /// group.
    pub(super) fn reclassify_services(&mut self, index: usize) {
        let hands = &mut self.nodes[index].hands;
        let Some(haresources) = hands.in_use.clone() else {
            return;
        };
        for group in haresources.groups() {
            let slot = self.plan.groups().iter().position(|it| it.id == group.id);
            for resource in &group.resources {
                let is_exclusive = !hands.is_warm_or_shared(&resource.word);
                if let Some(service) = hands.services.get_mut(&resource.word)
                    && (!is_exclusive || service.exclusive_to != slot)
                {
                    service.exclusive_to = None;
                }
            }
        }
    }

    /// Records that the group's services may keep running without its addresses (decisions 19 and 51).
    pub(super) fn let_services_linger(&mut self, index: usize, group: GroupHandle) {
        let hands = &mut self.nodes[index].hands;
        for resource in &hands.supervisor.definition(group).resources {
            if let Some(service) = hands.services.get_mut(&resource.word) {
                service.exclusive_to = None;
            }
        }
    }

    fn stop_service(
        &mut self,
        index: usize,
        member: MemberRef,
        result: ActionResult,
    ) -> Result<(), String> {
        let hands = &self.nodes[index].hands;
        if result == ActionResult::Fails && hands.runs(member) {
            self.excuse_failure(index, self.slot_of(index, member.group));
            return Err("failed to stop".to_owned());
        }
        let word = hands.word_of(member).to_owned();
        self.end_service(index, &word, "has stopped");
        Ok(())
    }

    /// Ends a defective service, unless it has been restarted since.
    pub(crate) fn exit_service(&mut self, index: usize, word: &str, started_at: u64) {
        let service = self.nodes[index].hands.services.get(word);
        if service.is_some_and(|service| service.started_at == started_at) {
            self.excuse_exit(index);
            self.end_service(index, word, "exits");
        }
    }

    /// Makes one of the node's running services exit.
    pub fn crash_any_service(&mut self, index: usize) {
        let services = &self.nodes[index].hands.services;
        let position = self.random.index(services.len());
        if let Some(word) = services.keys().nth(position).cloned() {
            self.excuse_crash(index, &word);
            self.end_service(index, &word, "crashes");
        }
    }

    pub(super) fn end_service(&mut self, index: usize, word: &str, verb: &str) {
        if self.nodes[index].hands.services.remove(word).is_some() {
            self.log_resources(index, &format!("{word} {verb}"));
            self.wake_waiting_tasks(index);
            self.update_conditions(index);
        }
    }

    /// Sums up each group's services and addresses for the invariants that treat a group as a whole.
    pub(super) fn update_conditions(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let hands = &node.hands;
        for (slot, resource) in node.resources.iter_mut().enumerate() {
            let has_address = resource.holds || resource.addresses_disabled;
            let mut services = hands.services.values();
            let has_service = services.any(|it| it.exclusive_to == Some(slot));

            let mut lacks_service = false;
            if has_address && let Some(group) = hands.handle_of(self.plan.groups()[slot].id) {
                let monitored = hands.supervisor.monitored_members(group);
                lacks_service = !monitored.iter().all(|it| hands.runs(group.member(*it)));
            }

            resource.down = lacks_service.then_some(0);
            resource.found = match (has_address, has_service) {
                (false, false) => GroupCondition::Stopped,
                (true, _) if !lacks_service => GroupCondition::Running,
                _ => GroupCondition::Partial,
            };
        }
    }
}
