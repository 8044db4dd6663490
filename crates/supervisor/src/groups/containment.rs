//! Keeps a bad edit from failing a working group (decision 52).
//!
//! Until an added resource or a changed `check=` has worked on this node, its failure is a finding.
//! It restarts and moves nothing.

use super::action::{Event, SaveUrgency};
use super::failure::REASON_MAX;
use super::probation::{Probation, ProbationStage};
use super::state::{GroupHandle, MemberKind, MemberRef};
use super::supervisor::Supervisor;
use std::time::Duration;
use systole_config::AddressSpec;
use systole_types::util::text::clean;
use systole_types::{Job, Moment};

/// How long a standby distrusts a change, in case the active node fails before it has tested it.
const STANDBY_PROBATION: Duration = Duration::from_secs(120);

impl Supervisor {
    /// Records a failure of the service's `check=`, which `why` describes with the service's name.
    /// Returns false if the check has passed before, so that the service has failed.
    pub(super) fn excuse_check(&mut self, member: MemberRef, why: &str) -> bool {
        let Some(word) = self.unproven_check(member) else {
            return false;
        };

        // The check may need a resource that has yet to start.
        let probation = &self.group(member.group).probation;
        if probation.checks.get(&word) == Some(&None) && !probation.is_pending() {
            self.update_probation(member.group, |probation| {
                probation.checks.insert(word, Some(clean(why, REASON_MAX)));
            });
        }
        true
    }

    /// Records that the service's `check=` has passed, which lets its later failures count.
    pub(super) fn trust_check(&mut self, member: MemberRef) {
        if let Some(word) = self.unproven_check(member)
            && !self.group(member.group).probation.is_pending()
        {
            self.update_probation(member.group, |probation| {
                probation.checks.remove(&word);
            });
        }
    }

    /// Returns whether a new resource has yet to start, or a check to have a result. The group counts
    /// as running meanwhile, but the peer might be unable to start it.
    pub fn is_change_unverified(&self, group: GroupHandle) -> bool {
        let group = self.group(group);
        let probation = &group.probation;
        group.is_held()
            && !probation.has_failed_resource()
            && (probation.is_pending() || probation.awaits_check())
    }

    /// Ends, repeats or continues the probation before a start job.
    pub(super) fn prepare_probation(&mut self, handle: GroupHandle, job: &Job, now: Moment) {
        let group = self.group(handle);
        let is_held = group.is_held();
        if group.probation.is_over() || is_held && !job.restart {
            return;
        }

        // If the change has worked on the peer, a failure here is a fault of this node.
        let is_proven_elsewhere =
            !is_held && (job.with.is_some() || now.since(group.defined_at) > STANDBY_PROBATION);
        self.update_probation(handle, |probation| {
            if probation.has_failed_resource() {
                probation.stage = ProbationStage::Pending;
            } else if is_proven_elsewhere && !probation.has_failed() {
                *probation = Probation::default();
            }
        });
    }

    /// Returns whether the member has new addresses, and all its others are `present`.
    pub(super) fn lacks_only_new_addresses(
        &self,
        member: MemberRef,
        present: &[AddressSpec],
    ) -> bool {
        let Some(MemberKind::Addresses(addresses)) = self.member(member).map(|it| &it.kind) else {
            return false;
        };
        let probation = &self.group(member.group).probation;
        let required = probation.required_addresses(addresses);
        required.len() < addresses.len() && required.iter().all(|it| present.contains(it))
    }

    /// Records that a start job has applied the change.
    pub(super) fn record_change_applied(&mut self, group: GroupHandle) {
        let probation = &self.group(group).probation;
        if probation.is_pending() || probation.is_interrupting {
            self.update_probation(group, |probation| {
                probation.is_interrupting = false;
                if probation.is_pending() {
                    probation.stage = ProbationStage::Watching;
                }
            });
        }
    }

    /// Records that the added resources have stayed up.
    pub(super) fn accept_change(&mut self, group: GroupHandle) {
        self.update_probation(group, |probation| {
            probation.stage = ProbationStage::Passed;
            probation.added.clear();
            probation.is_contained = false;
            probation.is_interrupting = false;
        });
    }

    /// Records the first failure of the change.
    pub(super) fn reject_change(&mut self, group: GroupHandle, why: &str) {
        if !self.group(group).probation.has_failed_resource() {
            self.update_probation(group, |probation| {
                probation.stage = ProbationStage::Failed(clean(why, REASON_MAX));
            });
        }
    }

    /// Tells the next daemon, and `systole reload`, about the probation of a group that runs here.
    pub(super) fn save_probation(&mut self, handle: GroupHandle) {
        let group = self.group(handle);
        let key = group.definition.key.clone();
        if !group.probation.is_over() {
            self.probations.insert(key, group.probation.clone());
        } else if self.probations.remove(&key).is_none() {
            return;
        }
        self.save(SaveUrgency::Soon);
    }

    /// Returns the service as written, if its group runs here and its check has not passed yet.
    fn unproven_check(&self, member: MemberRef) -> Option<String> {
        let group = self.group(member.group);
        let word = &self.service(member)?.word;
        (group.is_held() && group.probation.checks.contains_key(word)).then(|| word.clone())
    }

    fn update_probation(&mut self, handle: GroupHandle, update: impl FnOnce(&mut Probation)) {
        let group = self.group_mut(handle);
        let before = group.probation.problem(&group.label);
        update(&mut group.probation);

        let problem = group.probation.problem(&group.label);
        if problem != before {
            let key = group.definition.key.clone();
            self.events.push_back(Event::ChangeProblem { key, problem });
        }
        self.save_probation(handle);
    }
}
