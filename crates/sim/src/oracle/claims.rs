//! Compares what nodes report about their groups (claims) with the actual state: an idle node has
//! no address, a group reported as running does run, and a later start has a higher epoch (start
//! counter).

use super::Invariant;
use crate::clock::{MS, SECOND};
use crate::world::SimWorld;
use std::collections::{BTreeMap, BTreeSet};
use systole_types::api::output::GroupChange;
use systole_types::{
    Beat, Claim, ClaimState, Event, Failback, Generation, GroupCause, GroupCondition, GroupId,
    Message, MessageBody, NodeName, Sequence, StopCause,
};

/// The longest time for which a node may report a group as starting or stopping while no job is
/// working on it.
const WITHOUT_JOB_MAX_NS: u64 = 3 * SECOND;

/// The claims (group states in heartbeats) that a node has sent and received since it booted.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClaimHistory {
    sent: BTreeMap<GroupId, Claim>,
    /// The state that each peer last reported for each group.
    received: BTreeMap<(usize, GroupId), Claim>,
    /// For each peer, the generation and sequence number of the heartbeat that `heard` was taken
    /// from.
    numbers: BTreeMap<usize, (Generation, Sequence)>,
    /// The peers that last reported that they are shutting down.
    leaving: BTreeSet<usize>,
    /// For each peer and group, the report of running it that had the highest epoch (start
    /// counter). Replayed heartbeats count, because one that was never delivered looks new.
    held: BTreeMap<(usize, GroupId), Claim>,
    /// The configuration digests in all heartbeats received, including replays.
    digests: BTreeSet<(usize, u32)>,
    /// When the node's last long stall ended, in its running time (its clock minus stalls).
    woke_own: Option<u64>,
    /// Since when the node has reported each group as starting or stopping while no job was working
    /// on it.
    without_job_since: BTreeMap<GroupId, u64>,
}

impl ClaimHistory {
    /// Records an authentic heartbeat of any age.
    pub(super) fn note_any_beat(&mut self, from: usize, beat: &Beat) {
        self.digests.insert((from, beat.configuration));
        for claim in beat.claims.iter().filter(|claim| claim.state.runs()) {
            let held = self
                .held
                .entry((from, claim.group))
                .or_insert_with(|| claim.clone());
            if claim.epoch > held.epoch {
                held.clone_from(claim);
            }
        }
    }

    /// Forgets the group states reported by peer `from`, because the node may rightly distrust that
    /// peer's messages.
    pub(super) fn doubt(&mut self, from: usize) {
        self.received.retain(|(who, _), _| *who != from);
    }

    /// Records a replayed message. If the node has not seen it before, it may adopt the message's
    /// outdated group states, so the states recorded for that peer are dropped.
    pub(super) fn note_replayed(&mut self, from: usize, number: (Generation, Sequence)) {
        if self.numbers.get(&from) < Some(&number) {
            self.doubt(from);
        }
    }

    /// Returns the state that the node last reported for the group in a heartbeat.
    pub(super) fn own_claim(&self, group: GroupId) -> Option<&Claim> {
        self.sent.get(&group)
    }

    /// Returns the group's state in the last heartbeat received from peer `from`.
    pub(super) fn peer_claim(&self, from: usize, group: GroupId) -> Option<&Claim> {
        self.received.get(&(from, group))
    }

    /// Returns the groups that a peer last claimed to hold.
    fn held_by(&self, from: usize) -> Vec<GroupId> {
        let held = self
            .received
            .iter()
            .filter(|((who, _), claim)| *who == from && claim.state.is_held());
        held.map(|((_, group), _)| *group).collect()
    }

    /// Returns the node's running time at the end of its last long stall.
    pub(super) fn woke(&self) -> Option<u64> {
        self.woke_own
    }

    pub(super) fn is_leaving(&self, node: usize) -> bool {
        self.leaving.contains(&node)
    }

