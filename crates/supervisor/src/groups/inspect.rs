//! Finds out which members of a group are running on this node, without starting or stopping any.

mod tally;

use super::action::{Action, AgentStatus, Severity};
use super::execution::{Procedure, Progress, Turn};
use super::state::{GroupHandle, MemberRef, Presence, Service, Storage};
use super::supervisor::Supervisor;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::Continue;
use systole_config::AddressSpec;
use systole_types::{GroupCondition, Moment};
use tally::Observations;

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// The addresses come first, because they may expire during a slow status call.
    FindAddresses,
    /// An unmanaged group stays so unless an earlier daemon has begun to start it, which an address or
    /// a primary database shows.
    QueryReplicaOfUnmanaged(MemberRef),
    /// An address from before the setup shows nothing, unless a daemon has given it a lifetime.
    FindLifetimeOfUnmanaged,
    QueryService(MemberRef),
    /// Looks for the other groups of a running service, one at a time.
    FindSharer {
        member: MemberRef,
        position: usize,
    },
    QueryWarmService(MemberRef),
    CheckFailedService(MemberRef),
    FindAddressesAgain {
        is_healthy: bool,
    },
    FindLifetime {
        is_complete: bool,
    },
    Adopt {
        is_complete: bool,
        lifetime_s: Option<u32>,
    },
    Done(GroupCondition),
}

#[derive(Debug, Clone)]
pub(super) struct Inspection {
    group: GroupHandle,
    phase: Phase,
    services: BTreeMap<usize, AgentStatus>,
    of_other_groups: BTreeSet<usize>,
    /// The result of the last search for the group's addresses.
    present: Result<Vec<AddressSpec>, String>,
    may_act: bool,
}

impl Procedure for Inspection {
    type Output = GroupCondition;

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<GroupCondition> {
        let group = self.group;
        loop {
            self.phase = match self.phase {
                Phase::FindAddresses => {
                    self.present = turn.find_addresses(self.telling_addresses(turn.supervisor))?;
                    self.may_act = turn.supervisor.may_act(group, turn.now);
                    self.begin_queries(turn.supervisor)
                }
                Phase::QueryReplicaOfUnmanaged(member) => {
                    if turn.status(Action::Query(member))? == AgentStatus::Stopped {
                        self.query_replicas(turn.supervisor, member.index + 1)
                    } else {
                        self.take_over(turn.supervisor)
                    }
                }
                Phase::FindLifetimeOfUnmanaged => {
                    match turn.find_lifetime(self.present().to_vec())? {
                        Some(_) => self.take_over(turn.supervisor),
                        None => self.query_replicas(turn.supervisor, 0),
                    }
                }
                Phase::QueryService(member) => {
                    let status = turn.status(Action::Query(member))?;
                    let runs = matches!(status, AgentStatus::Running | AgentStatus::Degraded(_));
                    self.services.insert(member.index, status);
                    if runs {
                        self.find_sharers(turn.supervisor, member, 0)
                    } else {
                        self.query_services(turn.supervisor, member.index + 1)
                    }
                }
                Phase::FindSharer { member, position } => {
                    let theirs = turn.supervisor.addresses_of_sharers(member).nth(position);
                    let present = turn.find_addresses(theirs.unwrap_or_default().to_vec())?;
                    if present.is_ok_and(|present| !present.is_empty()) {
                        self.leave_to_sharer(turn.supervisor, member)
                    } else {
                        self.find_sharers(turn.supervisor, member, position + 1)
                    }
                }
                Phase::QueryWarmService(member) => {
                    if turn.status(Action::Query(member))? == AgentStatus::Stopped {
                        Phase::FindAddressesAgain { is_healthy: false }
                    } else {
                        self.query_warm_services(turn.supervisor, member.index + 1)
                    }
                }
                Phase::CheckFailedService(member) => {
                    let is_healthy = !turn.answer(Action::CheckHealth(member))?;
                    Phase::FindAddressesAgain { is_healthy }
                }
                Phase::FindAddressesAgain { is_healthy } => {
                    let addresses = turn.supervisor.group(group).addresses.clone();
                    self.present = turn.find_addresses(addresses)?;
                    self.judge_addresses(turn, is_healthy)
                }
                Phase::FindLifetime { is_complete } => {
                    let lifetime_s = turn.find_lifetime(self.present().to_vec())?;
                    self.adopt(turn.supervisor, is_complete, lifetime_s, turn.now)
                }
                Phase::Adopt {
                    is_complete,
                    lifetime_s,
                } => {
                    turn.perform(Action::AdoptGroup {
                        group,
                        addresses: self.present().to_vec(),
                        is_complete,
                    })?;
                    self.conclude_present(turn.supervisor, is_complete, lifetime_s)
                }
                Phase::Done(condition) => return Continue(condition),
            };
        }
    }
}

