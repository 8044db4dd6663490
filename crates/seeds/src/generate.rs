//! Generates a random script from a seed. The script is fixed before the run, and does not depend
//! on the cluster's behaviour.
//!
//! Several families of faults use a random generator of their own, so that changing one leaves the
//! rest of a seed's script unchanged.

pub(crate) mod accidents;
pub(crate) mod changes;
mod data;
mod half_broken;
mod host_probe;
mod interruption;
pub(crate) mod moves;
pub(crate) mod no_harm;
pub(crate) mod verdicts;
pub(crate) mod witness;

pub use data::generate_data;
pub use half_broken::generate_half_broken;
pub use host_probe::generate_host_probe;
pub use interruption::generate_interruption;
pub use witness::generate_harmless;

use systole_sim::fault::SimFaultKind;
use systole_sim::network::SimLinkKind;
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_sim::script::{
    LastingFault, ScriptEnding, SimAction, SimAgentFault, SimScript, StateDamage, TimedAction,
};
use systole_types::{ClusterRequest, GroupSelection};

const SELECTIONS: [GroupSelection; 4] = [
    GroupSelection::All,
    GroupSelection::Local,
    GroupSelection::Foreign,
    GroupSelection::Failback,
];

/// Generates a random cluster and its timed faults from `seed`. The script lasts about 15 simulated
/// minutes.
pub fn generate_script(seed: u64) -> SimScript {
    let mut random = SeededRandom::new(seed);
    let plan = ClusterPlan::random(&mut random);
    let mut actions = Vec::new();
    let mut at_ms = 0;
    for node in 0..plan.count() {
        actions.push(TimedAction {
            at_ms,
            action: SimAction::Boot { node },
        });
        at_ms += random.below(3000);
    }
    let rate = 150 + random.below(700);
    let allowed: Vec<SimFaultKind> = SimFaultKind::ALL
        .into_iter()
        .filter(|fault| !SEPARATELY_GENERATED.contains(fault) && random.chance(rate))
        .collect();
    for _ in 0..40 + random.below(70) {
        let index = random.index(allowed.len());
        if let Some(action) = allowed
            .get(index)
            .and_then(|fault| random_fault(&mut random, &plan, *fault))
        {
            // A node reads its damaged state files only at start-up, so follow the damage with a
            // reboot.
            let follows = match action {
                SimAction::Harm { node, .. } => Some(SimAction::PowerCut {
                    node,
                    back_ms: Some(1000 + random.below(20_000)),
                }),
                _ => None,
            };
            actions.extend(
                [Some(action), follows]
                    .into_iter()
                    .flatten()
                    .map(|action| TimedAction { at_ms, action }),
            );
        }
        let longest = match random.below(10) {
            0..3 => 500,
            3..8 => 12_000,
            _ => 60_000,
        };
        at_ms += random.below(longest);
    }
    let world_seed = random.number();
    let plan = with_ping_nodes(seed, plan, &mut actions);
    add_repeated_failures(seed, &plan, &mut actions);
    add_revert(seed, &plan, &mut actions);
    add_silent_failures(seed, &plan, &mut actions);
    add_maintenance(seed, &plan, &mut actions);
    moves::add_faulty_moves(seed, &plan, &mut actions);
    let plan = with_leaders(seed, plan, &mut actions);
    let plan = witness::with_witness(seed, plan, &mut actions);
    SimScript {
        seed: world_seed,
        plan,
        actions,
        ending: ScriptEnding::Repaired,
    }
}

/// Gives a quarter of all clusters ping nodes, which stop answering one node or all of them.
fn with_ping_nodes(
    seed: u64,
    mut plan: ClusterPlan,
    actions: &mut Vec<TimedAction>,
) -> ClusterPlan {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x7069_6e67);
    if !random.chance(250) {
        return plan;
    }
    let hosts = 1 + random.index(2);
    plan.pinging(hosts);
    let end = actions.last().map_or(0, |step| step.at_ms);
    for _ in 0..random.below(12) {
        let host = random.index(hosts);
        let by = random.chance(700).then(|| random.index(plan.count()));
        let ms = Some(200 + random.below(99_800));
        let step = TimedAction {
            at_ms: random.below(end + 1),
            action: SimAction::Fault {
                fault: LastingFault::Unanswered { host, by },
                ms,
            },
        };
        actions.push(step);
    }
    actions.sort_by_key(|step| step.at_ms);
    plan
}

