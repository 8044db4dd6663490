//! Gives each member of a group its own duty, so that one member's trouble does not pause the supervision
//! of another.

use super::action::SaveUrgency;
use super::health::Clients;
use super::lifecycle::MemberState;
use super::state::{Group, GroupHandle, MemberRef, Service, ServiceRole, Supervision};
use super::supervisor::Supervisor;
use std::collections::BTreeMap;
use systole_types::{Job, JobKind};

/// What the driver does for one member, in a task of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// Monitor the service, and report its failure.
    Monitor,
    /// Run a [`MemberRepair`](super::MemberRepair).
    Repair,
}

impl Supervisor {
    /// Begins to supervise the members, as [`Monitoring::Services`](super::Monitoring) and
    /// [`Action::Monitor`](super::Action) ask.
    pub fn begin_supervision(&mut self, group: GroupHandle) {
        self.group_mut(group).supervision = Supervision::On;
    }

    /// Ends all duties of the group.
    pub fn end_supervision(&mut self, group: GroupHandle) {
        self.group_mut(group).supervision = Supervision::Off;
    }

    /// Ends the duties that would interfere with a job which has just arrived.
    pub fn make_way_for(&mut self, group: GroupHandle, job: &Job) {
        let continues = match job.kind {
            JobKind::Inspect | JobKind::Announce => true,
            JobKind::Start => !job.restart && self.group(group).is_restarting_member(),
            _ => false,
        };
        if !continues {
            self.end_supervision(group);
        }
    }

    /// Returns whether the group is supervised, and no member waits for a job.
    pub fn is_supervised(&self, group: GroupHandle) -> bool {
        self.group(group).supervision == Supervision::On
    }

    /// Returns the duties by member index. After each input about the group, the driver must cancel the
    /// tasks that are not listed, and begin those that are missing.
    pub fn duties(&self, handle: GroupHandle) -> BTreeMap<usize, Duty> {
        let group = self.group(handle);
        let mut duties = BTreeMap::new();
        for (index, service) in group.services() {
            let is_supervised = match group.supervision {
                Supervision::Off => false,
                Supervision::On => true,
                Supervision::AroundRestart(failed) => {
                    self.is_unaffected(handle.member(index), failed)
                }
            };
            if is_supervised && let Some(duty) = duty_of(group, index, service) {
                duties.insert(index, duty);
            }
        }
        duties
    }

    /// Returns the indexes of the monitored services that should be running: on a standby only the warm
    /// ones, and on the active node all but those that are known to be down.
    pub fn monitored_members(&self, group: GroupHandle) -> Vec<usize> {
        let group = self.group(group);
        let mut monitored = Vec::new();
        for (index, service) in group.services() {
            if duty_of(group, index, service) == Some(Duty::Monitor) {
                monitored.push(index);
            }
        }
        monitored
    }

    /// Returns whether [`record_clients`](Self::record_clients) could still change a decision.
    pub fn asks_for_clients(&self, member: MemberRef) -> bool {
        let group = self.group(member.group);
        let Some(service) = self.service(member) else {
            return false;
        };
        group.is_held()
            && service.history.clients != Clients::Some
            && matches!(service.role, ServiceRole::Application | ServiceRole::Other)
            && group.has_independent_service(member.index)
    }

    /// Records whether a running service listens for clients. One that has ever done so is a server.
    pub fn record_clients(&mut self, member: MemberRef, clients: Clients) {
        if let Some(service) = self.service_mut(member)
            && ![Clients::Unknown, service.history.clients].contains(&clients)
            && service.history.clients != Clients::Some
        {
            service.history.clients = clients;
            self.save(SaveUrgency::Soon);
        }
    }

    /// Returns whether the group's clients are served while this member is down.
    pub fn is_background(&self, member: MemberRef) -> bool {
        self.group(member.group).is_background(member.index)
    }

    /// Returns whether the member could be repaired while a job restarts the `failed` one.
    fn is_unaffected(&self, member: MemberRef, failed: usize) -> bool {
        let group = self.group(member.group);
        let restarted = group.with_dependants(failed);
        let own = group.with_dependants(member.index);
        group.is_repairable(member.index) && !own.iter().any(|it| restarted.contains(it))
    }
}

fn duty_of(group: &Group, index: usize, service: &Service) -> Option<Duty> {
    let should_run = if group.is_held() {
        !group.is_left_out(index)
    } else {
        service.is_warm
    };
    if !should_run {
        return None;
    }
    if !service.state.is_in_repair() {
        return service.is_monitored.then_some(Duty::Monitor);
    }
    (!awaits_earlier_member(group, index, service)).then_some(Duty::Repair)
}

/// Dependants start after the member that has failed, and in the order of their line.
fn awaits_earlier_member(group: &Group, index: usize, service: &Service) -> bool {
    for (earlier, other) in group.services().take_while(|(at, _)| *at < index) {
        if !other.state.is_in_repair() || group.is_left_out(earlier) {
            continue;
        }
        let both_wait = [service, other]
            .iter()
            .all(|it| matches!(it.state, MemberState::AwaitsDependency { .. }));
        if both_wait || group.with_dependants(earlier).contains(&index) {
            return true;
        }
    }
    false
}
