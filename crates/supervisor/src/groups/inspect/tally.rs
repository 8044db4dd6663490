//! Judges by the status of its members whether a group is running.

use crate::groups::action::{AgentStatus, Severity};
use crate::groups::state::{GroupHandle, MemberKind, MemberRef, Presence};
use crate::groups::supervisor::Supervisor;
use std::collections::{BTreeMap, BTreeSet};
use systole_config::AddressSpec;
use systole_types::GroupCondition;

/// What an inspection has seen.
#[derive(Debug)]
pub(super) struct Observations<'a> {
    /// By member index. Warm services are missing, because they do not show which node is active.
    pub services: &'a BTreeMap<usize, AgentStatus>,
    /// The running services that say nothing about this group, because another one is here.
    pub of_other_groups: &'a BTreeSet<usize>,
    /// The addresses on this node, or why they are unknown.
    pub present: &'a Result<Vec<AddressSpec>, String>,
}

#[derive(Debug, Default)]
struct Tally {
    running: usize,
    stopped: usize,
    unknown: usize,
    /// Scripts whose status has failed, or says nothing.
    ignored: usize,
}

/// Returns `Running`, `Stopped` or `Partial`. As in Heartbeat, a script whose status fails is ignored,
/// unless it was started here and no stop has succeeded. An OCF agent whose monitor fails may be running.
pub(super) fn condition(
    supervisor: &mut Supervisor,
    group: GroupHandle,
    seen: &Observations<'_>,
) -> GroupCondition {
    let mut tally = Tally::default();
    for index in 0..supervisor.group(group).members.len() {
        let member = group.member(index);
        match seen.services.get(&index) {
            Some(status) => tally.count_service(supervisor, member, status, seen),
            None => tally.count_addresses(supervisor, member, seen),
        }
    }

    let is_unstopped = supervisor.runs_here(supervisor.definition(group).id);
    match (tally.running, tally.stopped, tally.unknown) {
        (0, 0, 0) if supervisor.group(group).presence == Presence::Present => {
            GroupCondition::Running
        }
        (0, _, 0) if tally.ignored > 0 && is_unstopped => GroupCondition::Partial,
        (0, _, 0) => GroupCondition::Stopped,
        (_, 0, 0) => GroupCondition::Running,
        _ => GroupCondition::Partial,
    }
}

impl Tally {
    fn count_service(
        &mut self,
        supervisor: &mut Supervisor,
        member: MemberRef,
        status: &AgentStatus,
        seen: &Observations<'_>,
    ) {
        let group = supervisor.group(member.group);
        let is_left_out = group.is_left_out(member.index) || group.runs_without(member.index);
        let service = supervisor.service(member);
        let is_exact = service.is_some_and(|service| service.has_exact_status);

        match status {
            // The group is whole without a new or dispensable service, unless that may be all that runs.
            AgentStatus::Stopped if is_left_out => {}
            AgentStatus::Unknown(_) | AgentStatus::Partial(_)
                if is_left_out && self.running > 0 => {}
            AgentStatus::Absent(_) => {}
            AgentStatus::Inconclusive => self.ignored += 1,
            AgentStatus::Running | AgentStatus::Degraded(_) => {
                if !seen.of_other_groups.contains(&member.index) {
                    self.running += 1;
                    supervisor.record_running(member);
                }
            }
            AgentStatus::Stopped => self.stopped += 1,
            AgentStatus::Unknown(why) if !is_exact => {
                let text = format!(
                    "{}. Systole cannot tell whether it is running; check the service on this node",
                    supervisor.describe(member, why)
                );
                supervisor.log(Severity::Warning, text);
                self.ignored += 1;
            }
            AgentStatus::Unknown(why) | AgentStatus::Partial(why) => {
                self.count_unknown(supervisor, member, why);
            }
        }
    }

    fn count_addresses(
        &mut self,
        supervisor: &mut Supervisor,
        member: MemberRef,
        seen: &Observations<'_>,
    ) {
        let Some(MemberKind::Addresses(addresses)) = supervisor.member(member).map(|it| &it.kind)
        else {
            return;
        };
        let present = match seen.present {
            Ok(present) => present,
            Err(why) => return self.count_unknown(supervisor, member, why),
        };

        let found = addresses.iter().filter(|it| present.contains(it)).count();
        if found == addresses.len() {
            self.running += 1;
        } else if supervisor.lacks_only_new_addresses(member, present) {
            // The earlier addresses tell where the group runs.
            let all = &supervisor.group(member.group).addresses;
            self.running += usize::from(supervisor.was_left_here(member.group, all, present));
        } else if found == 0 {
            self.stopped += 1;
        } else {
            // A start adds the rest, and a stop removes them.
            self.count_unknown(supervisor, member, "only some of the addresses are present");
        }
    }

    fn count_unknown(&mut self, supervisor: &mut Supervisor, member: MemberRef, why: &str) {
        supervisor.log(Severity::Warning, supervisor.describe(member, why));
        self.unknown += 1;
    }
}
