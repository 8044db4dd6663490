//! Tracks past split brains. The nodes' data may differ afterwards, so both nodes keep reporting
//! each one, across restarts, until `systole cleanup`.

use crate::events::EventFormatter;
use crate::findings::OpenFindings;
use crate::peer_messages::{PeerMessage, PeerSender};
use crate::persist::writer::StateFileWriter;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::reports::TaskReport;
use systole_host::state::{DiskDirectory, FileContent, StateStore, WriterProcess, grants};
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::text::several;
use systole_protocol::time::LocalTimestamp;
use systole_protocol::{Finding, FindingKind};
use systole_types::{GroupId, NodeName};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

const FILE: &str = "split-brains";
/// The peer is told about the split brains of at most this many groups, so that a thousand groups
/// do not flood a link that has just recovered.
const SENT_MAX: usize = 16;

/// The last split brain of one group.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Incident {
    peer: NodeName,
    /// When the split brain ended, in milliseconds since 1970.
    at_ms: u64,
}

/// The split brains that no operator has acknowledged yet.
#[derive(Debug)]
pub struct SplitBrains {
    me: NodeName,
    /// The name of each configured group.
    names: BTreeMap<GroupId, String>,
    open: BTreeMap<GroupId, Incident>,
    /// For each group, the time of the last split brain that a peer reported. Each report is sent
    /// twice, and the repeat must not undo a `systole cleanup`.
    reported: BTreeMap<GroupId, u64>,
    store: StateStore<DiskDirectory>,
    /// The writer of the state file. It starts at the first change, because most nodes never need
    /// its thread.
    file: Option<StateFileWriter>,
    peers: PeerSender,
    findings: watch::Sender<OpenFindings>,
    reports: UnboundedSender<TaskReport>,
}

impl SplitBrains {
    /// Loads the stored split brains, and reports them as an open problem.
    pub fn open(
        startup: &StartupMessage,
        peers: PeerSender,
        findings: watch::Sender<OpenFindings>,
        reports: UnboundedSender<TaskReport>,
    ) -> SplitBrains {
        let names = group_names(&startup.configuration);
        let store = StateStore::new(DiskDirectory::new(&startup.state_dir), WriterProcess::Hands);
        let stored = read(&store).unwrap_or_else(|| {
            let text = format!(
                "The file {FILE} in the state directory cannot be read, so the status may omit an earlier split \
                 brain. To look for one, run: systole history"
            );
            let _ = reports.send(TaskReport::Log { level: LogLevel::Warn, text });
            Vec::new()
        });
        let open = stored
            .into_iter()
            .filter(|(group, _)| names.contains_key(group))
            .collect();
        let me = startup.configuration.core.me.clone();
        let this = SplitBrains {
            me,
            names,
            open,
            reported: BTreeMap::new(),
            store,
            file: None,
            peers,
            findings,
            reports,
        };
        this.publish();
        this
    }

    /// Takes over the names of a reload, and forgets the split brains of the removed groups.
    pub fn configure(&mut self, configuration: &Configuration) {
        self.names = group_names(configuration);
        let before = self.open.len();
        self.open.retain(|group, _| self.names.contains_key(group));
        if self.open.len() < before {
            self.save();
        } else {
            self.publish();
        }
    }

    /// Records a split brain with `peer` that this node detected, and tells `peer`, which may not
    /// notice it if this node stops the group quickly.
    pub fn seen(&mut self, group: GroupId, peer: NodeName, at_ms: u64) {
        if self.open.len() < SENT_MAX {
            PeerSender {
                nodes: vec![peer.clone()],
                ..self.peers.clone()
            }
            .send_twice(PeerMessage::SplitBrain { group, at_ms });
        }
        self.open.insert(group, Incident { peer, at_ms });
        self.save();
    }

    /// Records a split brain that `peer` detected and reported to this node.
    pub fn reported(&mut self, group: GroupId, peer: NodeName, at_ms: u64) {
        if self.names.contains_key(&group) && self.reported.insert(group, at_ms) != Some(at_ms) {
            self.open.insert(group, Incident { peer, at_ms });
            self.save();
        }
    }

    /// Handles `systole cleanup`: clears the recorded split brain of one group or of all, here and
    /// on the peers. Returns true if there was one.
    pub fn clean_up(&mut self, group: Option<GroupId>) -> bool {
        let cleared = self.clear(group);
        if cleared {
            self.peers.send_twice(PeerMessage::Cleanup(group));
        }
        cleared
    }

    /// Forgets the split brain of one group, or of all groups. Returns true if there was one.
    pub fn clear(&mut self, group: Option<GroupId>) -> bool {
        let before = self.open.len();
        self.open
            .retain(|open, _| group.is_some_and(|group| group != *open));
        let cleared = self.open.len() < before;
        if cleared {
            self.save();
        }
        cleared
    }

    /// Waits until the file is written, at most `within`.
    pub fn close(&mut self, within: Duration) {
        if let Some(file) = &mut self.file {
            file.close(within);
        }
    }

    fn save(&mut self) {
        let lost = "cannot save the record of a split brain";
        let file = self.file.get_or_insert_with(|| {
            StateFileWriter::start(self.store.clone(), FILE, lost, self.reports.clone())
        });
        let open = Vec::from_iter(self.open.clone());
        file.save(move || grants::text(&open));
        self.publish();
    }

    /// Updates the list of open problems directly, because the split brain has already been logged
    /// and notified as an event.
    fn publish(&self) {
        self.findings.send_modify(|findings| match self.finding() {
            Some(finding) => _ = findings.add(finding),
            None => _ = findings.remove(&FindingKind::SplitBrain.into()),
        });
    }

    fn finding(&self) -> Option<Finding> {
        let Incident { peer, at_ms } = self.open.values().max_by_key(|incident| incident.at_ms)?;
        let groups = several(
            self.open
                .keys()
                .map(|group| self.names.get(group).map_or("", String::as_str)),
        );
        let me = &self.me;
        let end = LocalTimestamp::at(*at_ms);
        let date = end.date();
        let time = end.time();
        let text = format!(
            "a split brain ended on {date} at {time}: {groups} ran on both {me} and {peer}. Compare the data that each has \
             written, then run: systole cleanup"
        );
        Some(Finding::new(FindingKind::SplitBrain, text))
    }
}

fn group_names(configuration: &Configuration) -> BTreeMap<GroupId, String> {
    let formatter = EventFormatter::new(configuration);
    let groups = configuration.core.groups.iter();
    groups
        .map(|group| (group.id, formatter.group(&group.key).to_owned()))
        .collect()
}

/// Reads the stored split brains. Returns `None` if the file is unreadable or damaged.
fn read(store: &StateStore<DiskDirectory>) -> Option<Vec<(GroupId, Incident)>> {
    match store.read(FILE) {
        FileContent::Absent => Some(Vec::new()),
        FileContent::Bytes(bytes) => grants::parse(&bytes),
        FileContent::Unreadable(_) => None,
    }
}
