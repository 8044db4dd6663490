//! Persists the generation, the UUID and the peers' sequence numbers in the background. See `crate::state` for the
//! files.

use super::work::Report;
use crate::bridge::{Begin, Level};
use crate::protocol::{Finding, FindingKind};
use crate::state::peers::Heard;
use crate::state::{self, Directory, Disk, Kept, Store, Writer};
use crate::timer::Timer;
use std::path::PathBuf;
use std::time::Duration;
use systole_core::{Generation, NodeName};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The interval for retrying a failed write and for checking that the files still exist.
const AGAIN: Timer = Timer::new("state-check", Duration::from_secs(30));
/// A write that takes longer is reported as hung.
const HANGS: Duration = Duration::from_secs(10);

/// The handle to the writer task. Only the newest values are written.
#[derive(Debug)]
pub struct Memory<D = Directory> {
    newest: watch::Sender<Kept>,
    /// The writer, until [`Memory::begin`] starts it.
    waiting: Option<(Keeper<D>, watch::Receiver<Kept>)>,
    task: Option<JoinHandle<()>>,
}

impl Memory<Directory> {
    /// Creates the handle without writing. Stored peers that are not in ha.cf will be dropped.
    pub fn new(begin: &Begin, notes: UnboundedSender<Report>) -> Memory<Directory> {
        Memory::on(Directory::new(&begin.state_dir), begin, notes)
    }
}

impl<D: Disk + Clone + Send + 'static> Memory<D> {
    fn on(disk: D, begin: &Begin, notes: UnboundedSender<Report>) -> Memory<D> {
        let known = Kept { uuid: begin.life.0, generation: begin.life.1, peers: state::peers::Peers::new() };
        let (newest, values) = watch::channel(known);
        let (place, nodes) = (begin.state_dir.clone(), begin.configuration.core.nodes.clone());
        let store = Store::new(disk, Writer::Hands);
        let keeper = Keeper { store, place, nodes, notes, told: None };
        Memory { newest, waiting: Some((keeper, values)), task: None }
    }

    /// Starts the writer. The caller must hold the lock of the hands process.
    pub fn begin(&mut self) {
        if let Some((keeper, values)) = self.waiting.take() {
            self.task = Some(tokio::spawn(keeper.run(values)));
        }
    }

    /// Schedules a write of the generation.
    pub fn remember(&self, generation: u64) {
        self.newest.send_modify(|kept| kept.generation = kept.generation.max(Generation(generation)));
    }

    /// Schedules a write of a peer's sequence number.
    pub fn remember_peer(&self, node: NodeName, heard: Heard) {
        self.newest.send_modify(|kept| state::peers::join(&mut kept.peers, [(node, heard)].into()));
    }

    /// Waits until everything is written or has failed, at most `within`.
    pub async fn close(&mut self, within: Duration) {
        // The writer ends when its channel does.
        let last = self.newest.borrow().clone();
        self.newest = watch::channel(last).0;
        if let Some(task) = self.task.take() {
            let _ = tokio::time::timeout(within, task).await;
        }
    }
}

#[derive(Debug)]
struct Keeper<D> {
    store: Store<D>,
    place: PathBuf,
    nodes: Vec<NodeName>,
    notes: UnboundedSender<Report>,
    /// The text of the open finding, if any.
    told: Option<String>,
}

impl<D: Disk + Clone + Send + 'static> Keeper<D> {
    async fn run(mut self, mut values: watch::Receiver<Kept>) {
        // Check immediately, because the heart process may have failed to write at start-up.
        let mut pause = Duration::ZERO;
        let mut written: Option<Kept> = None;
        loop {
            let open = tokio::select! {
                changed = values.changed() => changed.is_ok(),
                () = tokio::time::sleep(pause) => true,
            };
            pause = AGAIN.get();
            let newest = values.borrow_and_update().clone();
            if !open && written.as_ref() == Some(&newest) {
                return;
            }
            let again = written.as_ref() == Some(&newest);
            written = self.keep(&newest, again).await.then_some(newest);
            if !open {
                return;
            }
        }
    }

    /// Returns true if everything is on disk. `again` means that it was before, so any write repairs an outside change.
    async fn keep(&mut self, kept: &Kept, again: bool) -> bool {
        let (store, nodes, wanted) = (self.store.clone(), self.nodes.clone(), kept.clone());
        // Report a full disk before a write depends on it.
        let mut work = tokio::task::spawn_blocking(move || {
            let written = state::keep(&store, &wanted, &nodes)?;
            let room = store.has_room().map_err(state::SaveError::NoRoom);
            room.map(|()| written)
        });
        let done = match tokio::time::timeout(HANGS, &mut work).await {
            Ok(done) => done,
            Err(_) => {
                self.found(format!(
                    "A write to {} hangs; the node keeps running. Check the disk.",
                    self.place.display()
                ));
                work.await
            }
        };
        let error = match done {
            Ok(Ok(written)) => {
                if again && !written.is_empty() {
                    self.note(Level::Warn, self.put_back(&written));
                }
                None
            }
            Ok(Err(error)) => Some(error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(error) = &error {
            self.found(self.complaint(error));
        } else if self.told.take().is_some() {
            self.note(Level::Info, format!("{} can be written again; all state is saved.", self.place.display()));
            let _ = self.notes.send(Report::Mended(FindingKind::StateDirectory.into()));
        }
        error.is_none()
    }

    fn found(&mut self, text: String) {
        if self.told.as_ref() == Some(&text) {
            return;
        }
        self.told = Some(text.clone());
        let _ = self.notes.send(Report::Found(Finding::new(FindingKind::StateDirectory, text)));
    }

    fn note(&self, level: Level, text: String) {
        let _ = self.notes.send(Report::Note { level, text });
    }

    fn put_back(&self, names: &[&str]) -> String {
        format!(
            "Rewrote {} in {}: missing, damaged or out of date. Was the directory deleted or restored from a \
             backup?",
            names.join(", "),
            self.place.display()
        )
    }

    fn complaint(&self, error: &str) -> String {
        format!(
            "{error}. Free disk space or repair {}; the write will be retried. If the daemon restarts before \
             then, Heartbeat peers may reject its packets, and it may accept replayed ones.",
            self.place.display()
        )
    }
}

#[cfg(test)]
mod tests;
