//! Skips idle time: moves each node's core forward without simulating the heartbeats in between.

use crate::node::SimNode;
use crate::node::logic::NodeLogic;
use crate::world::SimWorld;
use std::sync::Arc;
use systole_core::Cluster;
use systole_snapshot::{CoreSnapshot, Number};
use systole_types::{Input, Message, MessageBody, Output};

/// How far a sequence number in a core's state may lag behind the newest heartbeat at the start of
/// the idle period, and still be advanced when time is skipped.
const SEQUENCE_LAG: u64 = 256;

/// Snapshots of the running nodes' cores at the start of an idle period.
#[derive(Debug, Clone)]
pub(super) struct Baseline {
    pub(super) at: u64,
    cores: Vec<CoreState>,
}

#[derive(Debug, Clone)]
struct CoreState {
    node: usize,
    snapshot: CoreSnapshot,
    newest_beat: u64,
}

/// The sequence numbers of the heartbeats that one node has sent since the idle period began.
#[derive(Debug, Clone, Copy)]
struct SequenceRange {
    first: u64,
    last: u64,
}

/// How far timestamps and sequence numbers advance when idle time is skipped.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shift<'a> {
    pub(super) span: u64,
    /// The idle time that was simulated in full since the first snapshot of the cores.
    observed: u64,
    sequences: &'a [SequenceRange],
}

impl Baseline {
    /// Takes a snapshot of every running core, or returns `None` if that is impossible for one of
    /// them.
    pub(super) fn of(world: &mut SimWorld) -> Option<Baseline> {
        // Send each core a tick so that its state is current for the snapshot. Its last input may
        // have been a duplicate frame, which updates nothing.
        for node in 0..world.nodes.len() {
            if world.nodes[node].runs() {
                world.input(node, Input::Tick);
            }
        }
        let state = |(node, machine): (usize, &SimNode)| {
            let Some(NodeLogic::Systole(core)) = &machine.core else {
                return None;
            };
            Some(CoreState {
                node,
                snapshot: CoreSnapshot::of(core).ok()?,
                newest_beat: core.newest_beat().0,
            })
        };
        let cores = world
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| node.runs())
            .map(state);
        Some(Baseline {
            at: world.now,
            cores: cores.collect::<Option<_>>()?,
        })
    }
}

impl Shift<'_> {
    /// Adds the count of skipped heartbeats to `number` if it is a recent sequence number, and
    /// otherwise returns it unchanged. The count matters, because a peer that was cut off treats a
    /// large gap differently from a small one.
    fn sequence(self, number: u64, lag: u64) -> u64 {
        let range = self
            .sequences
            .iter()
            .find(|range| (range.first.saturating_sub(lag)..=range.last).contains(&number));
        let skipped =
            |range: &SequenceRange| u128::from(range.last - range.first) * u128::from(self.span);
        number
            + range.map_or(0, |range| {
                (skipped(range) / u128::from(self.observed)) as u64
            })
    }

    /// Advances the sequence numbers of a message in flight.
    pub(super) fn message(self, message: &mut Message) {
        if let Some(number) = &mut message.sequence {
            number.0 = self.sequence(number.0, 0);
        }
        if let MessageBody::Status {
            beat: Some(beat), ..
        } = &mut message.body
        {
            Arc::make_mut(beat)
                .acks
                .iter_mut()
                .for_each(|peer| peer.sequence.0 = self.sequence(peer.sequence.0, 0));
        }
    }
}

impl SimWorld {
    /// Skips up to `longest` heartbeat intervals, stopping before any core's timer expires. Returns
    /// the number skipped, or `None` if the cores have changed since the snapshots in `baseline`.
    pub(super) fn jump(&mut self, baseline: &Baseline, longest: u64) -> Option<u64> {
        let current = Baseline::of(self)?;
        if self.idle.changed_at >= baseline.at {
            return None;
        }
        let cores = || baseline.cores.iter().zip(&current.cores);
        if !cores().all(|(before, now)| now.snapshot.has_shape_of(&before.snapshot)) {
            return None;
        }
        // A hung daemon later finds every heartbeat in its socket buffer, so skipping time must
        // leave no gap in the sequence numbers.
        let buffers = self
            .nodes
            .iter()
            .any(|node| node.paused_until.is_some() && node.frozen.is_none());
        let range = |(before, now): (&CoreState, &CoreState)| SequenceRange {
            first: before.newest_beat,
            last: now.newest_beat,
        };
        let sequences: Vec<SequenceRange> = if buffers {
            Vec::new()
        } else {
            cores().map(range).collect()
        };
        let keepalive = self.keepalive_ns();
        let observed = self.now - baseline.at;
        let shift = |keepalives: u64| Shift {
            span: keepalives * keepalive,
            observed,
            sequences: &sequences,
        };
        let reached = cores().fold(longest, |longest, (before, now)| {
            furthest(longest, |keepalives| {
                self.stays_idle(before, now, shift(keepalives))
            })
        });
        if reached == 0 {
            return Some(0);
        }
        let advance = |(before, now)| {
            self.woken(
                now,
                &self.advanced(before, now, shift(reached), false),
                shift(reached),
            )
        };
        let advanced: Vec<Box<Cluster>> = cores().map(advance).collect::<Option<_>>()?;
        self.shift_pending(shift(reached), baseline.at);
        self.now += shift(reached).span;
        for (state, core) in current.cores.iter().zip(advanced) {
            self.nodes[state.node].core = Some(NodeLogic::Systole(core));
            self.drain(state.node);
        }
        Some(reached)
    }