    /// Records the group states in a recently sent heartbeat, unless a newer heartbeat has arrived.
    /// A newer message of another kind does not make it outdated.
    pub(super) fn received(&mut self, from: usize, number: (Generation, Sequence), beat: &Beat) {
        if self.numbers.get(&from) >= Some(&number) {
            return;
        }
        self.numbers.insert(from, number);
        if beat.leaving {
            self.leaving.insert(from);
        } else {
            self.leaving.remove(&from);
        }
        self.received
            .retain(|(who, id), _| *who != from || has_claim(beat, *id));
        for claim in &beat.claims {
            self.received.insert((from, claim.group), claim.clone());
        }
    }
}

/// A heartbeat has no claim for a group that a reload has removed.
fn has_claim(beat: &Beat, group: GroupId) -> bool {
    beat.claims.iter().any(|claim| claim.group == group)
}

impl SimWorld {
    /// Checks the group states in a node's outgoing heartbeat against the actual state.
    pub(crate) fn check_claims(&mut self, index: usize, message: &Message) {
        self.check_beat(index, message);
        let MessageBody::Status {
            beat: Some(beat), ..
        } = &message.body
        else {
            return;
        };
        if self.nodes[index].legacy {
            return;
        }
        let core = self.nodes[index].core.as_ref();
        if message.sequence.is_none()
            || core.is_none_or(|core| core.newest_beat() != message.sequence)
        {
            return;
        }
        if self.has_haresources() {
            self.check_claimed_resources(index, beat);
            let sent = &mut self.oracle.claims[index].sent;
            sent.retain(|id, _| has_claim(beat, *id));
        }
        for claim in &beat.claims {
            let Some(group) = self.plan.groups().iter().position(|g| g.id == claim.group) else {
                continue;
            };
            let before = self.oracle.claims[index]
                .sent
                .insert(claim.group, claim.clone());
            if before.as_ref().map(|b| b.state) != Some(claim.state) {
                self.check_change(index, group, before.as_ref(), claim);
            }
            self.check_work(index, group, claim);
        }
    }

    /// Returns whether the node starts a group that it never released: one left running across a
    /// daemon restart, or one whose hand-over failed. Such a start does not raise the group's
    /// epoch.
    fn completes(&self, index: usize, group: usize, before: Option<&Claim>) -> bool {
        let observed = &self.oracle.observations[index];
        let Some(before) = before.filter(|before| before.state == ClaimState::Stopping) else {
            return false;
        };
        observed.leftovers.contains_key(&before.group) || observed.not_handed_over.contains(&group)
    }

    /// Returns whether the node has the group, or has kept its claim although the group was stopped by
    /// hand.
    pub(crate) fn has_own_group(&self, index: usize, group: usize) -> bool {
        let resource = &self.nodes[index].resources[group];
        let claim = self.oracle.claims[index].own_claim(self.plan.groups()[group].id);
        let is_claimed = claim.is_some_and(|claim| claim.state == ClaimState::Running);
        resource.holds || resource.taken_away || resource.was_found_taken_away && is_claimed
    }

