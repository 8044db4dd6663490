//! Chooses the role of the local replica (synchronous, standalone or rejoining) and evaluates its reports.
//!
//! See asking.rs for the write grant. The hands process runs the replica script.

use super::{Replica, Shelf};
use crate::beat::{Claim, ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::input::{Answer, AskId};
use crate::names::GroupId;
use crate::output::{CopyChange, Output};
use crate::peer::Peer;
use crate::replication::DetailKind;
use crate::right::{Fit, Role, Sight, Steer};
use std::time::Duration;

/// The primary replicates synchronously once the replica lags by no more than this.
const NEAR_BYTES: u64 = 16 << 20;
/// How long a starting group avoids going standalone, so that it can move back if the start fails.
const TRIAL: Duration = Duration::from_secs(1);
/// How long beyond deadtime a replication handler waits for the grant. After that, writes stay blocked until the grant
/// arrives.
const HANDLER_WAITS: Duration = Duration::from_secs(10);
const HANDLERS_MAX: usize = 64;

impl Replica {
    fn role(&self) -> Role {
        self.steer.unwrap_or_default().role
    }

    /// The sync state, if it was observed after the latest instruction took effect.
    pub(super) fn fit(&self) -> Option<Fit> {
        self.seen.fit.filter(|(serial, _)| Some(*serial) == self.steer.map(|steer| steer.serial)).map(|(_, fit)| fit)
    }

    /// Whether this is a primary whose replica is disconnected or far behind.
    pub(super) fn is_apart(&self) -> bool {
        self.seen.writes && self.seen.fit.is_some_and(|(_, fit)| fit > Fit::Behind(NEAR_BYTES))
    }

    /// Whether a replication handler is waiting for the write grant.
    pub(super) fn is_asked(&self) -> bool {
        !self.handlers.is_empty()
    }

    /// Removes all pending handler requests. The caller must answer them.
    pub(crate) fn take_handlers(&mut self) -> impl Iterator<Item = AskId> {
        self.handlers.drain(..).map(|(id, _)| id)
    }

    pub(super) fn is_alone(&self) -> bool {
        self.role() == Role::Alone
    }
}

impl Cluster {
    pub(crate) fn sighted(&mut self, group: GroupId, Sight { serial, writes, fit, facts }: Sight) {
        let now = self.clock.now;
        let Some(copy) = self.replica_mut(group) else { return };
        // Progress can wait for the next heartbeat; a promotion should not.
        let urgent = copy.settings.reports && (copy.seen.writes != writes || copy.data() != Some(facts.data));
        if copy.detail(DetailKind::Step) != facts.text(DetailKind::Step) {
            copy.seen.step_since = Some(now);
        }
        copy.verified |= writes || fit == Ok(Fit::Complete);
        let seen = &mut copy.seen;
        seen.facts = Some(*facts);
        let before = if seen.writes == writes { seen.fit } else { None };
        (seen.writes, seen.fit) = (writes, fit.as_ref().ok().map(|fit| (serial, *fit)).or(before));
        seen.trouble = fit.err();
        if urgent {
            self.voice.speak_now();
        }
    }

    /// Whether the peer is dead, has shut down, or has just stopped responding.
    pub(super) fn misses(&self, peer: &Peer) -> bool {
        peer.is_gone() || self.first_sign(peer).is_some()
    }

    /// Whether the primary should go standalone. Never while the group is moving to the peer, whose data would become
    /// stale.
    pub(super) fn is_troubled(&self, index: usize, copy: &Replica, peer: &Peer) -> bool {
        let group = &self.groups[index];
        let stays = group.hold().filter(|_| copy.seen.writes && self.fitness(index) != Fitness::NoCarrier);
        let tried = |up: bool| up || self.clock.due(group.account.since + TRIAL);
        copy.is_asked() && !group.is_stopping()
            || stays.is_some_and(|hold| self.misses(peer) || copy.is_apart() && tried(hold.up))
    }

    pub(super) fn steer(&mut self, index: usize) {
        let Some((copy, peer)) = self.replica(index) else { return };
        let (role, mut standing) = (self.role(index, copy, peer), copy.standing);
        // A peer that is several terms behind has lost its state, and perhaps its data too.
        let lags = copy.word_of(peer).is_some_and(|word| word.line.number + 1 < copy.line().number);
        let both = if copy.seen.writes { role == Role::Both } else { self.groups[index].is_free() };
        match copy.fit().filter(|_| role == copy.role()) {
            _ if role == Role::Alone => _ = standing.go_alone(),
            _ if copy.is_origin() => standing.complete = false,
            _ if lags => standing.complete = false,
            _ if self.groups[index].is_free() && standing.has_right() && copy.has_lost_its_log_tail(peer) => {
                standing.complete = true
            }
            Some(Fit::Complete) if both && standing.has_right() => standing.complete = true,
            Some(Fit::Behind(_)) if copy.seen.writes => standing.complete = false,
            _ => {}
        }
        let keep_primary = standing.has_right() && !standing.complete && self.could_go_back(index, copy, peer);
        let comparing = self.is_comparing(index, copy, peer);
        let group = self.groups[index].settings.id;
        let Some(copy) = &mut self.groups[index].copy else { return };
        copy.comparing_since = comparing.then_some(copy.comparing_since.unwrap_or(self.clock.now));
        if std::mem::replace(&mut copy.standing, standing) != standing {
            self.voice.speak_now();
        }
        if copy.steer.is_none() || role != copy.role() {
            copy.serials += 1;
        }
        let steer = Steer { serial: copy.serials, role, keep_primary };
        if copy.steer.replace(steer) != Some(steer) {
            self.outbox.push(Output::Steer { group, steer });
        }
        let alone = role == Role::Alone || copy.told_alone && !standing.complete && standing.has_right();
        if std::mem::replace(&mut copy.told_alone, alone) != alone && (alone || standing.complete) {
            self.tell_of_copy(index, if alone { CopyChange::Alone } else { CopyChange::Complete });
        }
        self.answer_handlers(index, role == Role::Alone);
    }

    /// Is the group starting here, with a peer that would catch up meanwhile and could then run it?
    fn could_go_back(&self, index: usize, copy: &Replica, peer: &Peer) -> bool {
        let group = &self.groups[index];
        let able = |claim: &Claim| matches!(claim.fitness, Fitness::Fit | Fitness::Unable) && !peer.is_leaving();
        let follows_early = copy.settings.reports && copy.report_of(peer).is_some();
        follows_early && group.here() == ClaimState::Starting && peer.claim(group.settings.id).is_some_and(able)
    }

    fn role(&self, index: usize, copy: &Replica, peer: &Peer) -> Role {
        let (group, standing) = (&self.groups[index], &copy.standing);
        if group.is_free() {
            // Rejoin only if the peer reports this replica as out of sync. Otherwise it may give the grant back in the
            // middle of the rejoin.
            let behind = copy.last_word(peer).is_some_and(|word| word.line == copy.line() && !word.complete);
            // Do not rejoin before the peer's database has been promoted.
            let promoted = copy.report_of(peer).is_some_and(|report| report.primary);
            let starts = |claim: &Claim| !promoted && matches!(claim.state, ClaimState::Want | ClaimState::Starting);
            let early =
                peer.claim(group.settings.id).is_some_and(starts) && !matches!(copy.role(), Role::Rejoin { .. });
            let follows = standing.is_outdated() && behind && !early && !self.is_maintained(group.settings.id);
            return if follows { Role::Rejoin { aside: standing.record.aside } } else { Role::Watch };
        }
        let entitled = standing.has_right() || copy.is_unruled(peer);
        let settled = matches!(self.shelf, Shelf::Written);
        match (copy.role(), copy.fit()) {
            (Role::Alone, _) if !entitled => Role::Watch,
            (Role::Watch | Role::Both | Role::Abort, _)
                if group.is_stopping() && (copy.is_apart() || copy.is_asked()) =>
            {
                Role::Abort
            }
            (Role::Abort, _) if !group.is_stopping() => Role::Watch,
            (role, _) if self.is_troubled(index, copy, peer) => match role {
                _ if entitled && settled => Role::Alone,
                Role::Rejoin { .. } => Role::Watch,
                role => role,
            },
            (_, Some(fit)) if copy.seen.writes && fit <= Fit::Behind(NEAR_BYTES) && group.hold().is_some() => {
                Role::Both
            }
            (Role::Rejoin { .. }, _) => Role::Watch,
            (role, _) => role,
        }
    }

    /// Handles a replication handler that has lost its peer and asks to continue standalone. `None` means that the
    /// answer follows later.
    pub(crate) fn asked_to_outdate(&mut self, id: AskId, key: &str) -> Option<Answer> {
        let until = self.clock.now + self.deadtime() + HANDLER_WAITS;
        let refused = |why: String| Some(Answer::Refused { why });
        let group = self.groups.iter_mut().find(|group| group.settings.key == key);
        let Some((free, copy)) = group.and_then(|group| Some((group.is_free(), group.copy.as_mut()?))) else {
            return refused(format!("there is no replicated group named {key} on this node"));
        };
        if free || copy.handlers.len() >= HANDLERS_MAX {
            return refused(format!("{} is not the primary of {key}", self.settings.me));
        }
        copy.handlers.push((id, until));
        None
    }

    pub(super) fn answer_handlers(&mut self, index: usize, alone: bool) {
        if !self.groups[index].copy.as_ref().is_some_and(Replica::is_asked) {
            return;
        }
        let why = self
            .awaits_right(index)
            .unwrap_or_else(|| "this node has not been allowed to write without its replica".to_owned());
        let over = self.groups[index].is_free() || self.groups[index].is_stopping() || self.is_overruled(index);
        let Some(copy) = &mut self.groups[index].copy else { return };
        for (id, _) in copy.handlers.extract_if(.., |(_, until)| alone || over || self.clock.due(*until)) {
            let said = format!("{} may write without its replica", self.settings.me);
            let answer = if alone { Answer::Done { said } } else { Answer::Refused { why: why.clone() } };
            self.outbox.push(Output::Answer { id, answer });
        }
    }
}
