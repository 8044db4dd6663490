//! The groups of a plan that has no haresources. Each has one address and one service.
//!
//! Their state is that of a [`SimResource`], which scripts can disturb in many ways. A job on such a
//! group has one duration, and all its actions take effect at the end of that.

use super::tasks::LIMIT_NS;
use crate::clock::MS;
use crate::node::agents::SimResource;
use crate::world::SimWorld;
use std::net::Ipv4Addr;
use systole_config::{Resource, ResourceGroup, ResourceKind, ServiceOptions};
use systole_supervisor::groups::{Action, AgentStatus, GroupHandle, Reply};
use systole_types::{GroupCondition, JobKind, JobOutcome};

/// The position of a plain group's service among its members.
pub(super) const SERVICE_INDEX: usize = 1;
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
/// The duration of every job on an overloaded node.
const OVERLOADED_NS: u64 = 1500 * MS;

impl SimWorld {
    /// Defines the node's groups for its supervisor.
    pub(crate) fn plain_groups(&self, index: usize) -> Vec<ResourceGroup> {
        let node = &self.nodes[index];
        let mut groups = Vec::new();
        for (slot, settings) in node.settings.groups.iter().enumerate() {
            let ip = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + slot as u32);
            let address = resource("IPaddr2", ResourceKind::Address, ip.to_string());

            // The argument keeps the groups from sharing their service.
            let path = "/etc/ha.d/resource.d/apache2".into();
            let mut service = resource("apache2", ResourceKind::ResourceD { path }, ip.to_string());
            service.options.warm = Some(self.is_warm(slot));

            groups.push(ResourceGroup {
                id: settings.id,
                key: settings.key.clone(),
                name: None,
                home: settings.home().unwrap_or(&node.name).clone(),
                line: settings.key.clone(),
                resources: vec![address, service],
                route: None,
                follow: None,
                checks: Vec::new(),
                hook: None,
                hooks: Vec::new(),
            });
        }
        groups
    }

    /// Draws the duration of a job that begins. A start has its address from the first moment.
    pub(super) fn begin_plain_job(&mut self, index: usize, slot: usize, kind: JobKind) -> u64 {
        let resource = &self.nodes[index].resources[slot];
        let faults = resource.faults;
        let moves = kind == JobKind::Yield || kind == JobKind::Start && resource.is_ready();
        let span = match (faults.hangs, faults.slow) {
            _ if faults.overloaded > 0 => OVERLOADED_NS,
            // Only the address moves, which needs no agent.
            _ if moves && self.is_warm(slot) => self.duration(1, 3),
            _ if kind == JobKind::Withdraw || moves && resource.lingers => self.duration(1, 3),
            (1.., _) => LIMIT_NS,
            (0, 1..) => self.duration(3000, 15_000),
            (0, 0) if let (JobKind::Start, Some(ms)) = (kind, self.plan.start_ms) => ms * MS,
            (0, 0) => self.job_ns.unwrap_or_else(|| self.duration(5, 400)),
        };

        let resource = &mut self.nodes[index].resources[slot];
        if kind == JobKind::Start {
            if !std::mem::replace(&mut resource.holds, true) {
                resource.held_since = self.now;
            }
            if resource.found == GroupCondition::Stopped {
                resource.found = GroupCondition::Partial;
            }
        }
        span
    }

    /// Gives an action its effect, and returns the reply.
    pub(super) fn perform_plain(
        &mut self,
        index: usize,
        group: GroupHandle,
        action: &Action,
    ) -> Reply {
        let slot = self.slot_of(index, group);
        let is_bound = self.plan.bound;
        let resource = &mut self.nodes[index].resources[slot];
        match action {
            Action::Query(_) | Action::QueryBeforeStart(_) => Reply::Status(resource.status()),
            Action::VerifyStart(_) => Reply::Verified(None),
            Action::CheckHealth(_) | Action::CheckExit { .. } => {
                Reply::Answer(resource.down.is_some())
            }
            Action::FindAddresses(addresses) if resource.holds => {
                Reply::Addresses(Ok(addresses.clone()))
            }
            Action::FindAddresses(_) => Reply::Addresses(Ok(Vec::new())),
            Action::FindLifetime(_) => Reply::Lifetime(self.seconds_left(index, slot)),
            Action::CheckSite(_) => Reply::Answer(false),
            Action::ResumePrimary(_) => Reply::Finished(Ok(())),
            Action::Diagnose { .. } => Reply::Advice(None),

            Action::StartService { .. } => Reply::Finished(resource.start_service(is_bound)),
            Action::StopService(_) => Reply::Finished(resource.stop_service()),
            Action::AddAddresses(_) => Reply::Added(Ok(true)),
            Action::RemoveAddresses { .. } => Reply::Finished(resource.remove_address()),
            Action::Wait(_)
            | Action::Sleep(_)
            | Action::DropAddresses(_)
            | Action::SendMail(..)
            | Action::AdoptService(_)
            | Action::AdoptGroup { .. }
            | Action::Monitor(_)
            | Action::AwaitReplicas { .. } => Reply::Done,
        }
    }

    /// Records what a job, an inspection or a release has left of the group.
    pub(super) fn conclude_plain(
        &mut self,
        index: usize,
        slot: usize,
        kind: JobKind,
        outcome: &JobOutcome,
    ) {
        let is_warm = self.is_warm(slot);
        let resource = &mut self.nodes[index].resources[slot];
        match kind {
            JobKind::Start | JobKind::Stop => resource.lingers = false,
            JobKind::Withdraw => {
                resource.lingers = true;
                // The service is not monitored any more. If it is down, the next start finds that.
                resource.down = None;
            }
            JobKind::Yield | JobKind::Inspect => {}
            JobKind::Warm | JobKind::Cool | JobKind::Announce => return,
        }

        let has_address = resource.holds
            || resource.addresses_disabled
            || resource.taken_away
            || kind == JobKind::Start && *outcome == JobOutcome::Done;
        if kind == JobKind::Stop && !has_address {
            // The operator repairs a faked start only where the service should still run.
            resource.lied = false;
        }
        let has_service = resource.runs || resource.is_half_stopped || resource.is_hung();
        let is_whole = resource.is_ready() && !matches!(outcome, JobOutcome::Stuck { .. });
        resource.found = match (has_address, has_service && !is_warm) {
            (false, false) => GroupCondition::Stopped,
            (true, _) if is_whole && !resource.is_half_stopped => GroupCondition::Running,
            _ => GroupCondition::Partial,
        };
    }
}

