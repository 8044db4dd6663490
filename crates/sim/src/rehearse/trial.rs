//! One run of a rehearsal: injects faults into a healthy cluster, waits, repairs everything, and measures the effect on
//! each group.

use super::TWO_MASTERS_MS;
use super::catalogue::Incident;
use crate::chronicle::{Chronicle, Figures};
use crate::clock::{MS, SECOND};
use crate::random::Random;
use crate::run::nanos;
use crate::script::{Act, Step, Trouble};
use crate::world::World;
use std::time::Duration;
use systole_core::Ask;

/// The number of runs of each single incident. They differ in the phase of the heartbeats and in the durations of
/// agents.
pub(crate) const DICE: u64 = 5;
/// The time from detecting a failure until every move is over: the usual durations of the agents, plus a margin.
const MOVED_NS: u64 = 8 * SECOND;
/// Replaces `MOVED_NS` if the cluster must wait for an agent's timeout, a retry delay, or a clean restart of a daemon.
const SLOW_NS: u64 = 30 * SECOND;
/// Random frame loss cannot be skipped like idle time, so it lasts for at most this many heartbeats: a minute at
/// `#@ profile fast`.
pub(super) const LOSSY_BEATS_ALONE: u32 = 6000;
/// The limit in a pair of faults, of which there are many more: a minute at the default profile.
pub(super) const LOSSY_BEATS_IN_PAIR: u32 = 300;

/// Where a group runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stands {
    /// This node serves the group, and no other node has its address.
    On(usize),
    /// No node serves the group.
    Nowhere,
    /// This many nodes have the group's address.
    Doubled(usize),
}

/// The outcome of one run for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Course {
    /// Where the group ran before the faults.
    pub before: Stands,
    /// Where the group ran just before the repair.
    pub lasting: Stands,
    /// The group was down just before the repair, although a node that clients reach could have started it.
    pub idle_machine: bool,
    /// Where the group ran after the repair, and after `systole cleanup` if that was needed.
    pub after: Stands,
    /// The downtime before the repair.
    pub outage_ms: u64,
    /// The total time for which several nodes had the address.
    pub doubled_ms: u64,
    /// The downtime after the repair, such as during failback.
    pub back_ms: u64,
    /// The number of moves to another node before the repair.
    pub moves: u32,
    /// The group ran again only after `systole cleanup`.
    pub cleanup: bool,
    /// A committed write was lost.
    pub lost: bool,
}

/// An incident and its runs. Each run has one outcome for each group.
#[derive(Debug, Clone)]
pub struct Row {
    /// The simulated incident.
    pub incident: Incident,
    /// The outcomes, by run and group.
    pub runs: Vec<Vec<Course>>,
}

/// One run with everything that happened in it until the faults were repaired, which was at `end`.
pub(super) struct Watched {
    pub(super) chronicle: Chronicle,
    pub(super) end: u64,
    pub(super) courses: Vec<Course>,
}

impl Row {
    /// Returns the outcomes of one group in all runs.
    pub fn of_group(&self, group: usize) -> impl Iterator<Item = &Course> {
        self.runs.iter().filter_map(move |run| run.get(group))
    }

    /// Returns the worst outcome of a group.
    pub fn worst(&self, group: usize) -> Option<&Course> {
        self.of_group(group).max_by_key(|course| course.badness())
    }

    /// Returns the longest time for which several nodes held any group.
    pub fn doubled_ms(&self) -> u64 {
        self.runs.iter().flatten().map(|course| course.doubled_ms).max().unwrap_or(0)
    }

    /// Did several nodes hold a group for longer than a handover takes?
    pub fn two_masters(&self) -> bool {
        self.doubled_ms() > TWO_MASTERS_MS
    }

    /// Is any group down while the incident lasts?
    pub fn dark(&self) -> bool {
        self.runs.iter().flatten().any(|course| course.lasting == Stands::Nowhere)
    }

    /// Median and worst outage of a group, in milliseconds.
    pub fn outage_ms(&self, group: usize) -> (u64, u64) {
        let mut all: Vec<u64> = self.of_group(group).map(|course| course.outage_ms).collect();
        all.sort_unstable();
        (all.get(all.len() / 2).copied().unwrap_or(0), all.last().copied().unwrap_or(0))
    }

    /// Returns a sort key that is greater for a worse result.
    pub fn badness(&self) -> (bool, u64, bool, u64) {
        self.runs.iter().flatten().map(Course::badness).max().unwrap_or_default()
    }
}

impl Course {
    /// Returns a sort key that is greater for a worse outcome: split brain first, then lasting downtime, then the
    /// length of the outage.
    pub fn badness(&self) -> (bool, u64, bool, u64) {
        let two = self.doubled_ms > TWO_MASTERS_MS;
        (two, if two { self.doubled_ms } else { 0 }, self.lasting == Stands::Nowhere, self.outage_ms)
    }
}

/// Shortens each period of frame loss to `beats` heartbeats, keeping the part around the last act.
pub(super) fn limit_loss(acts: &[Step], keepalive: Duration, beats: u32) -> Vec<Step> {
    let longest = nanos(keepalive.saturating_mul(beats)) / MS;
    let last = acts.iter().map(|step| step.at_ms).max().unwrap_or(0);
    let mut acts = acts.to_vec();
    for Step { at_ms, act } in &mut acts {
        if let Act::Trouble { trouble: Trouble::Loss { .. }, ms: Some(ms) } = act
            && *ms > longest
        {
            *at_ms = last.saturating_sub(longest / 2).clamp(*at_ms, *at_ms + *ms - longest);
            *ms = longest;
        }
    }
    acts.sort_by_key(|step| step.at_ms);
    acts
}

