//! Decides when to request the write grant and when to give it back, and persists the grant records.
//!
//! See standing.rs for the safe transitions, and steering.rs for what the replica does meanwhile.

use super::comparing::Promotion;
use super::{Leave, Replica, Shelf};
use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::group::safety::{self, Doubt};
use crate::names::GroupId;
use crate::node::HURRY;
use crate::output::{CopyChange, Output};
use crate::peer::Peer;
use crate::question::Question;
use crate::right::{Arbiter, Asking, Fit, Line, Record, Records};
use crate::time::Moment;
use std::time::Duration;

/// How long a reachable peer has to answer a grant request before the witness is asked. The peer's disk may be full.
pub(super) const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// How long a shutdown waits for the write grant to pass to the peer.
const HANDED_WITHIN: Duration = Duration::from_secs(3);
/// How long an unanswered grant request is repeated rapidly. After that, only regular heartbeats carry it.
const HURRY_FOR: Duration = Duration::from_secs(10);
/// The value of `Replica::folder` while a request to the witness store is in progress.
const NEVER: Moment = Moment(u64::MAX);

impl Cluster {
    /// Updates the role and the grant record of each replica. Must run after the groups are reconciled.
    pub(crate) fn settle_copies(&mut self) {
        if self.replicas().next().is_none() || self.clock.stalls.draining {
            return;
        }
        if !self.life.hands.up {
            return (0..self.groups.len()).for_each(|index| self.answer_handlers(index, false));
        }
        for index in 0..self.groups.len() {
            self.steer(index);
            self.ask_folder_for_right(index);
        }
        if matches!(self.shelf, Shelf::Writing(_)) {
            return;
        }
        let next = |index| {
            let (copy, peer) = self.replica(index)?;
            Some((copy.settings.id, self.next_record(index, copy, peer).unwrap_or(copy.standing.record)))
        };
        let records: Records = (0..self.groups.len()).filter_map(next).collect();
        let changes = self.replicas().any(|copy| records.get(&copy.settings.id) != Some(&copy.standing.record));
        if changes || matches!(self.shelf, Shelf::Unconfirmed) {
            self.shelf = Shelf::Writing(records);
            self.write_records();
        }
        for group in self.groups.iter_mut().filter(|group| !group.is_ordered_here()) {
            group.copy.iter_mut().for_each(|copy| copy.leave = None);
        }
    }

    /// Asks the hands process to persist the pending records. Repeated after it restarts, since the write may not have
    /// finished.
    pub(crate) fn write_records(&mut self) {
        if let Shelf::Writing(records) = &self.shelf {
            self.outbox.push(Output::RememberRights { records: records.clone().into_iter().collect() });
        }
    }

    pub(crate) fn records_written(&mut self, written: &[(GroupId, Record)]) {
        let records: Records = written.iter().copied().collect();
        if !matches!(&self.shelf, Shelf::Writing(wanted) if *wanted == records) {
            return;
        }
        self.shelf = Shelf::Written;
        for index in 0..self.groups.len() {
            let Some(copy) = &mut self.groups[index].copy else { continue };
            let (before, Some(&record)) = (copy.standing, records.get(&copy.settings.id)) else { continue };
            if record != before.record {
                copy.standing.written(record);
                (copy.changed, copy.answer) = (self.clock.now, None);
                self.voice.speak_now();
            }
            if before.has_right() && copy.standing.is_outdated() {
                self.tell_of_copy(index, CopyChange::Overridden);
            }
        }
    }

    fn next_record(&self, index: usize, copy: &Replica, peer: &Peer) -> Option<Record> {
        if copy.is_unruled(peer) {
            return Some(Record::UNKNOWN);
        }
        let (standing, holds) = (&copy.standing, self.groups[index].here().is_held());
        let heard = copy.word_of(peer).and_then(|word| standing.heard(word, holds));
        let answered = || copy.answer.and_then(|(mark, line)| standing.answered(mark, line));
        heard.or_else(answered).or_else(|| match self.needs_right(index, copy, peer) {
            _ if standing.has_right() => self.say_both(index, copy, peer),
            Some(asks) => self.reach_for_right(copy, peer, asks),
            None => None,
        })
    }

