//! Remembers the nodes on which each group has run with its current resources. Nothing else shows that a cold
//! service starts there, and that the node's firewall lets clients in.

use crate::Observer;
use crate::saved::RunRecord;
use systole_protocol::{RunEvidence, ServedRecord};
use systole_types::{GroupId, NodeName};

/// Evidence expires after this many days, because packages and firewalls change meanwhile.
const LIFETIME_DAYS: u64 = 90;
/// The records that fit one datagram.
const RECORDS_PER_MESSAGE: usize = 8;

impl Observer {
    /// Records evidence from the group's run on `node`.
    pub fn record_run(&mut self, group: GroupId, node: &NodeName, evidence: RunEvidence) {
        if evidence == RunEvidence::Reached && *node == self.settings.me {
            self.excuse_dropped_ports(group);
        }
        if let Some(group) = self.groups.get(&group) {
            self.renew((group.fingerprint, node.clone(), evidence), self.today);
        }
    }

    fn renew(&mut self, record: RunRecord, day: u64) {
        if self
            .saved
            .runs
            .get(&record)
            .is_none_or(|known| *known < day)
        {
            self.saved.runs.insert(record.clone(), day);
            self.unshared.insert(record);
        }
    }

    /// Adopts a peer's evidence, so that all nodes list the same things as not verified.
    pub fn adopt_run(&mut self, ServedRecord(hash, node, evidence, day): ServedRecord) {
        let is_member = node == self.settings.me || self.settings.peers.contains(&node);
        if is_member && self.groups.values().any(|group| group.fingerprint == hash) {
            self.renew((hash, node, evidence), day.min(self.today));
        }
    }

    /// Queues all records for the peers, unless the last pass is unfinished.
    pub fn share_all_runs(&mut self) {
        if self.unshared.len() <= RECORDS_PER_MESSAGE {
            self.unshared = self.saved.runs.keys().cloned().collect();
        }
    }

    /// Takes the next records to send to the peers.
    pub fn take_unshared_runs(&mut self) -> Vec<ServedRecord> {
        let mut records = Vec::new();
        while records.len() < RECORDS_PER_MESSAGE
            && let Some(record) = self.unshared.pop_first()
            && let Some(day) = self.saved.runs.get(&record)
        {
            let (hash, node, evidence) = record;
            records.push(ServedRecord(hash, node, evidence, *day));
        }
        records
    }

    /// Returns whether clients have ever reached the group on every node on which it may run.
    pub fn has_moved_for_clients(&self, group: GroupId, nodes: &[NodeName]) -> bool {
        let Some(group) = self.groups.get(&group) else {
            return false;
        };
        nodes.iter().all(|node| {
            self.saved
                .runs
                .contains_key(&(group.fingerprint, node.clone(), RunEvidence::Reached))
        })
    }

    /// Returns whether there is recent evidence of this kind for the group on `node`.
    pub fn has_run(&self, group: GroupId, node: &NodeName, evidence: RunEvidence) -> bool {
        let Some(group) = self.groups.get(&group) else {
            return false;
        };
        let day = self
            .saved
            .runs
            .get(&(group.fingerprint, node.clone(), evidence));
        day.is_some_and(|day| self.today.saturating_sub(*day) <= LIFETIME_DAYS)
    }
}