impl Inspection {
    /// Prepares an inspection, which begins with the addresses.
    pub fn new(group: GroupHandle) -> Inspection {
        Inspection {
            group,
            phase: Phase::FindAddresses,
            services: BTreeMap::new(),
            of_other_groups: BTreeSet::new(),
            present: Ok(Vec::new()),
            may_act: true,
        }
    }

    fn present(&self) -> &[AddressSpec] {
        self.present.as_deref().unwrap_or_default()
    }

    /// Returns the addresses that show whether this group or its earlier definition is running.
    fn telling_addresses(&self, supervisor: &Supervisor) -> Vec<AddressSpec> {
        let mut addresses = supervisor.group(self.group).addresses.clone();
        if let Some(earlier) = supervisor.earlier(self.group) {
            addresses.extend_from_slice(&supervisor.group(earlier).addresses);
        }
        addresses
    }

    fn next_service(
        &self,
        supervisor: &Supervisor,
        first: usize,
        is_wanted: impl Fn(usize, &Service) -> bool,
    ) -> Option<MemberRef> {
        let mut services = supervisor.group(self.group).services();
        let (index, _) = services.find(|(index, it)| *index >= first && is_wanted(*index, it))?;
        Some(self.group.member(index))
    }

    fn begin_queries(&self, supervisor: &mut Supervisor) -> Phase {
        let group = supervisor.group(self.group);
        let has_address = group.addresses.iter().any(|it| self.present().contains(it));
        if group.is_unmanaged && self.present.is_ok() && !has_address {
            return self.query_replicas(supervisor, 0);
        }
        if group.is_unmanaged && group.had_address && has_address {
            return Phase::FindLifetimeOfUnmanaged;
        }
        self.take_over(supervisor)
    }

    fn query_replicas(&self, supervisor: &mut Supervisor, first: usize) -> Phase {
        match self.next_service(supervisor, first, |_, service| service.is_replicated) {
            Some(member) => Phase::QueryReplicaOfUnmanaged(member),
            None => self.conclude_idle(supervisor, GroupCondition::Unmanaged),
        }
    }

    fn take_over(&self, supervisor: &mut Supervisor) -> Phase {
        supervisor.take_over_services(self.group);
        self.query_services(supervisor, 0)
    }

    fn query_services(&self, supervisor: &mut Supervisor, first: usize) -> Phase {
        match self.next_service(supervisor, first, |_, service| !service.is_warm) {
            Some(member) => Phase::QueryService(member),
            None => self.judge_members(supervisor),
        }
    }

    fn find_sharers(
        &mut self,
        supervisor: &mut Supervisor,
        member: MemberRef,
        position: usize,
    ) -> Phase {
        if position == 0 && supervisor.has_present_sharer(member) {
            return self.leave_to_sharer(supervisor, member);
        }
        if supervisor
            .addresses_of_sharers(member)
            .nth(position)
            .is_some()
        {
            return Phase::FindSharer { member, position };
        }
        self.query_services(supervisor, member.index + 1)
    }

    fn leave_to_sharer(&mut self, supervisor: &mut Supervisor, member: MemberRef) -> Phase {
        self.of_other_groups.insert(member.index);
        self.query_services(supervisor, member.index + 1)
    }

    fn judge_members(&self, supervisor: &mut Supervisor) -> Phase {
        let seen = Observations {
            services: &self.services,
            of_other_groups: &self.of_other_groups,
            present: &self.present,
        };
        let condition = tally::condition(supervisor, self.group, &seen);
        // The resources that an edit has removed are not queried, and may be all that still runs.
        let earlier = supervisor.earlier(self.group);
        let has_removed_resources =
            earlier.is_some_and(|it| supervisor.was_left_here(it, &[], &[]));
        if condition == GroupCondition::Stopped && !has_removed_resources {
            return self.conclude_idle(supervisor, condition);
        }
        if !self.may_act && self.runs_only_strays(supervisor) {
            return self.conclude_idle(supervisor, GroupCondition::Strays);
        }
        if condition != GroupCondition::Running {
            return Phase::FindAddressesAgain { is_healthy: false };
        }

        let runs_earlier = supervisor.settle_earlier(self.group, self.present());
        if runs_earlier && !supervisor.group(self.group).probation.is_contained {
            // The edit restarts services.
            return Phase::FindAddressesAgain { is_healthy: false };
        }
        self.query_warm_services(supervisor, 0)
    }

