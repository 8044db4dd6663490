//! Tests the persisted state and the reports about write failures.
#![allow(clippy::unwrap_used, clippy::panic)]

mod hanging;

use super::{AGAIN, HANGS, IdentityPersister};
use rustix::mount::MountFlags;
use std::path::Path;
use std::time::Duration;
use systole_drivers::testing::{in_private_network, until};
use systole_drivers::work::TaskReport;
use systole_host::state::peers::{self, StoredPeer};
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};
use systole_protocol::{Finding, FindingKind};
use systole_types::{Generation, NodeName, Sequence};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// Starts the writer for node alpha in generation 5, and returns it with its reports.
fn memory(dir: &Path) -> (IdentityPersister, UnboundedReceiver<TaskReport>) {
    let (notes, reports) = unbounded_channel();
    let mut memory = IdentityPersister::new(&crate::tests::begin(dir), notes);
    memory.begin();
    (memory, reports)
}

async fn said(reports: &mut UnboundedReceiver<TaskReport>) -> String {
    match reports.recv().await.unwrap() {
        TaskReport::Log { text, .. } | TaskReport::Found(Finding { text, .. }) => text,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn peers_that_are_not_heard_now_keep_their_line_and_strangers_lose_it() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    std::fs::create_dir(&state).unwrap();
    let heard =
        |life, number| StoredPeer { life: Generation(life), number: Sequence(number), unstopped: Default::default() };
    let place = |name: &str, life, number| (node(name), heard(life, number));
    let before = [place("alpha", 3, 4), place("beta", 5, 6), place("former", 7, 8)].into();
    std::fs::write(state.join("peers"), peers::text(&before)).unwrap();
    let (mut memory, _reports) = memory(dir.path());
    memory.remember_peer(node("beta"), heard(6, 1));
    memory.close(Duration::from_secs(30)).await;
    let (after, damage) = peers::load(&StateStore::new(DiskDirectory::new(&state), WriterProcess::Hands));
    assert_eq!(after, [place("alpha", 3, 4), place("beta", 6, 1)].into());
    assert_eq!(damage, None);
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_removed_while_it_runs_is_written_again_and_told_of() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let (mut memory, mut reports) = memory(dir.path());
    memory.remember(7);
    // Let the first check finish.
    tokio::time::sleep(AGAIN.get() / 2).await;
    std::fs::remove_dir_all(&state).unwrap();
    let text = said(&mut reports).await;
    assert!(text.contains("hb_generation, hb_uuid, life in ") && text.starts_with("Rewrote "), "{text}");
    assert_eq!(std::fs::read_to_string(state.join("hb_generation")).unwrap(), "              7\n");
    memory.close(Duration::from_secs(30)).await;
}

#[tokio::test]
async fn before_the_lock_is_ours_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let (notes, _reports) = unbounded_channel();
    let mut memory = IdentityPersister::new(&crate::tests::begin(dir.path()), notes);
    memory.remember(7);
    memory.close(Duration::from_secs(30)).await;
    assert!(!dir.path().join("state").exists());
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_written_is_told_once_tried_again_and_told_when_done() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    std::fs::write(&state, "").unwrap();
    let (mut memory, mut reports) = memory(dir.path());
    assert!(said(&mut reports).await.starts_with("Cannot save generation 5: "));
    tokio::time::sleep(AGAIN.get() * 3).await;
    std::fs::remove_file(&state).unwrap();
    let text = said(&mut reports).await;
    assert!(text.contains("can be written again"), "{text}");
    assert_eq!(std::fs::read_to_string(state.join("hb_generation")).unwrap(), "              5\n");
    memory.close(Duration::from_secs(30)).await;
}

#[test]
fn a_disk_that_fills_up_is_told_of_before_anything_has_to_be_kept() {
    in_private_network(|| async {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        std::fs::create_dir(&state).unwrap();
        rustix::mount::mount("tmpfs", &state, "tmpfs", MountFlags::empty(), Some(c"size=64k")).unwrap();
        let (mut memory, mut reports) = memory(dir.path());
        until("the files", || state.join("life").exists() && state.join("hb_uuid").exists()).await;
        let fill = state.join("fill");
        std::fs::write(&fill, [0; 65_536]).unwrap_err();
        // An unchanged value still triggers a check.
        memory.remember(5);
        let text = said(&mut reports).await;
        assert!(text.contains("No space left on device") && text.contains("Free disk space"), "{text}");
        std::fs::remove_file(&fill).unwrap();
        memory.remember(5);
        let text = said(&mut reports).await;
        assert!(text.contains("can be written again"), "{text}");
        assert_eq!(reports.recv().await, Some(TaskReport::Resolved(FindingKind::StateDirectory.into())));
        rustix::mount::mount_remount(&state, MountFlags::RDONLY, c"").unwrap();
        memory.remember(5);
        let text = said(&mut reports).await;
        assert!(text.contains("Read-only file system"), "{text}");
        memory.close(Duration::from_secs(30)).await;
    });
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_hangs_is_told_of_and_holds_nobody_up() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let (notes, mut reports) = unbounded_channel();
    let disk = hanging::Hanging::new(&state);
    let mut memory = IdentityPersister::on(disk.clone(), &crate::tests::begin(dir.path()), notes);
    memory.begin();
    while !disk.hangs() {
        tokio::task::yield_now().await;
    }
    tokio::time::advance(HANGS * 2).await;
    assert!(said(&mut reports).await.contains("hangs; the node keeps running"));
    memory.remember(8);
    disk.recover();
    memory.close(Duration::from_secs(30)).await;
    assert_eq!(std::fs::read_to_string(state.join("hb_generation")).unwrap(), "              8\n");
}
