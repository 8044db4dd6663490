//! Checks invariant W3: probes of neighbouring hosts never move a group off a node that clients can
//! reach, and no group stays on an unreachable node while its peer is reachable.

use crate::clock::{MS, SECOND};
use crate::network::NetworkConditions;
use crate::oracle::Invariant;
use crate::run::nanos;
use crate::world::SimWorld;
use systole_types::{Event, Fitness, GroupCause, GroupId, StartCause, StopCause};

impl SimWorld {
    /// Returns the link that carries a group's address.
    fn link_of(&self, group: usize) -> Option<usize> {
        let interface = self.plan.groups().get(group)?.interfaces.first()?;
        self.links
            .iter()
            .position(|(name, _)| *name.0 == **interface)
    }

    /// Counts a move away from a node that reaches fewer hosts. Such a move delays later ones. Heartbeats
    /// do not say why a group is released, so the new node also counts a move that had another cause.
    pub(crate) fn note_connectivity_move(&mut self, index: usize, event: &Event) {
        let Event::Group {
            cause: Some(cause), ..
        } = event
        else {
            return;
        };
        match cause {
            GroupCause::Start(StartCause::PeerCutOff)
            | GroupCause::Stop {
                cause: StopCause::CutOff,
                ..
            } => self.cut_off += 1,
            GroupCause::Start(StartCause::PeerFewerPings)
            | GroupCause::Stop {
                cause: StopCause::FewerPings,
                ..
            } => self.ping_moves[index] += 1,
            _ => {}
        }
    }

    /// Returns an upper bound on the number of moves for lack of connectivity.
    pub(crate) fn connectivity_moves(&self) -> u64 {
        self.ping_moves.iter().max().unwrap_or(&0) + self.cut_off
    }

    /// Checks that a node which stops a group because it is cut off really is cut off. Also records
    /// an operator's move to an unreachable node.
    pub(crate) fn check_cut_off(
        &mut self,
        index: usize,
        group: GroupId,
        cause: StopCause,
        to: Option<usize>,
    ) {
        let Some(group_index) = self.plan.groups().iter().position(|g| g.id == group) else {
            return;
        };
        let Some(link) = self.link_of(group_index) else {
            return;
        };
        if cause == StopCause::Operator
            && let Some(to) = to
            && !self.is_reached(to, link)
        {
            self.oracle.observations[to]
                .moved_while_unreachable
                .insert(group_index);
        }
        if cause != StopCause::CutOff {
            return;
        }
        // Excuse the node if the network changed very recently: it cannot know of the change yet,
        // and has had no time to repeat lost probes.
        let changed = self
            .oracle
            .ports_at
            .max(self.nodes[index].environment.cable_changed_at[link])
            .max(Some(self.conditions_changed_at).filter(|at| *at > 0));
        let just_changed = changed.is_some_and(|at| self.now - at < 2 * SECOND);
        self.oracle.applied.count_if(
            Invariant::W3,
            !just_changed && self.conditions == NetworkConditions::default(),
        );
        if self.is_reached(index, link)
            && !just_changed
            && self.conditions == NetworkConditions::default()
        {
            let what = format!(
                "{} stops {group} as cut off, but clients reach it",
                self.nodes[index].name
            );
            self.oracle.violate(Invariant::W3, self.now, what);
        }
    }

    /// Checks that no group stays on an unreachable node while a reachable node could run it.
    pub(crate) fn check_clients(&mut self) {
        if self.nodes.len() != 2
            || self.nodes.iter().all(|node| {
                node.environment
                    .blocked_ports
                    .iter()
                    .all(|causes| *causes == 0)
            })
        {
            return self
                .oracle
                .observations
                .iter_mut()
                .for_each(|observed| observed.unreached.clear());
        }
        for group in 0..self.plan.groups().len() {
            let Some(link) = self.link_of(group) else {
                continue;
            };
            for index in 0..self.nodes.len() {
                let other = 1 - index;
                let holds = self.nodes[index].resources[group].holds;
                if self.is_reached(index, link) {
                    self.oracle.observations[index]
                        .moved_while_unreachable
                        .remove(&group);
                }
                // A group may stay on an unreachable node if an operator moved it there.
                let stranded = holds
                    && !self.is_in_maintenance(index)
                    && !self.oracle.observations[index]
                        .moved_while_unreachable
                        .contains(&group)
                    && !self.is_reached(index, link)
                    && self.is_reached(other, link)
                    && self.can_compare_connectivity(index, other, group);
                if !stranded {
                    self.oracle.observations[index].unreached.remove(&group);
                    continue;
                }
                self.quiet = false;
                self.oracle.applied.count_if(
                    Invariant::W3,
                    !self.oracle.observations[index]
                        .unreached
                        .contains_key(&group),
                );
                let since = *self.oracle.observations[index]
                    .unreached
                    .entry(group)
                    .or_insert(self.now);
                // Allow for a missed heartbeat, five rounds of probes, and a round trip to the
                // peer.
                let timing = self.plan.timing();
                let allowed = nanos(timing.deadtime())
                    .max(3 * nanos(timing.keepalive()) + 6 * SECOND)
                    + 2 * SECOND;
                if self.now - since > allowed {
                    let ms = (self.now - since) / MS;
                    let name = &self.nodes[index].name;
                    let what = format!(
                        "{name} keeps group {group} for {ms} ms although no client reaches it"
                    );
                    self.oracle.violate(Invariant::W3, self.now, what);
                }
            }
        }
    }

    /// Can the two nodes compare their connectivity undisturbed over another link, and could
    /// `other` run the group?
    pub(crate) fn can_compare_connectivity(
        &self,
        index: usize,
        other: usize,
        group: usize,
    ) -> bool {
        let active_node = &self.nodes[index];
        let taker = &self.nodes[other];
        let settings = &taker.settings.groups[group];
        let timeout = nanos(self.plan.timing().keepalive()) * 3 / 2;
        let hears = |to: usize, from: usize| {
            self.oracle
                .last_heard(to, from)
                .is_some_and(|at| self.now - at < timeout)
        };
        let claim = |beat: &std::sync::Arc<systole_types::Beat>| {
            let claim = beat.claims.iter().find(|claim| claim.group == settings.id);
            !beat.leaving
                && claim
                    .is_some_and(|claim| claim.fitness == Fitness::Fit && !claim.state.is_held())
        };
        let healthy = |node: &crate::node::SimNode| {
            node.runs()
                && node.hands_up
                && !node.legacy
                && node.pulled.iter().all(|causes| *causes == 0)
                && node.next_settings.is_none()
        };
        self.router_down == 0
            && self.plan.hosts().is_empty()
            && self.conditions == NetworkConditions::default()
            && self.lossy_at.is_none_or(|at| at < self.now)
            && healthy(active_node)
            && healthy(taker)
            && active_node.settings.digest == taker.settings.digest
            && !self.oracle.is_cloned(index, self.now)
            && !self.oracle.is_cloned(other, self.now)
            && hears(index, other)
            && hears(other, index)
            && !self.is_stuck(index, group)
            // Skip the check while a job runs on the active node, because a stop takes as long as
            // its agent needs.
            && active_node.resources[group].job.is_none()
            && self.oracle.observations[other].beat.as_ref().is_some_and(claim)
    }
}
