//! Rewrites one state file on a background thread, so that callers never wait for the disk. Only the newest content is
//! written.

use super::work::Report;
use crate::protocol::{Finding, FindingKey, FindingKind};
use crate::state::{Directory, Disk, Store};
use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// The retry interval after a failed write that the core is waiting for. Other writes use `AGAIN`.
const AWAITED_AGAIN: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_secs(30);

/// Lazily produces the content, and the report to send once it is on disk.
type Text = Box<dyn FnOnce() -> (String, Option<Report>) + Send>;

/// The handle to the writer thread.
#[derive(Debug)]
pub struct Keeping {
    writer: Option<Sender<Text>>,
    ended: Option<Receiver<()>>,
}

impl Keeping {
    /// Starts the thread. `lost` begins the finding for a failed write, and states the consequence.
    pub fn start(
        store: Store<Directory>,
        file: &'static str,
        lost: &'static str,
        notes: UnboundedSender<Report>,
    ) -> Keeping {
        let (writer, texts) = channel();
        let (end, ended) = channel();
        let work = move || {
            write(&store, (file, lost), &texts, &notes);
            drop(end);
        };
        let spawned = std::thread::Builder::new().name(file.into()).stack_size(128 * 1024).spawn(work);
        Keeping { writer: spawned.is_ok().then_some(writer), ended: Some(ended) }
    }

    /// Queues new content. If several calls are pending, only the last closure runs.
    pub fn keep(&self, text: impl FnOnce() -> String + Send + 'static) {
        self.keep_then(text, None);
    }

    /// Queues new content, and sends `then` once it is on disk.
    pub fn keep_then(&self, text: impl FnOnce() -> String + Send + 'static, then: Option<Report>) {
        // If the thread could not be started, only persistence is lost.
        let _ = self.writer.as_ref().map(|writer| writer.send(Box::new(|| (text(), then))));
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        self.writer = None;
        if let Some(ended) = self.ended.take() {
            let _ = ended.recv_timeout(within);
        }
    }
}

fn write<D: Disk>(
    store: &Store<D>,
    (file, lost): (&str, &str),
    texts: &Receiver<Text>,
    notes: &UnboundedSender<Report>,
) {
    // The content that could not be written, and the key of its finding.
    let mut failed: Option<((String, Option<Report>), FindingKey)> = None;
    loop {
        let next = match &failed {
            None => texts.recv().map_err(|_| RecvTimeoutError::Disconnected),
            Some(((_, then), _)) => texts.recv_timeout(if then.is_some() { AWAITED_AGAIN } else { AGAIN }),
        };
        let ((text, then), told) = match (next, failed.take()) {
            (Ok(text), failed) => (texts.try_iter().last().unwrap_or(text)(), failed.map(|(_, about)| about)),
            (Err(RecvTimeoutError::Timeout), Some((text, about))) => (text, Some(about)),
            (Err(_), _) => return,
        };
        let written = store.replace(file, text.as_bytes());
        if let (Ok(()), Some(then)) = (&written, &then) {
            let _ = notes.send(then.clone());
        }
        let report = match (written, told) {
            (Ok(()), None) => continue,
            (Ok(()), Some(about)) => Report::Mended(about),
            (Err(error), _) => {
                // A full disk is one finding, however many files it affects.
                let whole = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::ReadOnlyFilesystem);
                let about = if whole { FindingKind::StateDirectory.into() } else { FindingKind::StateFile.of(file) };
                failed = Some(((text, then), about.clone()));
                let text = format!(
                    "{lost}: {error}. Free disk space or repair the state directory; the write will be retried"
                );
                Report::Found(Finding::new(about, text))
            }
        };
        // The channel closes when the main loop exits.
        let _ = notes.send(report);
    }
}
