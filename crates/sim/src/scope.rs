//! Exhaustive search in small scopes: every fate of the first frames of a situation, and a fault after each of its
//! events. This finds races that random seeds would find late or never.

mod situation;

use crate::clock::SECOND;
use crate::network::Fate;
use crate::oracle::{Invariant, Violation};
use crate::run::{nanos, served};
use crate::script::Act;
use crate::world::World;
use std::fmt;
use systole_core::Ask;

pub use situation::Situation;

/// The number of frames that are delivered or lost, in all combinations.
pub const FRAMES: u32 = 12;
/// The number of frames that are delivered, lost, late or doubled, in all combinations.
pub const TURNED_FRAMES: u32 = 6;
/// The number of events after which a fault is injected.
pub const EVENTS: u32 = 200;

/// One variation of a situation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// Bit n tells whether frame n is lost.
    Losses(u32),
    /// Each two bits select the fate of one frame.
    Turns(u32),
    /// `breakage` hits `node` after `event` events.
    Breaks { event: u32, breakage: Breakage, node: usize },
}

/// The fault that is injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Breakage {
    /// A short power failure.
    Power,
    /// The heart process is killed.
    Heart,
    /// The hands process is killed.
    Hands,
    /// A stall longer than deadtime.
    Pause,
}

impl Breakage {
    const ALL: [Breakage; 4] = [Breakage::Power, Breakage::Heart, Breakage::Hands, Breakage::Pause];

    fn act(self, node: usize) -> Act {
        match self {
            Breakage::Power => Act::PowerCut { node, back_ms: Some(2500) },
            Breakage::Heart => Act::KillHeart { node },
            Breakage::Hands => Act::KillHands { node },
            Breakage::Pause => Act::Pause { node, ms: 3000 },
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Case::Losses(bits) => write!(f, "lost frames {bits:012b}, the first one to the right"),
            Case::Turns(code) => write!(f, "fates of frames {:?}", fates_of_turns(*code)),
            Case::Breaks { event, breakage, node } => write!(f, "{breakage:?} of node {node} after event {event}"),
        }
    }
}

/// A case that broke a rule.
#[derive(Debug)]
pub struct Broken {
    /// The variation that failed.
    pub case: Case,
    /// The first violation.
    pub violation: Violation,
}

/// Simulates every `stride`th case of a situation. Returns the number of cases, and the first that violates an
/// invariant.
///
/// # Errors
/// The situation violates an invariant without any variation.
pub fn explore(situation: Situation, stride: usize) -> Result<(u64, Option<Broken>), Violation> {
    let world = situation.begin(false)?;
    let losses = (0..1 << FRAMES).map(Case::Losses).step_by(stride);
    let turns = (0..1 << (2 * TURNED_FRAMES)).map(Case::Turns).step_by(stride);
    let mut count = 0;
    for case in losses.chain(turns) {
        count += 1;
        if let Err(violation) = with_fates(situation, world.clone(), case) {
            return Ok((count, Some(Broken { case, violation })));
        }
    }
    let mut world = world;
    situation.happen(&mut world);
    for event in 0..EVENTS {
        if (event as usize).is_multiple_of(stride) {
            for (breakage, node) in breakages(world.nodes.len()) {
                count += 1;
                let case = Case::Breaks { event, breakage, node };
                if let Err(violation) = broken(world.clone(), breakage, node) {
                    return Ok((count, Some(Broken { case, violation })));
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
pub fn tell(situation: Situation, case: Case) -> Result<Vec<String>, Violation> {
    let mut world = situation.begin(true)?;
    let story = |mut world: World, done: Result<(), Violation>| {
        if let Err(violation) = done {
            world.tell(|_| violation.to_string());
        }
        world.story.take().into_iter().flatten().map(|line| line.text).collect::<Vec<_>>()
    };
    world.tell(|_| format!("{situation:?}: {case}"));
    if let Case::Breaks { event, breakage, node } = case {
        situation.happen(&mut world);
        for _ in 0..event {
            world.one_event()?;
        }
        world.act(&breakage.act(node));
    } else {
        world.fates = fates(case).into();
        situation.happen(&mut world);
    }
    let done = settle(&mut world);
    Ok(story(world, done))
}

fn breakages(nodes: usize) -> impl Iterator<Item = (Breakage, usize)> {
    Breakage::ALL.into_iter().flat_map(move |breakage| (0..nodes).map(move |node| (breakage, node)))
}

fn with_fates(situation: Situation, mut world: World, case: Case) -> Result<(), Violation> {
    world.fates = fates(case).into();
    situation.happen(&mut world);
    settle(&mut world)
}

fn broken(mut world: World, breakage: Breakage, node: usize) -> Result<(), Violation> {
    world.act(&breakage.act(node));
    settle(&mut world)
}

fn fates(case: Case) -> Vec<Fate> {
    match case {
        Case::Losses(bits) => {
            (0..FRAMES).map(|n| if bits >> n & 1 == 1 { Fate::Lost } else { Fate::Arrives }).collect()
        }
        Case::Turns(code) => fates_of_turns(code),
        Case::Breaks { .. } => Vec::new(),
    }
}

fn fates_of_turns(code: u32) -> Vec<Fate> {
    const TURNS: [Fate; 4] = [Fate::Arrives, Fate::Lost, Fate::Late, Fate::Twice];
    (0..TURNED_FRAMES).filter_map(|n| TURNS.get((code >> (2 * n) & 3) as usize).copied()).collect()
}

/// Continues without further faults, checking safety throughout, and then L2 and L8.
fn settle(world: &mut World) -> Result<(), Violation> {
    let timing = world.plan.timing();
    let dead = nanos(timing.deadtime());
    world.run(3 * dead)?;
    world.mend();
    for node in 0..world.nodes.len() {
        world.ask(node, Ask::Cleanup { group: None });
    }
    world.run(nanos(timing.initdead()) + 4 * dead + 5 * SECOND)?;
    served(world, Invariant::L2)?;
    let before = (world.starts, world.stops);
    world.run(2 * dead)?;
    if before != (world.starts, world.stops) {
        let what =
            format!("(starts, stops) rose from {before:?} to {:?} without any fault", (world.starts, world.stops));
        world.oracle.break_rule(Invariant::L8, world.now, what);
    }
    world.look()
}

#[cfg(test)]
mod tests;
