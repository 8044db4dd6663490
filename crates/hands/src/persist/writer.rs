//! Rewrites one state file on a background thread, so that callers never wait for the disk. Only
//! the newest content is written.

use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::state::{DiskDirectory, StateDisk, StateStore};
use systole_protocol::{FindingKey, FindingKind};
use tokio::sync::mpsc::UnboundedSender;

/// The retry interval after a failed write that the core is waiting for. Other writes use
/// `RETRY_INTERVAL`.
const URGENT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Lazily produces the content, and the report to send once it is on disk.
type LazyContent = Box<dyn FnOnce() -> (String, Option<TaskReport>) + Send>;

/// The handle to the writer thread.
#[derive(Debug)]
pub struct StateFileWriter {
    writer: Option<Sender<LazyContent>>,
    ended: Option<Receiver<()>>,
}

impl StateFileWriter {
    /// Starts the writer thread. `consequence` says what a failed write means for the user, and
    /// begins the message that reports the failure.
    pub fn start(
        store: StateStore<DiskDirectory>,
        file: &'static str,
        consequence: &'static str,
        notes: UnboundedSender<TaskReport>,
    ) -> StateFileWriter {
        let (writer, texts) = channel();
        let (end, ended) = channel();
        let reports = notes.clone();
        let work = move || {
            write(&store, (file, consequence), &texts, &notes);
            drop(end);
        };
        let spawned = std::thread::Builder::new()
            .name(file.into())
            .stack_size(128 * 1024)
            .spawn(work);
        if let Err(error) = &spawned {
            let text = format!(
                "{consequence}: cannot start a thread: {error}. Raise the limit on tasks, then run: systole restart"
            );
            let _ = reports.send(TaskReport::problem(
                FindingKind::StateFile.of(file),
                Some(text),
            ));
        }
        StateFileWriter {
            writer: spawned.is_ok().then_some(writer),
            ended: Some(ended),
        }
    }

    /// Queues new content. If several calls are pending, only the last closure runs.
    pub fn save(&self, text: impl FnOnce() -> String + Send + 'static) {
        self.save_then(text, None);
    }

    /// Queues new content, and sends `then` once it is on disk.
    pub fn save_then(
        &self,
        text: impl FnOnce() -> String + Send + 'static,
        then: Option<TaskReport>,
    ) {
        // There is no writer if its thread could not be started, which has already been reported.
        let _ = self
            .writer
            .as_ref()
            .map(|writer| writer.send(Box::new(|| (text(), then))));
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        self.writer = None;
        if let Some(ended) = self.ended.take() {
            let _ = ended.recv_timeout(within);
        }
    }
}

fn write<D: StateDisk>(
    store: &StateStore<D>,
    (file, consequence): (&str, &str),
    texts: &Receiver<LazyContent>,
    notes: &UnboundedSender<TaskReport>,
) {
    // The content that could not be written, and the key under which the failure was reported.
    let mut failed: Option<((String, Option<TaskReport>), FindingKey)> = None;
    loop {
        let next = match &failed {
            None => texts.recv().map_err(|_| RecvTimeoutError::Disconnected),
            Some(((_, then), _)) => texts.recv_timeout(if then.is_some() {
                URGENT_RETRY_INTERVAL
            } else {
                RETRY_INTERVAL
            }),
        };
        let ((text, then), reported) = match (next, failed.take()) {
            (Ok(text), failed) => (
                texts.try_iter().last().unwrap_or(text)(),
                failed.map(|(_, key)| key),
            ),
            (Err(RecvTimeoutError::Timeout), Some((text, key))) => (text, Some(key)),
            (Err(_), _) => return,
        };
        let written = store.replace(file, text.as_bytes());
        if let (Ok(()), Some(then)) = (&written, &then) {
            let _ = notes.send(then.clone());
        }
        let report = match (written, reported) {
            (Ok(()), None) => continue,
            (Ok(()), Some(key)) => TaskReport::problem(key, None),
            (Err(error), _) => {
                // Report a full or read-only disk as one problem, however many files it affects.
                let whole = matches!(
                    error.kind(),
                    ErrorKind::StorageFull | ErrorKind::ReadOnlyFilesystem
                );
                let key = if whole {
                    FindingKind::StateDirectory.into()
                } else {
                    FindingKind::StateFile.of(file)
                };
                failed = Some(((text, then), key.clone()));
                let text = format!(
                    "{consequence}: {error}. Free disk space or repair the state directory; the write will be retried"
                );
                TaskReport::problem(key, Some(text))
            }
        };
        // The channel closes when the main loop exits.
        let _ = notes.send(report);
    }
}
