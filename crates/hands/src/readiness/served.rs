//! The state file `served`, which records the nodes on which each group has run with its current
//! resources. Nothing else shows that a cold service starts there, and that the node's firewall
//! lets clients in.

use super::evidence_file::{EvidenceFile, FileDescription};
use super::store::fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systole_config::ResourceGroup;
use systole_drivers::reports::TaskReport;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::incident::DAY_MS;
use systole_protocol::{RunEvidence, ServedRecord};
use systole_sys::wait::wall_ms;
use systole_types::{GroupId, NodeName};
use tokio::sync::mpsc::UnboundedSender;

const FILE: FileDescription = FileDescription {
    name: "served",
    is_private: false,
    if_unreadable: "the standby is not verified until the next drill.",
    if_unwritable: "the record of where each group has run cannot be saved",
};

/// Evidence expires after this many days, because packages and firewalls change meanwhile.
const LIFETIME_DAYS: u64 = 90;
/// The records that fit one datagram.
const RECORDS_PER_MESSAGE: usize = 8;

fn today() -> u64 {
    wall_ms() / DAY_MS
}

fn fingerprints(groups: &[ResourceGroup]) -> BTreeMap<GroupId, GroupId> {
    let groups = groups.iter();
    groups.map(|group| (group.id, fingerprint(group))).collect()
}

/// The hash of a group's resources, a node, and the evidence from there.
type Record = (GroupId, NodeName, RunEvidence);

/// The file's content and its background writer.
#[derive(Debug)]
pub struct ServedFile {
    fingerprints: BTreeMap<GroupId, GroupId>,
    /// The last day of each piece of evidence.
    records: BTreeMap<Record, u64>,
    unshared: BTreeSet<Record>,
    has_changed: bool,
    file: EvidenceFile,
}

impl ServedFile {
    /// Reads the file, without the groups whose resources have changed.
    pub fn open(startup: &StartupMessage, reports: UnboundedSender<TaskReport>) -> ServedFile {
        let (file, stored): (_, Vec<(Record, u64)>) =
            EvidenceFile::open(&startup.state_dir, FILE, reports);

        let fingerprints = fingerprints(&startup.configuration.groups);
        let current: BTreeSet<_> = fingerprints.values().collect();
        let records = stored
            .into_iter()
            .filter(|((hash, ..), _)| current.contains(hash))
            .collect();
        ServedFile {
            fingerprints,
            records,
            unshared: BTreeSet::new(),
            has_changed: false,
            file,
        }
    }

    /// Takes over the groups of a reload. The records of the previous ones stay until the next, because
    /// the change may be rolled back.
    pub fn configure(&mut self, groups: &[ResourceGroup]) {
        let before = std::mem::replace(&mut self.fingerprints, fingerprints(groups));
        let known: BTreeSet<_> = before.values().chain(self.fingerprints.values()).collect();
        self.records.retain(|(hash, ..), _| known.contains(hash));
        self.unshared.retain(|(hash, ..)| known.contains(hash));
    }

    /// Records evidence from the group's run on `node`.
    pub fn record(&mut self, group: GroupId, node: &NodeName, evidence: RunEvidence) {
        if let Some(hash) = self.fingerprints.get(&group) {
            self.renew((*hash, node.clone(), evidence), today());
        }
    }

    fn renew(&mut self, record: Record, day: u64) {
        if self.records.get(&record).is_none_or(|known| *known < day) {
            self.records.insert(record.clone(), day);
            self.unshared.insert(record);
            self.has_changed = true;
        }
    }

    /// Adopts a peer's evidence, so that all nodes list the same things as not verified.
    pub fn adopt(&mut self, ServedRecord(hash, node, evidence, day): ServedRecord) {
        if self.fingerprints.values().any(|known| *known == hash) {
            self.renew((hash, node, evidence), day.min(today()));
        }
    }

    /// Queues all records for the peers, unless the last pass is unfinished.
    pub fn share_all(&mut self) {
        if self.unshared.len() <= RECORDS_PER_MESSAGE {
            self.unshared = self.records.keys().cloned().collect();
        }
    }

    /// Takes the next records to send to the peers.
    pub fn take_unshared(&mut self) -> Vec<ServedRecord> {
        let next = std::iter::from_fn(|| {
            let record = self.unshared.pop_first()?;
            let day = *self.records.get(&record)?;
            let (hash, node, evidence) = record;
            Some(ServedRecord(hash, node, evidence, day))
        });
        next.take(RECORDS_PER_MESSAGE).collect()
    }

    /// Returns whether there is recent evidence of this kind for the group on `node`.
    pub fn has(&self, group: GroupId, node: &NodeName, evidence: RunEvidence) -> bool {
        self.fingerprints
            .get(&group)
            .and_then(|hash| self.records.get(&(*hash, node.clone(), evidence)))
            .is_some_and(|day| today().saturating_sub(*day) <= LIFETIME_DAYS)
    }

    /// Writes the file if its content has changed.
    pub fn save(&mut self) {
        if std::mem::take(&mut self.has_changed) {
            self.file.save(Vec::from_iter(self.records.clone()));
        }
    }

    /// Saves the file, and waits up to `within` for the write.
    pub fn close(&mut self, within: Duration) {
        self.save();
        self.file.close(within);
    }
}

#[cfg(test)]
#[test]
fn evidence_reaches_the_peer_and_expires() {
    use systole_drivers::testing::{address, configuration};
    let startup = StartupMessage {
        configuration: configuration(vec![vec![address("10.9.0.50/24/left")]]),
        ..crate::tests::startup_message("/nonexistent".as_ref())
    };
    let open = || ServedFile::open(&startup, tokio::sync::mpsc::unbounded_channel().0);
    let group = startup.configuration.groups[0].id;
    let node = &startup.configuration.core.me;

    for (age, counts) in [(LIFETIME_DAYS - 1, true), (LIFETIME_DAYS + 1, false)] {
        let (mut own, mut peer) = (open(), open());
        own.record(group, node, RunEvidence::Reached);
        for mut record in own.take_unshared() {
            record.3 -= age;
            peer.adopt(record);
        }
        assert_eq!(peer.has(group, node, RunEvidence::Reached), counts);
    }
}
