//! Updates the state files of a running node, and restores any that were deleted or rolled back.

use super::forms::{self, Life};
use super::load::look;
use super::{Disk, GENERATION, LIFE, PEERS, SaveError, Store, UUID, peers, peers::Peers};
use std::io;
use systole_core::{Generation, NodeName, Uuid};

/// The state that must survive a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    pub uuid: Uuid,
    /// The current generation.
    pub generation: Generation,
    /// The peers' sequence numbers received by this incarnation.
    pub peers: Peers,
}

/// Writes the files that are out of date, and returns their names. Stored numbers never decrease. Stored peers that are
/// not in `nodes` are dropped.
///
/// # Errors
/// Returns the first failure, after trying all files.
pub fn keep<D: Disk>(store: &Store<D>, kept: &Kept, nodes: &[NodeName]) -> Result<Vec<&'static str>, SaveError> {
    let mut written = Vec::new();
    let generation = keep_generation(store, kept.generation, &mut written)
        .map_err(|error| SaveError::Generation(kept.generation.0, error));
    let life = keep_life(store, kept, &mut written).map_err(SaveError::Identity);
    let peers = keep_peers(store, &kept.peers, nodes, &mut written).map_err(SaveError::Peers);
    generation.and(life).and(peers).map(|()| written)
}

fn keep_generation<D: Disk>(
    store: &Store<D>,
    generation: Generation,
    written: &mut Vec<&'static str>,
) -> io::Result<()> {
    if look(store, GENERATION, forms::generation).value >= Some(generation) {
        return Ok(());
    }
    store.replace(GENERATION, forms::generation_text(generation).as_bytes())?;
    written.push(GENERATION);
    Ok(())
}

/// Saves the identity. If only `hb_uuid` is missing it is not restored, because an operator may want a new UUID at the
/// next start.
fn keep_life<D: Disk>(store: &Store<D>, kept: &Kept, written: &mut Vec<&'static str>) -> io::Result<()> {
    let (life, uuid) = (look(store, LIFE, forms::life), look(store, UUID, forms::uuid));
    if uuid.damage.is_some() || (uuid.value.is_none() && life.value.is_none()) {
        store.replace(UUID, &kept.uuid.0)?;
        written.push(UUID);
    }
    let there = life.value.filter(|life| life.uuid == kept.uuid && life.generation >= kept.generation);
    if there.is_none() {
        let generation = life.value.map_or(kept.generation, |life| life.generation.max(kept.generation));
        store.replace(LIFE, forms::life_text(&Life { uuid: kept.uuid, generation }).as_bytes())?;
        written.push(LIFE);
    }
    Ok(())
}

fn keep_peers<D: Disk>(
    store: &Store<D>,
    heard: &Peers,
    nodes: &[NodeName],
    written: &mut Vec<&'static str>,
) -> io::Result<()> {
    let (before, damage) = peers::load(store);
    let mut wanted = before.clone();
    wanted.retain(|node, _| nodes.contains(node));
    peers::join(&mut wanted, heard.clone());
    if damage.is_none() && wanted == before {
        return Ok(());
    }
    if damage.is_some() {
        // The damaged file is kept only for inspection; the numbers matter more.
        let _ = store.set_aside(PEERS);
    }
    store.replace(PEERS, peers::text(&wanted).as_bytes())?;
    written.push(PEERS);
    Ok(())
}
