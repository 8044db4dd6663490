//! Turns a group's state transition into outputs: a job for the hands process, an event and a heartbeat.

use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::copies::Replica;
use crate::decision::{Decision, Silent};
use crate::group::Step;
use crate::group::safety::SafeToTake;
use crate::job::{Condition, Job, JobId, JobKind};
use crate::names::GroupId;
use crate::node::progress;
use crate::output::{Event, GroupChange, Output};
use crate::peer::{Peer, Presence};

impl Cluster {
    pub(crate) fn hands_up(&mut self, found: &[(GroupId, Condition)]) {
        self.life.hands.up = true;
        self.tell(Event::HandsUp);
        if self.life.outlived {
            self.outbox.push(Output::Remember { generation: self.life.identity.generation });
        }
        for peer in self.peers.values_mut() {
            peer.life.forget_disk();
        }
        self.write_records();
        for index in 0..self.groups.len() {
            let id = self.groups[index].settings.id;
            // If a group could not be inspected, assume that parts of it are running.
            let condition = found.iter().find(|(g, _)| *g == id).map_or(Condition::Partial, |(_, c)| *c);
            // An address lifetime that was read before a stall is out of date.
            let stale = self.clock.stalls.draining && self.groups[index].here() == ClaimState::Stopping;
            let condition = if stale && condition != Condition::Stopped { Condition::Partial } else { condition };
            let untouched = self.is_maintained(id);
            self.give_up_if_withheld(index);
            let step = self.groups[index].found(condition, untouched, self.clock.now);
            self.carry_out(index, step);
        }
    }

    pub(crate) fn hands_down(&mut self) {
        if self.life.hands.up {
            self.tell(Event::HandsDown);
        }
        self.life.hands.up = false;
        self.media.outside.forget();
        self.voices.lose_hands(self.clock.now);
        self.peers.values_mut().for_each(|peer| peer.fencing.lose_hands());
        for group in &mut self.groups {
            group.job = None;
            group.copy.iter_mut().for_each(Replica::lose_hands);
            group.warm.forget();
            group.following = Default::default();
            group.wire.lose_round();
        }
    }

    /// Emits the job and the event of a transition, if the guard allows it, and schedules an immediate heartbeat.
    pub(crate) fn carry_out(&mut self, index: usize, step: Step) {
        let Some(group) = self.groups.get_mut(index) else { return };
        let (id, key) = (group.settings.id, group.settings.key.clone());
        let keeps = step.change.as_ref().is_some_and(|(change, _)| *change == GroupChange::Kept);
        if keeps && let Err(broken) = self.outbox.guard.keep(id, self.clock.now) {
            let step = group.stop(&broken.what, self.clock.now);
            self.outbox.tell_broken(broken, self.clock.now);
            return self.carry_out(index, step);
        }
        let with = step.with.filter(|node| self.peers.get(node).is_some_and(|p| p.is_alive() && p.life.beat.is_some()));
        let stops = |kind| matches!(kind, JobKind::Stop | JobKind::Yield);
        let job = step.job.map(|kind| {
            let addresses_first = stops(kind) && !group.has_addresses();
            Job { id: JobId(self.life.hands.next_job), group: id, kind, with, addresses_first }
        });
        if let Some(broken) = job.as_ref().and_then(|job| self.outbox.guard.allow(job, self.clock.now).err()) {
            // The transition can still be undone: neither its job nor a heartbeat has gone out.
            group.hold_back(&broken.what, self.clock.now);
            self.outbox.tell_broken(broken, self.clock.now);
            return;
        }
        if job.is_some() || step.change.is_some() {
            self.voice.speak_now();
        }
        if let Some((change, why)) = step.change {
            self.outbox.push(Output::Tell(Event::Group { group: id, key, change, why, cause: step.cause }));
        }
        if let Some(job) = job {
            self.life.hands.next_job += 1;
            // An announcement runs alongside the current job and changes no state, so it is not tracked.
            if job.kind != JobKind::Announce {
                group.job = Some((job.id, job.kind));
            }
            self.outbox.push(Output::Do(job));
        }
    }

    /// Returns the timeline of the last start or stop of a group on this node.
    pub fn decision(&self, group: GroupId) -> Option<&Decision> {
        self.groups.iter().find(|g| g.settings.id == group).map(|g| &g.account.decision)
    }

    /// Builds the timeline of the start that `proof` allows.
    pub(crate) fn facts_of_taking(&self, index: usize, proof: &SafeToTake) -> Decision {
        let group = &self.groups[index];
        let from = proof.from().and_then(|name| self.peers.get(name));
        let silence = |peer: &Peer| if let Presence::Dead(silent) = peer.presence { Some(silent) } else { None };
        // Ignore a peer failure from before the group's previous start or stop: it did not cause this one.
        let news = |silent: &Silent| silent.verdict >= group.account.decision.at;
        let mut decision = Decision { from: from.map(|peer| peer.name.clone()), ..self.facts_of_stopping(index) };
        if proof.silent().is_some() {
            decision.silence = from.and_then(silence).filter(news);
            decision.wire = group.wire.asked_and_answered();
        } else if from.is_some() {
            decision.letting_go = group.others.letting_go;
        }
        decision
    }

    /// Builds the timeline of a stop.
    pub(crate) fn facts_of_stopping(&self, index: usize) -> Decision {
        Decision { asked: progress::asked_at(self, index), ..Decision::at(self.clock.now) }
    }
}