    /// The arbiter to record when the replicas are next in sync. It issues the grant if one node is unreachable.
    pub(super) fn arbiter(&self, copy: &Replica) -> Arbiter {
        match self.witness_mark() {
            Some(mark) => Arbiter::Witness(mark),
            None if self.settings.fenced.len() == self.settings.nodes.len() => Arbiter::Fence,
            None if copy.settings.risk => Arbiter::Silence,
            None => Arbiter::Nobody,
        }
    }

    fn needs_right(&self, index: usize, copy: &Replica, peer: &Peer) -> Option<Asking> {
        let group = &self.groups[index];
        // Take the grant from a peer that is shutting down, so that a planned stop does not block writes.
        let inherits = peer.is_alive() && peer.is_leaving() && !self.life.is_leaving();
        if group.hold().is_some() || copy.is_asked() && !group.is_stopping() {
            let arbiter = self.arbiter(copy);
            // Wait a deadtime before changing the arbiter: a daemon that has just started has no answer from the
            // witness yet.
            let settled = self.clock.due(self.life.started + self.deadtime());
            let stale = copy.standing.arbiter() != Some(arbiter) || arbiter == Arbiter::Nobody;
            let peer_asks = copy.word_of(peer).is_some_and(|word| word.asks != Asking::Nobody);
            let needs = self.is_troubled(index, copy, peer) || !copy.standing.complete || inherits || peer_asks;
            return (needs || stale && settled).then_some(Asking::AsWriter);
        }
        if matches!(self.promotion(index, copy, peer), Promotion::Pending | Promotion::Refused(_)) {
            return None;
        }
        let takes = || matches!(safety::examine(self, index), Err(Doubt::NoRight { .. }));
        let inherits = inherits && group.is_free() && copy.line().number > 0;
        (inherits || group.here() == ClaimState::Want && takes()).then_some(Asking::AsTaker)
    }

    fn reach_for_right(&self, copy: &Replica, peer: &Peer, asks: Asking) -> Option<Record> {
        let (standing, last) = (&copy.standing, copy.last_word(peer));
        let unanswered = standing.record.asks != Asking::Nobody && self.clock.due(copy.changed + ANSWERS_WITHIN);
        let seized = || standing.seize(last.map_or(0, |word| word.line.number));
        let silent = peer.is_gone();
        let arbiter = match standing.arbiter() {
            Some(Arbiter::Nobody) if copy.settings.risk => Arbiter::Silence,
            Some(arbiter) => arbiter,
            None => return (copy.leave == Some(Leave::Loss) && self.has_no_hope(copy, peer)).then(seized),
        };
        let turns = match arbiter {
            Arbiter::Witness(_) => self.misses(peer) || unanswered,
            Arbiter::Silence if silent && asks == Asking::AsWriter => return Some(standing.write_on()),
            Arbiter::Silence if silent => return Some(seized()),
            Arbiter::Fence | Arbiter::Silence | Arbiter::Nobody => false,
        };
        let ask = standing.ask(if turns { Asking::Arbiter } else { asks }, copy.word_of(peer));
        let fenced = if peer.fencing.is_off() { last.and_then(|last| standing.fenced(last)) } else { None };
        // Seizing the grant loses nothing if the peer cannot have gone standalone: there is no arbiter, or the arbiter
        // is a fence device and this daemon saw the peer fail without asking for the grant.
        let harmless = arbiter == Arbiter::Nobody && copy.line().number > 0 || fenced.is_some();
        match copy.leave {
            Some(_) if silent && harmless => Some(seized()),
            Some(Leave::Loss) if unanswered || ask.is_none() && standing.record.asks == Asking::Nobody => {
                Some(seized())
            }
            _ => fenced.or(ask),
        }
    }

    /// Whether it is pointless to wait for the peer to give the grant back. The peer may not even know that it has it.
    fn has_no_hope(&self, copy: &Replica, peer: &Peer) -> bool {
        copy.word_of(peer).is_none_or(|word| !word.complete || word.line.number + 1 < copy.line().number)
    }

