//! Lines on standard error as Heartbeat's tools write them: time, host, name, process, level.
//! Not here: the log of the daemon.

use crate::time::Local;
use systole_sys::wait::wall_ms;

/// `Nov 22 17:32:54`, now and here.
pub fn stamp() -> String {
    Local::at(wall_ms()).stamp("0")
}

/// One error line of the tool of that name.
pub fn error(tool: &str, text: &str) {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    for line in text.lines() {
        eprintln!("{} {host} {tool}: [{}]: ERROR: {}", stamp(), std::process::id(), line.trim());
    }
}
