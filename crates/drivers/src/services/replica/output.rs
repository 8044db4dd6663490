//! Parses the output of a replica script: `key: value` lines, and the last line of `fit`.

use std::time::Duration;
use systole_protocol::finding_key::{is_listed, with_key};
use systole_protocol::text::clean;
use systole_replication::script::{DriverSyncState, ReportLine};
use systole_types::GroupId;
use systole_types::grant::SyncState;
use systole_types::replication::{DetailKind, LogPosition, ReplicaDetail, ReplicaFacts};
use systole_types::status::VolumeSpace;

const TEXT_MAX: usize = 400;
/// Leaves room for the key.
const KEYED_TEXT_MAX: usize = 320;
/// The limit on details of one kind, and on locations of diverged data.
const LINES_MAX: usize = 8;
/// The bytes that are kept of one line of a script's progress output. The rest is dropped.
const LINE_BYTES: usize = 1024;
/// The bytes that are kept of one report of a mirror.
const REPORT_BYTES: usize = 64 * 1024;

/// The parsed output of one replica script action, such as `fit` or `rejoin`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ScriptAnswer {
    pub(super) facts: ReplicaFacts,
    /// The locations where diverged data was set aside.
    pub(super) aside: Vec<String>,
    /// The lag of a mirror.
    pub(super) lag: Option<Duration>,
    /// The space on a mounted volume.
    pub(super) space: Option<VolumeSpace>,
    /// The output lines that are not recognised `key: value` pairs.
    pub(super) rest: String,
    /// The key that the previous line has announced.
    next_key: Option<String>,
}

impl ScriptAnswer {
    /// Parses a replica script's output. `reports` is true for version 2 of the script protocol;
    /// otherwise only the key `aside` is recognised.
    pub(super) fn parse(output: &str, reports: bool) -> ScriptAnswer {
        ScriptAnswer::accepting(output, reports, &[])
    }

    /// Parses the output, and turns the risks whose keys are `accepted` into notes.
    pub(super) fn accepting(output: &str, reports: bool, accepted: &[String]) -> ScriptAnswer {
        let mut answer = ScriptAnswer::default();
        for line in output.lines() {
            match ReportLine::parse(line) {
                Some(ReportLine::Aside(_)) if answer.aside.len() >= LINES_MAX => {
                    answer.rest.extend([line, "\n"])
                }
                Some(fact) if reports || matches!(fact, ReportLine::Aside(_)) => {
                    answer.record(fact, accepted)
                }
                _ => answer.rest.extend([line, "\n"]),
            }
        }
        answer
    }

    fn record(&mut self, line: ReportLine<'_>, accepted: &[String]) {
        let key = self.next_key.take();
        let data = &mut self.facts.data;
        match line {
            ReportLine::Identity(text) => {
                data.identity = (!text.is_empty()).then(|| GroupId::of_key(text).0)
            }
            ReportLine::Position(end) => {
                data.position = end.map(|(timeline, offset)| LogPosition { timeline, offset })
            }
            ReportLine::Origin(is_set) => data.origin = is_set,
            ReportLine::Follower(is_set) => data.follower = is_set,
            ReportLine::Incomplete(is_set) => self.facts.incomplete = is_set,
            ReportLine::Lag(lag) => self.lag = lag.map(Duration::from_millis),
            ReportLine::Space(free_bytes, size_bytes) => {
                self.space = Some(VolumeSpace {
                    size_bytes,
                    free_bytes,
                })
            }
            ReportLine::Stalled(_) => {}
            ReportLine::Step(text) => self.add(DetailKind::Step, text),
            ReportLine::Blocker(text) => self.add(DetailKind::Blocker, text),
            ReportLine::Backlog => self.facts.backlogs += 1,
            ReportLine::Key(key) => self.next_key = Some(key.to_string()),
            ReportLine::Risk(text) => match key {
                Some(key) if is_listed(&key, accepted) => {
                    self.add(DetailKind::Note, &format!("accepted: {key}"))
                }
                Some(key) => self.add(
                    DetailKind::Risk,
                    &with_key(&clean(text, KEYED_TEXT_MAX), &key),
                ),
                None => self.add(DetailKind::Risk, text),
            },
            ReportLine::Note(text) => self.add(DetailKind::Note, text),
            ReportLine::Aside(path) => self.aside.push(clean(path, TEXT_MAX)),
        }
    }

    fn add(&mut self, kind: DetailKind, text: &str) {
        if self
            .facts
            .details
            .iter()
            .filter(|detail| detail.kind == kind)
            .count()
            < LINES_MAX
        {
            self.facts.details.push(ReplicaDetail {
                kind,
                text: clean(text, TEXT_MAX),
            });
        }
    }

    pub(super) fn last_line(&self) -> &str {
        self.rest.trim_end().lines().next_back().unwrap_or_default()
    }

    pub(super) fn fit(&self) -> Option<SyncState> {
        Some(match DriverSyncState::parse(self.last_line())? {
            DriverSyncState::InSync => SyncState::InSync,
            DriverSyncState::Behind { bytes } => SyncState::Behind(bytes),
            DriverSyncState::Disconnected => SyncState::Unknown,
        })
    }
}

/// Finds the lines in output that arrives in pieces.
#[derive(Debug, Default)]
struct LineSplitter {
    line: Vec<u8>,
}

