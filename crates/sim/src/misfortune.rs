//! Generates a random script from a seed. The script is fixed before the run, and does not depend on the cluster's
//! behaviour.
//!
//! Several families of faults use a random generator of their own, so that changing one leaves the rest of a seed's
//! script unchanged.

mod data;
mod half_broken;
mod interruption;
mod pulse;
mod witness;

pub use data::draw_data;
pub use half_broken::draw_half_broken;
pub use interruption::draw_interruption;
pub use pulse::draw_pulse;
pub use witness::draw_harmless;

use crate::fault::Fault;
use crate::network::Medium;
use crate::plan::Plan;
use crate::random::Random;
use crate::script::{Act, Ending, Harm, Misdeed, Script, Step, Trouble};
use systole_core::{Ask, Which};

const WORDS: [Which; 4] = [Which::All, Which::Local, Which::Foreign, Which::Failback];

/// Generates the script of a seed, which lasts about 15 simulated minutes.
pub fn draw(seed: u64) -> Script {
    let mut random = Random::new(seed);
    let plan = Plan::drawn(&mut random);
    let mut acts = Vec::new();
    let mut at_ms = 0;
    for node in 0..plan.count() {
        acts.push(Step { at_ms, act: Act::Boot { node } });
        at_ms += random.below(3000);
    }
    let rate = 150 + random.below(700);
    let allowed: Vec<Fault> =
        Fault::ALL.into_iter().filter(|fault| !OWN_DICE.contains(fault) && random.chance(rate)).collect();
    for _ in 0..40 + random.below(70) {
        let place = random.index(allowed.len());
        if let Some(act) = allowed.get(place).and_then(|fault| misfortune(&mut random, &plan, *fault)) {
            // Damaged state takes effect only at a start, so a reboot follows.
            let follows = match act {
                Act::Harm { node, .. } => Some(Act::PowerCut { node, back_ms: Some(1000 + random.below(20_000)) }),
                _ => None,
            };
            acts.extend([Some(act), follows].into_iter().flatten().map(|act| Step { at_ms, act }));
        }
        let longest = match random.below(10) {
            0..3 => 500,
            3..8 => 12_000,
            _ => 60_000,
        };
        at_ms += random.below(longest);
    }
    let dice = random.number();
    let plan = with_hosts(seed, plan, &mut acts);
    fails_in_a_row(seed, &plan, &mut acts);
    begins_anew(seed, &plan, &mut acts);
    goes_silent(seed, &plan, &mut acts);
    works_in_peace(seed, &plan, &mut acts);
    let plan = with_leaders(seed, plan, &mut acts);
    let plan = witness::with_witness(seed, plan, &mut acts);
    Script { dice, plan, acts, ending: Ending::Mended }
}

/// Gives a quarter of all clusters ping nodes, which stop answering one node or all of them.
fn with_hosts(seed: u64, mut plan: Plan, acts: &mut Vec<Step>) -> Plan {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x7069_6e67);
    if !random.chance(250) {
        return plan;
    }
    let hosts = 1 + random.index(2);
    plan.pinging(hosts);
    let end = acts.last().map_or(0, |step| step.at_ms);
    for _ in 0..random.below(12) {
        let host = random.index(hosts);
        let by = random.chance(700).then(|| random.index(plan.count()));
        let ms = Some(200 + random.below(99_800));
        let step =
            Step { at_ms: random.below(end + 1), act: Act::Trouble { trouble: Trouble::Unanswered { host, by }, ms } };
        acts.push(step);
    }
    acts.sort_by_key(|step| step.at_ms);
    plan
}