    /// Returns the record that gives the grant back, once the replicas are in sync. Without an arbiter the primary
    /// keeps the grant, so that a failure of the peer does not block writes.
    fn say_both(&self, index: usize, copy: &Replica, peer: &Peer) -> Option<Record> {
        let (group, arbiter) = (&self.groups[index], self.arbiter(copy));
        let wanted = match group.here() {
            ClaimState::Idle => true,
            ClaimState::Running => {
                arbiter != Arbiter::Nobody && copy.fit() == Some(Fit::Complete) && !self.is_troubled(index, copy, peer)
            }
            _ => false,
        };
        // If both nodes are shutting down, give the grant back: either of them may be started first.
        let stays = !peer.is_leaving() || self.life.is_leaving();
        if wanted && stays { copy.standing.say_both(copy.word_of(peer)?, arbiter) } else { None }
    }

    /// Whether this node needs the write grant and would get it by fencing the peer.
    pub(crate) fn right_awaits_fence(&self, index: usize) -> bool {
        self.replica(index).is_some_and(|(copy, peer)| {
            let counts = copy.last_word(peer).is_some_and(|last| copy.standing.fenced(last).is_some());
            counts && self.needs_right(index, copy, peer).is_some()
        })
    }

    fn ask_folder_for_right(&mut self, index: usize) {
        let Some(copy) = self.groups[index].copy.as_ref().filter(|copy| copy.asks_witness()) else { return };
        if self.has_folder() && copy.folder.is_none_or(|again| again != NEVER && self.clock.due(again)) {
            let question = Question::Right { copy: copy.settings.id, number: copy.line().number + 1 };
            self.outbox.push(Output::Question(question));
            self.groups[index].copy.iter_mut().for_each(|copy| copy.folder = Some(NEVER));
        }
    }

    /// Records the witness's identity and term for a replica. `answer` is `None` if the request failed.
    pub(crate) fn heard_line(&mut self, id: GroupId, answer: Option<(u32, Line)>) {
        let again = self.clock.now + ANSWERS_WITHIN;
        let copies = self.groups.iter_mut().filter_map(|group| group.copy.as_mut());
        for copy in copies.filter(|copy| copy.settings.id == id) {
            copy.answer = answer.filter(|(_, line)| line.number < Line::NUMBER_MAX).or(copy.answer);
            copy.folder = Some(again);
        }
    }

    /// When to send an extra heartbeat, because a grant request is unanswered or the peer has an older term.
    pub(crate) fn ask_right_at(&self) -> Option<Moment> {
        let open = |copy: &Replica| {
            let unheard = self.partner().and_then(|peer| copy.word_of(peer)).is_some_and(|w| w.line < copy.line());
            (unheard || copy.standing.record.asks != Asking::Nobody) && self.clock.now.since(copy.changed) < HURRY_FOR
        };
        self.replicas().any(open).then(|| self.voice.last_said + HURRY.min(self.keepalive()))
    }

    /// Whether the shutdown must still wait for the write grant to pass to the peer.
    pub(crate) fn is_handing_over(&self) -> bool {
        (0..self.groups.len()).filter_map(|index| Some((index, self.replica(index)?))).any(|(index, (copy, peer))| {
            let open = match copy.word_of(peer) {
                Some(word) if peer.is_leaving() => copy.standing.has_right() || word.line != copy.line(),
                Some(word) => !copy.standing.is_outdated() || word.line != copy.line(),
                None => false,
            };
            let can = copy.standing.complete || copy.standing.is_outdated();
            let since = self.life.leaves_since.max(self.groups[index].account.since);
            open && can && self.life.hands.up && !self.clock.due(since + HANDED_WITHIN)
        })
    }
}

impl Replica {
    fn asks_witness(&self) -> bool {
        self.standing.record.asks == Asking::Arbiter && matches!(self.standing.arbiter(), Some(Arbiter::Witness(_)))
    }
}
