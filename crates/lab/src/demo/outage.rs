//! Splits an outage into Apache's share and Systole's. On a busy host Apache can take seconds to
//! stop or start, which says nothing about Systole.

use crate::DaemonNode;
use anyhow::{Context, Result};
use serde::Deserialize;
use std::ops::Range;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Apache's name in the tutorial's haresources.
const APACHE: &str = "apache2";

/// A time without responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Outage {
    pub length: Duration,
    /// The part in which Apache was stopping or starting.
    pub apache: Duration,
}

impl Outage {
    /// Creates an outage in which Apache neither stopped nor started.
    pub fn without_apache(length: Duration) -> Outage {
        Outage {
            length,
            apache: Duration::ZERO,
        }
    }

    /// Creates the outage `gap`, given the times in which Apache was stopping or starting.
    pub fn of(gap: &Range<Instant>, mut apache: Vec<Range<Instant>>) -> Outage {
        apache.sort_by_key(|span| span.start);
        let mut outage = Outage::without_apache(gap.end.saturating_duration_since(gap.start));
        let mut counted_until = gap.start;
        for span in apache {
            let end = span.end.min(gap.end);
            outage.apache += end.saturating_duration_since(span.start.max(counted_until));
            counted_until = counted_until.max(end);
        }
        outage
    }

    /// Returns the part that is not Apache's.
    pub fn systole(self) -> Duration {
        self.length.saturating_sub(self.apache)
    }
}

/// The output of `systole why --json`.
#[derive(Deserialize)]
struct WhyJson {
    groups: Vec<GroupJson>,
}

#[derive(Deserialize)]
struct GroupJson {
    decisions: Vec<DecisionJson>,
}

#[derive(Deserialize)]
struct DecisionJson {
    /// The Unix time of the stage `decided`.
    at_ms: u64,
    stages: Vec<StageJson>,
}

#[derive(Deserialize)]
struct StageJson {
    stage: String,
    of: Option<String>,
    /// The end of the stage, counted from the first stage.
    at_ms: f64,
    took_ms: Option<f64>,
}

impl DecisionJson {
    /// Returns the Unix times, in milliseconds, in which Apache was stopping or starting. A start
    /// lasts until Apache answers the node itself, so a late announcement to the clients stays in
    /// Systole's share.
    fn apache_spans(&self) -> Vec<Range<f64>> {
        let Some(decided) = self.stages.iter().find(|stage| stage.stage == "decided") else {
            return Vec::new();
        };
        let origin = self.at_ms as f64 - decided.at_ms;

        let mut spans: Vec<Range<f64>> = Vec::new();
        for stage in &self.stages {
            if stage.of.as_deref() != Some(APACHE) {
                continue;
            }
            let end = origin + stage.at_ms;
            if let Some(took_ms) = stage.took_ms {
                spans.push(end - took_ms..end);
            } else if let Some(start) = spans.last_mut() {
                start.end = end;
            }
        }
        spans
    }
}

impl DaemonNode {
    /// Returns the times in which Apache was stopping or starting, as the daemon recalls them.
    pub(super) fn apache_spans(&self) -> Result<Vec<Range<Instant>>> {
        let printed = self.command(&["why", "--json"])?.out;
        let why: WhyJson =
            serde_json::from_str(&printed).context("cannot read the output of `systole why`")?;

        let now = Instant::now();
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1000.0;
        let instant = |at_ms: f64| {
            let age = Duration::try_from_secs_f64((now_ms - at_ms) / 1000.0).unwrap_or_default();
            now.checked_sub(age).unwrap_or(now)
        };

        let mut spans = Vec::new();
        for decision in why.groups.iter().flat_map(|group| &group.decisions) {
            for span in decision.apache_spans() {
                spans.push(instant(span.start)..instant(span.end));
            }
        }
        Ok(spans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_within_the_outage_counts_and_none_counts_twice() {
        let origin = Instant::now();
        let span = |from, until| {
            origin + Duration::from_millis(from)..origin + Duration::from_millis(until)
        };
        let apache = vec![span(700, 2000), span(0, 50), span(90, 300), span(200, 400)];

        let outage = Outage::of(&span(100, 1000), apache);
        assert_eq!(
            (outage.apache.as_millis(), outage.systole().as_millis()),
            (600, 300)
        );
    }

    #[test]
    fn a_start_lasts_until_the_first_answer_and_addresses_are_not_apaches() -> Result<()> {
        let decision: DecisionJson = serde_json::from_str(
            r#"{"at_ms": 1000, "stages": [
                {"stage": "letting_go", "at_ms": 0},
                {"stage": "decided", "at_ms": 100},
                {"stage": "stopped", "of": "192.168.1.236", "at_ms": 120, "took_ms": 20},
                {"stage": "started", "of": "apache2", "at_ms": 300, "took_ms": 150},
                {"stage": "answered", "of": "apache2", "at_ms": 350}]}"#,
        )?;
        assert_eq!(decision.apache_spans().pop(), Some(1050.0..1250.0));
        assert_eq!(decision.apache_spans().len(), 1);
        Ok(())
    }
}