/// Adds a series of failures to a quarter of all runs: a service crashes repeatedly and often fails
/// to restart, on one node after another, with power failures in between.
fn add_repeated_failures(seed: u64, plan: &ClusterPlan, actions: &mut Vec<TimedAction>) {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x726f_7773);
    if !random.chance(250) {
        return;
    }
    let group = random.index(plan.groups().len());
    let mut at_ms = random.below(actions.last().map_or(0, |step| step.at_ms) + 1);
    let mut node = random.index(plan.count());
    for _ in 0..2 + random.below(4) {
        let agent = |agent_fault, ms| SimAction::Fault {
            fault: LastingFault::Agent {
                misdeed: agent_fault,
                node,
                group,
            },
            ms: Some(ms),
        };
        for _ in 0..1 + random.below(5) {
            if random.chance(500) {
                actions.push(TimedAction {
                    at_ms,
                    action: agent(SimAgentFault::StartFails, 20 + random.below(2000)),
                });
            }
            actions.push(TimedAction {
                at_ms,
                action: agent(SimAgentFault::ServiceDies, 1),
            });
            at_ms += 100 + random.below(4000);
        }
        if random.chance(400) {
            let back_ms = Some(20_000 + random.below(100_000));
            actions.push(TimedAction {
                at_ms,
                action: SimAction::PowerCut {
                    node: random.index(plan.count()),
                    back_ms,
                },
            });
        }
        let longest = if random.chance(500) { 1000 } else { 60_000 };
        at_ms += random.below(longest);
        node = (node + 1) % plan.count();
    }
    actions.sort_by_key(|step| step.at_ms);
}

/// In a fifth of all runs, isolates a node, rolls back its disk and clock, and replays old
/// heartbeats to it. This mostly happens early, when those heartbeats show the peers running the
/// fewest groups.
fn add_revert(seed: u64, plan: &ClusterPlan, actions: &mut Vec<TimedAction>) {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x616e_6577);
    if !random.chance(200) {
        return;
    }
    let end = actions.last().map_or(0, |step| step.at_ms);
    let latest = if random.chance(700) {
        end.min(60_000)
    } else {
        end
    };
    let at_ms = random.below(latest + 1);
    let node = random.index(plan.count());
    let back_ms = 1000 + random.below(29_000);
    let alone = SimAction::Fault {
        fault: LastingFault::Alone { node },
        ms: Some(back_ms + 500 + random.below(20_000)),
    };
    actions.extend(
        [alone, SimAction::Revert { node, back_ms }].map(|action| TimedAction { at_ms, action }),
    );
    actions.sort_by_key(|step| step.at_ms);
}

/// Adds blocked switch ports, a dead router, and unplugged or loose serial cables to a third of all
/// runs.
fn add_silent_failures(seed: u64, plan: &ClusterPlan, actions: &mut Vec<TimedAction>) {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x706f_7274);
    if !random.chance(333) {
        return;
    }
    let end = actions.last().map_or(0, |step| step.at_ms);
    let serial = plan
        .links
        .iter()
        .position(|(_, link_kind)| *link_kind != SimLinkKind::Lan);
    for _ in 0..1 + random.below(8) {
        let node = random.index(plan.count());
        let at_ms = random.below(end + 1);
        let fault = match (random.below(10), serial) {
            (0..5, _) => LastingFault::Port {
                node,
                link: random.index(plan.links.len().min(serial.unwrap_or(usize::MAX))),
            },
            (5..7, _) | (_, None) => LastingFault::Router,
            (7, Some(link)) => LastingFault::Carrier { node, link },
            (_, Some(link)) => LastingFault::Flapping {
                node,
                link,
                ms: 10 + random.below(5000),
            },
        };
        actions.push(TimedAction {
            at_ms,
            action: SimAction::Fault {
                fault,
                ms: Some(1000 + random.below(99_000)),
            },
        });
    }
    actions.sort_by_key(|step| step.at_ms);
}

