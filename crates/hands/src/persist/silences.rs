//! Persists the daily heartbeat gap statistics of each peer in the background, and gives the core
//! their weekly summary.

use super::writer::StateFileWriter;
use gaps::{DailyGaps, today};
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::state::gaps::FILE;
use systole_host::state::{DiskDirectory, FileContent, StateStore, WriterProcess, gaps};
use systole_protocol::bridge::StartupMessage;
use systole_types::{Input, NodeName, ObservedGaps};
use tokio::sync::mpsc::UnboundedSender;

/// The daily statistics of gaps between each peer's heartbeats, and their state file.
#[derive(Debug)]
pub struct GapStatistics {
    daily: DailyGaps,
    nodes: Vec<NodeName>,
    keepalive: Duration,
    writer: StateFileWriter,
}

impl GapStatistics {
    /// Loads the statistics. A damaged or missing file counts as empty.
    pub fn new(startup: &StartupMessage, reports: UnboundedSender<TaskReport>) -> GapStatistics {
        let store = StateStore::new(DiskDirectory::new(&startup.state_dir), WriterProcess::Hands);
        let nodes: Vec<NodeName> = startup
            .configuration
            .core
            .nodes
            .iter()
            .filter(|n| **n != startup.configuration.core.me)
            .cloned()
            .collect();
        let keepalive = startup.configuration.core.timing.keepalive();
        let daily = match store.read(FILE) {
            FileContent::Bytes(bytes) => {
                let mut daily = gaps::parse(&bytes, &nodes);
                gaps::change_keepalive(
                    &mut daily,
                    gaps::keepalive(&bytes).unwrap_or(keepalive),
                    keepalive,
                );
                daily
            }
            FileContent::Absent | FileContent::Unreadable(_) => DailyGaps::default(),
        };
        let lost = "cannot save the heartbeat statistics, so fast failure detection must relearn them after a restart";
        GapStatistics {
            daily,
            nodes,
            keepalive,
            writer: StateFileWriter::start(store, FILE, lost, reports),
        }
    }

    /// Returns the weekly summary of each known peer, to initialise the core.
    pub fn all(&self) -> Vec<Input> {
        let today = today();
        let of = |node: &NodeName| Input::Gaps {
            node: node.clone(),
            observed: gaps::week(&self.daily, node, today),
        };
        self.nodes
            .iter()
            .filter(|node| self.daily.contains_key(*node))
            .map(of)
            .collect()
    }

    /// Adds observed gaps between a peer's heartbeats, and returns the peer's updated weekly
    /// summary.
    pub fn add(&mut self, node: NodeName, observed: ObservedGaps) -> Option<Input> {
        if !self.nodes.contains(&node) {
            return None;
        }
        let today = today();
        gaps::add(&mut self.daily, &node, today, observed);
        let text = gaps::keepalive_line(self.keepalive) + &gaps::text(&self.daily);
        self.writer.save(|| text);
        let observed = gaps::week(&self.daily, &node, today);
        Some(Input::Gaps { node, observed })
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        self.writer.close(within);
    }
}
