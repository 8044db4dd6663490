//! What has happened on this node, each thing with a number, and with how much this node had heard by then of the histories of
//! the others: that orders the events of several nodes, whatever their clocks say.
//! Not here: asking the others for theirs (comparing), the order (ctl/history).

use super::asides::{Aside, Others};
use super::keeping::Keeping;
use super::news::{Fact, Words};
use super::work::Report;
use crate::bridge::{Begin, ToHeart};
use crate::protocol::{Entry, Story};
use crate::state::{Directory, Found, Store, Writer};
use crate::text::clean;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use systole_core::{Body, NodeName};
use systole_sys::wait::wall_ms;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// In the state directory, as what matters most is what was before the power went.
const FILE: &str = "history";
const KEPT: usize = 400;
/// The longest sentence, in bytes.
const TEXT: usize = 300;
/// Entries told to another node.
const TOLD: usize = 150;
/// It is said so often, as any message may be lost.
const AGAIN: [Duration; 3] = [Duration::ZERO, Duration::from_millis(300), Duration::from_secs(2)];

#[derive(Debug)]
pub struct History {
    words: Words,
    known: Arc<Mutex<Known>>,
    keeping: Mutex<Keeping>,
    newest: watch::Sender<u64>,
}

#[derive(Debug)]
struct Known {
    entries: VecDeque<Entry>,
    heard: BTreeMap<NodeName, u64>,
}

impl Known {
    fn text(&self) -> String {
        let lines = self.entries.iter().filter_map(|entry| serde_json::to_string(entry).ok());
        lines.map(|line| line + "\n").collect()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl History {
    /// With what is on disk; a damaged file is none.
    pub fn open(begin: &Begin, to_heart: UnboundedSender<ToHeart>, notes: UnboundedSender<Report>) -> Arc<History> {
        let store = Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let entries: VecDeque<Entry> = match store.read(FILE) {
            Found::Bytes(bytes) => {
                bytes.split(|b| *b == b'\n').filter_map(|l| serde_json::from_slice(l).ok()).collect()
            }
            Found::Absent | Found::Unreadable(_) => VecDeque::new(),
        };
        let heard = entries.back().map(|last| last.heard.clone()).unwrap_or_default();
        let newest = watch::Sender::new(entries.back().map_or(0, |last| last.number));
        tokio::spawn(spread(newest.subscribe(), Others::of(&begin.configuration.core, to_heart)));
        let keeping = Mutex::new(Keeping::start(store, FILE, "the history cannot be kept", notes));
        let known = Arc::new(Mutex::new(Known { entries, heard }));
        Arc::new(History { words: Words::new(&begin.configuration), known, keeping, newest })
    }

    /// Notes what was told.
    pub fn told(&self, at_ms: u64, fact: &Fact) {
        let Some((_, text)) = self.words.of(fact) else { return };
        let mut known = locked(&self.known);
        // A node whose file was lost begins above whatever the others remember of it.
        let number = known.entries.back().map_or(at_ms / 1000, |last| last.number + 1);
        let heard = known.heard.clone();
        known.entries.push_back(Entry { number, at_ms, text: clean(&text, TEXT), heard });
        if known.entries.len() > KEPT {
            known.entries.pop_front();
        }
        drop(known);
        // Thousands of things may happen at once.
        let known = Arc::clone(&self.known);
        locked(&self.keeping).keep(move || locked(&known).text());
        self.newest.send_replace(number);
    }

    /// Another node says how far its history goes. False for any other message.
    pub fn heard(&self, from: &NodeName, body: &Body) -> bool {
        let Some(Aside::Newest(number)) = Aside::of(body) else { return false };
        let mut known = locked(&self.known);
        let newest = known.heard.entry(from.clone()).or_default();
        *newest = number.max(*newest);
        true
    }

    /// The newest entries.
    pub fn story(&self) -> Story {
        let known = locked(&self.known);
        let skipped = known.entries.len().saturating_sub(TOLD);
        Story { now_ms: wall_ms(), entries: known.entries.iter().skip(skipped).cloned().collect() }
    }

    /// Waits until it is on disk, at most `within`.
    pub fn close(&self, within: Duration) {
        locked(&self.keeping).close(within);
    }
}

/// Tells the other nodes the number of the newest entry.
async fn spread(mut newest: watch::Receiver<u64>, others: Others) {
    while newest.changed().await.is_ok() {
        for pause in AGAIN {
            // A newer one is said at once, in the place of this.
            if matches!(tokio::time::timeout(pause, newest.changed()).await, Ok(Ok(()))) {
                newest.mark_changed();
                break;
            }
            let number = *newest.borrow();
            others.hear(&Aside::Newest(number));
        }
    }
}