/// Adds maintenance to a sixth of all runs. It is sometimes extended or ended early.
fn add_maintenance(seed: u64, plan: &ClusterPlan, actions: &mut Vec<TimedAction>) {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x7065_6163);
    if !random.chance(167) {
        return;
    }
    let end = actions.last().map_or(0, |step| step.at_ms);
    for _ in 0..1 + random.below(3) {
        let mut at_ms = random.below(end + 1);
        let for_ms = 2000 + random.below(118_000);
        for _ in 0..1 + random.below(2) {
            let request = ClusterRequest::Maintain {
                groups: vec![],
                for_ms: Some(for_ms),
                why: String::new(),
            };
            actions.push(TimedAction {
                at_ms,
                action: SimAction::Command {
                    node: random.index(plan.count()),
                    request,
                },
            });
            at_ms += random.below(for_ms);
        }
        if random.chance(500) {
            actions.push(TimedAction {
                at_ms,
                action: SimAction::Command {
                    node: random.index(plan.count()),
                    request: ClusterRequest::EndMaintenance,
                },
            });
        }
    }
    actions.sort_by_key(|step| step.at_ms);
}

/// In an eighth of all clusters, makes a group run wherever an application's leader is. Adds faults
/// in which the leader moves, is missing, or cannot be queried.
fn with_leaders(seed: u64, mut plan: ClusterPlan, actions: &mut Vec<TimedAction>) -> ClusterPlan {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x6c65_6164);
    if !random.chance(125) {
        return plan;
    }
    let group = random.index(plan.groups().len());
    plan.settings
        .iter_mut()
        .filter_map(|s| s.groups.get_mut(group))
        .for_each(|group| group.follows = true);
    let end = actions.last().map_or(0, |step| step.at_ms);
    for _ in 0..2 + random.below(20) {
        let node = random.index(plan.count());
        let ms = Some(200 + random.below(29_800));
        let action = match random.below(10) {
            0..5 => SimAction::Lead { node, group },
            5..7 => SimAction::Fault {
                fault: LastingFault::Leaderless { group },
                ms,
            },
            _ => SimAction::Fault {
                fault: LastingFault::Mute { node, group },
                ms,
            },
        };
        actions.push(TimedAction {
            at_ms: random.below(end + 1),
            action,
        });
    }
    actions.sort_by_key(|step| step.at_ms);
    plan
}

/// The faults that have a random generator of their own.
const SEPARATELY_GENERATED: [SimFaultKind; 9] = [
    SimFaultKind::Move,
    SimFaultKind::Revert,
    SimFaultKind::Port,
    SimFaultKind::Router,
    SimFaultKind::Maintenance,
    SimFaultKind::Led,
    SimFaultKind::Leaderless,
    SimFaultKind::Mute,
    SimFaultKind::Witness,
];
/// The fault kinds that `random_fault` skips, because they are generated elsewhere or are a fixed
/// property of the cluster. `Carrier` and `Flapping` are skipped only on serial links.
const ELSEWHERE: [SimFaultKind; 14] = [
    SimFaultKind::Move,
    SimFaultKind::Carrier,
    SimFaultKind::Flapping,
    SimFaultKind::ClockRate,
    SimFaultKind::Configuration,
    SimFaultKind::Unanswered,
    SimFaultKind::Revert,
    SimFaultKind::Port,
    SimFaultKind::Router,
    SimFaultKind::Maintenance,
    SimFaultKind::Led,
    SimFaultKind::Leaderless,
    SimFaultKind::Mute,
    SimFaultKind::Witness,
];

