//! One file of the state directory that is written anew whenever its text has changed, in a thread of its own: nobody waits for
//! the disk, and of several texts only the newest counts. Not here: what stands in it.

use super::work::Report;
use crate::protocol::{Finding, FindingKey, FindingKind};
use crate::state::{Directory, Disk, Store};
use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// Until a failed write is tried again; sooner where heart waits for it.
const AWAITED_AGAIN: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_secs(30);

/// Makes the text when its turn has come, and what is reported once that is on disk.
type Text = Box<dyn FnOnce() -> (String, Option<Report>) + Send>;

/// The way to the disk.
#[derive(Debug)]
pub struct Keeping {
    writer: Option<Sender<Text>>,
    ended: Option<Receiver<()>>,
}

impl Keeping {
    /// `lost` says what follows when it cannot be written.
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

    /// Of several that wait only the last one is made.
    pub fn keep(&self, text: impl FnOnce() -> String + Send + 'static) {
        self.keep_then(text, None);
    }

    pub fn keep_then(&self, text: impl FnOnce() -> String + Send + 'static, then: Option<Report>) {
        // Without a thread nothing is kept, and nothing else suffers.
        let _ = self.writer.as_ref().map(|writer| writer.send(Box::new(|| (text(), then))));
    }

    /// Waits until it is written, at most `within`.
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
    // What could not be written, and what people were told it is about.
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
                // A full disk is one trouble, however many files it keeps from being written.
                let whole = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::ReadOnlyFilesystem);
                let about = if whole { FindingKind::StateDirectory.into() } else { FindingKind::StateFile.of(file) };
                failed = Some(((text, then), about.clone()));
                let text = format!(
                    "{lost}: {error}. Free disk space or repair the state directory; the write will be retried"
                );
                Report::Found(Finding::new(about, text))
            }
        };
        // After the main loop has gone there is nobody to tell.
        let _ = notes.send(report);
    }
}
