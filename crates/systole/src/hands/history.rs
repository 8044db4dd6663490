//! What has happened on this node, each thing with a number, and with how much this node had heard by then of the histories of
//! the others: that orders the events of several nodes, whatever their clocks say.
//! Not here: asking the others for theirs (comparing), the order (ctl/history).

mod book;

use super::asides::{Aside, Others};
use super::keeping::Keeping;
use super::news::{Fact, Words};
use super::work::Report;
use crate::bridge::{Begin, ToHeart};
use crate::protocol::Story;
use crate::state::{Directory, Found, Store, Writer};
use book::{Book, GROUP};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use systole_core::{Body, Event, NodeName};
use systole_sys::wait::wall_ms;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// In the state directory, as what matters most is what was before the power went.
const FILE: &str = "history";
/// Entries told to another node.
const TOLD: usize = 150;
/// It is said three times, as any message may be lost.
const AGAIN: [Duration; 3] = [Duration::ZERO, Duration::from_millis(300), Duration::from_secs(2)];

#[derive(Debug)]
pub struct History {
    words: Words,
    known: Arc<Mutex<Book>>,
    keeping: Mutex<Keeping>,
    newest: watch::Sender<u64>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl History {
    /// With what is on disk; a damaged file is none.
    pub fn open(begin: &Begin, to_heart: UnboundedSender<ToHeart>, notes: UnboundedSender<Report>) -> Arc<History> {
        let store = Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let book = match store.read(FILE) {
            Found::Bytes(bytes) => Book::read(&bytes),
            Found::Absent | Found::Unreadable(_) => Book::default(),
        };
        let newest = watch::Sender::new(book.newest());
        tokio::spawn(spread(newest.subscribe(), Others::of(&begin.configuration.core, to_heart)));
        let keeping = Mutex::new(Keeping::start(store, FILE, "cannot save the history", notes));
        let known = Arc::new(Mutex::new(book));
        Arc::new(History { words: Words::new(&begin.configuration), known, keeping, newest })
    }

    /// Notes what was told.
    pub fn told(&self, at_ms: u64, fact: &Fact) {
        let mut fact = fact.clone();
        let key = match &mut fact {
            Fact::Event(Event::Group { key, .. } | Event::BothHold { key, .. } | Event::HeldDown { key, .. }) => {
                Some(std::mem::replace(key, GROUP.to_owned()))
            }
            _ => None,
        };
        let Some((_, text)) = self.words.of(&fact) else { return };
        let mut known = locked(&self.known);
        match key {
            Some(key) => known.note_of_group(at_ms, text, self.words.group(&key).to_owned()),
            None => known.note(at_ms, &text),
        }
        let number = known.newest();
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
