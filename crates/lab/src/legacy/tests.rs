//! Tests for filtering Heartbeat's log.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::LegacyHeartbeat;

#[test]
fn routine_and_info_lines_are_filtered_out() {
    let log = "Nov 22 23:04:24 a heartbeat: [179]: WARN: Core dumps could be lost if multiple dumps occur.\n\
        Nov 22 23:04:24 a heartbeat: [180]: info: Link b:eth0 up.\n\
        Nov 22 23:04:25 a heartbeat: [180]: ERROR: should_drop_message: attempted replay attack [b]?\n\
        2026/11/22_23:04:36  ResourceManager(default)[355]:    CRIT: Giving up resources due to failure of x\n\
        Nov 22 23:04:25 a heartbeat: [180]: WARN: 1 lost packet(s) for [b] [5:7]\n";
    let found = LegacyHeartbeat::unexpected_warnings(log.lines());
    assert_eq!(found.len(), 3, "{found:?}");
    assert!(found[0].contains("replay attack") && found[1].contains("CRIT") && found[2].contains("lost packet"));
}
