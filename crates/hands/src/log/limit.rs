//! Rate-limits repeated log lines: three pass within ten seconds, and the rest are summarised in
//! one line.

use std::collections::VecDeque;
use std::time::{Duration, Instant};
use systole_protocol::bridge::LogLevel;

/// How long a line is watched for repeats.
pub const WINDOW: Duration = Duration::from_secs(10);
/// The number of identical lines that pass per window.
const BURST: u64 = 3;
/// How many different lines are watched at once; the oldest is forgotten first.
const WATCHED: usize = 64;

/// Counts recent log lines, so that frequent repeats can be suppressed.
#[derive(Debug, Default)]
pub struct RepeatLimiter {
    /// Oldest first, so windows end at the front.
    seen: VecDeque<WatchedLine>,
}

#[derive(Debug)]
struct WatchedLine {
    level: LogLevel,
    text: String,
    since: Instant,
    times: u64,
}

impl WatchedLine {
    fn is_suppressed(&self) -> bool {
        self.times > BURST
    }

    fn summary(&self) -> String {
        let more = self.times - BURST;
        let plural = if more == 1 { "" } else { "s" };
        format!("(repeated {more} more time{plural}) {}", self.text)
    }
}

impl RepeatLimiter {
    /// Counts a log line, and returns false if it has been repeated too often to be written.
    pub fn pass(&mut self, now: Instant, level: LogLevel, text: &str) -> bool {
        let is_same = |line: &&mut WatchedLine| line.level == level && line.text == text;
        if let Some(line) = self.seen.iter_mut().find(is_same) {
            line.times += 1;
            return !line.is_suppressed();
        }

        if self.seen.len() >= WATCHED {
            // Evict only a line without suppressed repeats. If there is none, the new line passes
            // untracked.
            let Some(oldest) = self.seen.iter().position(|line| !line.is_suppressed()) else {
                return true;
            };
            self.seen.remove(oldest);
        }
        self.seen.push_back(WatchedLine {
            level,
            text: text.to_owned(),
            since: now,
            times: 1,
        });
        true
    }

    /// Closes expired windows, and returns a summary for each that suppressed lines.
    pub fn due(&mut self, now: Instant) -> Vec<(LogLevel, String)> {
        let is_over = |line: &mut WatchedLine| now.saturating_duration_since(line.since) >= WINDOW;
        let mut summaries = Vec::new();
        while let Some(line) = self.seen.pop_front_if(is_over) {
            if line.is_suppressed() {
                summaries.push((line.level, line.summary()));
            }
        }
        summaries
    }

    /// Returns when [`RepeatLimiter::due`] next has a summary.
    pub fn next_due(&self) -> Option<Instant> {
        let oldest = self.seen.iter().find(|line| line.is_suppressed())?;
        Some(oldest.since + WINDOW)
    }
}