/// Generates one fault of this kind, or `None` if it does not apply to the cluster.
fn random_fault(
    random: &mut SeededRandom,
    plan: &ClusterPlan,
    fault: SimFaultKind,
) -> Option<SimAction> {
    let node = random.index(plan.count());
    let other = (node + 1 + random.index(plan.count() - 1)) % plan.count();
    let group = random.index(plan.groups().len());
    let link = random.index(plan.links.len());
    // Keep the fault rate low if there is only one link, where heavy loss is indistinguishable from
    // a dead node.
    let strength = 1 + random.below(if plan.links.len() > 1 { 300 } else { 20 });
    let agent = |agent_fault| LastingFault::Agent {
        misdeed: agent_fault,
        node,
        group,
    };
    let trouble = match fault {
        SimFaultKind::Loss => LastingFault::Loss {
            per_mille: strength,
        },
        SimFaultKind::Duplicate => LastingFault::Duplicate { per_mille: 400 },
        SimFaultKind::Corrupt => LastingFault::Corrupt {
            per_mille: strength / 3 + 1,
        },
        SimFaultKind::SerialNoise => LastingFault::Noise { per_mille: 300 },
        SimFaultKind::Delay => LastingFault::Delay { ms: strength * 2 },
        SimFaultKind::Burst => LastingFault::Silent { link },
        SimFaultKind::Partition => LastingFault::Alone { node },
        SimFaultKind::Filter if random.chance(500) => LastingFault::FilteredTo {
            from: node,
            to: other,
        },
        SimFaultKind::Filter => LastingFault::Filtered { node },
        SimFaultKind::OneWay => LastingFault::OneWay {
            from: node,
            to: other,
        },
        SimFaultKind::Partial => LastingFault::Pair { one: node, other },
        SimFaultKind::Carrier if plan.links[link].1 == SimLinkKind::Lan => {
            LastingFault::Carrier { node, link }
        }
        SimFaultKind::Flapping if plan.links[link].1 == SimLinkKind::Lan => {
            let longest = [100, 1000, 10_000][random.index(3)];
            LastingFault::Flapping {
                node,
                link,
                ms: 10 + random.below(longest),
            }
        }
        _ if ELSEWHERE.contains(&fault) => return None,
        SimFaultKind::Tail => LastingFault::Tail {
            per_mille: strength / 6 + 1,
        },
        SimFaultKind::Reorder => LastingFault::Reorder {
            per_mille: strength,
        },
        SimFaultKind::Bursts => LastingFault::Bursts { link },
        SimFaultKind::Starved => LastingFault::Starved { node },
        SimFaultKind::Flood => LastingFault::Flood { node },
        SimFaultKind::Clone => LastingFault::Clone { node },
        SimFaultKind::OutOfMemory => LastingFault::OutOfMemory { node },
        SimFaultKind::ForkFails => LastingFault::ForkFails { node },
        SimFaultKind::DiskFull => LastingFault::DiskFull { node },
        SimFaultKind::DiskUnreadable => LastingFault::DiskUnreadable { node },
        SimFaultKind::DiskHangs => LastingFault::DiskHangs { node },
        SimFaultKind::WrongKey => LastingFault::WrongKey { node },
        SimFaultKind::Dies => agent(SimAgentFault::Dies),
        SimFaultKind::ServiceDies => agent(SimAgentFault::ServiceDies),
        SimFaultKind::ServiceHangs => agent(SimAgentFault::ServiceHangs),
        SimFaultKind::StartLies => agent(SimAgentFault::StartLies),
        SimFaultKind::StatusLies => agent(SimAgentFault::StatusLies),
        SimFaultKind::StartFails => agent(SimAgentFault::StartFails),
        SimFaultKind::StopFails => agent(SimAgentFault::StopFails),
        SimFaultKind::Hang => agent(SimAgentFault::Hangs),
        SimFaultKind::Slow => agent(SimAgentFault::Slow),
        _ => return Some(one_off_fault(random, plan, fault, (node, other, group))),
    };
    let ms = match fault {
        // A duration of 1 ms makes the service fail once instead of repeatedly.
        SimFaultKind::ServiceDies | SimFaultKind::ServiceHangs if random.chance(500) => 1,
        SimFaultKind::Burst => 300 + random.below(1700),
        SimFaultKind::Carrier => 10 + random.below(20_000),
        SimFaultKind::DiskHangs => 1000 + random.below(59_000),
        SimFaultKind::Flood
        | SimFaultKind::Starved
        | SimFaultKind::Clone
        | SimFaultKind::OutOfMemory => 200 + random.below(14_800),
        _ => 200 + random.below(39_800),
    };
    Some(SimAction::Fault {
        fault: trouble,
        ms: Some(ms),
    })
}

