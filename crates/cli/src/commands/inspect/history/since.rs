//! The argument of `systole history --since`.

use super::NodeHistories;
use crate::commands::duration::read_span;
use anyhow::{Context, Result};
use std::ops::RangeInclusive;
use systole_protocol::time::{LocalTimestamp, ms};
use systole_protocol::{HistoryExcerpt, NodeHistory};
use systole_sys::wait::wall_ms;
use systole_types::NodeName;

const DAY_MS: u64 = 86_400_000;

/// The beginning of the events to show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HistoryStart {
    UnixMs(u64),
    /// A local time as `2026-01-31 14:30:00`, which sorts as text.
    Local(String),
}

impl HistoryStart {
    pub(super) fn parse(text: &str) -> Result<HistoryStart> {
        Self::parse_at(text.trim(), wall_ms())
            .context("write a period such as 2h, or a time such as 14:30 or \"2026-01-31 14:30\"")
    }

    fn parse_at(text: &str, now_ms: u64) -> Option<HistoryStart> {
        if let Ok(period) = read_span(text.trim_end_matches("ago")) {
            return Some(Self::UnixMs(now_ms.saturating_sub(ms(period))));
        }

        let (date, time) = match text.split_once([' ', 'T']) {
            Some(both) => both,
            None if text.contains(':') => ("today", text),
            None => (text, "0:0"),
        };
        let date = match date {
            "today" => LocalTimestamp::at(now_ms).date(),
            "yesterday" => LocalTimestamp::at(now_ms.saturating_sub(DAY_MS)).date(),
            _ => padded(date, "-", [1970..=9999, 1..=12, 1..=31])?,
        };
        let clock = |time: &str| padded(time, ":", [0..=23, 0..=59, 0..=59]);
        let time = clock(time).or_else(|| clock(&format!("{time}:0")))?;
        Some(Self::Local(format!("{date} {time}")))
    }

    pub(super) fn includes(&self, at_ms: u64) -> bool {
        match self {
            Self::UnixMs(start) => at_ms >= *start,
            Self::Local(start) => {
                let at = LocalTimestamp::at(at_ms);
                format!("{} {}", at.date(), at.time()) >= *start
            }
        }
    }

    /// Returns the nodes whose history does not reach back this far.
    pub(super) fn incomplete<'a>(
        &self,
        histories: &'a NodeHistories,
    ) -> impl Iterator<Item = &'a NodeName> {
        histories.iter().filter_map(|(node, history)| {
            let NodeHistory::Received { entries, .. } = history else {
                return None;
            };
            let oldest = entries.first()?;
            (entries.len() >= HistoryExcerpt::ENTRIES_MAX && self.includes(oldest.at_ms))
                .then_some(node)
        })
    }
}

/// Checks three numbers against their ranges, and gives each at least two digits.
fn padded(text: &str, separator: &str, ranges: [RangeInclusive<u32>; 3]) -> Option<String> {
    let mut parts = text.split(separator);
    let mut numbers = Vec::new();
    for range in ranges {
        let number = parts
            .next()?
            .parse()
            .ok()
            .filter(|number| range.contains(number))?;
        numbers.push(format!("{number:02}"));
    }
    parts.next().is_none().then(|| numbers.join(separator))
}

#[cfg(test)]
#[test]
fn periods_and_local_times_are_parsed() {
    let now_ms = 20_000 * DAY_MS;
    let parse = |text: &str| HistoryStart::parse_at(text, now_ms);
    assert_eq!(
        parse("2 hours ago"),
        Some(HistoryStart::UnixMs(now_ms - 7_200_000))
    );
    assert_eq!(
        parse("2026-1-31 9:05"),
        Some(HistoryStart::Local("2026-01-31 09:05:00".into()))
    );

    let start = parse(&LocalTimestamp::at(now_ms).time());
    assert!(start.is_some_and(|start| start.includes(now_ms) && !start.includes(now_ms - 1)));
    for invalid in ["", "soon", "25:00", "2026-13-01", "2026-01", "1:2:3:4"] {
        assert_eq!(parse(invalid), None, "{invalid}");
    }
}