    fn check_change(&mut self, index: usize, group: usize, before: Option<&Claim>, claim: &Claim) {
        let resource = &self.nodes[index].resources[group];
        let name = &self.nodes[index].name;
        let key = claim.group;
        let received = self.oracle.claims[index]
            .received
            .iter()
            .filter(|((_, id), _)| *id == key);
        let highest = received
            .map(|(_, c)| c.epoch)
            .chain(before.map(|b| b.epoch))
            .max()
            .unwrap_or(0);
        self.oracle
            .applied
            .count_if(Invariant::S3, claim.state == ClaimState::Starting);
        self.oracle
            .applied
            .count_if(Invariant::S7, !claim.state.is_held());
        let violation = match claim.state {
            ClaimState::Idle | ClaimState::Want if resource.holds => Some((
                Invariant::S7,
                format!("{name} claims not to hold {key}, but does"),
            )),
            // Wrongly reporting a group as running is excused if its agent faked the start, or if
            // its service died: the node detects that only later (invariant L11).
            ClaimState::Running
                if resource.found != GroupCondition::Running
                    && !resource.lied
                    && resource.down.is_none()
                    && !self.is_in_maintenance(index) =>
            {
                Some((
                    Invariant::L2,
                    format!("{name} claims that {key} runs, but it does not"),
                ))
            }
            ClaimState::Starting
                if !before.is_some_and(|b| b.state.runs())
                    && claim.epoch <= highest
                    && !self.completes(index, group, before) =>
            {
                let what = format!(
                    "{name} starts {key} with epoch {}, and knows epoch {highest}",
                    claim.epoch
                );
                Some((Invariant::S3, what))
            }
            _ => None,
        };
        if let Some((rule, what)) = violation {
            self.oracle.violate(rule, self.now, what);
        }
    }

    /// Returns whether the claim can be that of a group which the previous daemon left running, and
    /// whose addresses have not expired.
    fn is_leftover_claim(&self, index: usize, claim: &Claim) -> bool {
        let until = self.oracle.observations[index].leftovers.get(&claim.group);
        claim.state == ClaimState::Stopping
            && until.is_some_and(|until| self.nodes[index].clock.shows(self.now).0 < *until)
    }

    /// Returns whether a new daemon has yet to learn from its peers that it may keep the group.
    pub(crate) fn awaits_adoption(&self, index: usize, group: usize) -> bool {
        let claim = self.oracle.claims[index].own_claim(self.plan.groups()[group].id);
        self.nodes[index].resources[group].job.is_none()
            && claim.is_some_and(|claim| self.is_leftover_claim(index, claim))
    }

    /// Checks that a job exists for a group that is claimed as starting or stopping.
    fn check_work(&mut self, index: usize, group: usize, claim: &Claim) {
        let node = &self.nodes[index];
        let under_way = matches!(claim.state, ClaimState::Starting | ClaimState::Stopping);
        // A group left running by the previous daemon is reported as stopping, without a job, while
        // the node waits for its peers. That is allowed until the group's addresses expire.
        let awaits_peers = self.is_leftover_claim(index, claim);
        // The supervisor stops a removed group without a job.
        let is_removed = !self.is_configured(index, group);
        let excused = awaits_peers || is_removed || self.is_in_maintenance(index);
        let history = &mut self.oracle.claims[index];
        if !under_way || excused || !node.hands_up || node.resources[group].job.is_some() {
            history.without_job_since.remove(&claim.group);
            return;
        }
        let since = *history
            .without_job_since
            .entry(claim.group)
            .or_insert(self.now);
        if self.now - since > WITHOUT_JOB_MAX_NS {
            let ms = (self.now - since) / MS;
            let what = format!(
                "{} is {:?} {} for {ms} ms, and no job does it",
                node.name, claim.state, claim.group
            );
            self.oracle.violate(Invariant::L2, self.now, what);
        }
    }

    /// Checks an event that a node reports.
    pub(crate) fn check_event(&mut self, index: usize, event: &Event) {
        self.note_takeover(index, event);
        if let Event::Group {
            group,
            change: GroupChange::Acquiring,
            ..
        } = event
        {
            self.check_host_probe(index, *group);
        }
        self.note_handover(event);
        self.note_presence(index, event);
        self.note_connectivity_move(index, event);
        match event {
            // The invariants do not apply to a legacy peer.
            _ if self.nodes[index].legacy => {}
            Event::Stalled { .. } => {
                let own = self.nodes[index].own_time(self.now);
                self.oracle.claims[index].woke_own = Some(own);
            }
            Event::MoveRefused { group, .. } => self.check_refused_move(index, *group),
            Event::PeerDead { node, .. } => self.check_death(index, node),
            Event::PeerRestarted { node, .. } => self.note_incarnation(node, index),
            Event::LinkDead { node, link } => self.check_link(index, node, link),
            Event::Group {
                group,
                change: GroupChange::Retried,
                ..
            } => self.check_retry(index, *group),
            event => self.check_release(index, event),
        }
    }

