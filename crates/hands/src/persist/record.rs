//! Writes the recording of inputs and decisions (`--record`) to rotating files in one directory.
//! The heart process decides when a new file begins.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, channel, sync_channel};
use std::time::{Duration, Instant};
use systole_drivers::reports::TaskReport;
use systole_host::rate_limit::ReportOnce;
use systole_protocol::FindingKind;
use systole_protocol::bridge::LogLevel;
use tokio::sync::mpsc::UnboundedSender;

/// Lines that wait for the disk; more are dropped and counted.
const QUEUE: usize = 512;
const STACK: usize = 128 * 1024;
/// The target size of one write, in bytes.
const BATCH: usize = 64 * 1024;
/// Old recordings are deleted to stay within this number of files and bytes, including the new
/// file. The heart process starts a new file at 16 MiB.
const FILES: usize = 32;
const BYTES: u64 = 48 << 20;
/// The retry interval on a full or broken disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The handle to the writer thread.
#[derive(Debug)]
pub struct RecordingQueue {
    queue: Option<SyncSender<Vec<u8>>>,
    /// The number of lines lost since the current file's header line. After a loss, only the header
    /// of a new file is accepted.
    lost: Arc<AtomicU64>,
    asked: Option<Instant>,
    ended: Receiver<()>,
}

impl RecordingQueue {
    /// Starts the writer. Without a directory nothing is ever written.
    pub fn start(
        directory: Option<PathBuf>,
        reports: UnboundedSender<TaskReport>,
    ) -> RecordingQueue {
        let (end, ended) = channel();
        let lost = Arc::new(AtomicU64::new(0));
        let queue = directory.and_then(|directory| {
            let (queue, lines) = sync_channel(QUEUE);
            let writer = RecordingWriter {
                directory,
                file: None,
                lost: Arc::clone(&lost),
                reports: reports.clone(),
                failing: ReportOnce::default(),
            };
            let run = move || {
                writer.run(&lines);
                drop(end);
            };
            match std::thread::Builder::new().name("record".into()).stack_size(STACK).spawn(run) {
                Ok(_) => Some(queue),
                Err(error) => {
                    let text = format!(
                        "cannot start the recording thread: {error}; the node keeps running without its \
                         diagnostic recording (--record)"
                    );
                    let _ = reports.send(TaskReport::Log { level: LogLevel::Warn, text });
                    None
                }
            }
        });
        RecordingQueue {
            queue,
            lost,
            asked: None,
            ended,
        }
    }

    /// Queues a line, given without its newline. Never blocks. Returns the number of lost lines if
    /// a new file must be requested.
    pub fn take(&mut self, line: &[u8]) -> Option<u64> {
        let queue = self.queue.as_ref()?;
        let lost = self.lost.load(Ordering::Relaxed);
        if lost == 0 || is_head(line) {
            let mut owned = Vec::with_capacity(line.len() + 1);
            owned.extend_from_slice(line);
            owned.push(b'\n');
            if queue.try_send(owned).is_ok() {
                // Subtract instead of resetting, to keep losses that the writer adds concurrently.
                self.lost.fetch_sub(lost, Ordering::Relaxed);
                return None;
            }
        }
        let lost = self.lost.fetch_add(1, Ordering::Relaxed) + 1;
        if self.asked.is_some_and(|at| at.elapsed() < RETRY_INTERVAL) {
            return None;
        }
        self.asked = Some(Instant::now());
        Some(lost)
    }

    /// Waits until everything queued is written or has failed, at most `within`.
    pub fn close(&mut self, within: Duration) {
        if self.queue.take().is_some() {
            let _ = self.ended.recv_timeout(within);
        }
    }
}

fn is_head(line: &[u8]) -> bool {
    line.starts_with(b"{\"head\":")
}

struct RecordingWriter {
    directory: PathBuf,
    file: Option<File>,
    lost: Arc<AtomicU64>,
    reports: UnboundedSender<TaskReport>,
    failing: ReportOnce,
}

impl RecordingWriter {
    fn run(mut self, lines: &Receiver<Vec<u8>>) {
        let mut held = None;
        while let Some(mut batch) = held.take().or_else(|| lines.recv().ok()) {
            let begins = is_head(&batch);
            let mut count = 1;
            while batch.len() < BATCH {
                match lines.try_recv() {
                    Ok(line) if is_head(&line) => {
                        held = Some(line);
                        break;
                    }
                    Ok(line) => {
                        batch.extend_from_slice(&line);
                        count += 1;
                    }
                    Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
                }
            }
            match self.write(begins, &batch) {
                Ok(()) if begins && self.failing.ends() => {
                    let _ = self
                        .reports
                        .send(TaskReport::remark(FindingKind::Recording, None));
                }
                Ok(()) => {}
                Err(error) => self.failed(&error, count),
            }
        }
    }

