//! Exhaustive crash tests: a power failure at every call, with every possible disk content.
//! `--nocapture` shows the number of cases.
#![allow(clippy::unwrap_used, clippy::panic)]

mod faults;
mod matrix;
mod replay;

use super::formats::{self, StoredIdentity};
use super::model::{DiskImage, DiskModel, InjectedFault};
use super::peers::{self, StoredPeer, StoredPeers};
use super::{
    GENERATION, IDENTITY_BACKUP, PEERS, PersistentState, StateStore, UUID, WriterProcess, load,
    save,
};
use std::collections::BTreeSet;
use std::path::Path;
use systole_types::{Generation, GroupId, NodeIdentity, NodeName, Sequence, Uuid};

const OLD: Uuid = Uuid(*b"identity of here");
const NEW: Uuid = Uuid(*b"0123456789abcdef");
/// A clock at zero, so that the generation must come from the disk.
const NO_CLOCK: u64 = 0;

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn nodes() -> [NodeName; 3] {
    ["alpha", "beta", "gamma"].map(node)
}

fn peers_at(number: u64) -> StoredPeers {
    let unstopped: BTreeSet<GroupId> = [GroupId(3)].into();
    let peer = |generation, number| StoredPeer {
        generation: Generation(generation),
        sequence: Sequence(number),
        unstopped: unstopped.clone(),
    };
    [
        (node("beta"), peer(500, number)),
        (node("gamma"), peer(7, number / 2)),
    ]
    .into()
}

/// Returns the disk of a node that ran in generation 1000 and received sequence numbers up to
/// `number`.
fn used_disk(number: u64) -> DiskImage {
    let identity = StoredIdentity {
        uuid: OLD,
        generation: Generation(1000),
    };
    let text = |text: String| text.into_bytes();
    [
        (UUID.into(), OLD.0.to_vec()),
        (
            GENERATION.into(),
            text(formats::generation_text(identity.generation)),
        ),
        (
            IDENTITY_BACKUP.into(),
            text(formats::identity_text(&identity)),
        ),
        (PEERS.into(), text(peers::text(&peers_at(number)))),
    ]
    .into()
}

fn with(mut image: DiskImage, name: &str, content: Option<&[u8]>) -> DiskImage {
    match content {
        Some(content) => drop(image.insert(name.into(), content.to_vec())),
        None => drop(image.remove(name)),
    }
    image
}

fn start(disk: &DiskModel) -> (NodeIdentity, Vec<String>) {
    load(
        &StateStore::new(disk, WriterProcess::Heart),
        Path::new("/state"),
        NO_CLOCK,
        || Ok(NEW),
    )
    .unwrap()
}

fn run(disk: &DiskModel, generation: u64, number: u64) -> Result<Vec<&'static str>, String> {
    let state = PersistentState {
        uuid: OLD,
        generation: Generation(generation),
        peers: peers_at(number),
    };
    save(
        &StateStore::new(disk, WriterProcess::Hands),
        &state,
        &nodes(),
    )
    .map_err(|error| error.to_string())
}

fn known(peers: &StoredPeers) -> Vec<(NodeName, Generation, Sequence)> {
    peers
        .iter()
        .map(|(node, peer)| (node.clone(), peer.generation, peer.sequence))
        .collect()
}

#[derive(Debug, Default)]
struct CaseCount {
    points: usize,
    outcomes: usize,
}

/// Cuts the power before each call of `act` and after the last. Passes every possible disk content
/// to `verify`, and returns them all.
fn every_point(
    before: &DiskImage,
    count: &mut CaseCount,
    act: impl Fn(&DiskModel),
    verify: impl Fn(&DiskImage, bool),
) -> BTreeSet<DiskImage> {
    let whole = DiskModel::new(before, InjectedFault::Nothing);
    act(&whole);
    let mut all = BTreeSet::new();
    for point in 0..=whole.calls() {
        let disk = DiskModel::new(before, InjectedFault::PowerCut(point));
        act(&disk);
        count.points += 1;
        for image in disk.after_power_cut() {
            count.outcomes += 1;
            verify(&image, point == whole.calls());
            all.insert(image);
        }
    }
    all
}

/// Asserts that a start from this disk has no warnings, keeps the UUID, and gets a generation above
/// `above`.
fn starts_above(image: &DiskImage, above: u64) -> NodeIdentity {
    let disk = DiskModel::new(image, InjectedFault::Nothing);
    let (identity, warnings) = start(&disk);
    assert_eq!(warnings, [""; 0], "{image:?}");
    assert_eq!(identity.uuid, OLD, "{image:?}");
    assert!(
        identity.generation.0 > above,
        "{} is not above {above}: {image:?}",
        identity.generation.0
    );
    identity
}

#[test]
fn a_start_that_loses_power_anywhere_even_twice_is_followed_by_a_good_one() {
    let mut count = CaseCount::default();
    let before = used_disk(1234);
    let act = |disk: &DiskModel| drop(start(disk));
    let verify = |image: &DiskImage, ended: bool| {
        // After a complete start, the node may have sent heartbeats in generation 1001.
        let identity = starts_above(image, if ended { 1001 } else { 1000 });
        assert!(
            identity.generation <= Generation(1002),
            "old or new: {}",
            identity.generation.0
        );
        assert_eq!(identity.known, known(&peers_at(1234)));
        assert_eq!(identity.unstopped[&node("beta")], [GroupId(3)].into());
    };
    for image in every_point(&before, &mut count, act, verify) {
        every_point(&image, &mut count, act, |image, _| {
            assert_eq!(starts_above(image, 1000).known, known(&peers_at(1234)));
        });
    }
    println!("starts: {count:?}");
    assert!(count.points > 100 && count.outcomes > 10_000, "{count:?}");
}

