//! The simulator's event loop: advances time from one event to the next, and checks the invariants
//! after each.

use crate::actions::fence::SimFenceRequest;
use crate::clock::{MS, SECOND};
use crate::network::arp_probe::ArpRound;
use crate::network::{NetworkConditions, SimLinkKind};
use crate::node::QueuedInput;
use crate::oracle::{ActiveNode, Invariant, InvariantViolation};
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{GroupCondition, HostCheckResult, Input, JobKind, QuorumRule};

/// A wake-up that is later than this counts as a stall, as in the daemon.
const STALL_NS: u64 = 100 * MS;
/// This many events without any time passing are an endless loop.
const AT_ONCE_MAX: u32 = 20_000;

impl SimWorld {
    /// Lets `span` nanoseconds pass.
    ///
    /// # Errors
    /// An invariant was violated. The simulation stops at that moment.
    pub fn run(&mut self, span: u64) -> Result<(), InvariantViolation> {
        let end = self.now + span;
        let mut at_once = 0;
        self.quiet = false;
        self.resume_host_probes();
        while let Some(next) = self.next_moment().filter(|at| *at <= end) {
            at_once = if next > self.now { 0 } else { at_once + 1 };
            if at_once > AT_ONCE_MAX {
                self.oracle.endless_loop(self.now, &self.nodes[0].name);
                return self.oracle.verdict();
            }
            self.count_time(next - self.now);
            self.now = next;
            self.process_due_event();
            if self.quiet {
                self.oracle.verdict()
            } else {
                self.check_invariants()
            }?;
        }
        self.count_time(end - self.now);
        self.now = end;
        Ok(())
    }

    /// Lets `span` nanoseconds pass without checking invariants, as rehearsals do.
    pub(crate) fn run_unchecked(&mut self, span: u64) {
        let end = self.now + span;
        let mut at_once = 0;
        self.idle.note_change(self.now);
        self.quiet = false;
        self.resume_host_probes();
        while let Some(next) = self
            .next_moment()
            .filter(|at| *at <= end && at_once <= AT_ONCE_MAX)
        {
            if self.idle.enabled && self.idle.next_try < next {
                self.now = self.now.max(self.idle.next_try);
                self.try_to_jump(end);
                continue;
            }
            at_once = if next > self.now { 0 } else { at_once + 1 };
            self.now = next;
            self.process_due_event();
            if !std::mem::replace(&mut self.quiet, true) {
                self.resume_host_probes();
                self.log_placement();
            }
        }
        self.now = end;
    }

    /// Advances to the next event and processes it.
    ///
    /// # Errors
    /// An invariant was violated.
    pub fn one_event(&mut self) -> Result<(), InvariantViolation> {
        if let Some(next) = self.next_moment() {
            self.count_time(next - self.now);
            self.now = next;
            self.process_due_event();
        }
        self.check_invariants()
    }

    fn next_moment(&self) -> Option<u64> {
        let queued = self.queue.next_at();
        let wakes = self
            .nodes
            .iter()
            .filter(|n| n.core.is_some())
            .map(|n| n.paused_until.unwrap_or(n.wake));
        queued
            .into_iter()
            .chain(wakes)
            .min()
            .map(|at| at.max(self.now))
    }