    fn write(&mut self, begins: bool, batch: &[u8]) -> io::Result<()> {
        if begins {
            self.file = None;
            let (mut file, path) = create(&self.directory)?;
            // Delete the file on failure: empty files would rotate out usable recordings.
            file.write_all(batch)
                .inspect_err(|_| drop(std::fs::remove_file(path)))?;
            self.file = Some(file);
            return Ok(());
        }
        // After a write failure no file is open. Drop the lines, because a recording cannot be
        // replayed past a gap.
        self.file
            .as_mut()
            .map_or(Ok(()), |file| file.write_all(batch))
    }

    fn failed(&mut self, error: &io::Error, count: u64) {
        self.file = None;
        self.lost.fetch_add(count, Ordering::Relaxed);
        if self.failing.begins() {
            let text = format!(
                "Cannot write the recording in {}: {error}. The node keeps running. Free disk space, repair the \
                 directory, or start without --record. Retrying every {} s.",
                self.directory.display(),
                RETRY_INTERVAL.as_secs()
            );
            let _ = self
                .reports
                .send(TaskReport::remark(FindingKind::Recording, Some(text)));
        }
    }
}

/// Deletes the oldest files and creates the next. Only root may read it, because it describes the
/// cluster's services.
fn create(directory: &Path) -> io::Result<(File, PathBuf)> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let mut files = list_files(directory)?;
    let number = files.last().map_or(1, |(number, ..)| number + 1);
    let mut bytes: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
    while files.len() >= FILES || bytes > BYTES {
        let (_, size, path) = files.remove(0);
        std::fs::remove_file(path)?;
        bytes -= size;
    }
    let path = directory.join(format!("{number:08}.jsonl"));
    Ok((
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?,
        path,
    ))
}

/// The files of the recording, oldest first: number, size, path.
fn list_files(directory: &Path) -> io::Result<Vec<(u64, u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let number = path
            .extension()
            .filter(|e| *e == "jsonl")
            .and(path.file_stem())
            .and_then(|s| s.to_str()?.parse().ok());
        if let Some(number) = number {
            files.push((number, path.symlink_metadata()?.len(), path));
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    //! Tests the rotation of recordings and the handling of write failures.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::{FILES, RecordingQueue};
    use rustix::mount::MountFlags;
    use std::time::Duration;
    use systole_drivers::reports::TaskReport;
    use systole_drivers::testing::in_private_network;
    use systole_protocol::FindingKind;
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
                assert_eq!(
                    record.take(format!("{{\"head\":{life}.{number}}}").as_bytes()),
                    None
                );
                assert_eq!(record.take(b"{\"turn\":1}"), None);
            }
            record.close(LONG);
        }
        let mut names: Vec<_> = std::fs::read_dir(&dir)
            .unwrap()
            .map(|e| e.unwrap().path())
            .collect();
        names.sort();
        assert_eq!(names.len(), FILES);
        assert!(
            names
                .last()
                .unwrap()
                .ends_with(format!("{:08}.jsonl", 3 * FILES)),
            "{names:?}"
        );
        let last = std::fs::read_to_string(names.last().unwrap()).unwrap();
        assert_eq!(
            last,
            format!("{{\"head\":2.{}}}\n{{\"turn\":1}}\n", FILES - 1)
        );
    }

    #[test]
    fn what_a_full_disk_holds_is_not_pushed_out_by_empty_files() {
        in_private_network(|| async {
            let room = tempfile::tempdir().unwrap();
            rustix::mount::mount(
                "tmpfs",
                room.path(),
                "tmpfs",
                MountFlags::empty(),
                Some(c"size=8k"),
            )
            .unwrap();
            let (reports, _kept) = unbounded_channel();
            let mut record = RecordingQueue::start(Some(room.path().to_owned()), reports);
            assert_eq!(record.take(b"{\"head\":1}"), None);
            record.close(LONG);
            std::fs::write(room.path().join("other"), [0; 4096]).unwrap();
            for number in 0..FILES {
                let mut record =
                    RecordingQueue::start(Some(room.path().to_owned()), unbounded_channel().0);
                assert_eq!(
                    record.take(format!("{{\"head\":{number}}}").as_bytes()),
                    None
                );
                record.close(LONG);
            }
            let mut names: Vec<_> = std::fs::read_dir(room.path())
                .unwrap()
                .map(|e| e.unwrap().file_name())
                .collect();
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
        let Some(TaskReport::Findings(_, all)) = told.blocking_recv() else {
            panic!("nothing told")
        };
        let text = &all[0].text;
        assert!(
            text.contains("recordings") && text.contains("keeps running"),
            "{text}"
        );
        let lost = record.take(b"{\"turn\":1}");
        assert_eq!(lost, Some(2), "heart is asked for a new head");
        assert_eq!(record.take(b"{\"turn\":2}"), None, "and not again at once");
        std::fs::remove_file(&dir).unwrap();
        assert_eq!(record.take(b"{\"head\":2}"), None);
        assert_eq!(record.take(b"{\"turn\":3}"), None);
        record.close(LONG);
        assert_eq!(
            std::fs::read_to_string(dir.join("00000001.jsonl")).unwrap(),
            "{\"head\":2}\n{\"turn\":3}\n"
        );
        assert_eq!(
            told.try_recv(),
            Ok(TaskReport::remark(FindingKind::Recording, None)),
            "told once, and when it was well again"
        );
    }
}
