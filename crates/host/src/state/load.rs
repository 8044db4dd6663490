//! Loads the state at start-up, recovers from damaged files, and saves the new generation. No disk
//! error keeps a node from starting.

use super::formats::{self, StoredIdentity};
use super::{
    FileContent, GENERATION, IDENTITY_BACKUP, OVERRIDES, PEERS, SaveError, StateDisk, StateStore,
    UUID, grants, peers, rule,
};
use std::path::Path;
use systole_types::{Generation, NodeIdentity, QuorumRecord, Uuid};

/// Two random UUIDs differ in about 64 bits. A difference this small means that one is a damaged
/// copy of the other.
const DAMAGED_BITS_MAX: u32 = 8;

/// The result of parsing a state file: its value, or a description of the damage. Both are `None`
/// if the file is missing.
pub(super) struct ParsedFile<T> {
    pub value: Option<T>,
    pub damage: Option<String>,
}

/// Reads and parses a file.
pub(super) fn read_parsed<D: StateDisk, T>(
    store: &StateStore<D>,
    name: &str,
    parse: fn(&[u8]) -> Option<T>,
) -> ParsedFile<T> {
    match store.read(name) {
        FileContent::Absent => ParsedFile {
            value: None,
            damage: None,
        },
        FileContent::Unreadable(error) => ParsedFile {
            value: None,
            damage: Some(error.to_string()),
        },
        FileContent::Bytes(bytes) => {
            let value = parse(&bytes);
            let damage = value
                .is_none()
                .then(|| format!("{} bytes of invalid content", bytes.len()));
            ParsedFile { value, damage }
        }
    }
}

/// Returns this node's identity (UUID, next generation number and stored peer state) and any
/// warnings. `directory` is named in warnings, `now_s` is Unix time in seconds, and `fresh`
/// generates a UUID.
///
/// # Errors
/// Fails only if `fresh` fails.
pub fn load<D: StateDisk>(
    store: &StateStore<D>,
    directory: &Path,
    now_s: u64,
    fresh: impl FnOnce() -> std::io::Result<Uuid>,
) -> std::io::Result<(NodeIdentity, Vec<String>)> {
    let mut warnings = Warnings {
        directory,
        messages: Vec::new(),
    };
    let backup = read_parsed(store, IDENTITY_BACKUP, formats::parse_identity);
    let number = read_parsed(store, GENERATION, formats::generation);
    let (found, damage) = peers::load(store);
    let agreed = read_parsed(store, rule::RULE, rule::parse);
    // A node that has stored peers but no stored quorum mode has never agreed on a quorum mode with
    // them.
    let never = agreed.damage.is_none() && !found.is_empty();
    let records = read_parsed(store, grants::GRANTS_FILE, grants::records);
    let overrides = read_parsed(store, OVERRIDES, grants::parse);
    let identity = NodeIdentity {
        overrides: overrides.value.unwrap_or_default(),
        rights: records.value.unwrap_or_default(),
        agreed: agreed.value.unwrap_or(if never {
            QuorumRecord::default()
        } else {
            QuorumRecord::UNKNOWN
        }),
        uuid: known_uuid(store, backup.value.as_ref(), &mut warnings).map_or_else(fresh, Ok)?,
        generation: next_generation(
            number.value,
            backup.value.map(|backup| backup.generation),
            now_s,
        ),
        sequence_seed: 0,
        known: found
            .iter()
            .map(|(node, peer)| (node.clone(), peer.generation, peer.sequence))
            .collect(),
        unstopped: found
            .iter()
            .map(|(node, peer)| (node.clone(), peer.unstopped.clone()))
            .collect(),
    };
    let recovery = format!(
        "continuing with generation {} (the daemon's start counter)",
        identity.generation.0
    );
    if number.value.is_none() && number.damage.is_none() && backup.value.is_some() {
        warnings.messages.push(format!(
            "{} is missing; {recovery}",
            directory.join(GENERATION).display()
        ));
    }
    for (name, damage) in [
        (GENERATION, number.damage),
        (IDENTITY_BACKUP, backup.damage),
    ] {
        warnings.damaged(store, name, damage, &recovery);
    }
    warnings.damaged(
        store,
        rule::RULE,
        agreed.damage,
        "this node requires quorum until it reaches its peers",
    );
    let effect = "it recorded which node has current data, so this node takes over no replicated group until it has \
         reached its peer and caught up, which is automatic";
    warnings.damaged(store, grants::GRANTS_FILE, records.damage, effect);
    let effect =
        "this node learns from its peers which nodes are drained and which groups are stopped";
    warnings.damaged(store, OVERRIDES, overrides.damage, effect);
    let broken = damage.is_some();
    warnings.damaged(
        store,
        PEERS,
        damage,
        "replayed heartbeats may be accepted until the peers are reached",
    );
    if let Err(error) = write(store, &identity, broken.then(|| peers::text(&found))) {
        warnings.unwritten(&error);
    }
    Ok((identity, warnings.messages))
}

