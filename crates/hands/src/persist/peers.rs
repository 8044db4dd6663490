//! Persists the generation, the UUID and the peers' sequence numbers in the background. See
//! `systole_host::state` for the files.

use std::path::PathBuf;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::state::peers::StoredPeer;
use systole_host::state::{
    self, DiskDirectory, PersistentState, StateDisk, StateStore, WriterProcess,
};
use systole_host::timer::FixedTimer;
use systole_protocol::FindingKind;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_types::{Generation, NodeName};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The interval for retrying a failed write and for checking that the files still exist.
const RETRY_INTERVAL: FixedTimer = FixedTimer::new("state-check", Duration::from_secs(30));
/// A write that takes longer is reported as hung.
const HANGS: Duration = Duration::from_secs(10);

/// The handle to the writer task. Only the newest values are written.
#[derive(Debug)]
pub struct IdentityPersister<D = DiskDirectory> {
    newest: watch::Sender<PersistentState>,
    /// The writer, until [`IdentityPersister::begin`] starts it.
    waiting: Option<(PersistTask<D>, watch::Receiver<PersistentState>)>,
    task: Option<JoinHandle<()>>,
}

impl IdentityPersister<DiskDirectory> {
    /// Creates the handle without writing. Stored peers that are not in ha.cf will be dropped.
    pub fn new(
        startup: &StartupMessage,
        reports: UnboundedSender<TaskReport>,
    ) -> IdentityPersister<DiskDirectory> {
        IdentityPersister::on(DiskDirectory::new(&startup.state_dir), startup, reports)
    }
}

impl<D: StateDisk + Clone + Send + 'static> IdentityPersister<D> {
    fn on(
        disk: D,
        startup: &StartupMessage,
        reports: UnboundedSender<TaskReport>,
    ) -> IdentityPersister<D> {
        let known = PersistentState {
            uuid: startup.identity.0,
            generation: startup.identity.1,
            peers: state::peers::StoredPeers::new(),
        };
        let (newest, values) = watch::channel(known);
        let state_dir = startup.state_dir.clone();
        let nodes = startup.configuration.core.nodes.clone();
        let store = StateStore::new(disk, WriterProcess::Hands);
        let writer = PersistTask {
            store,
            state_dir,
            nodes,
            reports,
            open_finding: None,
        };
        IdentityPersister {
            newest,
            waiting: Some((writer, values)),
            task: None,
        }
    }

    /// Starts the writer. The caller must hold the lock of the hands process.
    pub fn begin(&mut self) {
        if let Some((writer, values)) = self.waiting.take() {
            self.task = Some(tokio::spawn(writer.run(values)));
        }
    }

    /// Schedules a write of the generation, the counter that grows with every daemon start.
    pub fn remember(&self, generation: u64) {
        self.newest
            .send_modify(|kept| kept.generation = kept.generation.max(Generation(generation)));
    }

    /// Schedules a write of a peer's sequence number.
    pub fn remember_peer(&self, node: NodeName, heard: StoredPeer) {
        self.newest
            .send_modify(|kept| state::peers::join(&mut kept.peers, [(node, heard)].into()));
    }

    /// Waits until everything is written or has failed, at most `within`.
    pub async fn close(&mut self, within: Duration) {
        // Replace the sender to close the old channel, which makes the writer task finish.
        let last = self.newest.borrow().clone();
        self.newest = watch::channel(last).0;
        if let Some(task) = self.task.take() {
            let _ = tokio::time::timeout(within, task).await;
        }
    }
}

#[derive(Debug)]
struct PersistTask<D> {
    store: StateStore<D>,
    state_dir: PathBuf,
    nodes: Vec<NodeName>,
    reports: UnboundedSender<TaskReport>,
    /// The text of the write problem that is currently reported, if any.
    open_finding: Option<String>,
}

impl<D: StateDisk + Clone + Send + 'static> PersistTask<D> {
    async fn run(mut self, mut values: watch::Receiver<PersistentState>) {
        // Check immediately, because the heart process may have failed to write at start-up.
        let mut pause = Duration::ZERO;
        let mut written: Option<PersistentState> = None;
        loop {
            let open = tokio::select! {
                changed = values.changed() => changed.is_ok(),
                () = tokio::time::sleep(pause) => true,
            };
            pause = RETRY_INTERVAL.get();
            let newest = values.borrow_and_update().clone();
            if !open && written.as_ref() == Some(&newest) {
                return;
            }
            let again = written.as_ref() == Some(&newest);
            written = self.persist(&newest, again).await.then_some(newest);
            if !open {
                return;
            }
        }
    }

    /// Writes the state, and returns true if all of it is on disk. `again` means that this state
    /// was already saved, so any write repairs a file that another program changed.
    async fn persist(&mut self, kept: &PersistentState, again: bool) -> bool {
        let store = self.store.clone();
        let nodes = self.nodes.clone();
        let wanted = kept.clone();
        // Report a full disk before a write depends on it.
        let mut work = tokio::task::spawn_blocking(move || {
            let written = state::save(&store, &wanted, &nodes)?;
            let room = store.has_room().map_err(state::SaveError::NoRoom);
            room.map(|()| written)
        });
        let done = match tokio::time::timeout(HANGS, &mut work).await {
            Ok(done) => done,
            Err(_) => {
                self.found(format!(
                    "A write to {} hangs; the node keeps running. Check the disk.",
                    self.state_dir.display()
                ));
                work.await
            }
        };
        let error = match done {
            Ok(Ok(written)) => {
                if again && !written.is_empty() {
                    self.note(LogLevel::Warn, self.rewrite_message(&written));
                }
                None
            }
            Ok(Err(error)) => Some(error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(error) = &error {
            self.found(self.failure_message(error));
        } else if self.open_finding.take().is_some() {
            self.note(
                LogLevel::Info,
                format!(
                    "{} can be written again; all state is saved.",
                    self.state_dir.display()
                ),
            );
            let _ = self
                .reports
                .send(TaskReport::problem(FindingKind::StateDirectory, None));
        }
        error.is_none()
    }

    fn found(&mut self, text: String) {
        if self.open_finding.as_ref() == Some(&text) {
            return;
        }
        self.open_finding = Some(text.clone());
        let _ = self
            .reports
            .send(TaskReport::problem(FindingKind::StateDirectory, Some(text)));
    }

    fn note(&self, level: LogLevel, text: String) {
        let _ = self.reports.send(TaskReport::Log { level, text });
    }

    fn rewrite_message(&self, names: &[&str]) -> String {
        format!(
            "Rewrote {} in {}: missing, damaged or out of date. No action is needed if you deleted or restored \
             that directory; otherwise check the disk.",
            names.join(", "),
            self.state_dir.display()
        )
    }

    fn failure_message(&self, error: &str) -> String {
        format!(
            "{error}. Free disk space or repair {}; the write will be retried. If the daemon restarts before \
             then, Heartbeat peers may reject its packets, and this node may accept replayed packets.",
            self.state_dir.display()
        )
    }
}

#[cfg(test)]
mod tests;
