//! Services that several groups share, possibly under different names. The first group starts such
//! a service, and the last one to release it stops it.

use super::state::{GroupHandle, MemberRef, Origin, Presence, Storage, WarmServices};
use super::supervisor::Supervisor;
use std::time::Duration;
use systole_config::AddressSpec;
use systole_types::Moment;

/// A failure noticed this soon after a restart is attributed to the previous run of the service.
const RESTART_GRACE: Duration = Duration::from_secs(2);

impl Supervisor {
    /// Returns the addresses of the other groups that name the member's service. Any of them on this
    /// node shows that the service may run for such a group, even before that is inspected.
    pub fn addresses_of_sharers(&self, member: MemberRef) -> impl Iterator<Item = &[AddressSpec]> {
        let sharers = self.sharers(member);
        sharers.map(|sharer| self.group(sharer.group).addresses.as_slice())
    }

    /// Returns whether another group that names the member's service is here, or keeps it warm.
    pub fn is_for_other_group(&self, member: MemberRef) -> bool {
        self.other_user(member).is_some() || self.has_present_sharer(member)
    }

    pub(super) fn is_shared(&self, member: MemberRef) -> bool {
        self.sharers(member).next().is_some()
    }

    /// Returns another group that needs the member's service on this node.
    pub(super) fn other_user(&self, member: MemberRef) -> Option<GroupHandle> {
        let user = self.sharers(member).find(|sharer| self.needs(*sharer))?;
        Some(user.group)
    }

    /// Returns another group that serves with the member's service, because maintenance postpones the
    /// edit that removes it from that group.
    pub(super) fn postponed_user(&self, member: MemberRef, now: Moment) -> Option<GroupHandle> {
        let resource = self.service(member)?.resource;
        let own = self.successor_of(member.group);

        for handle in self.configured_groups() {
            let is_postponed =
                self.group(handle).presence == Presence::Present && !self.may_act(handle, now);
            if handle == own || !is_postponed {
                continue;
            }
            let Some(earlier) = self.earlier(handle) else {
                continue;
            };
            let mut services = self.group(earlier).services();
            if services.any(|(_, it)| it.resource == resource && !it.state.is_stopped()) {
                return Some(handle);
            }
        }
        None
    }

    pub(super) fn has_present_sharer(&self, member: MemberRef) -> bool {
        let mut sharers = self.sharers(member);
        sharers.any(|sharer| self.group(sharer.group).presence == Presence::Present)
    }

    /// Returns whether the service has been restarted since the member's group saw it fail.
    pub(super) fn was_restarted_since_failure(&self, member: MemberRef) -> bool {
        let (Some(service), Some(failed_at)) = (self.service(member), self.failed_at(member))
        else {
            return false;
        };
        let last_start = self.resource(service.resource).last_start;
        last_start.is_some_and(|start| start + RESTART_GRACE > failed_at)
    }

    /// Returns when the member has failed, if it awaits its restart.
    pub(super) fn failed_at(&self, member: MemberRef) -> Option<Moment> {
        self.service(member)?.state.failed_at()
    }

    /// Returns whether a shared service must stop although another group needs it, when its group
    /// stops the members from `first` on. An exclusive disk must, because another node is about to use
    /// it. So must a service that depends on a disk that stops.
    pub(super) fn loses_disk(&self, member: MemberRef, first: usize) -> bool {
        for (index, service) in self.group(member.group).services() {
            if !(first..=member.index).contains(&index) {
                continue;
            }
            let stops = match service.storage {
                Storage::None => false,
                Storage::Shareable => {
                    index < member.index && self.other_user(member.group.member(index)).is_none()
                }
                Storage::Exclusive | Storage::Volume => true,
            };
            if stops {
                return true;
            }
        }
        false
    }

    /// Iterates over the members of other groups that name the same service. An outdated definition
    /// does not share with its own successor.
    fn sharers(&self, member: MemberRef) -> impl Iterator<Item = MemberRef> {
        let own = self.successor_of(member.group);
        let users = match self.service(member) {
            Some(service) => self.resource(service.resource).users.as_slice(),
            None => &[],
        };
        let users = users.iter().copied();
        users.filter(move |user| user.group != own)
    }

    /// Returns the group from which an edit has removed these resources, or else the group itself.
    fn successor_of(&self, group: GroupHandle) -> GroupHandle {
        match self.group(group).origin {
            Origin::RemovedFrom(successor) => successor,
            _ => group,
        }
    }

    /// Returns whether the group is active here or keeps the service warm, and has not released it.
    fn needs(&self, member: MemberRef) -> bool {
        let Some(service) = self.service(member) else {
            return false;
        };
        if service.state.is_given_up() {
            return false;
        }

        let group = self.group(member.group);
        group.presence == Presence::Present
            || service.is_warm && group.warm != WarmServices::Stopped
    }
}
