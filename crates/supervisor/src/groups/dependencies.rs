//! What the members of a group need of each other, and what its clients need of them. A needless restart
//! interrupts a healthy service, which may be unable to start again.

use super::action::AgentStatus;
use super::health::Clients;
use super::state::{Group, Member, MemberKind, Service, ServiceRole, Storage};
use systole_config::Coupling;

impl Service {
    /// Returns whether its status decides if a restart begins with a stop. A start skips a warm service
    /// unless a stop has preceded it.
    pub(super) fn may_restart_without_stop(&self) -> bool {
        self.is_unit && self.coupling == Coupling::Server && !self.is_warm
    }

    /// Returns whether a start alone repairs the failed service. systemd has cleaned up after a unit's
    /// exit, and a stop would also end its socket and its healthy workers.
    pub(super) fn needs_only_start(&self, status: &AgentStatus) -> bool {
        let has_exited = match status {
            AgentStatus::Stopped => true,
            AgentStatus::Degraded(_) => self.role == ServiceRole::Other,
            _ => false,
        };
        has_exited && self.may_restart_without_stop()
    }

    /// A `check=` is the user's request for a failover.
    fn is_background(&self) -> bool {
        self.history.clients == Clients::None && !self.has_check
    }
}

impl Group {
    /// Returns this member and those that depend on it, from left to right.
    pub(super) fn with_dependants(&self, index: usize) -> Vec<usize> {
        let service = self.members.get(index).and_then(Member::service);
        let mut is_needed = service.is_none_or(|it| it.coupling != Coupling::Server);

        let mut indexes = vec![index];
        for (later, member) in self.members.iter().enumerate().skip(index + 1) {
            if let Some(service) = member.service() {
                is_needed |= service.coupling.restarts_with(Coupling::Server);
            }
            if is_needed {
                indexes.push(later);
            }
        }
        indexes
    }

    /// Returns whether the member can restart without a job. Addresses, disks and warm services cannot,
    /// because the core tells the peers about them.
    pub(super) fn is_repairable(&self, index: usize) -> bool {
        let mut affected = self.with_dependants(index).into_iter();
        affected.all(|index| match &self.members[index].kind {
            MemberKind::Service(it) => {
                let copies_files = it.is_replicated && it.role != ServiceRole::Database;
                !it.is_warm && !copies_files && it.storage == Storage::None
            }
            MemberKind::Mail => true,
            MemberKind::Addresses(_) | MemberKind::Broken(_) => false,
        })
    }

    /// Returns whether the group is still of use to clients without this member and its dependants.
    pub(super) fn serves_without(&self, index: usize) -> bool {
        let (lost, rest) = self.split_by_dependence(index);
        if !self.is_repairable(index)
            || has_role(&lost, ServiceRole::WebServer)
            || has_role(&lost, ServiceRole::Database)
        {
            return false;
        }

        if has_role(&rest, ServiceRole::WebServer) {
            return true;
        }
        if lost.iter().all(|it| it.is_background()) && rest.iter().any(|it| is_public_project(it)) {
            return true;
        }
        has_role(&rest, ServiceRole::Database) && !has_role(&lost, ServiceRole::Application)
    }

    /// Returns whether no client can miss this member or its dependants, so that a move would only
    /// interrupt the others.
    pub(super) fn is_background(&self, index: usize) -> bool {
        let (lost, _) = self.split_by_dependence(index);
        lost.iter().all(|it| it.is_background()) && self.serves_without(index)
    }

    /// Returns whether any service keeps running while this member is down.
    pub(super) fn has_independent_service(&self, index: usize) -> bool {
        !self.split_by_dependence(index).1.is_empty()
    }

    /// Returns the services that stop with this member, and the others.
    fn split_by_dependence(&self, index: usize) -> (Vec<&Service>, Vec<&Service>) {
        let affected = self.with_dependants(index);
        let (mut lost, mut rest) = (Vec::new(), Vec::new());
        for (index, service) in self.services() {
            if affected.contains(&index) {
                lost.push(service);
            } else {
                rest.push(service);
            }
        }
        (lost, rest)
    }
}

fn has_role(services: &[&Service], role: ServiceRole) -> bool {
    services.iter().any(|service| service.role == role)
}

fn is_public_project(service: &Service) -> bool {
    service.role == ServiceRole::Application && service.history.clients == Clients::Some
}
