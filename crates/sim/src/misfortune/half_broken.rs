//! Generates clusters with a partly broken witness, fence device, service, state directory or link. See oracle/ready.rs
//! for what they must survive.

use super::witness::{self, lasting, plain_pair};
use crate::plan::Plan;
use crate::random::Random;
use crate::script::{Act, Ailment, Ending, FenceFault, Misdeed, Script, Step, Trouble};

/// The time from a backup of the witness store to its restore.
const BACKUP_AGE_MS: u64 = 60_000;
const STORE_FAULTS: [Ailment; 6] =
    [Ailment::Down, Ailment::Full, Ailment::Agreeable, Ailment::Cached, Ailment::LosesWrites, Ailment::Shared];
const SERVICE_FAULTS: [Misdeed; 4] = [Misdeed::PortRefuses, Misdeed::Unreachable, Misdeed::StartFails, Misdeed::Stray];

/// The boot of a cluster, and then one script for each fault. Each ends at a random moment, at which faults may still be active.
pub fn draw_half_broken(seed: u64) -> (Script, Vec<Script>) {
    let mut random = Random::new(seed);
    let plan = cluster(&mut random);
    let acts = (0..plan.count()).map(|node| Step { at_ms: 0, act: Act::Boot { node } }).collect();
    let mut at_ms = 15_000;
    let boot = Script { dice: random.number(), plan, acts, ending: Ending::After { ms: at_ms } };
    let mut phases = Vec::new();
    for _ in 0..1 + random.below(4) {
        let (acts, least_ms) = if boot.plan.count() == 2 && random.chance(100) {
            (restore(&mut random), BACKUP_AGE_MS)
        } else {
            let ms = random.chance(700).then(|| 200 + random.below(39_800));
            (fault(&mut random, &boot.plan).into_iter().map(|trouble| Act::Trouble { trouble, ms }).collect(), 0)
        };
        // A check right after the fault shows whether the nodes notice it in time.
        let ms = least_ms + if random.chance(200) { 0 } else { random.below(40_000) };
        let acts = acts.into_iter().map(|act| Step { at_ms, act }).collect();
        phases.push(Script { acts, ending: Ending::After { ms }, ..boot.clone() });
        at_ms += ms;
    }
    let acts = vec![Step { at_ms, act: service_fault(&mut random, &boot.plan) }];
    phases.push(Script { acts, ending: Ending::After { ms: random.below(10_000) }, ..boot.clone() });
    (boot, phases)
}

/// A fault that no heartbeat shows.
fn service_fault(random: &mut Random, plan: &Plan) -> Act {
    let misdeed = SERVICE_FAULTS[random.index(SERVICE_FAULTS.len())];
    let trouble =
        Trouble::Agent { misdeed, node: random.index(plan.count()), group: random.index(plan.groups().len()) };
    Act::Trouble { trouble, ms: random.chance(300).then(|| 200 + random.below(19_800)) }
}

/// Three nodes, or a pair with a witness, fences or both. Some pairs have a replica, or a network that misleads their probes.
fn cluster(random: &mut Random) -> Plan {
    if random.chance(150) {
        return three_nodes(random);
    }
    let mut plan = plain_pair(random);
    plan.arp_suppression = random.chance(100);
    plan.icmp_limit = random.chance(100).then(|| 1 + random.below(4));
    let is_fenced = random.chance(250);
    if is_fenced {
        plan.give_fences(false);
    }
    if random.chance(250) {
        plan.give_copy(0, false);
    }
    if is_fenced && random.chance(500) {
        return plan;
    }
    let witness = witness::drawn(random, &plan);
    plan.witnessed_by(&witness)
}

fn three_nodes(random: &mut Random) -> Plan {
    loop {
        let plan = Plan::drawn(random);
        if plan.count() == 3 && plan.settings[0].digest == plan.settings[2].digest {
            return plan;
        }
    }
}

/// The parts of one fault.
fn fault(random: &mut Random, plan: &Plan) -> Vec<Trouble> {
    let node = random.index(plan.count());
    let cut_from_witness = Trouble::Witness(Ailment::CutFrom { node });
    if !plan.settings[node].fenced.is_empty() && random.chance(400) {
        let fault = if random.chance(500) { FenceFault::Down } else { FenceFault::WrongPlug };
        return vec![Trouble::Fence { node, fault }];
    }
    let has_witness = plan.count() == 2 && plan.third().is_some();
    match random.below(if has_witness { 11 } else { 4 }) {
        0 | 1 => vec![Trouble::DiskFull { node }],
        2 => vec![Trouble::Pair { one: node, other: (node + 1) % plan.count() }],
        3 => {
            let peers = (0..plan.count()).filter(|peer| *peer != node);
            peers.map(|from| Trouble::OneWay { from, to: node }).chain([cut_from_witness]).collect()
        }
        4 => vec![cut_from_witness],
        _ => vec![Trouble::Witness(STORE_FAULTS[random.index(STORE_FAULTS.len())])],
    }
}

/// A backup and its restore. Only during a partition do the nodes create numbers that a restore can lose.
fn restore(random: &mut Random) -> Vec<Act> {
    let backup = Act::Trouble { trouble: Trouble::Witness(Ailment::Restored), ms: Some(BACKUP_AGE_MS) };
    vec![backup, lasting(random, Trouble::Pair { one: 0, other: 1 })]
}
