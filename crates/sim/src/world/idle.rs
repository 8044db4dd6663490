//! Skips idle time in rehearsals, so that their cost does not depend on the heartbeat rate.
//!
//! A cluster is idle while its heartbeats and probe results do not change. Once the last change has
//! reached every node, each core's state is captured twice, a few heartbeats apart. Numbers that
//! differ between the two snapshots are periodic, and advance when the clock jumps. All other
//! timestamps stay, so pending timers still fire on time.

mod jump;
mod pending;

use crate::clock::{MS, SECOND};
use crate::network::SimLinkKind;
use crate::world::{ScheduledEvent, SimWorld};
use jump::Baseline;
use systole_types::{Beat, Input, Message, MessageBody, NetworkRequest, NetworkResponse, Output};

/// The longest delay of a frame on a network in good condition.
const LAN_LATENCY: u64 = MS;
/// Skipping idle time once costs as much as simulating this many heartbeat intervals.
const JUMP_COST: u64 = 10;
/// Skipping this much idle time saves work even with a long `keepalive`, because probes and urgent
/// heartbeats have their own intervals.
const LONG_JUMP: u64 = 5 * SECOND;
/// The number of simulation rounds that replication needs to react to a change: one each to run a
/// script action, commit a write and report the result.
const REPLICATION_ROUNDS: u32 = 3;

/// Tracks for how long a world has been idle.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdleTracker {
    /// Whether idle time is skipped. Off for random simulations and scenarios, which simulate every
    /// heartbeat.
    pub(crate) enabled: bool,
    /// The number of inputs that cores have handled: the cost of a simulation, independent of any
    /// machine.
    pub(crate) inputs: u64,
    /// When something other than an unchanged heartbeat or probe last happened.
    changed_at: u64,
    /// The earliest time of the next attempt to skip idle time.
    pub(crate) next_try: u64,
    baseline: Option<Baseline>,
    /// True if the last skip of idle time stopped just before a core's timer, which may change the
    /// core's state without any output.
    timer_pending: bool,
    /// The ARP probes that have ended since the last change.
    probes: Vec<ProbeRound>,
    replication_rounds: u32,
}

#[derive(Debug, Clone, Copy)]
struct ProbeRound {
    node: usize,
    group: usize,
    answered: bool,
    ended_at: u64,
}

impl IdleTracker {
    fn restart(&mut self, now: u64) {
        self.changed_at = now;
        self.next_try = now;
        self.baseline = None;
        self.timer_pending = false;
    }

    pub(crate) fn note_change(&mut self, now: u64) {
        self.restart(now);
        self.probes.clear();
        self.replication_rounds = 0;
    }

    /// Ends the idle period unless `event` is routine. Periodic checks are routine: if one finds
    /// something new, the resulting input to the core ends the idle period.
    pub(crate) fn note_event(&mut self, event: &ScheduledEvent, now: u64) {
        match event {
            ScheduledEvent::Arrive { .. }
            | ScheduledEvent::Witness { .. }
            | ScheduledEvent::Pings { .. }
            | ScheduledEvent::HostProbe { .. }
            | ScheduledEvent::NeighbourProbe { .. }
            | ScheduledEvent::LeaderCheck { .. }
            | ScheduledEvent::ArpProbe(_) => {}
            ScheduledEvent::Replication => self.replication_rounds += 1,
            _ => self.note_change(now),
        }
    }

    pub(crate) fn note_input(&mut self, input: &Input, now: u64) {
        self.inputs += 1;
        match input {
            Input::Tick
            | Input::Received { .. }
            | Input::Pinged { .. }
            | Input::Unreachable { .. }
            | Input::Reply(NetworkResponse::Probed { .. }) => {}
            _ => self.note_change(now),
        }
    }

    /// Ends the idle period unless a core's output is routine, such as a heartbeat that repeats
    /// `before`, the node's previous message.
    pub(crate) fn note_output(&mut self, output: &Output, before: Option<&Message>, now: u64) {
        match output {
            Output::Send(message) if before.is_some_and(|before| repeats(message, before)) => {}
            // The timer that ended the last skip may only have triggered this ARP probe. The
            // probe's result will show whether anything has changed.
            Output::Question(NetworkRequest::Probe { .. }) => self.timer_pending = false,
            Output::PersistGaps { .. } => {}
            _ => self.note_change(now),
        }
    }