#[test]
fn the_first_start_of_a_machine_may_lose_power_anywhere() {
    let mut count = CaseCount::default();
    every_point(
        &DiskImage::new(),
        &mut count,
        |disk| drop(start(disk)),
        |image, ended| {
            let (identity, warnings) = start(&DiskModel::new(image, InjectedFault::Nothing));
            let reports_damage = |text: &String| text.contains("damaged");
            assert!(
                !warnings.iter().any(reports_damage),
                "{warnings:?} {image:?}"
            );
            assert!(identity.generation.0 > u64::from(ended), "{image:?}");
        },
    );
    println!("first start: {count:?}");
    assert!(count.points > 20, "{count:?}");
}

#[test]
fn a_running_node_may_lose_power_at_every_write_of_hands() {
    let mut count = CaseCount::default();
    let before = used_disk(1234);
    // A peer has raised our generation (`Remember`), and its sequence number has advanced
    // (`PersistPeer`).
    let act = |disk: &DiskModel| drop(run(disk, 2000, 5678));
    let verify = |image: &DiskImage, ended: bool| {
        let identity = starts_above(image, if ended { 2000 } else { 1000 });
        let old = known(&peers_at(1234));
        let new = known(&peers_at(5678));
        assert!(
            identity.known == new || (!ended && identity.known == old),
            "{:?}",
            identity.known
        );
        assert!(
            [1001, 2001].contains(&identity.generation.0),
            "{}",
            identity.generation.0
        );
    };
    for image in every_point(&before, &mut count, act, verify) {
        let again = |image: &DiskImage, ended: bool| {
            starts_above(image, if ended { 2000 } else { 1000 });
        };
        every_point(&image, &mut count, act, again);
    }
    println!("running: {count:?}");
    assert!(count.points > 100 && count.outcomes > 10_000, "{count:?}");
}

#[test]
fn power_may_fail_while_a_damaged_file_is_repaired() {
    let mut count = CaseCount::default();
    for name in [UUID, GENERATION, IDENTITY_BACKUP, PEERS] {
        let before = with(used_disk(1234), name, Some(b"\0\0\0"));
        every_point(
            &before,
            &mut count,
            |disk| drop(start(disk)),
            |image, ended| {
                let (identity, _) = start(&DiskModel::new(image, InjectedFault::Nothing));
                assert_eq!(identity.uuid, OLD, "{name}: {image:?}");
                assert!(
                    identity.generation.0 > 1000 + u64::from(ended),
                    "{name}: {image:?}"
                );
                let wanted = if name == PEERS {
                    Vec::new()
                } else {
                    known(&peers_at(1234))
                };
                assert_eq!(identity.known, wanted, "{name}: {image:?}");
                let aside = format!("{name}.damaged");
                assert!(
                    !ended || image.get(&aside).is_some_and(|old| old == b"\0\0\0"),
                    "{name}: {image:?}"
                );
            },
        );
    }
    println!("repairs: {count:?}");
    assert!(count.points > 80, "{count:?}");
}

#[test]
fn the_directory_may_vanish_while_power_goes() {
    let mut count = CaseCount::default();
    // The directory was deleted at run time, so all files are rewritten.
    every_point(
        &DiskImage::new(),
        &mut count,
        |disk| drop(run(disk, 1000, 1234)),
        |image, ended| {
            let (identity, warnings) = start(&DiskModel::new(image, InjectedFault::Nothing));
            assert!(
                !warnings.iter().any(|text| text.contains("damaged")),
                "{warnings:?}"
            );
            if ended {
                assert_eq!(
                    (identity.uuid, identity.generation),
                    (OLD, Generation(1001))
                );
                assert_eq!(identity.known, known(&peers_at(1234)));
            }
        },
    );
    println!("vanished: {count:?}");
}

/// Verifies the test itself: without working syncs, the same calls must leave damage.
#[test]
fn without_syncs_the_same_judge_finds_damage() {
    let found = (0..40).any(|point| {
        let mut disk = DiskModel::new(&used_disk(1234), InjectedFault::PowerCut(point));
        disk.ignores_sync = true;
        let _ = run(&disk, 2000, 5678);
        disk.after_power_cut().iter().any(|image| {
            !start(&DiskModel::new(image, InjectedFault::Nothing))
                .1
                .is_empty()
        })
    });
    assert!(found);
}

#[test]
fn an_unreadable_runtime_file_is_not_absent() {
    let run_dir = tempfile::tempdir().unwrap();
    assert_eq!(
        super::load_runtime::<u8>(run_dir.path(), "groups").unwrap(),
        None
    );

    std::fs::create_dir(run_dir.path().join("groups")).unwrap();
    assert!(super::load_runtime::<u8>(run_dir.path(), "groups").is_err());
}