impl LineSplitter {
    fn push(&mut self, bytes: &[u8], mut on_line: impl FnMut(&str)) {
        for byte in bytes {
            if *byte == b'\n' {
                on_line(&String::from_utf8_lossy(&self.line));
                self.line.clear();
            } else if self.line.len() < LINE_BYTES {
                self.line.push(*byte);
            }
        }
    }
}

/// Finds the `step:` lines in the output of `rejoin`.
#[derive(Debug, Default)]
pub(super) struct StepReader(LineSplitter);

impl StepReader {
    /// Consumes more output, and returns the text of the last `step:` line that it completes.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Option<String> {
        let mut step = None;
        self.0.push(bytes, |line| {
            if let Some(ReportLine::Step(text)) = ReportLine::parse(line) {
                step = Some(clean(text, TEXT_MAX));
            }
        });
        step
    }
}

/// Finds the reports in the output of a mirror. Each ends with a line that has the sync state.
#[derive(Debug, Default)]
pub(super) struct ReportReader {
    lines: LineSplitter,
    report: String,
}

impl ReportReader {
    /// Consumes more output, and returns the last report that it completes.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Option<ScriptAnswer> {
        let mut answer = None;
        self.lines.push(bytes, |line| {
            if let Some(DriverSyncState::InSync | DriverSyncState::Disconnected) =
                DriverSyncState::parse(line)
            {
                answer = Some(ScriptAnswer::parse(
                    &(std::mem::take(&mut self.report) + line),
                    true,
                ));
            } else if self.report.len() < REPORT_BYTES {
                self.report.extend([line, "\n"]);
            }
        });
        answer
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_risk_with_a_listed_key_is_accepted() {
        let output = "key: replica-setting:port\nrisk: a\nrisk: b\nkey: replica-setting:sql_mode\nrisk: c\n\
            key: replica-setting:port\nblocker: d";
        let answer = ScriptAnswer::accepting(output, true, &["replica-setting:port".to_owned()]);

        let details = answer.facts.details.iter();
        let details: Vec<_> = details
            .map(|detail| (detail.kind, detail.text.as_str()))
            .collect();
        assert_eq!(
            details,
            [
                (DetailKind::Note, "accepted: replica-setting:port"),
                (DetailKind::Risk, "b"),
                (DetailKind::Risk, "c [replica-setting:sql_mode]"),
                (DetailKind::Blocker, "d"),
            ]
        );
    }

    #[test]
    fn only_the_three_answers_are_a_fit() {
        let read = |output| ScriptAnswer::parse(output, false).fit();
        assert_eq!(read("warning\r\nComplete\r\n\n"), Some(SyncState::InSync));
        assert_eq!(
            (read(" behind  17"), read("unknown\n")),
            (Some(SyncState::Behind(17)), Some(SyncState::Unknown))
        );
        for output in [
            "",
            "not complete",
            "incomplete",
            "behind",
            "behind -1",
            "behind 1 MB",
            "complete\nerror",
        ] {
            assert_eq!(read(output), None, "{output}");
        }
    }

    #[test]
    fn facts_count_only_with_protocol_2() {
        let output =
            "identity: 7\nposition: 3 900\nrisk: a: \x1b\naside: /srv\nlater: x\nunknown\n";
        let new = ScriptAnswer::parse(output, true);
        let old = ScriptAnswer::parse(output, false);
        assert_eq!(
            new.facts.data.position,
            Some(LogPosition {
                timeline: 3,
                offset: 900
            })
        );
        assert_eq!(new.facts.text(DetailKind::Risk), Some("a: \\u{1b}"));
        assert_eq!(new.rest, "later: x\nunknown\n");
        assert!(old.facts.is_empty());
        assert_eq!(old.aside, ["/srv"]);
    }

    #[test]
    fn a_flood_of_notes_does_not_hide_a_blocker() {
        let facts = ScriptAnswer::parse(&("note: n\n".repeat(1000) + "blocker: b\n"), true).facts;
        assert_eq!(
            (facts.details.len(), facts.text(DetailKind::Blocker)),
            (LINES_MAX + 1, Some("b"))
        );
    }

    #[test]
    fn mirror_reports_are_separate_wherever_the_output_is_cut() {
        let output = b"blocker: b\nunknown\nlag: 1500\nnote: complete\ncomplete\nlag: 9\n";
        for size in 1..=output.len() {
            let mut reader = ReportReader::default();
            let reports: Vec<_> = output
                .chunks(size)
                .filter_map(|piece| reader.push(piece))
                .collect();
            let last = reports.last().unwrap();
            assert_eq!(
                (last.fit(), last.lag),
                (Some(SyncState::InSync), Some(Duration::from_millis(1500)))
            );
            assert_eq!(last.facts.main_detail(), None);
        }
    }

    #[test]
    fn steps_are_found_wherever_the_output_is_cut() {
        let output = b"step: one\nnoise\nstep: two\nstep: unfinished";
        for size in 1..=output.len() {
            let mut reader = StepReader::default();
            let steps: Vec<_> = output
                .chunks(size)
                .filter_map(|piece| reader.push(piece))
                .collect();
            assert_eq!(steps.last().map(String::as_str), Some("two"));
        }
    }
}
