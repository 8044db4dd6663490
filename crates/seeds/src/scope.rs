//! Exhaustively tests short transitions, such as a switchover: every combination of lost, late or
//! duplicated messages at their start, and a fault after each event. This finds races that random
//! simulations would find late or never.

mod situation;

use std::fmt;
use systole_sim::clock::SECOND;
use systole_sim::network::FrameFate;
use systole_sim::oracle::{Invariant, InvariantViolation};
use systole_sim::run::{check_served, nanos};
use systole_sim::script::SimAction;
use systole_sim::world::SimWorld;
use systole_types::ClusterRequest;

pub use situation::ScopeSituation;

/// The number of frames that are delivered or lost, in all combinations.
pub const FRAMES: u32 = 12;
/// The number of frames that are delivered, lost, late or doubled, in all combinations.
pub const TURNED_FRAMES: u32 = 6;
/// The number of events at the start of a transition after each of which a fault is tried.
pub const EVENTS: u32 = 200;

/// One case of the exhaustive search: a pattern of disturbed messages, or a fault at a given event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScopeCase {
    /// Bit n tells whether frame n is lost.
    Losses(u32),
    /// Each pair of bits selects whether one frame is delivered, lost, late or duplicated.
    Turns(u32),
    /// `breakage` hits `node` after `event` events.
    Breaks {
        event: u32,
        breakage: ScopeFault,
        node: usize,
    },
}

/// The fault that is injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScopeFault {
    /// A short power failure.
    Power,
    /// The heart process is killed.
    Heart,
    /// The hands process is killed.
    Hands,
    /// A stall longer than deadtime.
    Pause,
}

impl ScopeFault {
    const ALL: [ScopeFault; 4] = [
        ScopeFault::Power,
        ScopeFault::Heart,
        ScopeFault::Hands,
        ScopeFault::Pause,
    ];

    fn act(self, node: usize) -> SimAction {
        match self {
            ScopeFault::Power => SimAction::PowerCut {
                node,
                back_ms: Some(2500),
            },
            ScopeFault::Heart => SimAction::KillHeart { node },
            ScopeFault::Hands => SimAction::KillHands { node },
            ScopeFault::Pause => SimAction::Pause { node, ms: 3000 },
        }
    }
}

impl fmt::Display for ScopeCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ScopeCase::Losses(bits) => {
                write!(f, "lost frames {bits:012b}, the first one to the right")
            }
            ScopeCase::Turns(code) => write!(f, "fates of frames {:?}", fates_of_turns(*code)),
            ScopeCase::Breaks {
                event,
                breakage,
                node,
            } => write!(f, "{breakage:?} of node {node} after event {event}"),
        }
    }
}

/// A case of the exhaustive search that violated an invariant.
#[derive(Debug)]
pub struct FailedCase {
    /// The variation that failed.
    pub case: ScopeCase,
    /// The first violation.
    pub violation: InvariantViolation,
}

/// Simulates every `stride`th case of a situation. Returns the number of cases, and the first that
/// violates an invariant.
///
/// # Errors
/// The situation violates an invariant without any variation.
pub fn explore(
    situation: ScopeSituation,
    stride: usize,
) -> Result<(u64, Option<FailedCase>), InvariantViolation> {
    let world = situation.begin(false)?;
    let losses = (0..1 << FRAMES).map(ScopeCase::Losses).step_by(stride);
    let turns = (0..1 << (2 * TURNED_FRAMES))
        .map(ScopeCase::Turns)
        .step_by(stride);
    let mut count = 0;
    for case in losses.chain(turns) {
        count += 1;
        if let Err(violation) = with_fates(situation, world.clone(), case) {
            return Ok((count, Some(FailedCase { case, violation })));
        }
    }
    let mut world = world;
    situation.trigger(&mut world);
    for event in 0..EVENTS {
        if (event as usize).is_multiple_of(stride) {
            for (breakage, node) in breakages(world.nodes.len()) {
                count += 1;
                let case = ScopeCase::Breaks {
                    event,
                    breakage,
                    node,
                };
                if let Err(violation) = broken(world.clone(), breakage, node) {
                    return Ok((count, Some(FailedCase { case, violation })));
                }
            }
        }
        world.one_event()?;
    }
    Ok((count, None))
}

