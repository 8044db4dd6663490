//! Reads from `systole why --json` what a daemon decided, and on which evidence. The demo judges
//! by that, because elapsed times depend on the load of the host.

use crate::DaemonNode;
use anyhow::{Context, Result};
use serde::Deserialize;
use std::ops::Range;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Apache's name in the tutorial's haresources.
const APACHE: &str = "apache2";

/// How a node learnt that it must take the group, from the quickest way to the slowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Detection {
    /// The peer released the group.
    Handover,
    /// Fast failure detection declared the peer dead.
    Fast,
    /// No heartbeat came for `deadtime`.
    Deadtime,
    /// The peer was expected back from a restart, and did not return.
    RestartTimeout,
}

impl Detection {
    /// Names what the node has waited for.
    pub fn awaited(self) -> &'static str {
        match self {
            Detection::Handover => "the peer's release",
            Detection::Fast => "fast failure detection",
            Detection::Deadtime => "deadtime",
            Detection::RestartTimeout => "a restart of the peer",
        }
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
    what: String,
    /// The timeout by which the peer was declared dead.
    verdict: Option<String>,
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
    fn detection(&self) -> Detection {
        if !self.stages.iter().any(|stage| stage.stage == "verdict") {
            return Detection::Handover;
        }
        match self.verdict.as_deref() {
            Some("powerless" | "pulseless" | "early") => Detection::Fast,
            Some("restarting") => Detection::RestartTimeout,
            _ => Detection::Deadtime,
        }
    }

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
    /// Returns the decisions about the only group, newest first.
    fn decisions(&self) -> Result<Vec<DecisionJson>> {
        let printed = self.command(&["why", "--json"])?.out;
        let mut why: WhyJson =
            serde_json::from_str(&printed).context("cannot read the output of `systole why`")?;
        Ok(why
            .groups
            .pop()
            .context("`systole why` shows no group")?
            .decisions)
    }

    /// Returns what made this node take the group the last time.
    pub(super) fn last_detection(&self) -> Result<Detection> {
        let decisions = self.decisions()?;
        let taken = decisions.iter().find(|decision| decision.what == "taken");
        Ok(taken.context("`systole why` shows no start")?.detection())
    }

    /// Returns the times in which Apache was stopping or starting, as the daemon recalls them.
    pub(super) fn apache_spans(&self) -> Result<Vec<Range<Instant>>> {
        let decisions = self.decisions()?;
        let now = Instant::now();
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1000.0;
        let instant = |at_ms: f64| {
            let age = Duration::try_from_secs_f64((now_ms - at_ms) / 1000.0).unwrap_or_default();
            now.checked_sub(age).unwrap_or(now)
        };

        let mut spans = Vec::new();
        for decision in decisions {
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
    fn detection_follows_the_daemons_evidence() -> Result<()> {
        for (stage, verdict, expected) in [
            ("letting_go", None, Detection::Handover),
            ("verdict", Some("powerless"), Detection::Fast),
            ("verdict", Some("pulseless"), Detection::Fast),
            ("verdict", Some("learning"), Detection::Deadtime),
            ("verdict", None, Detection::Deadtime),
            ("verdict", Some("restarting"), Detection::RestartTimeout),
        ] {
            let decision: DecisionJson = serde_json::from_value(serde_json::json!({
                "what": "taken", "at_ms": 0, "verdict": verdict,
                "stages": [{"stage": stage, "at_ms": 0}],
            }))?;
            assert_eq!(decision.detection(), expected, "{verdict:?}");
        }
        Ok(())
    }

    #[test]
    fn a_start_lasts_until_the_first_answer_and_addresses_are_not_apaches() -> Result<()> {
        let decision: DecisionJson = serde_json::from_str(
            r#"{"what": "taken", "at_ms": 1000, "stages": [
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
