//! Fuzzes what the volume's driver reads from the kernel, from its disk and from its peer.

use systole_replica::parsers::{CopyDescription, DeviceStatus, Manifest};
use systole_replication::script::DriverSyncState;

/// Checks that nothing panics, and that no text without a current disk counts as in sync.
pub fn state(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Some(status) = DeviceStatus::parse(&text, 7788) {
        assert!(status.sync_state() != DriverSyncState::InSync || text.contains("UpToDate"));
        assert!(status.progress().is_none_or(|line| !line.contains('\n')));
    }
    if let Some(copy) = CopyDescription::parse(&text) {
        assert_eq!(CopyDescription::parse(&copy.to_string()), Some(copy));
    }
    if let Some(manifest) = Manifest::parse(&text) {
        assert!(manifest.directories().len() >= manifest.present.len());
    }
}
