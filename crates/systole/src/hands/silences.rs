//! Persists the daily heartbeat gap statistics of each peer in the background, and gives the core their weekly summary.

use super::keeping::Keeping;
use super::work::Report;
use crate::bridge::Begin;
use crate::state::silences::FILE;
use crate::state::{Directory, Found, Store, Writer, silences};
use silences::{Book, today};
use std::time::Duration;
use systole_core::{Input, NodeName, Observed};
use tokio::sync::mpsc::UnboundedSender;

/// The statistics and their state file.
#[derive(Debug)]
pub struct Silences {
    book: Book,
    nodes: Vec<NodeName>,
    keepalive: Duration,
    keeping: Keeping,
}

impl Silences {
    /// Loads the statistics. A damaged or missing file counts as empty.
    pub fn new(begin: &Begin, notes: UnboundedSender<Report>) -> Silences {
        let store = Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let nodes: Vec<NodeName> =
            begin.configuration.core.nodes.iter().filter(|n| **n != begin.configuration.core.me).cloned().collect();
        let keepalive = begin.configuration.core.timing.keepalive();
        let book = match store.read(FILE) {
            Found::Bytes(bytes) => {
                let mut book = silences::parse(&bytes, &nodes);
                silences::change_keepalive(&mut book, silences::keepalive(&bytes).unwrap_or(keepalive), keepalive);
                book
            }
            Found::Absent | Found::Unreadable(_) => Book::default(),
        };
        let lost = "cannot save the heartbeat statistics, so fast failure detection must relearn them after a restart";
        Silences { book, nodes, keepalive, keeping: Keeping::start(store, FILE, lost, notes) }
    }

    /// Returns the weekly summary of each known peer, to initialise the core.
    pub fn all(&self) -> Vec<Input> {
        let today = today();
        let of =
            |node: &NodeName| Input::Gaps { node: node.clone(), observed: silences::week(&self.book, node, today) };
        self.nodes.iter().filter(|node| self.book.contains_key(*node)).map(of).collect()
    }

    /// Adds an observation and returns the updated weekly summary.
    pub fn add(&mut self, node: NodeName, observed: Observed) -> Option<Input> {
        if !self.nodes.contains(&node) {
            return None;
        }
        let today = today();
        silences::add(&mut self.book, &node, today, observed);
        let text = silences::keepalive_line(self.keepalive) + &silences::text(&self.book);
        self.keeping.keep(|| text);
        let observed = silences::week(&self.book, &node, today);
        Some(Input::Gaps { node, observed })
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        self.keeping.close(within);
    }
}