fn resource(word: &str, kind: ResourceKind, argument: String) -> Resource {
    Resource {
        word: word.to_owned(),
        kind,
        arguments: vec![argument],
        options: ServiceOptions::default(),
        replica_script: None,
        is_mirror: false,
    }
}

impl SimResource {
    fn job_kind(&self) -> Option<JobKind> {
        self.job.map(|(_, kind)| kind)
    }

    fn is_hung(&self) -> bool {
        self.down.is_some() && self.faults.service_hangs > 0
    }

    fn fails_to_stop(&self) -> bool {
        self.faults.stop_fails > 0 || self.faults.hangs > 0
    }

    fn status(&self) -> AgentStatus {
        if self.is_half_stopped {
            return AgentStatus::Partial("it has failed to stop".to_owned());
        }

        let denies = self.faults.status_lies > 0 && self.holds;
        if self.is_hung() || self.runs && !denies {
            AgentStatus::Running
        } else {
            AgentStatus::Stopped
        }
    }

    /// A warm service that `is_bound` listens only on the service address, and fails without it.
    fn start_service(&mut self, is_bound: bool) -> Result<(), String> {
        let faults = self.faults;
        let lacks_address = is_bound && self.job_kind() == Some(JobKind::Warm) && !self.holds;
        if lacks_address && faults.hangs == 0 {
            return Err("cannot assign requested address".to_owned());
        }
        let lacks_data = faults.disk_detaches > 0 || self.is_outdated;
        if faults.start_fails > 0 || faults.hangs > 0 || lacks_data {
            return Err("exit code 1".to_owned());
        }

        self.lied = faults.start_lies > 0;
        self.runs = !self.lied;
        self.is_half_stopped = false;
        self.down = None;
        Ok(())
    }

    fn stop_service(&mut self) -> Result<(), String> {
        if self.faults.stop_lies {
            return Ok(());
        }
        if self.fails_to_stop() {
            self.is_half_stopped |= !matches!(self.job_kind(), Some(JobKind::Warm | JobKind::Cool));
            return Err("failed to stop".to_owned());
        }

        self.runs = false;
        self.is_half_stopped = false;
        self.down = None;
        Ok(())
    }

    /// The address stays if the service has failed to stop, because the invariants see a takeover of a
    /// blocked group by its address.
    fn remove_address(&mut self) -> Result<(), String> {
        match self.job_kind() {
            None | Some(JobKind::Withdraw) => {}
            _ if self.faults.stop_lies => return Ok(()),
            // This stands for the group's services that are not warm.
            Some(JobKind::Yield) if self.faults.stop_fails > 0 => {
                return Err("failed to stop".to_owned());
            }
            Some(JobKind::Yield) => {}
            _ if self.fails_to_stop() => return Ok(()),
            _ => {}
        }
        self.lose_address();
        Ok(())
    }
}
