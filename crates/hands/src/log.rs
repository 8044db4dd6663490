//! Writes log lines to every target in ha.cf and `--log`. Each target has its own thread and
//! bounded queue, so that a full disk, a stopped terminal or a dead syslog delays nothing else.

mod files;
mod limit;
mod line;
mod queue;
mod stdout;
mod syslog;
#[cfg(test)]
mod tests;

use crate::events::EventFormatter;
use limit::RepeatLimiter;
pub use line::LogLine;
use queue::{LogQueue, Warn};
use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use systole_config::LogTarget;
use systole_io::access::Readers;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::text::clean;
use systole_sys::wait::wall_ms;
use systole_types::Event;

/// Where syslog listens.
const SYSLOG: &str = "/dev/log";

/// The open log. Dropping it loses what is still queued; [`DaemonLog::close`] does not.
#[derive(Debug)]
pub struct DaemonLog {
    queues: Vec<LogQueue>,
    ended: Receiver<()>,
    limit: RepeatLimiter,
    formatter: EventFormatter,
    node: String,
    pid: u32,
}

impl DaemonLog {
    /// Opens every target. A target that fails is reported once on standard error and retried with
    /// each line.
    pub fn open(startup: &StartupMessage) -> DaemonLog {
        let warn: Warn = Arc::new(|text: &str| eprintln!("systole: {text}"));
        DaemonLog::open_with(startup, Path::new(SYSLOG), &warn)
    }

    fn open_with(startup: &StartupMessage, syslog: &Path, warn: &Warn) -> DaemonLog {
        let (end, ended) = channel();
        let queues = targets(startup, syslog, warn).into_iter().filter_map(|target| {
            let name = target.name();
            match LogQueue::start(target, warn.clone(), end.clone()) {
                Ok(queue) => Some(queue),
                Err(error) => {
                    warn(&format!(
                        "cannot start a thread for logging to {name}: {error}; other log targets are not affected"
                    ));
                    None
                }
            }
        });
        DaemonLog {
            queues: queues.collect(),
            ended,
            limit: RepeatLimiter::default(),
            formatter: EventFormatter::new(&startup.configuration),
            node: startup.configuration.core.me.as_str().to_owned(),
            pid: startup.heart_pid,
        }
    }

    /// Logs a plain line now.
    pub fn line(&mut self, level: LogLevel, text: &str) {
        self.put(wall_ms(), level, text, None);
    }

    /// Logs an event.
    pub fn event(&mut self, at_ms: u64, event: &Event) {
        let mut event_once = Some(event);
        for (level, text) in self.formatter.log(event, self.pid) {
            self.put(at_ms, level, &text, event_once.take());
        }
    }

    /// Returns when [`DaemonLog::flush_repeats`] next has a repeat count to log.
    pub fn repeats_due_at(&self) -> Option<Instant> {
        self.limit.next_due()
    }

    /// Logs the repeat counts of suppressed lines whose window has ended.
    pub fn flush_repeats(&mut self, now: Instant) {
        for (level, text) in self.limit.due(now) {
            self.send(LogLine::new(
                wall_ms(),
                level,
                &text,
                None,
                &self.node,
                self.pid,
            ));
        }
    }

    /// Flushes the queues. Waits at most `within`, because a hung disk must not prevent the exit.
    pub fn close(mut self, within: Duration) {
        self.flush_repeats(Instant::now() + limit::WINDOW);
        let until = Instant::now() + within;
        self.queues.clear();
        while self
            .ended
            .recv_timeout(until.saturating_duration_since(Instant::now()))
            .is_ok()
        {}
    }

    fn put(&mut self, at_ms: u64, level: LogLevel, text: &str, event: Option<&Event>) {
        let now = Instant::now();
        self.flush_repeats(now);
        if self.limit.pass(now, level, text) {
            self.send(LogLine::new(
                at_ms, level, text, event, &self.node, self.pid,
            ));
        }
    }

    fn send(&self, line: LogLine) {
        let line = Arc::new(line);
        for queue in &self.queues {
            queue.send(&line);
        }
    }
}

/// Returns the configured targets. The default is syslog with facility `daemon`, so that there is
/// always a log.
fn targets(startup: &StartupMessage, syslog: &Path, warn: &Warn) -> Vec<Box<dyn queue::LogSink>> {
    let logging = &startup.configuration.logging;
    let debug = logging.debug > 0;
    let is_public = ["ha.cf", "haresources"].into_iter().all(|name| {
        let readers = Readers::of(&startup.configuration.directory.join(name));
        matches!(readers, Ok(Readers::Everyone))
    });
    let mut all: Vec<Box<dyn queue::LogSink>> = Vec::new();
    if let Some(path) = &logging.logfile
        && logging.debugfile.as_ref() != Some(path)
    {
        all.push(Box::new(files::LogFile::new(
            path,
            LogLevel::Info,
            is_public,
        )));
    }
    if let Some(path) = &logging.debugfile {
        all.push(Box::new(files::LogFile::new(
            path,
            LogLevel::Debug,
            is_public,
        )));
    }
    let unnamed = all.is_empty() && startup.log == LogTarget::Syslog;
    let word = logging
        .facility
        .as_deref()
        .or(if unnamed { Some("daemon") } else { None });
    let facility = word.and_then(|word| {
        let known = syslog::facility(word);
        if known.is_none() {
            warn(&format!(
                "unknown logfacility {}; logging to syslog is disabled. Correct that line in ha.cf",
                clean(word, 64)
            ));
        }
        known
    });
    if let Some(facility) = facility {
        all.push(Box::new(syslog::Syslog::new(syslog, facility, debug)));
    }
    let journal = stdout::is_journal();
    let colour = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let format_line: fn(&LogLine) -> String = match startup.log {
        LogTarget::Syslog => return all,
        // The journal also receives syslog, so avoid duplicates.
        LogTarget::Human if journal && facility.is_some() => return all,
        LogTarget::Human if journal => stdout::journal,
        LogTarget::Human if colour => |line| stdout::human(line, true),
        LogTarget::Human => |line| stdout::human(line, false),
        LogTarget::Json => |line| line.json() + "\n",
    };
    all.push(Box::new(stdout::Stdout { debug, format_line }));
    all
}