    /// Checks invariant S5: a peer is declared dead only after `deadtime`, or the shorter timeout
    /// computed in early.rs. Only time in which the node was running counts, since the peer's last
    /// message and the node's last long stall.
    fn check_death(&mut self, index: usize, peer: &NodeName) {
        let Some(other) = self.nodes.iter().position(|n| n.name == *peer) else {
            return;
        };
        self.note_death(other, index);
        let held = self.oracle.claims[index].held_by(other);
        self.oracle.observations[index]
            .peer_held_at
            .extend(held.into_iter().map(|group| (group, self.now)));
        let node = &self.nodes[index];
        let own = node.own_time(self.now);
        // This checker ignores messages from a peer whose sequence numbers have gone backwards, so
        // it cannot measure that peer's silence.
        let unheard =
            self.oracle.is_forgetful(other) && self.oracle.last_heard(index, other).is_none();
        if unheard || self.oracle.is_cloned(other, self.now) {
            return;
        }
        let needed = self.least_silence(index, other) / 100 * 99;
        // A message from before this daemon's start may be a replay, and needs confirmation.
        let is_current = self
            .oracle
            .last_received_sent_at(index, other)
            .is_none_or(|at| at >= node.booted_at);
        let received = self
            .oracle
            .last_received_own(index, other)
            .filter(|_| is_current);
        let since = received
            .into_iter()
            .chain(self.oracle.claims[index].woke_own)
            .max();
        if let Some(since) = since.filter(|since| own.saturating_sub(*since) < needed) {
            let ms = own.saturating_sub(since) / MS;
            let least = needed / MS;
            let what = format!(
                "{} declares {peer} dead after {ms} ms of its own running time, but {least} ms are required",
                node.name
            );
            self.oracle.violate(Invariant::S5, self.now, what);
        }
        if let Some(since) = since {
            self.oracle.applied.count(Invariant::S5);
            self.check_early(index, other, own.saturating_sub(since));
        }
    }

    /// Checks the cause for which a node stops a group.
    fn check_release(&mut self, index: usize, event: &Event) {
        let Event::Group {
            group,
            change,
            cause,
            ..
        } = event
        else {
            return;
        };
        let releasing = &mut self.oracle.observations[index].releasing;
        if *change != GroupChange::Releasing {
            if !matches!(
                change,
                GroupChange::LeftFailed | GroupChange::Refused | GroupChange::Unfit
            ) {
                releasing.remove(group);
            }
            return;
        }
        // A stop that resumes after a restart of the hands process is not a new decision.
        let again = !releasing.insert(*group);
        if again
            || self.oracle.claims[index]
                .own_claim(*group)
                .is_some_and(|claim| claim.state == ClaimState::Stopping)
        {
            return;
        }
        let Some(GroupCause::Stop { cause, to }) = cause else {
            return;
        };
        self.excuse_release(index, *group, *cause);
        self.note_voluntary_stop(*group, *cause);
        self.note_stop_cause(index, *group, *cause);
        let to = self
            .nodes
            .iter()
            .position(|node| Some(&node.name) == to.as_ref());
        match (cause, to) {
            (StopCause::Failback, _) => {
                self.failbacks += 1;
                return self.check_failback(index, *group);
            }
            (StopCause::SplitBrain, _) => return self.check_conflict(index, *group),
            (StopCause::NoQuorum, _) => self.check_lease(index),
            (StopCause::NoCarrier, _) => self.oracle.carrier_losses += 1,
            (StopCause::FewerPings, Some(other)) => self.check_reach(index, *group, other),
            (StopCause::NotLeader, _) => self.check_led_release(index, *group, to),
            _ => {}
        }
        self.check_cut_off(index, *group, *cause, to);
        self.check_handover(index, *group, *cause, to);
    }

