//! The disk of a volume that detaches and returns. Until its driver notices, a primary without a disk
//! commits to its peer alone.

use crate::world::SimWorld;
use systole_replication::volume::disks::{DiskPair, DiskState};

impl SimWorld {
    pub(super) fn is_detached(&self, node: usize, group: usize) -> bool {
        self.nodes[node].resources[group].faults.disk_detaches > 0
    }

    /// Commits a write that only the peer stores, if that has all earlier ones.
    pub(super) fn commit_to_peer(&mut self, node: usize, group: usize, connected: bool) {
        if !self.streams(node, group, connected) || self.is_replica_behind(1 - node, group) {
            return;
        }
        let data = &mut self.data[group];
        data.committed += 1;
        data.due.append(data.committed);
        data.replicas[1 - node].stored.log.append(data.committed);
    }

    /// Does what the volume's driver does: it marks a disk that misses writes, and fails its group.
    pub(super) fn monitor_volume(&mut self, node: usize, group: usize, connected: bool) {
        let resource = &self.nodes[node].resources[group];
        if !self.is_detached(node, group) && !resource.is_outdated {
            return;
        }

        let disks = self.disk_pair(node, group, connected);
        let resource = &mut self.nodes[node].resources[group];
        if disks.writes_only_to_peer() {
            resource.is_outdated = true;
        } else if disks.has_resync_begun() {
            resource.is_outdated = false;
        }

        let has_no_disk = disks.own == DiskState::Absent && disks.peer != DiskState::UpToDate;
        if disks.writes_only_to_peer() || disks.is_primary && has_no_disk {
            self.service_fails(node, group);
        }
    }

    fn disk_pair(&self, node: usize, group: usize, connected: bool) -> DiskPair {
        let is_primary = self.writes(node, group);
        let primary = if is_primary { node } else { 1 - node };
        let is_connected = connected
            && self.writes(primary, group)
            && self.data[group].replicas[1 - primary].follows;

        let state = |node: usize| {
            // A disk that has returned is attached again only on a standby.
            let is_left_out = node == primary && self.nodes[node].resources[group].is_outdated;
            if self.is_detached(node, group) || is_left_out {
                DiskState::Absent
            } else if self.is_replica_behind(node, group) {
                DiskState::Outdated
            } else {
                DiskState::UpToDate
            }
        };
        DiskPair {
            is_primary,
            is_connected,
            own: state(node),
            peer: if is_connected {
                state(1 - node)
            } else {
                DiskState::Unknown
            },
        }
    }
}