    /// Records the result of a round of ARP probes. It ends the idle period unless an earlier round
    /// had the same result.
    pub(crate) fn note_probe(&mut self, node: usize, group: usize, answered: bool, now: u64) {
        let same = |round: &ProbeRound| (round.node, round.group) == (node, group);
        if !self
            .probes
            .iter()
            .any(|round| same(round) && round.answered == answered)
        {
            self.restart(now);
        }
        self.probes.retain(|round| !same(round));
        self.probes.push(ProbeRound {
            node,
            group,
            answered,
            ended_at: now,
        });
    }
}

/// Are both messages heartbeats that differ in sequence numbers only?
fn repeats(message: &Message, before: &Message) -> bool {
    let (Some(new), Some(old)) = (beat_of(message), beat_of(before)) else {
        return false;
    };
    let Beat {
        leaving,
        pings,
        back_within_ms,
        waits,
        neighbours: reachability,
        maintenance,
        vote,
        grants: copies,
        acks: hears,
        claims,
        ..
    } = new;
    (claims, vote, reachability, copies) == (&old.claims, &old.vote, &old.neighbours, &old.grants)
        && new.replicas == old.replicas
        && new.checks == old.checks
        && new.readiness == old.readiness
        && new.moves == old.moves
        && (leaving, pings, waits) == (&old.leaving, &old.pings, &old.waits)
        && (back_within_ms, maintenance) == (&old.back_within_ms, &old.maintenance)
        && hears
            .iter()
            .map(|peer| peer.generation)
            .eq(old.acks.iter().map(|peer| peer.generation))
}

fn beat_of(message: &Message) -> Option<&Beat> {
    match &message.body {
        MessageBody::Status { beat, .. } => beat.as_deref(),
        _ => None,
    }
}

impl SimWorld {
    /// The time in which a heartbeat is sent, and any answer to it has arrived.
    fn round_trip(&self) -> u64 {
        let longest = self
            .lengths
            .iter()
            .map(|(_, bytes)| *bytes as u64)
            .max()
            .unwrap_or(0);
        let latency = |link_kind: SimLinkKind| match link_kind {
            SimLinkKind::Lan => LAN_LATENCY,
            SimLinkKind::Serial { baud } => {
                crate::network::serial::QUEUE + longest * 10 * SECOND / baud
            }
        };
        self.keepalive_ns()
            + 2 * self
                .links
                .iter()
                .map(|(_, link_kind)| latency(*link_kind))
                .fold(LAN_LATENCY, u64::max)
    }

    /// Works towards skipping idle time: snapshots the cores, or skips if an earlier snapshot
    /// exists. Sets `next_try` for the next call.
    pub(crate) fn try_to_jump(&mut self, end: u64) {
        if self.idle.timer_pending {
            self.idle.restart(self.now);
        }
        let keepalive = self.keepalive_ns();
        let round_trip = self.round_trip();
        let settled = self.idle.changed_at + round_trip;
        if self.now < settled {
            self.idle.next_try = settled;
            return;
        }
        // Take the two snapshots a whole number of heartbeat intervals apart, so that both fall at
        // the same point of the heartbeat cycle.
        let window = round_trip.next_multiple_of(keepalive);
        let limit = self.next_change(round_trip).min(end);
        let shortest = (JUMP_COST * keepalive).min(LONG_JUMP.max(keepalive));
        let needed = shortest
            + if self.idle.baseline.is_some() {
                0
            } else {
                window
            };
        // Continue if ARP probes are repeating and no snapshot exists yet: they limit the time that
        // can be skipped only until the first snapshot is taken.
        let awaits_probe = self.idle.baseline.is_none() && !self.idle.probes.is_empty();
        if limit < self.now + needed && !awaits_probe {
            self.idle.next_try = limit.max(self.now + keepalive);
            return;
        }
        if let Some(arrival) = self.next_lan_arrival() {
            // Wait for frames in flight: a heartbeat that has arrived on only one link would make
            // the two snapshots of a core differ.
            self.idle.next_try = arrival;
            return;
        }
        let longest = limit.saturating_sub(self.now) / keepalive;
        let jumped = self.idle.baseline.take().and_then(|baseline| {
            let jumped = self.jump(&baseline, longest)?;
            self.idle.baseline = Some(baseline);
            Some(jumped)
        });
        match jumped {
            None => {
                self.idle.baseline = Baseline::of(self);
                self.idle.next_try = self.now + window;
            }
            Some(jumped) if jumped == longest => self.idle.next_try = limit,
            Some(_) => (self.idle.timer_pending, self.idle.next_try) = (true, self.now + window),
        }
    }
}