    /// Returns whether the core would neither act nor change its state after skipping `shift`,
    /// which means that none of its timers expires.
    ///
    /// The core is tested as if every periodic event had just happened, because some rules, such as
    /// failback, act only when a heartbeat arrives.
    fn stays_idle(&mut self, before: &CoreState, now: &CoreState, shift: Shift<'_>) -> bool {
        let core = self.woken(now, &self.advanced(before, now, shift, true), shift);
        let Some(after) = core.and_then(|core| CoreSnapshot::of(&core).ok()) else {
            return false;
        };
        let numbers = before
            .snapshot
            .state
            .numbers
            .iter()
            .zip(&now.snapshot.state.numbers);
        after.has_shape_of(&now.snapshot)
            && numbers
                .zip(&after.state.numbers)
                .all(|((before, now), after)| before != now || now == after)
    }

    /// Returns a core's snapshot with its periodically renewed numbers advanced by `shift`. If
    /// `just_happened`, past periodic events are dated at the end of the skipped time.
    fn advanced(
        &self,
        before: &CoreState,
        now: &CoreState,
        shift: Shift<'_>,
        just_happened: bool,
    ) -> CoreSnapshot {
        let clock = self.nodes[now.node].clock;
        let end = clock.shows(self.now + shift.span);
        let skipped = end.since(clock.shows(self.now));
        let mut snapshot = now.snapshot.clone();

        let old_numbers = &before.snapshot.state.numbers;
        for (number, old) in snapshot.state.numbers.iter_mut().zip(old_numbers) {
            if number == old {
                continue;
            }
            match number {
                Number::Moment(at) if just_happened => *at = end.max(*at + skipped),
                Number::Moment(at) => *at = *at + skipped,
                Number::Sequence(sequence) => sequence.0 = shift.sequence(sequence.0, SEQUENCE_LAG),
                Number::Other(_) => {}
            }
        }

        // Advance only the recent entries in the log of sent heartbeats. A peer that is cut off
        // from this node keeps acknowledging an older one, which must keep its time.
        let recent = clock.shows((self.now - shift.observed).saturating_sub(self.keepalive_ns()));
        for number in &mut snapshot.log.numbers {
            match number {
                Number::Moment(at) if *at >= recent => *at = *at + skipped,
                Number::Sequence(sequence) => sequence.0 = shift.sequence(sequence.0, 0),
                Number::Moment(_) | Number::Other(_) => {}
            }
        }
        snapshot
    }

    /// Rebuilds a core from `snapshot`, and sends it a tick at the end of the skipped time. Returns
    /// `None` if the core then wants to act.
    fn woken(
        &mut self,
        state: &CoreState,
        snapshot: &CoreSnapshot,
        shift: Shift<'_>,
    ) -> Option<Box<Cluster>> {
        let mut core = Box::new(snapshot.restore().ok()?);
        self.idle.inputs += 1;
        core.handle(
            self.nodes[state.node].clock.shows(self.now + shift.span),
            Input::Tick,
        );
        matches!(core.poll(), Output::SleepUntil(_)).then_some(core)
    }
}

/// Searches for the greatest number up to `longest` for which `succeeds` is true. The result may be
/// one too low, and is 0 if there is none.
fn furthest(longest: u64, mut succeeds: impl FnMut(u64) -> bool) -> u64 {
    if longest == 0 || succeeds(longest) {
        return longest;
    }
    let mut good = 0;
    let mut bad = longest;
    while bad - good > 2 {
        // Bisect at the geometric mean rather than the midpoint, because most timers are short and
        // so the result is usually small.
        let next = (good.max(1) * bad).isqrt().clamp(good + 1, bad - 1);
        if succeeds(next) {
            good = next;
        } else {
            bad = next;
        }
    }
    good
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]

    use super::*;
    use crate::plan::ClusterPlan;

    #[test]
    fn every_growing_list_exists_in_the_core() {
        let plan = ClusterPlan::from_files(
            "bcast eth0\nnode ada bob\n#@ witness pi\n",
            "ada 192.0.2.80/24/eth0\n",
        )
        .unwrap();
        let mut world = SimWorld::new(plan, 1, false);
        world.boot(0);
        let Some(NodeLogic::Systole(core)) = &world.nodes[0].core else {
            panic!("the node did not boot")
        };
        assert!(
            CoreSnapshot::of(core).unwrap().has_all_growing_lists(),
            "GROWING_LISTS must have the serialised names of the core"
        );
    }
}
