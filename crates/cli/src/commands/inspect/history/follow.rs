//! `systole history --follow`: prints events as they happen, also across restarts of the daemon.

use super::order::{self, MergedEvent};
use super::{HistoryArgs, NodeHistories, event_json};
use crate::commands::client::{ClientError, ControlClient, History, HistoryRevision};
use crate::commands::output;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write as _};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_protocol::time::LocalTimestamp;
use systole_protocol::{HistoryEntry, NodeHistory, exit};
use systole_types::NodeName;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest and the longest time between two transfers. They use the heartbeat links, and the
/// announcement of an event can be lost.
const FETCH_PAUSE: Duration = Duration::from_secs(3);
const FETCH_INTERVAL: Duration = Duration::from_secs(30);

/// The entries of each node that have been printed or skipped.
#[derive(Debug, Default)]
struct SeenEvents(BTreeMap<NodeName, Vec<HistoryEntry>>);

impl SeenEvents {
    /// Returns the events that are new or reworded. A node that is missing keeps its record.
    fn take_new<'a>(
        &mut self,
        histories: &'a NodeHistories,
        began_ms: u64,
    ) -> Vec<MergedEvent<'a>> {
        let mut events = order::merge(histories);
        events.retain(|event| match self.0.get(event.node) {
            Some(seen) => !seen.contains(event.entry),
            None => event.local_ms >= began_ms,
        });
        for (node, history) in histories {
            if let NodeHistory::Received { entries, .. } = history {
                self.0.insert(node.clone(), entries.clone());
            }
        }
        events
    }
}

/// Prints `first`, and then each new event until the output is closed.
pub(super) fn run(
    histories: &NodeHistories,
    first: &[MergedEvent<'_>],
    arguments: &HistoryArgs,
    paths: &Paths,
) -> ExitCode {
    let began_ms = systole_sys::wait::wall_ms();
    let mut seen = SeenEvents::default();
    seen.take_new(histories, began_ms);
    super::remarks(histories).for_each(|remark| eprintln!("systole: {remark}"));

    let mut revision = String::new();
    let mut is_connected = true;
    let mut written = print(first, arguments);
    while written.is_ok() {
        let fetched = fetch_after_change(ControlClient::of(paths), &mut revision);
        match &fetched {
            Ok(histories) => written = print(&seen.take_new(histories, began_ms), arguments),
            Err(error @ ClientError::Outdated) => return output::fail(exit::REFUSED, error),
            Err(_) if is_connected => {
                eprintln!("systole: the daemon does not answer; waiting for it")
            }
            Err(_) => {}
        }
        is_connected = fetched.is_ok();
        sleep(FETCH_PAUSE);
    }
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            output::fail(exit::REFUSED, format!("cannot write the output: {error}"))
        }
        _ => ExitCode::SUCCESS,
    }
}

fn fetch_after_change(
    client: ControlClient<'_>,
    revision: &mut String,
) -> Result<NodeHistories, ClientError> {
    let began = Instant::now();
    loop {
        let current = client.request(HistoryRevision)?;
        if current != *revision || began.elapsed() >= FETCH_INTERVAL {
            *revision = current;
            return client.request(History);
        }
        sleep(POLL_INTERVAL);
    }
}

fn print(events: &[MergedEvent<'_>], arguments: &HistoryArgs) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for event in events.iter().filter(|event| arguments.shows(event)) {
        if arguments.json {
            writeln!(out, "{}", event_json(event))?;
            continue;
        }
        let at = LocalTimestamp::at(event.entry.at_ms);
        let text = clean(&event.entry.text, 4000);
        writeln!(out, "{} {}  {}  {text}", at.date(), at.tenth(), event.node)?;
    }
    out.flush()
}