/// Plays actions on a clone of a healthy world, and returns the outcome for each group. The faults end by themselves
/// after `lasts_ms`.
pub(crate) fn play(quiet: &World, acts: &[Step], lasts_ms: Option<u64>, die: u64) -> Vec<Course> {
    play_on(&mut quiet.clone(), acts, lasts_ms, die)
}

/// Plays actions like `play`, without cloning the world.
pub(super) fn play_on(world: &mut World, acts: &[Step], lasts_ms: Option<u64>, die: u64) -> Vec<Course> {
    (world.random, world.durations) = (Random::new(die), Some(Random::new(!die)));
    world.records = acts.iter().any(|step| uses_recordings(&step.act));
    let timing = world.plan.timing();
    let beats = u64::try_from(2 * timing.keepalive().as_millis()).unwrap_or(u64::MAX);
    let moment = world.random.span(0, beats);
    // What an object store's failure does depends on the time since its last check.
    let unchecked = world.plan.slow_check_period().map_or(0, nanos);
    world.pass(moment + unchecked * (die % DICE) / DICE);
    let before = inject(world, acts, lasts_ms);
    repair(world, acts, &before)
}

/// Plays the acts and waits until the cluster has reacted. Returns where each group ran before.
fn inject(world: &mut World, acts: &[Step], lasts_ms: Option<u64>) -> Vec<Stands> {
    let before = (0..world.plan.groups().len()).map(|group| stands(world, group)).collect();
    let timing = world.plan.timing();
    let dead = nanos(timing.deadtime());
    world.chronicle = Some(Chronicle::default());
    world.note_standing();
    let begun = world.now;
    for step in acts {
        let due = begun + step.at_ms * MS;
        let left = due.saturating_sub(world.now);
        world.pass(left);
        world.act(&step.act);
        world.note_standing();
    }
    let over = lasts_ms.map_or(0, |ms| (begun + ms * MS).saturating_sub(world.now) + dead + 10 * SECOND);
    // Two faults may leave a node that boots without its peer, and so waits for initdead.
    let alone = if acts.len() > 1 { nanos(timing.initdead()) + dead } else { 0 };
    world.pass(alone + over.max(2 * dead + answered_ns(acts)));
    before
}

/// Repairs all faults, waits for the recovery, and sums up the run for each group.
fn repair(world: &mut World, acts: &[Step], before: &[Stands]) -> Vec<Course> {
    let (groups, dead, answered) = (before.len(), nanos(world.plan.timing().deadtime()), answered_ns(acts));
    let lasting: Vec<(Stands, Figures)> = (0..groups).map(|g| (stands(world, g), figures(world, g))).collect();
    let idle = |group: usize| lasting[group].0 == Stands::Nowhere && world.could_be_served(group);
    let idle_machine: Vec<bool> = (0..groups).map(idle).collect();
    world.mend();
    world.note_standing();
    world.pass(3 * dead + answered);
    let after: Vec<(Stands, Figures)> = (0..groups).map(|g| (stands(world, g), figures(world, g))).collect();
    let served = |stands: &Stands| matches!(stands, Stands::On(_));
    let cleanup = after.iter().any(|(stands, _)| !served(stands));
    if cleanup {
        (0..world.nodes.len()).for_each(|node| world.ask(node, Ask::Cleanup { group: None }));
        world.pass(2 * dead + answered);
    }
    let course = |group: usize| {
        let ((lasting, then), (mended, later)) = (&lasting[group], &after[group]);
        Course {
            before: before[group],
            lasting: *lasting,
            idle_machine: idle_machine[group],
            after: stands(world, group),
            outage_ms: then.outage_ns / MS,
            doubled_ms: later.doubled_ns / MS,
            back_ms: (later.outage_ns - then.outage_ns) / MS,
            moves: then.moves,
            lost: world.data[group].lost,
            cleanup: !served(mended) && served(&stands(world, group)),
        }
    };
    (0..groups).map(course).collect()
}

/// One run that begins at once, in which agents take their usual times.
pub(super) fn watch(quiet: &World, acts: &[Step]) -> Watched {
    let mut world = quiet.clone();
    world.random.steady();
    // One run is cheap, and its timeline has to show every log line at its exact time.
    world.idle.enabled = false;
    let before = inject(&mut world, acts, None);
    let (chronicle, end) = (world.chronicle.clone().unwrap_or_default(), world.now);
    Watched { chronicle, end, courses: repair(&mut world, acts, &before) }
}

fn uses_recordings(act: &Act) -> bool {
    matches!(
        act,
        Act::Replay { .. }
            | Act::ReplayUnheard { .. }
            | Act::ReplayNewborn { .. }
            | Act::Malformed { .. }
            | Act::Anew { .. }
    )
}

/// Returns the time that a cluster needs to react to these actions once it has detected them.
fn answered_ns(acts: &[Step]) -> u64 {
    let slow = |step: &Step| matches!(step.act, Act::Trouble { trouble: Trouble::Agent { .. }, .. } | Act::Ask { .. });
    if acts.iter().any(slow) { SLOW_NS } else { MOVED_NS }
}

/// Returns where a group currently runs.
pub(crate) fn stands(world: &World, group: usize) -> Stands {
    let standing = world.standing(group);
    match (standing.holders.len(), standing.servers.first()) {
        (2.., _) => Stands::Doubled(standing.holders.len()),
        (_, Some(node)) => Stands::On(*node),
        (_, None) => Stands::Nowhere,
    }
}

fn figures(world: &World, group: usize) -> Figures {
    world.chronicle.as_ref().map(|chronicle| chronicle.figures(group, world.now)).unwrap_or_default()
}
