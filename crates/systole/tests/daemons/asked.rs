//! What a daemon says of itself at its control socket. Most waits look at it, many times a second: no program is started for it.
//! Not here: what `systole status` makes of it, as troubles and the protection level (`Member::shown`).

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;
use systole_core::Ask;
use systole_lab::Node;

/// No daemon that lives takes longer to answer.
const WITHIN: Duration = Duration::from_secs(5);

/// The status, with the rivals beside it; null while no daemon answers.
pub fn status(node: &Node) -> Value {
    let mut told = told(node).unwrap_or_default();
    let mut status = told["answer"]["status"].take();
    if let Some(status) = status.as_object_mut().filter(|_| told["rivals"].is_array()) {
        status.insert("rivals".to_owned(), told["rivals"].take());
    }
    status
}

/// All that it says.
pub fn told(node: &Node) -> anyhow::Result<Value> {
    // The root of that machine, seen from this one.
    let mut stream = UnixStream::connect(format!("/proc/{}/root/run/systole/control", node.pid()?))?;
    stream.set_read_timeout(Some(WITHIN))?;
    stream.write_all(format!("{}\n", json!({ "ask": Ask::Status })).as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}