    /// Checks the invariants against the actual state.
    pub fn check_invariants(&mut self) -> Result<(), InvariantViolation> {
        self.resume_host_probes();
        self.log_placement();
        if !self.checks_invariants {
            return Ok(());
        }
        self.end_doubts();
        self.check_carrier();
        self.check_clients();
        self.check_led();
        self.check_rules();
        self.check_spared();
        // While a split brain or an unplugged cable lasts, check after every event, because the
        // cluster must react to them within a deadline.
        self.quiet = self.run_log.is_none()
            && self
                .nodes
                .iter()
                .all(|n| n.pulled.iter().all(|causes| *causes == 0));
        self.check_leaving();
        self.check_change_demands();
        for group in 0..self.plan.groups().len() {
            self.update_tally(group);
            self.check_reported_health(group);
            if self.nodes.iter().any(|n| n.resources[group].holds) {
                self.note_served(group);
            } else {
                self.check_unserved(group);
            }
            let mut active_nodes =
                (0..self.nodes.len()).filter(|i| self.nodes[*i].resources[group].holds);
            if let (Some(first), Some(second)) = (active_nodes.next(), active_nodes.next()) {
                self.quiet = false;
                let first = self.node_running_group(first, group);
                let second = self.node_running_group(second, group);
                let apart = self.impaired_since(first.node, second.node, self.now)
                    || self.impaired_since(second.node, first.node, self.now)
                    || self.receives_from_clone(first.node, second.node)
                    || self.receives_from_clone(second.node, first.node)
                    || self.conditions != NetworkConditions::default();
                let id = self.plan.groups()[group].id;
                self.oracle
                    .doubled((group, id), &first, &second, apart, self.now);
            } else {
                self.oracle.single(group);
            }
        }
        self.oracle.verdict()
    }

    /// Returns whether the node recently resumed from a stall, and so may be reading queued
    /// messages from a host that impersonates `other`.
    fn receives_from_clone(&self, index: usize, other: usize) -> bool {
        let window_start = self
            .now
            .saturating_sub(2 * nanos(self.plan.timing().deadtime()));
        self.oracle.cloned_at[other].is_some()
            && self.nodes[index]
                .away_at
                .is_some_and(|at| at >= window_start)
    }

    pub(crate) fn node_running_group(&self, index: usize, group: usize) -> ActiveNode {
        let node = &self.nodes[index];
        let resource = &node.resources[group];
        let stops = matches!(
            resource.job,
            Some((_, JobKind::Stop | JobKind::Yield | JobKind::Withdraw))
        );
        let stuck = resource.found == GroupCondition::Partial && resource.job.is_none()
            || self.is_stuck(index, group);
        ActiveNode {
            node: index,
            excused: !node.runs() || !node.hands_up || stops || stuck,
        }
    }

