//! Reads one device from DRBD 8.4's /proc/drbd. Unlike its tools, that file has the progress of a resync.

use crate::protocol::{Bytes, DriverSyncState};
use systole_replication::volume::disks::{DiskPair, DiskState};

/// The state of the connection to the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// DRBD does not try to connect.
    StandAlone,
    Connecting,
    Established,
    Resyncing,
    Verifying,
}

/// The state of a DRBD device on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceStatus {
    pub link: Link,
    pub is_primary: bool,
    pub is_peer_primary: bool,
    pub disk: DiskState,
    pub peer_disk: DiskState,
    /// Writes wait for the write grant.
    pub is_suspended: bool,
    pub out_of_sync_kb: u64,
    /// The kB that the local disk has transferred, if it has open requests.
    pub busy_at_kb: Option<u64>,
    percent: Option<String>,
    time_left: Option<String>,
}

impl DeviceStatus {
    /// Returns `None` if the device is down.
    pub fn parse(table: &str, minor: u16) -> Option<DeviceStatus> {
        let heading = format!("{minor}: cs:");
        let mut lines = table.lines().map(str::trim_start);
        let first = lines.find(|line| line.starts_with(&heading))?;
        let mut words: Vec<&str> = first.split_whitespace().collect();
        let is_suspended = words.last()?.starts_with('s');
        let details = lines.take_while(|line| !line.contains(" cs:"));
        words.extend(details.flat_map(str::split_whitespace));

        // A value may be padded, and so be the next word.
        let value = |key: &str| {
            let position = words.iter().position(|word| word.starts_with(key))?;
            let attached = words[position]
                .strip_prefix(key)
                .filter(|it| !it.is_empty());
            attached.or(words.get(position + 1).copied())
        };
        let number = |key| value(key)?.parse::<u64>().ok();
        let (role, peer_role) = value("ro:")?.split_once('/')?;
        let (disk, peer_disk) = value("ds:")?.split_once('/')?;
        let transferred = number("dw:")?.wrapping_add(number("dr:")?);

        Some(DeviceStatus {
            link: link(value("cs:")?),
            is_primary: role == "Primary",
            is_peer_primary: peer_role == "Primary",
            disk: disk_state(disk),
            peer_disk: disk_state(peer_disk),
            is_suspended,
            out_of_sync_kb: number("oos:")?,
            busy_at_kb: (number("lo:")? > 0).then_some(transferred),
            percent: value("sync'ed:").or(value("verified:")).map(str::to_owned),
            time_left: value("finish:").map(str::to_owned),
        })
    }

    /// Whether the nodes have compared their disks, and exchange writes.
    pub fn is_connected(&self) -> bool {
        !matches!(self.link, Link::StandAlone | Link::Connecting)
    }

    /// Returns the states of both disks.
    pub fn disks(&self) -> DiskPair {
        DiskPair {
            is_primary: self.is_primary,
            is_connected: self.is_connected(),
            own: self.disk,
            peer: self.peer_disk,
        }
    }

    /// Whether both disks have every write.
    pub fn is_in_sync(&self) -> bool {
        self.disks().is_in_sync()
    }

    /// Returns the state for the daemon. A peer can take over from a primary whose disk has failed.
    pub fn sync_state(&self) -> DriverSyncState {
        let standby_disk = if self.is_primary {
            self.peer_disk
        } else {
            self.disk
        };
        let has_primary = self.is_primary || self.is_peer_primary;
        if !self.is_connected() || standby_disk == DiskState::Absent {
            return DriverSyncState::Disconnected;
        }
        if self.is_in_sync() || has_primary && standby_disk == DiskState::UpToDate {
            return DriverSyncState::InSync;
        }
        let bytes = self.out_of_sync_kb.saturating_mul(1024);
        DriverSyncState::Behind { bytes }
    }

    /// Describes how far a resync or a comparison is.
    pub fn progress(&self) -> Option<String> {
        let (percent, time) = (self.percent.as_ref()?, self.time_left.as_ref()?);
        if self.link == Link::Verifying {
            return Some(format!("{percent} done, {time} left"));
        }
        let rest = Bytes(self.out_of_sync_kb.saturating_mul(1024));
        Some(format!("{percent} done, {rest} and {time} left"))
    }
}

fn link(name: &str) -> Link {
    match name {
        "StandAlone" => Link::StandAlone,
        "Connected" => Link::Established,
        "VerifyS" | "VerifyT" => Link::Verifying,
        _ if name.contains("Sync") || name.contains("BitMap") => Link::Resyncing,
        _ => Link::Connecting,
    }
}

fn disk_state(name: &str) -> DiskState {
    match name {
        "Diskless" | "Failed" => DiskState::Absent,
        "Inconsistent" => DiskState::Inconsistent,
        "Outdated" => DiskState::Outdated,
        "Consistent" => DiskState::Consistent,
        "UpToDate" => DiskState::UpToDate,
        _ => DiskState::Unknown,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const COUNTERS: &str =
        "    ns:0 nr:8 dw:8 dr:4 al:0 bm:0 lo:1 pe:0 ua:0 ap:0 ep:1 wo:f oos:2048";

    #[test]
    fn each_device_has_only_its_own_lines() {
        let table = format!(
            "version: 8.4.11 (api:1/proto:86-101)\n 0: cs:Unconfigured\n\n\
             7788: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s---d-\n{COUNTERS}\n\
             7789: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----\n{COUNTERS}\n\
             \t[>....................] sync'ed:  4.7% (2048/2148)K\n\
             \tfinish: 0:01:20 speed: 24 (24) want: 250 K/sec\n"
        );
        let status = |minor| DeviceStatus::parse(&table, minor);
        assert_eq!((status(0), status(788)), (None, None));

        let (frozen, target) = (status(7788).unwrap(), status(7789).unwrap());
        assert!(frozen.is_suspended && !target.is_suspended);
        assert_eq!((frozen.progress(), frozen.busy_at_kb), (None, Some(12)));
        assert_eq!(
            target.progress().unwrap(),
            "4.7% done, 2 MB and 0:01:20 left"
        );
    }

    #[test]
    fn in_sync_means_that_the_standby_has_every_write() {
        for (states, expected) in [
            (
                "Connected ro:Primary/Secondary ds:UpToDate/UpToDate",
                "complete",
            ),
            (
                "VerifyS ro:Secondary/Primary ds:UpToDate/UpToDate",
                "complete",
            ),
            (
                "Connected ro:Primary/Secondary ds:Diskless/UpToDate",
                "complete",
            ),
            (
                "Connected ro:Secondary/Primary ds:UpToDate/Diskless",
                "complete",
            ),
            (
                "Connected ro:Primary/Secondary ds:UpToDate/Diskless",
                "unknown",
            ),
            (
                "WFReportParams ro:Primary/Unknown ds:UpToDate/UpToDate",
                "unknown",
            ),
            (
                "WFBitMapS ro:Primary/Secondary ds:UpToDate/Consistent",
                "behind 2097152",
            ),
            (
                "SyncSource ro:Secondary/Secondary ds:UpToDate/Inconsistent",
                "behind 2097152",
            ),
        ] {
            let status = DeviceStatus::parse(&format!(" 1: cs:{states} C r-----\n{COUNTERS}"), 1);
            assert_eq!(
                status.unwrap().sync_state().to_string(),
                expected,
                "{states}"
            );
        }
    }
}
