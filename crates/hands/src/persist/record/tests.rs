//! Tests the rotation of recordings and the handling of write failures.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::{FILES, RecordingQueue};
use rustix::mount::MountFlags;
use std::time::Duration;
use systole_drivers::testing::in_private_network;
use systole_drivers::work::TaskReport;
use systole_protocol::{Finding, FindingKind};
use tokio::sync::mpsc::unbounded_channel;

const LONG: Duration = Duration::from_secs(30);

#[test]
fn each_head_begins_a_file_and_the_newest_are_kept() {
    let room = tempfile::tempdir().unwrap();
    let dir = room.path().join("recordings");
    let (reports, _kept) = unbounded_channel();
    for life in 0..3 {
        let mut record = RecordingQueue::start(Some(dir.clone()), reports.clone());
        for number in 0..FILES {
            assert_eq!(record.take(format!("{{\"head\":{life}.{number}}}").as_bytes()), None);
            assert_eq!(record.take(b"{\"turn\":1}"), None);
        }
        record.close(LONG);
    }
    let mut names: Vec<_> = std::fs::read_dir(&dir).unwrap().map(|e| e.unwrap().path()).collect();
    names.sort();
    assert_eq!(names.len(), FILES);
    assert!(names.last().unwrap().ends_with(format!("{:08}.jsonl", 3 * FILES)), "{names:?}");
    let last = std::fs::read_to_string(names.last().unwrap()).unwrap();
    assert_eq!(last, format!("{{\"head\":2.{}}}\n{{\"turn\":1}}\n", FILES - 1));
}

#[test]
fn what_a_full_disk_holds_is_not_pushed_out_by_empty_files() {
    in_private_network(|| async {
        let room = tempfile::tempdir().unwrap();
        rustix::mount::mount("tmpfs", room.path(), "tmpfs", MountFlags::empty(), Some(c"size=8k")).unwrap();
        let (reports, _kept) = unbounded_channel();
        let mut record = RecordingQueue::start(Some(room.path().to_owned()), reports);
        assert_eq!(record.take(b"{\"head\":1}"), None);
        record.close(LONG);
        std::fs::write(room.path().join("other"), [0; 4096]).unwrap();
        for number in 0..FILES {
            let mut record = RecordingQueue::start(Some(room.path().to_owned()), unbounded_channel().0);
            assert_eq!(record.take(format!("{{\"head\":{number}}}").as_bytes()), None);
            record.close(LONG);
        }
        let mut names: Vec<_> = std::fs::read_dir(room.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["00000001.jsonl", "other"]);
        std::fs::remove_file(room.path().join("other")).unwrap();
    });
}

#[test]
fn write_failure_is_reported_once_and_next_header_resumes() {
    let room = tempfile::tempdir().unwrap();
    let dir = room.path().join("recordings");
    std::fs::write(&dir, "a file where a directory belongs").unwrap();
    let (reports, mut told) = unbounded_channel();
    let mut record = RecordingQueue::start(Some(dir.clone()), reports);
    assert_eq!(record.take(b"{\"head\":1}"), None);
    let Some(TaskReport::Found(Finding { text, .. })) = told.blocking_recv() else { panic!("nothing told") };
    assert!(text.contains("recordings") && text.contains("keeps running"), "{text}");
    let lost = record.take(b"{\"turn\":1}");
    assert_eq!(lost, Some(2), "heart is asked for a new head");
    assert_eq!(record.take(b"{\"turn\":2}"), None, "and not again at once");
    std::fs::remove_file(&dir).unwrap();
    assert_eq!(record.take(b"{\"head\":2}"), None);
    assert_eq!(record.take(b"{\"turn\":3}"), None);
    record.close(LONG);
    assert_eq!(std::fs::read_to_string(dir.join("00000001.jsonl")).unwrap(), "{\"head\":2}\n{\"turn\":3}\n");
    assert_eq!(
        told.try_recv(),
        Ok(TaskReport::Resolved(FindingKind::Recording.into())),
        "told once, and when it was well again"
    );
}