/// Adds a series of failures to a quarter of all runs: a service crashes repeatedly and often fails to restart, on one
/// node after another, with power failures in between.
fn fails_in_a_row(seed: u64, plan: &Plan, acts: &mut Vec<Step>) {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x726f_7773);
    if !random.chance(250) {
        return;
    }
    let group = random.index(plan.groups().len());
    let mut at_ms = random.below(acts.last().map_or(0, |step| step.at_ms) + 1);
    let mut node = random.index(plan.count());
    for _ in 0..2 + random.below(4) {
        let agent = |misdeed, ms| Act::Trouble { trouble: Trouble::Agent { misdeed, node, group }, ms: Some(ms) };
        for _ in 0..1 + random.below(5) {
            if random.chance(500) {
                acts.push(Step { at_ms, act: agent(Misdeed::StartFails, 20 + random.below(2000)) });
            }
            acts.push(Step { at_ms, act: agent(Misdeed::ServiceDies, 1) });
            at_ms += 100 + random.below(4000);
        }
        if random.chance(400) {
            let back_ms = Some(20_000 + random.below(100_000));
            acts.push(Step { at_ms, act: Act::PowerCut { node: random.index(plan.count()), back_ms } });
        }
        let longest = if random.chance(500) { 1000 } else { 60_000 };
        at_ms += random.below(longest);
        node = (node + 1) % plan.count();
    }
    acts.sort_by_key(|step| step.at_ms);
}

/// Reverts an isolated node in a fifth of all runs. This mostly happens early, when the recorded responses show the
/// peers holding the fewest groups.
fn begins_anew(seed: u64, plan: &Plan, acts: &mut Vec<Step>) {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x616e_6577);
    if !random.chance(200) {
        return;
    }
    let end = acts.last().map_or(0, |step| step.at_ms);
    let latest = if random.chance(700) { end.min(60_000) } else { end };
    let (at_ms, node, back_ms) = (random.below(latest + 1), random.index(plan.count()), 1000 + random.below(29_000));
    let alone = Act::Trouble { trouble: Trouble::Alone { node }, ms: Some(back_ms + 500 + random.below(20_000)) };
    acts.extend([alone, Act::Anew { node, back_ms }].map(|act| Step { at_ms, act }));
    acts.sort_by_key(|step| step.at_ms);
}

/// Adds blocked switch ports, a dead router, and unplugged or loose serial cables to a third of all runs.
fn goes_silent(seed: u64, plan: &Plan, acts: &mut Vec<Step>) {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x706f_7274);
    if !random.chance(333) {
        return;
    }
    let end = acts.last().map_or(0, |step| step.at_ms);
    let serial = plan.links.iter().position(|(_, medium)| *medium != Medium::Lan);
    for _ in 0..1 + random.below(8) {
        let (node, at_ms) = (random.index(plan.count()), random.below(end + 1));
        let trouble = match (random.below(10), serial) {
            (0..5, _) => Trouble::Port { node, link: random.index(plan.links.len().min(serial.unwrap_or(usize::MAX))) },
            (5..7, _) | (_, None) => Trouble::Router,
            (7, Some(link)) => Trouble::Carrier { node, link },
            (_, Some(link)) => Trouble::Flapping { node, link, ms: 10 + random.below(5000) },
        };
        acts.push(Step { at_ms, act: Act::Trouble { trouble, ms: Some(1000 + random.below(99_000)) } });
    }
    acts.sort_by_key(|step| step.at_ms);
}

/// Adds maintenance to a sixth of all runs. It is sometimes extended or ended early.
fn works_in_peace(seed: u64, plan: &Plan, acts: &mut Vec<Step>) {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x7065_6163);
    if !random.chance(167) {
        return;
    }
    let end = acts.last().map_or(0, |step| step.at_ms);
    for _ in 0..1 + random.below(3) {
        let (mut at_ms, for_ms) = (random.below(end + 1), 2000 + random.below(118_000));
        for _ in 0..1 + random.below(2) {
            let ask = Ask::Maintain { groups: vec![], for_ms: Some(for_ms), why: String::new() };
            acts.push(Step { at_ms, act: Act::Ask { node: random.index(plan.count()), ask } });
            at_ms += random.below(for_ms);
        }
        if random.chance(500) {
            acts.push(Step { at_ms, act: Act::Ask { node: random.index(plan.count()), ask: Ask::EndMaintenance } });
        }
    }
    acts.sort_by_key(|step| step.at_ms);
}

