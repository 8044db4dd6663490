//! Quotes the last journal lines of a unit that failed to start, because D-Bus does not give the
//! cause.

use crate::process::{ProcessLock, ProgramCall};
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;
use systole_protocol::text::clean;

/// The failover waits for each call of journalctl, at most this long.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of lines to quote. Apache prints two generic lines after the two lines of its error.
const LINES: usize = 4;
const CHARS: usize = 600;

#[derive(Deserialize)]
struct JournalEntry {
    #[serde(rename = "MESSAGE")]
    message: String,
    #[serde(rename = "_PID")]
    pid: Option<String>,
}

/// Returns the unit's last journal lines since the Unix time `since_ms`, as `: line | line` for the
/// end of an error message. Returns an empty string if there is no journal.
pub async fn quote(root: &Path, unit: &str, since_ms: u64) -> String {
    let program = ["usr/bin/journalctl", "bin/journalctl"]
        .map(|path| root.join(path))
        .into_iter()
        .find(|path| path.exists());
    let Some(program) = program else {
        return String::new();
    };
    if !root.join("run/systemd/journal/socket").exists() {
        return String::new();
    }
    let process_lock = ProcessLock::default();
    // The last lines of the service may still wait in journald's socket.
    let _ = ProgramCall::plain(program.clone(), ["--sync"], TIMEOUT)
        .run(&process_lock)
        .await;
    // Include template instances (`NAME@*`), because they do the actual work of a unit such as
    // postgresql.service.
    let selection = [
        format!("--unit={unit}"),
        format!("--unit={}@*", unit.trim_end_matches(".service")),
        format!("--since=@{}.{:03}", since_ms / 1000, since_ms % 1000),
    ];
    let format = [
        "--lines=30",
        "--output=json",
        "--output-fields=MESSAGE,_PID",
    ]
    .map(str::to_owned);
    let finished = ProgramCall::plain(program, [selection, format].concat(), TIMEOUT)
        .run(&process_lock)
        .await;
    finished
        .map(|finished| last_lines(&finished.output.text()))
        .unwrap_or_default()
}

/// Returns the last lines that the service wrote to the journal, or systemd's lines about the
/// service if it wrote none.
fn last_lines(json: &str) -> String {
    let entries = json
        .lines()
        .filter_map(|line| serde_json::from_str::<JournalEntry>(line).ok());
    let (of_systemd, own): (Vec<_>, Vec<_>) =
        entries.partition(|entry| entry.pid.as_deref() == Some("1"));
    let entries = if own.is_empty() { of_systemd } else { own };
    let mut lines: Vec<_> = entries.iter().map(|entry| entry.message.trim()).collect();
    crate::process::capture::drop_notices(&mut lines);
    lines.drain(..lines.len().saturating_sub(LINES));
    if lines.is_empty() {
        String::new()
    } else {
        format!(": {}", clean(&lines.join(" | "), CHARS))
    }
}
