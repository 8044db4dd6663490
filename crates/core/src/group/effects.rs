//! Turns a group's state transition into outputs: a job for the hands (worker) process, an event
//! and a heartbeat.

use crate::cluster::{Cluster, borrow_context};
use crate::group::GroupStep;
use crate::group::safety::SafeToTake;
use crate::node::progress;
use crate::peer::{Peer, PeerPresence};
use systole_types::api::cause::GroupCause;
use systole_types::api::decision::{GroupDecision, SilenceTimeline};
use systole_types::api::job::{GroupCondition, Job, JobId, JobKind};
use systole_types::api::output::{Event, GroupChange, Output};
use systole_types::message::beat::ClaimState;
use systole_types::names::GroupId;
use systole_types::settings::rules::Rules;

impl Cluster {
    pub(crate) fn hands_up(&mut self, found: &[(GroupId, GroupCondition)]) {
        self.incarnation.hands.up = true;
        if !self.settings.rules.include(Rules::LateEvidence) {
            self.reloads.lose_hands();
        }
        self.emit(Event::HandsUp);
        if self.incarnation.generation_raised {
            self.outbox.push(Output::PersistGeneration {
                generation: self.incarnation.identity.generation,
            });
        }
        for peer in self.peers.values_mut() {
            peer.incarnation.forget_disk();
        }
        self.grant_store.write_records(&mut self.outbox);
        for index in 0..self.groups.len() {
            let id = self.groups[index].settings.id;
            // If a group could not be inspected, assume that parts of it are running.
            let condition = found
                .iter()
                .find(|(g, _)| *g == id)
                .map_or(GroupCondition::Partial, |(_, c)| *c);
            // An address lifetime that was read before a stall is out of date.
            let stale = self.clock.stalls.draining
                && self.groups[index].claim_state() == ClaimState::Stopping;
            let condition = if stale && !condition.is_idle() {
                GroupCondition::Partial
            } else {
                condition
            };
            let lost_job = self.groups[index].job;
            self.give_up_if_addresses_disabled(index);
            self.give_up_if_addresses_lost(index, condition);
            if self.groups[index].job != lost_job && self.settings.rules.include(Rules::OneWayLoss)
            {
                // The group is released only by the result of this stop, for which the guard waits too.
                continue;
            }

            let in_maintenance = self.maintenance.covers(id);
            let step = self.groups[index].on_inspected(condition, in_maintenance, self.clock.now);
            self.apply_step(index, step);
        }
    }

    pub(crate) fn hands_down(&mut self) {
        if self.incarnation.hands.up {
            self.emit(Event::HandsDown);
        }
        self.incarnation.hands.up = false;
        self.network.neighbours.forget();
        self.overrides.lose_hands();
        if self.settings.rules.include(Rules::LateEvidence) {
            self.reloads.lose_hands();
        }
        self.quorum.lose_hands(borrow_context!(self));
        self.peers
            .values_mut()
            .for_each(|peer| peer.fencing.lose_hands());
        for group in &mut self.groups {
            group.job = None;
            group.failures.excused = false;
            if let Some(replica) = &mut group.replica {
                replica.lose_hands();
            }
            group.warm.forget();
            group.checks.failures = None;
            group.checks.readiness = Default::default();
            group.moves.lose_hands();
            group.reported_role = None;
            group.following = Default::default();
            group.arp.lose_round();
        }
    }

