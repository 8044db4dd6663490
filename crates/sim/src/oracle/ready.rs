//! The promise of `status` (V4): a pair that reports a healthy quorum survives the loss of either node.
//! Not here: the faults before that (misfortune/witness.rs).

use super::{Invariant, Violation, endings};
use crate::brain::Brain;
use crate::clock::SECOND;
use crate::run::{nanos, served};
use crate::script::Trouble;
use crate::world::World;
use systole_core::NodeState;
use systole_core::observer::Observer;
use systole_core::readiness::Check;
use systole_core::status::{GroupStatus, NodeStatus};

/// The nodes are asked this often.
const STEP: u64 = SECOND / 4;

/// Loses a node if both report no problem for the lifetime of the evidence. A pair that reports one has promised nothing.
pub(crate) fn demand_readiness(world: &mut World) -> Result<(), Violation> {
    // A store is checked no more often than every two seconds.
    let period = nanos(world.plan.timing().deadtime()).max(2 * SECOND);
    for _ in 0..=2 * period / STEP {
        if !(0..2).all(|node| is_fine(world, node)) {
            return Ok(());
        }
        world.run(STEP)?;
    }
    // What the witness has done wrong before is no excuse once the nodes trust it.
    world.witness.misled = false;
    world.tell(|_| "both nodes have reported no problem".into());
    let verdict = if world.random.chance(500) { endings::lose_one(world) } else { isolate_one(world, period) };
    verdict.map_err(|violation| Violation { invariant: Invariant::V4, ..violation })
}

fn isolate_one(world: &mut World, period: u64) -> Result<(), Violation> {
    let node = world.random.index(2);
    world.trouble(Trouble::Alone { node }, true);
    world.run(2 * period + 10 * SECOND)?;
    served(world, Invariant::V4)
}

/// Would `systole status` exit with 0, as far as the core decides that?
fn is_fine(world: &World, node: usize) -> bool {
    let (Some(Brain::Systole(core)), Some(mut status)) = (&world.nodes[node].core, world.status_of(node)) else {
        return false;
    };
    Observer::new(core, "").complete(core, &mut status);
    let is_well = |node: &NodeStatus| {
        node.state == NodeState::Active && node.hears_us != Some(false) && node.links.iter().all(|link| link.up)
    };
    let is_served =
        |group: &GroupStatus| group.owners.len() == 1 && group.starting.is_empty() && group.unfit.is_empty();
    status.safeguards.iter().all(Check::is_healthy)
        && status.nodes.iter().all(is_well)
        && status.groups.iter().all(is_served)
}
