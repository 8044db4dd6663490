//! Tests the persisted state and the reports about write failures.
#![allow(clippy::unwrap_used, clippy::panic)]

mod hanging;

use super::{HANGS, IdentityPersister, RETRY_INTERVAL};
use rustix::mount::MountFlags;
use std::path::Path;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_drivers::testing::{in_private_network, until};
use systole_host::state::peers::{self, StoredPeer};
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};
use systole_protocol::FindingKind;
use systole_types::{Generation, NodeName, Sequence};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// Starts the writer for node alpha in generation 5, and returns it with its reports.
fn start_persister(dir: &Path) -> (IdentityPersister, UnboundedReceiver<TaskReport>) {
    let (notes, reports) = unbounded_channel();
    let mut persister = IdentityPersister::new(&crate::tests::startup_message(dir), notes);
    persister.begin();
    (persister, reports)
}

async fn next_report(reports: &mut UnboundedReceiver<TaskReport>) -> String {
    match reports.recv().await.unwrap() {
        TaskReport::Log { text, .. } => text,
        TaskReport::Findings(_, mut all) => all.remove(0).text,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn peers_that_are_not_heard_now_keep_their_line_and_strangers_lose_it() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    std::fs::create_dir(&state).unwrap();
    let heard = |generation, number| StoredPeer {
        generation: Generation(generation),
        sequence: Sequence(number),
        unstopped: Default::default(),
    };
    let place = |name: &str, generation, number| (node(name), heard(generation, number));
    let before = [
        place("alpha", 3, 4),
        place("beta", 5, 6),
        place("former", 7, 8),
    ]
    .into();
    std::fs::write(state.join("peers"), peers::text(&before)).unwrap();
    let (mut persister, _reports) = start_persister(dir.path());
    persister.remember_peer(node("beta"), heard(6, 1));
    persister.close(Duration::from_secs(30)).await;
    let (after, damage) = peers::load(&StateStore::new(
        DiskDirectory::new(&state),
        WriterProcess::Hands,
    ));
    assert_eq!(after, [place("alpha", 3, 4), place("beta", 6, 1)].into());
    assert_eq!(damage, None);
}

#[tokio::test(start_paused = true)]
async fn removed_directory_is_restored_and_logged() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let (mut persister, mut reports) = start_persister(dir.path());
    persister.remember(7);
    // Let the first check finish.
    tokio::time::sleep(RETRY_INTERVAL.get() / 2).await;
    std::fs::remove_dir_all(&state).unwrap();
    let text = next_report(&mut reports).await;
    assert!(
        text.contains("hb_generation, hb_uuid, life in ") && text.starts_with("Rewrote "),
        "{text}"
    );
    assert_eq!(
        std::fs::read_to_string(state.join("hb_generation")).unwrap(),
        "              7\n"
    );
    persister.close(Duration::from_secs(30)).await;
}

#[tokio::test]
async fn before_the_lock_is_ours_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let (reports, _reports) = unbounded_channel();
    let mut persister = IdentityPersister::new(&crate::tests::startup_message(dir.path()), reports);
    persister.remember(7);
    persister.close(Duration::from_secs(30)).await;
    assert!(!dir.path().join("state").exists());
}

#[tokio::test(start_paused = true)]
async fn failed_write_is_reported_once_and_retried() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    std::fs::write(&state, "").unwrap();
    let (mut persister, mut reports) = start_persister(dir.path());
    assert!(
        next_report(&mut reports)
            .await
            .starts_with("Cannot save generation 5 (the daemon's start counter): ")
    );
    tokio::time::sleep(RETRY_INTERVAL.get() * 3).await;
    std::fs::remove_file(&state).unwrap();
    let text = next_report(&mut reports).await;
    assert!(text.contains("can be written again"), "{text}");
    assert_eq!(
        std::fs::read_to_string(state.join("hb_generation")).unwrap(),
        "              5\n"
    );
    persister.close(Duration::from_secs(30)).await;
}

#[test]
fn full_disk_is_reported_before_a_write_is_needed() {
    in_private_network(|| async {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        std::fs::create_dir(&state).unwrap();
        rustix::mount::mount(
            "tmpfs",
            &state,
            "tmpfs",
            MountFlags::empty(),
            Some(c"size=64k"),
        )
        .unwrap();
        let (mut persister, mut reports) = start_persister(dir.path());
        until("the files", || {
            state.join("life").exists() && state.join("hb_uuid").exists()
        })
        .await;
        let fill = state.join("fill");
        std::fs::write(&fill, [0; 65_536]).unwrap_err();
        // Saving the unchanged generation number still triggers a check for disk space.
        persister.remember(5);
        let text = next_report(&mut reports).await;
        assert!(
            text.contains("No space left on device") && text.contains("Free disk space"),
            "{text}"
        );
        std::fs::remove_file(&fill).unwrap();
        persister.remember(5);
        let text = next_report(&mut reports).await;
        assert!(text.contains("can be written again"), "{text}");
        assert_eq!(
            reports.recv().await,
            Some(TaskReport::problem(FindingKind::StateDirectory, None))
        );
        rustix::mount::mount_remount(&state, MountFlags::RDONLY, c"").unwrap();
        persister.remember(5);
        let text = next_report(&mut reports).await;
        assert!(text.contains("Read-only file system"), "{text}");
        persister.close(Duration::from_secs(30)).await;
    });
}

#[tokio::test(start_paused = true)]
async fn hung_disk_is_reported_without_blocking() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let (notes, mut reports) = unbounded_channel();
    let disk = hanging::Hanging::new(&state);
    let mut persister = IdentityPersister::on(
        disk.clone(),
        &crate::tests::startup_message(dir.path()),
        notes,
    );
    persister.begin();
    while !disk.hangs() {
        tokio::task::yield_now().await;
    }
    tokio::time::advance(HANGS * 2).await;
    assert!(
        next_report(&mut reports)
            .await
            .contains("hangs; the node keeps running")
    );
    persister.remember(8);
    disk.recover();
    persister.close(Duration::from_secs(30)).await;
    assert_eq!(
        std::fs::read_to_string(state.join("hb_generation")).unwrap(),
        "              8\n"
    );
}