    /// Checks S10: a group fails back only if that is configured, and only to a home node that has
    /// been up for deadtime.
    fn check_failback(&mut self, index: usize, id: GroupId) {
        let Some(group) = self.plan.groups().iter().position(|g| g.id == id) else {
            return;
        };
        let Some(home) = self.plan.groups()[group].home().cloned() else {
            return;
        };
        let Some(home) = self.nodes.iter().position(|n| n.name == home) else {
            return;
        };
        let settings = &self.nodes[index].settings;
        // A node that was stalled while the home node was down cannot notice that outage if the
        // home node returns with the same generation (start counter).
        let was_stalled = |cut: u64| self.nodes[index].away_at.is_some_and(|at| at >= cut);
        let missed_boot = self.answers[home].lost_at.is_some_and(was_stalled);
        self.oracle.applied.count(Invariant::S10);
        let uptime = self.now - self.nodes[home].booted_at;
        // Both clocks may be wrong by a percent.
        let needed = crate::run::nanos(settings.timing.deadtime()) / 100 * 97;
        let why = if settings.failback == Failback::Off {
            "although auto_failback is off".to_owned()
        } else if self.is_placed_by_hand(index, group, home) {
            "although an operator has sent it there".to_owned()
        } else if uptime < needed && !missed_boot && !self.nodes[home].legacy {
            format!("{} ms after it was booted", uptime / MS)
        } else {
            return;
        };
        let what = format!(
            "{} fails {id} back to {} {why}",
            self.nodes[index].name, self.nodes[home].name
        );
        self.oracle.violate(Invariant::S10, self.now, what);
    }

    /// Checks invariant S3: a split brain is won by the node with the higher epoch (the group's
    /// start counter) or, in a tie, by the group's preferred node.
    fn check_conflict(&mut self, index: usize, id: GroupId) {
        let history = &self.oracle.claims[index];
        let Some(ours) = history.sent.get(&id).map(|claim| claim.epoch) else {
            return;
        };
        let files = &self.nodes[index].settings;
        let settings = files.groups.iter().find(|g| g.id == id);
        // A tie goes to the preferred node. Nodes with different configurations may disagree on
        // that, so their configuration digests are compared first.
        let rank = |name: &NodeName| settings.and_then(|g| g.rank(name)).unwrap_or(usize::MAX);
        // Use the configuration digest from the node's last heartbeat, because a changed
        // configuration takes effect only at the next start.
        let digest = self.oracle.observations[index]
            .beat
            .as_ref()
            .map_or(files.digest, |beat| beat.configuration);
        let me = (digest, rank(&self.nodes[index].name));
        // The node may have seen the peer's current configuration digest, or an older one in a
        // replayed heartbeat.
        let digests = |node: usize| {
            history
                .digests
                .iter()
                .filter(move |(who, _)| *who == node)
                .map(|(_, digest)| *digest)
        };
        let first = |node: usize| {
            let now = self.nodes[node].settings.digest;
            let rank = rank(&self.nodes[node].name);
            digests(node).chain([now]).any(|digest| (digest, rank) < me)
        };
        let better = |other: usize| {
            // Consider every state of the group that the node may have seen from the peer:
            // received, replayed, or the current one, which a late frame may have delivered.
            let of = (other, id);
            let claims = [
                history.received.get(&of),
                history.held.get(&of),
                self.oracle.claims[other].sent.get(&id),
            ];
            let mut claims = claims
                .into_iter()
                .flatten()
                .filter(|claim| claim.state.runs());
            claims.any(|c| c.epoch > ours || c.epoch == ours && first(other))
        };
        if !(0..self.nodes.len()).any(|other| other != index && better(other)) {
            let what = format!(
                "{} gives {id} up although no other holder has precedence",
                self.nodes[index].name
            );
            self.oracle.violate(Invariant::S3, self.now, what);
        }
    }
}