    /// Returns whether what runs was started by somebody else, and can do no harm to data.
    fn runs_only_strays(&self, supervisor: &Supervisor) -> bool {
        let group = supervisor.group(self.group);
        let has_data = group
            .services()
            .any(|(_, service)| service.is_replicated || service.storage != Storage::None);
        let lacks_addresses =
            !group.addresses.is_empty() && self.present.as_ref().is_ok_and(Vec::is_empty);
        // The service may be one that a removed group has started.
        let has_removals = !supervisor.removed_groups().is_empty();

        lacks_addresses
            && !has_data
            && !has_removals
            && supervisor.earlier(self.group).is_none()
            && !supervisor.was_left_here(self.group, &[], &[])
    }

    /// Looks for a warm service that has stopped, and then at a service that had failed.
    fn query_warm_services(&self, supervisor: &Supervisor, first: usize) -> Phase {
        let group = supervisor.group(self.group);
        let should_run = |index, service: &Service| service.is_warm && !group.is_left_out(index);
        if let Some(member) = self.next_service(supervisor, first, should_run) {
            return Phase::QueryWarmService(member);
        }

        let Some((index, _)) = group.failure() else {
            return Phase::FindAddressesAgain { is_healthy: true };
        };

        // A script's status may always fail, but a replica's driver answers unless its database hangs.
        let failed = self.group.member(index);
        let is_replicated = supervisor
            .service(failed)
            .is_some_and(|it| it.is_replicated);
        if is_replicated && matches!(self.services.get(&index), Some(AgentStatus::Unknown(_))) {
            return Phase::FindAddressesAgain { is_healthy: false };
        }
        Phase::CheckFailedService(failed)
    }

    fn judge_addresses(&self, turn: &mut Turn<'_>, is_healthy: bool) -> Phase {
        if let Err(why) = &self.present {
            turn.supervisor.log(Severity::Warning, why.clone());
        }

        let group = turn.supervisor.group(self.group);
        let required = group.probation.required_addresses(&group.addresses);
        let is_complete = is_healthy && required.iter().all(|it| self.present().contains(it));
        if self.present().is_empty() {
            return self.adopt(turn.supervisor, is_complete, None, turn.now);
        }
        Phase::FindLifetime { is_complete }
    }

    /// An expiring address that is still present shows that this node held its lease until recently.
    fn adopt(
        &self,
        supervisor: &mut Supervisor,
        is_complete: bool,
        address_lifetime_s: Option<u32>,
        now: Moment,
    ) -> Phase {
        let id = supervisor.definition(self.group).id;
        let lifetime_s = address_lifetime_s.or(supervisor.adoption_deadline.seconds_left(id, now));
        if !is_complete && lifetime_s.is_none() {
            return self.conclude_present(supervisor, is_complete, lifetime_s);
        }
        Phase::Adopt {
            is_complete,
            lifetime_s,
        }
    }

    fn conclude_present(
        &self,
        supervisor: &mut Supervisor,
        is_complete: bool,
        lifetime_s: Option<u32>,
    ) -> Phase {
        supervisor.set_presence(self.group, Presence::Present);
        supervisor.save_probation(self.group);

        let is_changed = supervisor.group(self.group).probation.is_pending();
        Phase::Done(match lifetime_s {
            for_s if is_complete && is_changed => GroupCondition::Changed { for_s },
            Some(for_s) if is_complete => GroupCondition::Lasts { for_s },
            Some(for_s) => GroupCondition::LastsInPart { for_s },
            None if is_complete => GroupCondition::Running,
            None => GroupCondition::Partial,
        })
    }

    fn conclude_idle(&self, supervisor: &mut Supervisor, condition: GroupCondition) -> Phase {
        // The services of the earlier definition may belong to another group by now.
        supervisor.settle_earlier(self.group, self.present());

        // A withdrawn service without a usable status may still be running.
        if supervisor.group(self.group).presence != Presence::Withdrawn {
            supervisor.set_presence(self.group, Presence::Absent);
        }
        Phase::Done(condition)
    }
}

/// Finds out whether a group that failed to stop has ended after all: no member reports running,
/// apart from services that another group uses. That includes the members that an edit has removed.
#[derive(Debug, Clone)]
pub struct EndCheck {
    group: GroupHandle,
    next: usize,
    asked: Option<MemberRef>,
}

impl EndCheck {
    /// Prepares one check of the group.
    pub fn new(group: GroupHandle) -> EndCheck {
        EndCheck {
            group,
            next: 0,
            asked: None,
        }
    }
}

impl Procedure for EndCheck {
    type Output = bool;

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<bool> {
        loop {
            if let Some(member) = self.asked
                && !turn.is_idle(member)?
            {
                return Continue(false);
            }

            let member = self.group.member(self.next);
            if turn.supervisor.member(member).is_none() {
                let Some(earlier) = turn.supervisor.earlier(self.group) else {
                    return Continue(true);
                };
                *self = EndCheck::new(earlier);
                continue;
            }
            self.next += 1;
            let is_own = turn.supervisor.other_user(member).is_none();
            self.asked = is_own.then_some(member);
        }
    }
}
