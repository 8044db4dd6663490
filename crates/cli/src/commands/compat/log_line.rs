//! Error lines in the format of Heartbeat's tools: time, host, tool, pid and level.

use systole_protocol::time::LocalTimestamp;
use systole_sys::wait::wall_ms;

/// Returns the current local time, such as `Nov 22 17:32:54`.
pub fn stamp() -> String {
    LocalTimestamp::at(wall_ms()).stamp("0")
}

/// Prints each line of `text` as an error of the given tool.
pub fn error(tool: &str, text: &str) {
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    for line in text.lines() {
        eprintln!(
            "{} {host} {tool}: [{}]: ERROR: {}",
            stamp(),
            std::process::id(),
            line.trim()
        );
    }
}
