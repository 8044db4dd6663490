//! Updates the state files of a running node, and restores any that were deleted or rolled back.

use super::formats::{self, StoredIdentity};
use super::load::read_parsed;
use super::{GENERATION, LIFE, PEERS, SaveError, StateDisk, StateStore, UUID, peers, peers::StoredPeers};
use std::io;
use systole_types::{Generation, NodeName, Uuid};

/// The state that must survive a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PersistentState {
    pub uuid: Uuid,
    /// The current generation.
    pub generation: Generation,
    /// The peers' sequence numbers received by this incarnation.
    pub peers: StoredPeers,
}

/// Writes the files that are out of date, and returns their names. Stored numbers never decrease. Stored peers that are
/// not in `nodes` are dropped.
///
/// # Errors
/// Returns the first failure, after trying all files.
pub fn save<D: StateDisk>(
    store: &StateStore<D>,
    kept: &PersistentState,
    nodes: &[NodeName],
) -> Result<Vec<&'static str>, SaveError> {
    let mut written = Vec::new();
    let generation = save_generation(store, kept.generation, &mut written)
        .map_err(|error| SaveError::Generation(kept.generation.0, error));
    let life = save_identity(store, kept, &mut written).map_err(SaveError::Identity);
    let peers = save_peers(store, &kept.peers, nodes, &mut written).map_err(SaveError::Peers);
    generation.and(life).and(peers).map(|()| written)
}

fn save_generation<D: StateDisk>(
    store: &StateStore<D>,
    generation: Generation,
    written: &mut Vec<&'static str>,
) -> io::Result<()> {
    if read_parsed(store, GENERATION, formats::generation).value >= Some(generation) {
        return Ok(());
    }
    store.replace(GENERATION, formats::generation_text(generation).as_bytes())?;
    written.push(GENERATION);
    Ok(())
}

/// Saves the identity. If only `hb_uuid` is missing it is not restored, because an operator may want a new UUID at the
/// next start.
fn save_identity<D: StateDisk>(
    store: &StateStore<D>,
    kept: &PersistentState,
    written: &mut Vec<&'static str>,
) -> io::Result<()> {
    let life = read_parsed(store, LIFE, formats::life);
    let uuid = read_parsed(store, UUID, formats::uuid);
    if uuid.damage.is_some() || (uuid.value.is_none() && life.value.is_none()) {
        store.replace(UUID, &kept.uuid.0)?;
        written.push(UUID);
    }
    let there = life.value.filter(|life| life.uuid == kept.uuid && life.generation >= kept.generation);
    if there.is_none() {
        let generation = life.value.map_or(kept.generation, |life| life.generation.max(kept.generation));
        store.replace(LIFE, formats::life_text(&StoredIdentity { uuid: kept.uuid, generation }).as_bytes())?;
        written.push(LIFE);
    }
    Ok(())
}

fn save_peers<D: StateDisk>(
    store: &StateStore<D>,
    heard: &StoredPeers,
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