/// Makes a group follow an application's leader in an eighth of all clusters. The leader moves or is missing, or its
/// check does not respond.
fn with_leaders(seed: u64, mut plan: Plan, acts: &mut Vec<Step>) -> Plan {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x6c65_6164);
    if !random.chance(125) {
        return plan;
    }
    let group = random.index(plan.groups().len());
    plan.settings.iter_mut().filter_map(|s| s.groups.get_mut(group)).for_each(|group| group.follows = true);
    let end = acts.last().map_or(0, |step| step.at_ms);
    for _ in 0..2 + random.below(20) {
        let node = random.index(plan.count());
        let ms = Some(200 + random.below(29_800));
        let act = match random.below(10) {
            0..5 => Act::Lead { node, group },
            5..7 => Act::Trouble { trouble: Trouble::Leaderless { group }, ms },
            _ => Act::Trouble { trouble: Trouble::Mute { node, group }, ms },
        };
        acts.push(Step { at_ms: random.below(end + 1), act });
    }
    acts.sort_by_key(|step| step.at_ms);
    plan
}

/// The faults that have a random generator of their own.
const OWN_DICE: [Fault; 8] = [
    Fault::Anew,
    Fault::Port,
    Fault::Router,
    Fault::Maintenance,
    Fault::Led,
    Fault::Leaderless,
    Fault::Mute,
    Fault::Witness,
];
/// The faults that `misfortune` skips: they are generated elsewhere or belong to the plan. The first two are skipped
/// only on serial links.
const ELSEWHERE: [Fault; 13] = [
    Fault::Carrier,
    Fault::Flapping,
    Fault::ClockRate,
    Fault::Configuration,
    Fault::Unanswered,
    Fault::Anew,
    Fault::Port,
    Fault::Router,
    Fault::Maintenance,
    Fault::Led,
    Fault::Leaderless,
    Fault::Mute,
    Fault::Witness,
];

/// Generates one fault of this kind, or `None` if it does not apply to the cluster.
fn misfortune(random: &mut Random, plan: &Plan, fault: Fault) -> Option<Act> {
    let node = random.index(plan.count());
    let other = (node + 1 + random.index(plan.count() - 1)) % plan.count();
    let group = random.index(plan.groups().len());
    let link = random.index(plan.links.len());
    // Heavy loss on a single link is indistinguishable from a dead node.
    let strength = 1 + random.below(if plan.links.len() > 1 { 300 } else { 20 });
    let agent = |misdeed| Trouble::Agent { misdeed, node, group };
    let trouble = match fault {
        Fault::Loss => Trouble::Loss { per_mille: strength },
        Fault::Duplicate => Trouble::Duplicate { per_mille: 400 },
        Fault::Corrupt => Trouble::Corrupt { per_mille: strength / 3 + 1 },
        Fault::SerialNoise => Trouble::Noise { per_mille: 300 },
        Fault::Delay => Trouble::Delay { ms: strength * 2 },
        Fault::Burst => Trouble::Silent { link },
        Fault::Partition => Trouble::Alone { node },
        Fault::Filter if random.chance(500) => Trouble::FilteredTo { from: node, to: other },
        Fault::Filter => Trouble::Filtered { node },
        Fault::OneWay => Trouble::OneWay { from: node, to: other },
        Fault::Partial => Trouble::Pair { one: node, other },
        Fault::Carrier if plan.links[link].1 == Medium::Lan => Trouble::Carrier { node, link },
        Fault::Flapping if plan.links[link].1 == Medium::Lan => {
            let longest = [100, 1000, 10_000][random.index(3)];
            Trouble::Flapping { node, link, ms: 10 + random.below(longest) }
        }
        _ if ELSEWHERE.contains(&fault) => return None,
        Fault::Tail => Trouble::Tail { per_mille: strength / 6 + 1 },
        Fault::Reorder => Trouble::Reorder { per_mille: strength },
        Fault::Bursts => Trouble::Bursts { link },
        Fault::Starved => Trouble::Starved { node },
        Fault::Flood => Trouble::Flood { node },
        Fault::Clone => Trouble::Clone { node },
        Fault::OutOfMemory => Trouble::OutOfMemory { node },
        Fault::ForkFails => Trouble::ForkFails { node },
        Fault::DiskFull => Trouble::DiskFull { node },
        Fault::DiskUnreadable => Trouble::DiskUnreadable { node },
        Fault::DiskHangs => Trouble::DiskHangs { node },
        Fault::WrongKey => Trouble::WrongKey { node },
        Fault::Dies => agent(Misdeed::Dies),
        Fault::ServiceDies => agent(Misdeed::ServiceDies),
        Fault::ServiceHangs => agent(Misdeed::ServiceHangs),
        Fault::StartLies => agent(Misdeed::StartLies),
        Fault::StatusLies => agent(Misdeed::StatusLies),
        Fault::StartFails => agent(Misdeed::StartFails),
        Fault::StopFails => agent(Misdeed::StopFails),
        Fault::Hang => agent(Misdeed::Hangs),
        Fault::Slow => agent(Misdeed::Slow),
        _ => return Some(moment(random, plan, fault, (node, other, group))),
    };
    let ms = match fault {
        // A duration of 1 ms makes the service fail once instead of repeatedly.
        Fault::ServiceDies | Fault::ServiceHangs if random.chance(500) => 1,
        Fault::Burst => 300 + random.below(1700),
        Fault::Carrier => 10 + random.below(20_000),
        Fault::DiskHangs => 1000 + random.below(59_000),
        Fault::Flood | Fault::Starved | Fault::Clone | Fault::OutOfMemory => 200 + random.below(14_800),
        _ => 200 + random.below(39_800),
    };
    Some(Act::Trouble { trouble, ms: Some(ms) })
}