    fn process_due_event(&mut self) {
        if let Some(event) = self.queue.due(self.now) {
            self.dispatch(event);
            self.deliver_deferred_inputs();
            return;
        }
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            match node.paused_until {
                Some(until) if until <= self.now => self.resume(index),
                None if node.core.is_some() && node.wake <= self.now => {
                    self.input(index, Input::Tick)
                }
                _ => {}
            }
            self.deliver_deferred_inputs();
        }
    }

    /// Delivers the inputs that arose while a core was being polled.
    fn deliver_deferred_inputs(&mut self) {
        while let Some((index, hands_incarnation, input)) = self.deferred_inputs.pop() {
            if self.nodes[index].hands_incarnation == hands_incarnation {
                self.input(index, input);
            }
        }
    }

    fn dispatch(&mut self, event: ScheduledEvent) {
        self.quiet &= matches!(
            event,
            ScheduledEvent::Arrive { .. }
                | ScheduledEvent::HostProbe { .. }
                | ScheduledEvent::Witness { .. }
        );
        if let Some(until) = self.postponed_until(&event) {
            return self.push(until, event);
        }
        self.idle.note_event(&event, self.now);
        match event {
            ScheduledEvent::Arrive {
                from,
                to,
                link,
                parcel: frame,
            } => self.arrive(from, to, link, frame),
            ScheduledEvent::Task { node, id } => self.continue_task(node, id),
            ScheduledEvent::BatchDue { node } => self.deliver_batch(node),
            ScheduledEvent::ServiceExits {
                node,
                word,
                started_at,
            } => self.exit_service(node, &word, started_at),
            ScheduledEvent::ObserverRound { node, hands_life } => {
                self.run_observer_round(node, hands_life)
            }
            ScheduledEvent::MoveStep {
                node,
                hands_life,
                group,
                task,
            } => self.continue_move_step(node, hands_life, group, task),
            ScheduledEvent::HandsReady {
                node,
                life: incarnation,
                hands_life: hands_incarnation,
            } => self.hands_ready(node, incarnation, hands_incarnation),
            ScheduledEvent::HostProbe { node, other } => self.step_host_probe(node, other),
            ScheduledEvent::Witness { node, traffic } => {
                self.deliver_witness_traffic(node, *traffic)
            }
            ScheduledEvent::ArpProbe(round) => self.continue_arp_round(round),
            ScheduledEvent::Examined {
                node,
                hands_life: hands_incarnation,
                other,
                answered,
            } if self.nodes[node].hands_incarnation == hands_incarnation => {
                self.end_host_check(node, other, answered);
            }
            ScheduledEvent::NeighbourProbe {
                node,
                hands_life: hands_incarnation,
                id,
            } => self.probe_neighbours(node, hands_incarnation, id),
            ScheduledEvent::Released {
                node,
                hands_life: hands_incarnation,
            } => self.released(node, hands_incarnation),
            ScheduledEvent::Boot {
                node,
                life: incarnation,
            } if self.nodes[node].incarnation == incarnation => self.boot(node),
            ScheduledEvent::FaultEnds {
                trouble: fault,
                era,
            } if self.repair_count == era => self.set_fault(fault, false),
            ScheduledEvent::ElectionEnds { group, to, choice } => {
                self.finish_election(group, to, choice)
            }
            ScheduledEvent::LeaderCheck {
                node,
                hands_life: hands_incarnation,
            } => self.run_leader_checks(node, hands_incarnation),
            ScheduledEvent::Replication => self.replication_round(),
            ScheduledEvent::Fence(request) => self.finish_fence(request),
            ScheduledEvent::FaultPhase { id } => self.next_fault_phase(id),
            ScheduledEvent::Pings {
                node,
                life: incarnation,
            } => self.ping(node, incarnation),
            ScheduledEvent::WriteEnds {
                node,
                hands_life: hands_incarnation,
                kept: write,
                is_retry,
            } => self.finish_write(node, hands_incarnation, write, is_retry),
            ScheduledEvent::Replayed { to } => self.replay(to, false),
            ScheduledEvent::Fails { node, group, job } => self.service_may_fail(node, group, job),
            ScheduledEvent::FailureDetected {
                node,
                hands_life: hands_incarnation,
                group,
                down,
            } => self.report_service_failure(node, hands_incarnation, group, down),
            ScheduledEvent::ReactionDeadline {
                node,
                hands_life: hands_incarnation,
                group,
                down,
            } => self.check_service(node, hands_incarnation, group, down),
            ScheduledEvent::Expires { node, until } => self.expire(node, until),
            ScheduledEvent::Boot { .. }
            | ScheduledEvent::FaultEnds { .. }
            | ScheduledEvent::Examined { .. } => {}
        }
    }

    /// If `event` belongs to a frozen node's hands process, returns when to try the event again.
    /// The delay is at most a second, because a repair may end the freeze early.
    pub(crate) fn postponed_until(&self, event: &ScheduledEvent) -> Option<u64> {
        let (ScheduledEvent::Task { node, .. }
        | ScheduledEvent::ObserverRound { node, .. }
        | ScheduledEvent::MoveStep { node, .. }
        | ScheduledEvent::HandsReady { node, .. }
        | ScheduledEvent::ArpProbe(ArpRound { node, .. })
        | ScheduledEvent::Examined { node, .. }
        | ScheduledEvent::HostProbe { node, .. }
        | ScheduledEvent::NeighbourProbe { node, .. }
        | ScheduledEvent::LeaderCheck { node, .. }
        | ScheduledEvent::Fence(SimFenceRequest { node, .. })
        | ScheduledEvent::Released { node, .. }
        | ScheduledEvent::FailureDetected { node, .. }
        | ScheduledEvent::ReactionDeadline { node, .. }
        | ScheduledEvent::WriteEnds { node, .. }) = event
        else {
            return None;
        };
        let node = &self.nodes[*node];
        node.frozen
            .and(node.paused_until)
            .map(|until| (until + MS).min(self.now + SECOND))
    }

    /// Resumes a stalled heart process. As in the daemon, the core gets the stall first, then the
    /// queued inputs, then a tick.
    fn resume(&mut self, index: usize) {
        self.quiet = false;
        let now = self.now;
        self.idle.note_change(now);
        let node = &mut self.nodes[index];
        let mut since = node.away_at.unwrap_or(now);
        node.paused_until = None;
        if let Some((frozen, noticed)) = node.frozen {
            self.thaw(index, frozen, noticed);
            // The node's clock stood still during the freeze, so count a stall only from the time
            // at which the node was due to wake.
            since = self.nodes[index].wake;
        }
        let node = &mut self.nodes[index];
        node.away_at = Some(now);
        // Measure the stall on the node's clock, as the daemon does. If that clock runs 1% fast,
        // simulation time would understate a stall of 0.3 s by 3 ms, and the peer would be declared
        // dead that much too early.
        let late = node
            .clock
            .shows(now)
            .0
            .saturating_sub(node.clock.shows(node.wake).0);
        // Count only the time after the scheduled wake-up as stalled, since the node would have
        // slept until then anyway. Delays up to `STALL_NS` are ignored.
        if late > STALL_NS {
            node.paused_ns +=
                node.clock.shows(now).0 - node.clock.shows(since.max(node.wake).min(now)).0;
        }
        let waiting = std::mem::take(&mut node.waiting);
        // Frames that were forged during the stall are only read at this point.
        let forged = &mut self.oracle.forged_at[index];
        *forged = if forged.is_some_and(|at| at >= since) {
            Some(now)
        } else {
            *forged
        };
        self.trace(|w| format!("{}: heart runs again", w.nodes[index].name));
        if late > STALL_NS {
            self.input(
                index,
                Input::Stalled {
                    for_ms: late.div_ceil(MS),
                },
            );
        }
        if self.has_lapsed(index) {
            self.input(index, Input::AddressesExpired);
        }
        for one in waiting {
            match one {
                QueuedInput::Input(input) => self.input(index, input),
                QueuedInput::Frame {
                    at,
                    from,
                    link,
                    parcel: frame,
                } if from != index => self.receive((from, index), link, &frame, at),
                QueuedInput::Frame { .. } => {}
            }
        }
        self.input(index, Input::Tick);
    }

    /// Returns whether any fault after the time `since` could have made node `from` look dead to
    /// node `to`.
    pub(crate) fn impaired_since(&mut self, from: usize, to: usize, since: u64) -> bool {
        if !self.nodes[from].runs() || self.nodes[from].away_at.is_some_and(|at| at >= since) {
            return true;
        }
        if self.lossy_at.is_some_and(|at| at >= since) {
            return true;
        }
        // Noise can corrupt many consecutive heartbeats on a serial link.
        let noisy = self.conditions.noise > 0 || self.conditions_changed_at >= since;
        let works = |world: &mut SimWorld, link: usize| {
            let passes =
                world.passes(from, to, link) && !(noisy && world.links[link].1 != SimLinkKind::Lan);
            passes
                && world.shares_key(from, to)
                && world
                    .wire(from, to, link)
                    .cut_at
                    .is_none_or(|at| at < since)
        };
        let working = (0..self.links.len())
            .filter(|link| works(self, *link))
            .count();
        // The last working link may lose a few beats in a row, even at a low rate of loss.
        working == 0
            || working == 1 && (self.conditions.lost() > 0 || self.conditions_changed_at >= since)
    }

    /// Did the node lack carrier on all links at some moment in the last deadtime? A serial link
    /// reports no carrier.
    fn is_isolated(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let window_start = self
            .now
            .saturating_sub(nanos(node.settings.timing.deadtime()) / 100 * 97);
        // A new daemon cannot know of an earlier loss of carrier.
        let window_start = window_start.max(node.booted_at);
        let shown = self
            .links
            .iter()
            .all(|(_, link_kind)| *link_kind == SimLinkKind::Lan);
        node.pulled.iter().all(|causes| *causes > 0)
            || shown && node.unplugged_at.is_some_and(|at| at >= window_start)
    }

    /// Returns whether a third node has taken the group from `other`, and has not heard it since. That
    /// takeover was judged already, so the node that gets the group next needs no evidence of its own.
    fn was_taken_over(&self, index: usize, other: usize, group: usize) -> bool {
        let held_since = |node: usize| self.nodes[node].resources[group].held_since;
        (0..self.nodes.len())
            .filter(|third| ![index, other].contains(third))
            .any(|third| held_since(third) > held_since(other).max(self.silent_since(third, other)))
    }

    /// Returns whether the node has run for less than `deadtime`. Anything that it has then
    /// received from a long-silent peer must be a replay.
    fn is_young(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let age = node
            .own_time(self.now)
            .saturating_sub(node.clock.shows(node.booted_at).0);
        age < nanos(node.settings.timing.deadtime()) / 100 * 97
    }

    /// Returns when the node last heard `other`, or else when it booted.
    pub(crate) fn silent_since(&self, index: usize, other: usize) -> u64 {
        let heard_at = self.oracle.last_heard(index, other);
        heard_at.unwrap_or(self.nodes[index].booted_at)
    }

    /// A node cannot know that it was frozen until it receives a message sent after the freeze.
    pub(crate) fn is_unaware_of_freeze(&self, index: usize, other: usize) -> bool {
        let since = self.silent_since(index, other);
        let sent_at = self.oracle.last_received_sent_at(index, other);
        self.nodes[index].thawed_at >= Some(sent_at.map_or(since, |at| at.min(since)))
    }

    /// Counts the invariants that apply to the start of a group which the node does not hold.
    fn count_takeover(&mut self, index: usize) {
        let has_live_peer =
            (0..self.nodes.len()).any(|other| other != index && self.nodes[other].runs());
        let has_quorum_rule = self.nodes.len() > 2 || self.rule_of(index) != QuorumRule::Pair;
        self.oracle.applied.count(Invariant::S1);
        self.oracle.applied.count_if(Invariant::S4, has_live_peer);
        self.oracle.applied.count_if(Invariant::V1, has_quorum_rule);
    }

    /// Checks that a node may start a group.
    pub(crate) fn check_start(&mut self, index: usize, group: usize) {
        if self.nodes[index].legacy {
            return;
        }
        let own = self.nodes[index].own_time(self.now);
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|i| *i != index && self.nodes[*i].resources[group].holds)
            .collect();
        let had_it = self.has_own_group(index, group);
        if !had_it {
            self.count_takeover(index);
            self.check_start_conditions(index, group);
        }
        // The operator's word also covers a failed stop of which nothing is left.
        for other in (0..self.nodes.len()).filter(|it| *it != index && !others.contains(it)) {
            self.apply_operator_confirmation(index, other, group);
        }
        for other in others {
            if self.apply_operator_confirmation(index, other, group) {
                continue;
            }
            let since = self.silent_since(index, other);
            // A node without any carrier must assume that it is the one that is cut off.
            let isolated = self.is_isolated(index) && !self.was_taken_over(index, other, group);
            // A replayed report of isolation lets a vote replace the wait. V1 judges that vote.
            let has_vote = !self.acts_as_pair(index) && self.plan.third_voter().is_some();
            let young = self.oracle.last_heard(index, other).is_none()
                && self.is_young(index)
                && !(has_vote && self.oracle.may_believe_forgery(index, self.now));
            // A machine that answers no probe, and whose cable loses its signal at the same moment,
            // looks like one that lost power.
            let received_own = self.oracle.last_received_own(index, other);
            let none = |host_probe| matches!(host_probe, HostCheckResult::None { .. });
            let probes_unanswered = self.oracle.observations[index]
                .host_probes_since(other, received_own)
                .any(none)
                && self.impaired_since(index, other, since);
            let explained = !isolated
                && !young
                && (probes_unanswered || self.impaired_since(other, index, since));
            if self.is_unaware_of_freeze(index, other) {
                continue;
            }
            let names = (
                self.nodes[index].name.clone(),
                self.nodes[other].name.clone(),
            );
            let id = self.nodes[index].settings.groups[group].id;
            let least = self.least_silence(index, other);
            self.oracle.started(
                index,
                other,
                id,
                had_it,
                explained,
                (own, least),
                self.now,
                &names,
            );
            if !had_it {
                self.check_vote(index, other, group);
                self.check_left(index, other, group);
                self.check_arp_probe(index, other, group);
            }
        }
    }
}