/// Returns the trace of one case.
///
/// # Errors
/// The situation violates an invariant without any variation.
pub fn trace(
    situation: ScopeSituation,
    case: ScopeCase,
) -> Result<Vec<String>, InvariantViolation> {
    let mut world = situation.begin(true)?;
    let story = |mut world: SimWorld, done: Result<(), InvariantViolation>| {
        if let Err(violation) = done {
            world.trace(|_| violation.to_string());
        }
        world
            .trace
            .take()
            .into_iter()
            .flatten()
            .map(|line| line.text)
            .collect::<Vec<_>>()
    };
    world.trace(|_| format!("{situation:?}: {case}"));
    if let ScopeCase::Breaks {
        event,
        breakage,
        node,
    } = case
    {
        situation.trigger(&mut world);
        for _ in 0..event {
            world.one_event()?;
        }
        world.act(&breakage.act(node));
    } else {
        world.fates = fates(case).into();
        situation.trigger(&mut world);
    }
    let done = run_to_end(&mut world);
    Ok(story(world, done))
}

fn breakages(nodes: usize) -> impl Iterator<Item = (ScopeFault, usize)> {
    ScopeFault::ALL
        .into_iter()
        .flat_map(move |breakage| (0..nodes).map(move |node| (breakage, node)))
}

fn with_fates(
    situation: ScopeSituation,
    mut world: SimWorld,
    case: ScopeCase,
) -> Result<(), InvariantViolation> {
    world.fates = fates(case).into();
    situation.trigger(&mut world);
    run_to_end(&mut world)
}

fn broken(
    mut world: SimWorld,
    breakage: ScopeFault,
    node: usize,
) -> Result<(), InvariantViolation> {
    world.act(&breakage.act(node));
    run_to_end(&mut world)
}

fn fates(case: ScopeCase) -> Vec<FrameFate> {
    match case {
        ScopeCase::Losses(bits) => (0..FRAMES)
            .map(|n| {
                if bits >> n & 1 == 1 {
                    FrameFate::Lost
                } else {
                    FrameFate::Arrives
                }
            })
            .collect(),
        ScopeCase::Turns(code) => fates_of_turns(code),
        ScopeCase::Breaks { .. } => Vec::new(),
    }
}

fn fates_of_turns(code: u32) -> Vec<FrameFate> {
    const TURNS: [FrameFate; 4] = [
        FrameFate::Arrives,
        FrameFate::Lost,
        FrameFate::Late,
        FrameFate::Twice,
    ];
    (0..TURNED_FRAMES)
        .filter_map(|n| TURNS.get((code >> (2 * n) & 3) as usize).copied())
        .collect()
}

/// Continues without further faults, checking safety throughout. Then checks that every group runs
/// exactly once (invariant L2) and that nothing moves (L8).
fn run_to_end(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let timing = world.plan.timing();
    let dead = nanos(timing.deadtime());
    world.run(3 * dead)?;
    world.repair_all();
    for node in 0..world.nodes.len() {
        world.submit(node, ClusterRequest::Cleanup { group: None });
    }
    world.run(nanos(timing.initdead()) + 4 * dead + 5 * SECOND)?;
    check_served(world, Invariant::L2)?;
    let before = (world.starts, world.stops);
    world.run(2 * dead)?;
    if before != (world.starts, world.stops) {
        let what = format!(
            "(starts, stops) rose from {before:?} to {:?} without any fault",
            (world.starts, world.stops)
        );
        world.oracle.violate(Invariant::L8, world.now, what);
    }
    world.check_invariants()
}

#[cfg(test)]
mod tests;
