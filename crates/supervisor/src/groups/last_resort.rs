//! Keeps a web server or a database running when a service after it fails on every node.
//!
//! The core answers repeated failures by stopping the whole group, so that another node can try. If
//! none can, that takes down a site which one server would go on serving. So the supervisor keeps such a
//! failure to itself for a while. The core then restarts only the failed part, or moves the group if a
//! peer has recovered.

use super::action::Severity;
use super::probation::ProbationStage;
use super::state::{
    Group, GroupHandle, LastResort, Member, MemberFailure, MemberKind, MemberRef, PostponedFailure,
    ServiceRole, Storage,
};
use super::supervisor::Supervisor;
use std::time::Duration;
use systole_types::{Job, JobKind, Moment};

/// The least time between two attempts. It exceeds the core's longest pause between retries, so that the
/// core need not stop the group in order to wait. It also exceeds the run that the status takes for part
/// of a crash loop, and so for downtime.
const RETRY_PAUSE: Duration = Duration::from_secs(20);

impl Supervisor {
    /// Returns the failure without whose members the group is running.
    pub fn postponed_failure(&self, group: GroupHandle) -> Option<&PostponedFailure> {
        self.group(group).last_resort.as_ref()?.postponed.as_ref()
    }

    /// Returns how many of the group's first members should be running.
    pub(super) fn serving_members(&self, group: GroupHandle) -> usize {
        match self.postponed_failure(group) {
            Some(failure) => failure.index,
            None => self.group(group).members.len(),
        }
    }

    /// Hands a postponed failure to the job that begins, and records whether that job is a last resort.
    pub(super) fn prepare_last_resort(&mut self, handle: GroupHandle, job: &Job, now: Moment) {
        if matches!(job.kind, JobKind::Inspect | JobKind::Announce) {
            return;
        }

        let group = self.group_mut(handle);
        let postponed = group.last_resort.take().and_then(|it| it.postponed);
        if job.kind == JobKind::Start
            && let Some(PostponedFailure { index, .. }) = postponed
            && group.failure.is_none_or(|other| other.index > index)
        {
            group.failure = Some(MemberFailure {
                index,
                at: now,
                is_requested: false,
            });
        }

        group.last_resort = job.last_resort.then_some(LastResort {
            started: None,
            postponed: None,
        });
    }

    /// Records the end of a start job.
    pub(super) fn conclude_last_resort(&mut self, group: GroupHandle, now: Moment) {
        if let Some(last_resort) = &mut self.group_mut(group).last_resort {
            last_resort.started = Some(now);
        }
    }

    /// Returns how long the core is not told of a failure that the group can serve without.
    pub(super) fn postponement(&self, group: GroupHandle, now: Moment) -> Duration {
        match &self.group(group).last_resort {
            Some(LastResort {
                started: Some(started),
                ..
            }) => (*started + RETRY_PAUSE).since(now),
            Some(_) => RETRY_PAUSE,
            None => Duration::ZERO,
        }
    }

    /// Lets the group serve without the failed member and those after it. Returns false if it cannot,
    /// or if the next attempt is due.
    pub(super) fn postpone_failure(&mut self, member: MemberRef, why: &str, now: Moment) -> bool {
        let postponed = self.postponed_failure(member.group);
        let is_repeated = postponed.is_some_and(|it| it.index <= member.index);
        if is_repeated || self.postponement(member.group, now).is_zero() {
            return false;
        }
        let group = self.group_mut(member.group);
        // The first failure of a change is for the command that waits for it.
        let is_decided = group.probation.stage == ProbationStage::Passed
            || !group.probation.is_contained && group.change_failure.is_some();
        if !is_decided || !serves_without(group, member.index) {
            return false;
        }
        let Some(last_resort) = &mut group.last_resort else {
            return false;
        };

        last_resort.postponed = Some(PostponedFailure {
            index: member.index,
            why: why.to_owned(),
        });
        let text = format!(
            "{why}. No other node can run {}, so the services before it keep running. Systole tries again within {} s",
            group.definition.key,
            RETRY_PAUSE.as_secs()
        );
        self.log(Severity::Error, text);
        true
    }
}

/// Returns whether the members before `index` include all addresses, data and web servers, and a server
/// that is useful to clients without the others.
fn serves_without(group: &Group, index: usize) -> bool {
    let Some((running, lost)) = group.members.split_at_checked(index) else {
        return false;
    };

    let has_server = has_role(running, ServiceRole::WebServer)
        || has_role(running, ServiceRole::Database) && !has_role(lost, ServiceRole::Application);
    let is_dispensable = lost.iter().all(|member| match &member.kind {
        MemberKind::Service(it) => {
            it.role != ServiceRole::WebServer
                && !it.is_warm
                && !it.is_replicated
                && it.storage == Storage::None
        }
        MemberKind::Mail => true,
        MemberKind::Addresses(_) | MemberKind::Broken(_) => false,
    });
    group.is_held() && has_server && is_dispensable
}

fn has_role(members: &[Member], role: ServiceRole) -> bool {
    members
        .iter()
        .filter_map(Member::service)
        .any(|service| service.role == role)
}