/// Generates a fault that is instantaneous or includes its own end.
fn one_off_fault(
    random: &mut SeededRandom,
    plan: &ClusterPlan,
    fault: SimFaultKind,
    (node, other, group): (usize, usize, usize),
) -> SimAction {
    match fault {
        SimFaultKind::HeartKilled => SimAction::KillHeart { node },
        SimFaultKind::HandsKilled => SimAction::KillHands { node },
        SimFaultKind::AllKilled => SimAction::KillBoth {
            node,
            back_ms: Some(500 + random.below(4500)),
        },
        SimFaultKind::Pause => SimAction::Pause {
            node,
            ms: 50 + random.below(30_000),
        },
        SimFaultKind::PauseAll => SimAction::PauseAll {
            ms: 50 + random.below(30_000),
        },
        SimFaultKind::Freeze | SimFaultKind::Suspend => {
            // Half of all freezes get durations spread over every order of magnitude, down to
            // freezes so short that the peer's pings barely detect them.
            let drawn = random.below(60_000);
            SimAction::Freeze {
                node,
                ms: 50 + (drawn >> (drawn % 16).saturating_sub(7)),
                noticed: fault == SimFaultKind::Suspend,
            }
        }
        SimFaultKind::PowerCut => SimAction::PowerCut {
            node,
            back_ms: Some(1000 + random.below(59_000)),
        },
        SimFaultKind::StateLost => SimAction::Harm {
            node,
            damage: StateDamage::Lost,
        },
        SimFaultKind::StateTorn => SimAction::Harm {
            node,
            damage: StateDamage::Torn,
        },
        SimFaultKind::StateOld => SimAction::Harm {
            node,
            damage: StateDamage::Old,
        },
        SimFaultKind::WallClock => {
            let seconds = [1, 60, 3600, 31_536_000][random.index(4)];
            SimAction::StepClock {
                node,
                seconds: if random.chance(500) {
                    seconds
                } else {
                    -seconds
                },
            }
        }
        SimFaultKind::Both => SimAction::CommandToAll {
            request: random_command(random, plan, other, group),
        },
        SimFaultKind::Reload => SimAction::Reload { node },
        SimFaultKind::ReplayUndelivered => SimAction::ReplayUndelivered { to: node },
        SimFaultKind::ReplayNewborn => SimAction::ReplayNewborn { to: node },
        SimFaultKind::Keyless => SimAction::Keyless {
            from: other,
            to: node,
        },
        SimFaultKind::Malformed => SimAction::Malformed { to: node },
        SimFaultKind::ByHand => SimAction::ByHand { node, group },
        SimFaultKind::SyncFails => SimAction::SyncFails { node },
        SimFaultKind::Forged => SimAction::Forge {
            from: other,
            to: node,
            generation: random.chance(500),
        },
        SimFaultKind::Operator => SimAction::Command {
            node,
            request: random_command(random, plan, other, group),
        },
        _ => SimAction::Replay { to: node },
    }
}

fn random_command(
    random: &mut SeededRandom,
    plan: &ClusterPlan,
    other: usize,
    group: usize,
) -> ClusterRequest {
    let index = random.index(SELECTIONS.len());
    let which = SELECTIONS
        .get(index)
        .copied()
        .unwrap_or(GroupSelection::All);
    match random.below(7) {
        6 => ClusterRequest::Status,
        0 | 1 => ClusterRequest::Standby { which },
        2 => ClusterRequest::Takeover { which },
        3 => ClusterRequest::Move {
            group: plan.groups()[group].key.clone(),
            node: plan.name(other).clone(),
        },
        4 => ClusterRequest::Cleanup { group: None },
        _ => ClusterRequest::Shutdown,
    }
}