/// Generates a fault that is instantaneous or includes its own end.
fn moment(random: &mut Random, plan: &Plan, fault: Fault, (node, other, group): (usize, usize, usize)) -> Act {
    match fault {
        Fault::HeartKilled => Act::KillHeart { node },
        Fault::HandsKilled => Act::KillHands { node },
        Fault::AllKilled => Act::KillBoth { node, back_ms: Some(500 + random.below(4500)) },
        Fault::Pause => Act::Pause { node, ms: 50 + random.below(30_000) },
        Fault::PauseAll => Act::PauseAll { ms: 50 + random.below(30_000) },
        Fault::Freeze | Fault::Suspend => {
            // Half of all freezes are spread over every order of magnitude, down to those that the host probe barely
            // detects.
            let drawn = random.below(60_000);
            Act::Freeze { node, ms: 50 + (drawn >> (drawn % 16).saturating_sub(7)), told: fault == Fault::Suspend }
        }
        Fault::PowerCut => Act::PowerCut { node, back_ms: Some(1000 + random.below(59_000)) },
        Fault::StateLost => Act::Harm { node, harm: Harm::Lost },
        Fault::StateTorn => Act::Harm { node, harm: Harm::Torn },
        Fault::StateOld => Act::Harm { node, harm: Harm::Old },
        Fault::WallClock => {
            let seconds = [1, 60, 3600, 31_536_000][random.index(4)];
            Act::StepClock { node, seconds: if random.chance(500) { seconds } else { -seconds } }
        }
        Fault::Both => Act::AskAll { ask: question(random, plan, other, group) },
        Fault::Reload => Act::Reload { node },
        Fault::ReplayUnheard => Act::ReplayUnheard { to: node },
        Fault::ReplayNewborn => Act::ReplayNewborn { to: node },
        Fault::Keyless => Act::Keyless { from: other, to: node },
        Fault::Malformed => Act::Malformed { to: node },
        Fault::ByHand => Act::ByHand { node, group },
        Fault::SyncFails => Act::SyncFails { node },
        Fault::Forged => Act::Forge { from: other, to: node, life: random.chance(500) },
        Fault::Operator => Act::Ask { node, ask: question(random, plan, other, group) },
        _ => Act::Replay { to: node },
    }
}

fn question(random: &mut Random, plan: &Plan, other: usize, group: usize) -> Ask {
    let place = random.index(WORDS.len());
    let which = WORDS.get(place).copied().unwrap_or(Which::All);
    match random.below(7) {
        6 => Ask::Status,
        0 | 1 => Ask::Standby { which },
        2 => Ask::Takeover { which },
        3 => Ask::Move { group: plan.groups()[group].key.clone(), node: plan.name(other).clone() },
        4 => Ask::Cleanup { group: None },
        _ => Ask::Shutdown,
    }
}