/// Returns a generation above the last one and not below the clock, so it grows even if the file is
/// lost or the clock is wrong. If both happen, the peer corrects it (`GenerationRaised`).
fn next_generation(stored: Option<Generation>, copy: Option<Generation>, now_s: u64) -> Generation {
    let last = stored.max(copy).map_or(0, |generation| generation.0);
    Generation(last.saturating_add(1).max(now_s))
}

/// Returns the stored UUID, or its backup if it is damaged. A deleted UUID is not restored, because
/// that is how operators give a cloned host a new one.
fn known_uuid<D: StateDisk>(
    store: &StateStore<D>,
    backup: Option<&StoredIdentity>,
    warnings: &mut Warnings,
) -> Option<Uuid> {
    let copy = backup.map(|backup| backup.uuid);
    let found = read_parsed(store, UUID, formats::uuid);
    let damage = match (found.value, copy) {
        (Some(uuid), Some(copy))
            if uuid != copy && differing_bits(uuid, copy) <= DAMAGED_BITS_MAX =>
        {
            Some(format!(
                "the file differs by a few bits from its backup copy in the state file `{IDENTITY_BACKUP}`"
            ))
        }
        (Some(uuid), _) => return Some(uuid),
        (None, _) => found.damage,
    };
    damage.as_ref()?;
    let consequence = if copy.is_some() {
        "the UUID was restored from its backup"
    } else {
        "this node has a new UUID"
    };
    warnings.damaged(store, UUID, damage, consequence);
    copy
}

fn differing_bits(one: Uuid, other: Uuid) -> u32 {
    one.0
        .iter()
        .zip(other.0)
        .map(|(a, b)| (a ^ b).count_ones())
        .sum()
}

/// Saves the identity. The backup is written only after `hb_uuid` has been.
fn write<D: StateDisk>(
    store: &StateStore<D>,
    identity: &NodeIdentity,
    peers: Option<String>,
) -> Result<(), SaveError> {
    let named = |name: &'static str| move |error: std::io::Error| SaveError::File(name, error);
    let backup = StoredIdentity {
        uuid: identity.uuid,
        generation: identity.generation,
    };
    let number = store
        .replace(
            GENERATION,
            formats::generation_text(backup.generation).as_bytes(),
        )
        .map_err(named(GENERATION));
    let uuid = match read_parsed(store, UUID, formats::uuid).value {
        Some(stored) if stored == backup.uuid => Ok(()),
        _ => store.replace(UUID, &backup.uuid.0).map_err(named(UUID)),
    };
    let copy = uuid.and_then(|()| {
        store
            .replace(IDENTITY_BACKUP, formats::identity_text(&backup).as_bytes())
            .map_err(named(IDENTITY_BACKUP))
    });
    let peers = peers.map_or(Ok(()), |text| {
        store.replace(PEERS, text.as_bytes()).map_err(named(PEERS))
    });
    number.and(copy).and(peers)
}

/// Collects warnings for the log.
struct Warnings<'a> {
    directory: &'a Path,
    messages: Vec<String>,
}

impl Warnings<'_> {
    fn damaged<D: StateDisk>(
        &mut self,
        store: &StateStore<D>,
        name: &str,
        damage: Option<String>,
        consequence: &str,
    ) {
        let Some(damage) = damage else { return };
        let aside = match store.set_aside(name) {
            Ok(aside) => format!("was saved as {aside}"),
            Err(error) => format!("could not be saved as {name}.damaged ({error})"),
        };
        self.messages.push(format!(
            "{} is damaged ({damage}) and {aside}. It will be rewritten; {consequence}. If this happens again, \
             check the disk (dmesg, smartctl)",
            self.directory.join(name).display()
        ));
    }

    fn unwritten(&mut self, error: &SaveError) {
        self.messages.push(format!(
            "cannot write to {}: {error}; the node keeps running and will retry. Free disk space or repair the \
             directory. Until then, a restart may change this node's UUID or make the peer reject its first \
             heartbeats",
            self.directory.display()
        ));
    }
}
