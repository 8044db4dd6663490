//! The event history of this node. Each entry has a number and the latest known entry number of
//! each peer. This vector clock orders the events of several nodes regardless of their wall clocks.

mod entries;

use super::private;
use super::writer::StateFileWriter;
use crate::events::EventFormatter;
use crate::peer_messages::{PeerMessage, PeerSender};
use entries::{GROUP, HistoryEntries};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::reports::TaskReport;
use systole_host::state::FileContent;
use systole_observer::incidents::ReportedEvent;
use systole_protocol::HistoryExcerpt;
use systole_protocol::bridge::{StartupMessage, ToHeart};
use systole_sys::wait::wall_ms;
use systole_types::{Event, MessageBody, NodeName};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// The history file. It is in the state directory, which survives a reboot, because the events
/// before a power failure matter most.
const FILE: &str = "history";
/// The delays before telling the peers the number of a new history entry. It is sent three times,
/// because any message may be lost.
const ANNOUNCE_DELAYS: [Duration; 3] = [
    Duration::ZERO,
    Duration::from_millis(300),
    Duration::from_secs(2),
];

/// The history and its state file.
#[derive(Debug)]
pub struct EventHistory {
    formatter: Mutex<EventFormatter>,
    known: Arc<Mutex<HistoryEntries>>,
    writer: Mutex<StateFileWriter>,
    newest: watch::Sender<u64>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl EventHistory {
    /// Loads the history from disk. An unreadable file counts as empty.
    pub fn open(
        startup: &StartupMessage,
        to_heart: UnboundedSender<ToHeart>,
        notes: UnboundedSender<TaskReport>,
    ) -> Arc<EventHistory> {
        let store = private::store(&startup.state_dir, FILE, &notes);
        let entries = match store.read(FILE) {
            FileContent::Bytes(bytes) => {
                let text = String::from_utf8_lossy(&bytes).into_owned();
                let text = private::without_passwords(&startup.configuration, text);
                HistoryEntries::read(text.as_bytes())
            }
            FileContent::Absent | FileContent::Unreadable(_) => HistoryEntries::default(),
        };
        let newest = watch::Sender::new(entries.newest());
        tokio::spawn(announce(
            newest.subscribe(),
            PeerSender::of(&startup.configuration.core, to_heart),
        ));
        let writer = Mutex::new(StateFileWriter::start(
            store,
            FILE,
            "cannot save the history",
            notes,
        ));
        let known = Arc::new(Mutex::new(entries));
        Arc::new(EventHistory {
            formatter: Mutex::new(EventFormatter::new(&startup.configuration)),
            known,
            writer,
            newest,
        })
    }

    /// Takes over the names of a reload.
    pub fn configure(&self, configuration: &Configuration) {
        *locked(&self.formatter) = EventFormatter::new(configuration);
    }

    /// Appends an event.
    pub fn record(&self, at_ms: u64, fact: &ReportedEvent) {
        let mut fact = fact.clone();
        let key = match &mut fact {
            ReportedEvent::Event(
                Event::Group { key, .. }
                | Event::SplitBrain { key, .. }
                | Event::HeldDown { key, .. }
                | Event::MoveRefused { key, .. }
                | Event::MoveFailed { key, .. },
            ) => Some(std::mem::replace(key, GROUP.to_owned())),
            _ => None,
        };
        let formatter = locked(&self.formatter);
        let Some(text) = formatter.of(&fact) else {
            return;
        };
        let mut known = locked(&self.known);
        match key {
            Some(key) => known.note_of_group(at_ms, text, formatter.group(&key).to_owned()),
            None => known.note(at_ms, &text),
        }
        if let ReportedEvent::Event(event) = &fact {
            known.mark_routine(event);
        }
        let number = known.newest();
        drop(known);
        // Serialise lazily, because thousands of events may arrive at once.
        let known = Arc::clone(&self.known);
        locked(&self.writer).save(move || locked(&known).text());
        self.newest.send_replace(number);
    }

    /// Records a peer's newest entry number. Returns false for any other message.
    pub fn receive(&self, from: &NodeName, body: &MessageBody) -> bool {
        let Some(PeerMessage::Newest(number)) = PeerMessage::of(body) else {
            return false;
        };
        let mut known = locked(&self.known);
        let newest = known.heard.entry(from.clone()).or_default();
        *newest = number.max(*newest);
        true
    }

    /// Returns a number that changes whenever any node records an event.
    pub fn revision(&self) -> u64 {
        let known = locked(&self.known);
        known
            .heard
            .values()
            .copied()
            .fold(known.newest(), u64::wrapping_add)
    }

    /// The newest entries.
    pub fn recent_entries(&self) -> HistoryExcerpt {
        let known = locked(&self.known);
        let skipped = known
            .entries
            .len()
            .saturating_sub(HistoryExcerpt::ENTRIES_MAX);
        HistoryExcerpt {
            now_ms: wall_ms(),
            entries: known.entries.iter().skip(skipped).cloned().collect(),
        }
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&self, within: Duration) {
        locked(&self.writer).close(within);
    }
}

/// Announces the newest entry number to the peers.
async fn announce(mut newest: watch::Receiver<u64>, others: PeerSender) {
    while newest.changed().await.is_ok() {
        for pause in ANNOUNCE_DELAYS {
            // A newer number supersedes the remaining repeats.
            if matches!(
                tokio::time::timeout(pause, newest.changed()).await,
                Ok(Ok(()))
            ) {
                newest.mark_changed();
                break;
            }
            let number = *newest.borrow();
            others.send(&PeerMessage::Newest(number));
        }
    }
}