    /// Emits the job and the event of a group's state change, unless the independent safety check
    /// (the guard) vetoes it, and schedules an immediate heartbeat.
    pub(crate) fn apply_step(&mut self, index: usize, step: GroupStep) {
        let last_resort = self.is_last_resort(index, &step);
        let Some(group) = self.groups.get_mut(index) else {
            return;
        };
        let id = group.settings.id;
        let key = group.settings.key.clone();
        let keeps = step
            .change
            .as_ref()
            .is_some_and(|(change, _)| *change == GroupChange::Kept);
        if keeps && let Err(broken) = self.outbox.guard.allow_adoption(id, self.clock.now) {
            let step = group.stop(&broken.what, self.clock.now);
            self.outbox.report_violation(broken, self.clock.now);
            return self.apply_step(index, step);
        }
        let with = step.with.filter(|node| {
            self.peers
                .get(node)
                .is_some_and(|p| p.is_alive() && p.incarnation.beat.is_some())
        });
        let job = step.job.map(|kind| {
            let addresses_first = kind.releases() && !group.has_addresses();
            let voluntary = kind.releases() && group.is_handing_over();
            Job {
                id: JobId(self.incarnation.hands.next_job),
                group: id,
                kind,
                with,
                addresses_first,
                voluntary,
                restart: step.cause == Some(GroupCause::Restart),
                last_resort,
                may_promote: step.may_promote,
            }
        });
        if let Some(broken) = job
            .as_ref()
            .and_then(|job| self.outbox.guard.allow(job, self.clock.now).err())
        {
            // The transition can still be undone: neither its job nor a heartbeat has gone out.
            group.hold_back(&broken.what, self.clock.now);
            self.outbox.report_violation(broken, self.clock.now);
            return;
        }
        if job.is_some() || step.change.is_some() {
            self.sender.send_now();
        }
        if let Some((change, why)) = step.change {
            self.outbox.push(Output::Report(Event::Group {
                group: id,
                key,
                change,
                why,
                cause: step.cause,
            }));
        }
        if let Some(job) = job {
            self.incarnation.hands.next_job += 1;
            // Announcing the addresses to the network runs alongside other jobs and changes no
            // state, so it is not tracked.
            if job.kind != JobKind::Announce {
                let superseded = group.job.replace((job.id, job.kind));
                // The start may have failed and stopped the warm services, but its result is ignored.
                if matches!(superseded, Some((_, JobKind::Start)))
                    && self.settings.rules.include(Rules::OneWayLoss)
                {
                    group.warm.forget();
                }
            }
            self.outbox.push(Output::Run(job));
        }
    }

    /// Returns whether the step is a start whose failure no other node would make up for. An operator who
    /// has asked for a start must learn of its failure, and a move can be undone.
    fn is_last_resort(&self, index: usize, step: &GroupStep) -> bool {
        index < self.groups.len()
            && step.job == Some(JobKind::Start)
            && self.settings.rules.include(Rules::OneWayLoss)
            && step.cause != Some(GroupCause::Restart)
            && step.with.is_none()
            && self.legacy_peer().is_none()
            && (self.groups[index].ran_before_boot
                || self.is_nobody_else_able(index)
                || step.applies_edit && self.would_edit_fail_everywhere())
    }

    /// Returns whether no peer could go on with the configuration from before an edit.
    fn would_edit_fail_everywhere(&self) -> bool {
        let digest = self.announced_digest();
        let mut beats = self
            .peers
            .values()
            .filter_map(|peer| peer.incarnation.beat.as_ref());
        self.settings.rules.include(Rules::LateEvidence)
            && beats.all(|beat| beat.configuration == digest)
    }

    /// Returns the timeline of the last start or stop of a group on this node.
    pub fn decision(&self, group: GroupId) -> Option<&GroupDecision> {
        self.groups
            .iter()
            .find(|g| g.settings.id == group)
            .map(|g| &g.explanation.decision)
    }
}

/// Builds the timeline of the start that `proof` allows.
pub(super) fn start_decision(cluster: &Cluster, index: usize, proof: &SafeToTake) -> GroupDecision {
    let group = &cluster.groups[index];
    let from = proof.from().and_then(|name| cluster.peers.get(name));
    let silence = |peer: &Peer| {
        if let PeerPresence::Dead(silent) = peer.presence {
            Some(silent)
        } else {
            None
        }
    };
    // Ignore a peer failure from before the group's previous start or stop: it did not cause this
    // one.
    let news = |silent: &SilenceTimeline| silent.declared_dead >= group.explanation.decision.at;
    let mut decision = GroupDecision {
        from: from.map(|peer| peer.name.clone()),
        ..stop_decision(cluster, index)
    };
    if proof.silent().is_some() {
        decision.silence = from.and_then(silence).filter(news);
        decision.arp_probe = group.arp.request_and_reply_times();
    } else if from.is_some() {
        decision.letting_go = group.others.stopping_since;
    }
    decision
}

/// Builds the timeline of a stop.
pub(super) fn stop_decision(cluster: &Cluster, index: usize) -> GroupDecision {
    GroupDecision {
        asked: progress::requested_at(cluster, index),
        ..GroupDecision::at(cluster.clock.now)
    }
}
