//! Fuzzes what the volume's driver reads from the kernel and from its disk.

use systole_replica::parsers::{DeviceStatus, Manifest};
use systole_replication::script::DriverSyncState;

/// Checks that nothing panics, and that no text without a current disk counts as in sync.
pub fn state(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Some(status) = DeviceStatus::parse(&text, 7788) {
        assert!(status.sync_state() != DriverSyncState::InSync || text.contains("UpToDate"));
        assert!(status.progress().is_none_or(|line| !line.contains('\n')));
    }
    if let Some(manifest) = Manifest::parse(&text) {
        assert!(manifest.directories().len() >= manifest.present.len());
    }
}
