//! What measures, and what is a wire, does not wait for a processor: real ones have none to share with the machines.
//! Not here: the priorities of what is measured.

use std::process::{Command, Stdio};

/// The calling thread runs before everything that is not real-time, and before the daemons that are. Where that is refused the
/// figures are those of a busy machine, as they were without it.
pub fn goes_first() {
    let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
    let mut chrt = Command::new("chrt");
    chrt.args(["--reset-on-fork", "--fifo", "--pid", "60", &thread]);
    let _ = chrt.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
}
