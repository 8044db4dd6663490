//! Writes and replays recordings of a node.
//!
//! A replay builds a core from the header, feeds it the recorded inputs, and checks that it
//! produces the recorded outputs. The wording of messages is not compared. Wake-up times may
//! differ, as long as no timer fires late.
//!
//! This is a separate crate because the deserialisers for all types of the core take longer to
//! compile than the whole simulator, and need no optimisation.
#![forbid(unsafe_code)]

mod migration;
mod wording;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::{BufRead, Read, Write};
use std::path::Path;
use std::process::ExitCode;
use systole_core::record::{
    FORMAT, RecordedTurn, RecordingEntry, RecordingHeader, RecordingOrigin,
};
use systole_types::{Event, Input, Moment, Output};
use wording::{RecordedRefusals, without_wording};

/// Maximum length of a line, in bytes. A longer line means that the file is damaged.
const LINE_MAX: u64 = 16 << 20;
const DAMAGE_ADVICE: &str = "If the file is damaged, copy it from the node again. If another version of systole wrote \
     it, replay it with that version";
/// Number of inputs shown as context before the first difference.
const BEFORE: usize = 5;

/// The summary of a recording that replayed without a difference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplaySummary {
    pub inputs: u64,
    pub outputs: u64,
    /// Number of inputs that went unrecorded before this file began. `None` if the file begins at
    /// the start of the daemon.
    pub lost: Option<u64>,
    /// The reason why recording stopped while the node was still running.
    pub end: Option<String>,
}

/// The reason why a replay failed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The replayed core made a decision that differs from the recorded one.
    #[error("{0}")]
    Differs(Box<ReplayDifference>),
    /// The replayed core reproduced the recorded outputs of a timer tick, but had not asked to be
    /// woken by that time.
    #[error(
        "line {line}: the replay differs from the recording. A timer produced {} there, but this \
         version would not have woken up in time. Replay the file with the version that wrote it",
        wording::as_recorded(.led_to)
    )]
    Oversleeps { line: u64, led_to: Box<Output> },
    /// The file is damaged, truncated, or in an unsupported format.
    #[error("line {line}: {what}")]
    Damaged { line: u64, what: String },
    #[error("cannot read: {0}")]
    Unreadable(#[from] std::io::Error),
}

/// The first input whose replayed outputs differ from the recorded ones.
#[derive(Debug)]
pub struct ReplayDifference {
    pub line: u64,
    pub recorded: RecordedTurn,
    pub replayed: RecordedTurn,
    /// Index of the first output that differs.
    pub index: usize,
    /// The preceding inputs with their line numbers, oldest first.
    pub before: Vec<(u64, String)>,
    /// Version of the program that wrote the recording.
    pub program: String,
}

/// Writes a recording, one JSON object per line. If this were generic, each caller would compile the
/// serialisation of the whole core again.
///
/// # Errors
/// Fails if the writer does.
pub fn write(entries: &[RecordingEntry], to: &mut dyn Write) -> std::io::Result<()> {
    for entry in entries {
        serde_json::to_writer(&mut *to, entry)?;
        to.write_all(b"\n")?;
    }
    to.flush()
}

/// Replays a recording and compares the outputs.
///
/// # Errors
/// Returns the first difference, or the line at which the file is damaged.
pub fn replay(mut reader: impl BufRead) -> Result<ReplaySummary, ReplayError> {
    let mut line = 1;
    let mut bytes = Vec::new();
    let Some(RecordingEntry::Head(head)) = next(&mut reader, line, &mut bytes)? else {
        return Err(damaged(
            line,
            "not a recording: the header is missing; use a file written by `systoled --record`",
        ));
    };
    let RecordingHeader {
        format,
        program,
        origin,
        ..
    } = *head;
    let lost = if let RecordingOrigin::Middle { lost, .. } = &origin {
        Some(*lost)
    } else {
        None
    };
    let mut done = ReplaySummary {
        inputs: 0,
        outputs: 0,
        lost,
        end: None,
    };
    let mut cluster = origin.cluster();
    let mut refusals = RecordedRefusals::of(&cluster);
    let mut before = VecDeque::new();
    let mut woken = Moment::default();
    let mut awake = Moment::default();
    loop {
        line += 1;
        match next(&mut reader, line, &mut bytes)? {
            None => return Ok(done),
            Some(_) if done.end.is_some() => {
                return Err(damaged(
                    line,
                    "unexpected data after the end of the recording; remove this line and all later ones",
                ));
            }
            Some(RecordingEntry::Head(_)) => {
                return Err(damaged(
                    line,
                    "found a second header, so the file holds two recordings; split the file before this line",
                ));
            }
            Some(RecordingEntry::End { why }) => done.end = Some(why),
            Some(RecordingEntry::Turn(recorded)) => {
                let shown = (
                    line,
                    format!(
                        "at {} {}",
                        seconds(&recorded),
                        wording::as_recorded(&recorded.input)
                    ),
                );
                done.inputs += 1;
                done.outputs += recorded.outputs.len() as u64;
                refusals.translate(&mut cluster, &recorded);
                let replayed =
                    RecordedTurn::take(&mut cluster, recorded.at, recorded.input.clone());
                if let Some(index) = first_difference(&replayed, &recorded, format, &bytes) {
                    let before = before.drain(..).collect();
                    let difference = ReplayDifference {
                        line,
                        recorded,
                        replayed,
                        index,
                        before,
                        program,
                    };
                    return Err(ReplayError::Differs(Box::new(difference)));
                }
                if recorded.input == Input::Tick
                    && (woken..awake).contains(&recorded.at)
                    && let Some(led_to) = decisions(&recorded).next()
                {
                    return Err(ReplayError::Oversleeps {
                        line,
                        led_to: Box::new(led_to.clone()),
                    });
                }
                woken = sleep(&recorded).unwrap_or(woken);
                awake = sleep(&replayed).unwrap_or(awake);
                before.push_back(shown);
                if before.len() > BEFORE {
                    before.pop_front();
                }
            }
        }
    }
}

/// Returns the index of the first replayed output that differs from the recorded one in more than
/// wording. `line` is the JSON text of `recorded`.
fn first_difference(
    replayed: &RecordedTurn,
    recorded: &RecordedTurn,
    format: u32,
    line: &[u8],
) -> Option<usize> {
    let pairs = decisions(replayed).zip(decisions(recorded));
    let same = pairs
        .take_while(|(replayed, recorded)| is_same_decision(replayed, recorded, format, line))
        .count();
    (same < decisions(replayed).count().max(decisions(recorded).count())).then_some(same)
}

fn is_same_decision(replayed: &Output, recorded: &Output, format: u32, line: &[u8]) -> bool {
    let mut replayed = without_wording(replayed);
    let recorded = without_wording(recorded);
    // Older versions did not record the `cause` of a group event, so leave it out of the
    // comparison.
    if let Output::Report(Event::Group { cause: None, .. }) = recorded
        && let Output::Report(Event::Group { cause, .. }) = &mut replayed
    {
        *cause = None;
    }
    replayed == recorded
        || migration::is_same_status(&replayed, &recorded, line)
        || format == 1 && migration::format1::is_same_heartbeat(&replayed, &recorded)
}

fn decisions(turn: &RecordedTurn) -> impl Iterator<Item = &Output> {
    turn.outputs
        .iter()
        .filter(|output| !matches!(output, Output::SleepUntil(_)))
}

fn sleep(turn: &RecordedTurn) -> Option<Moment> {
    turn.outputs.iter().find_map(|output| {
        if let Output::SleepUntil(at) = output {
            Some(*at)
        } else {
            None
        }
    })
}

/// Parses the next line and leaves its text in `bytes`. Returns `None` at the end of the file.
fn next(
    reader: &mut impl BufRead,
    line: u64,
    bytes: &mut Vec<u8>,
) -> Result<Option<RecordingEntry>, ReplayError> {
    bytes.clear();
    reader.by_ref().take(LINE_MAX).read_until(b'\n', bytes)?;
    match bytes.last() {
        None => return Ok(None),
        Some(b'\n') => {}
        Some(_) => {
            let good = line - 1;
            let what = format!(
                "the line is truncated, probably by a crash or an incomplete copy. All earlier lines replay \
                 identically. To extract them, run: head -n {good} FILE"
            );
            return Err(damaged(line, &what));
        }
    }
    let broken =
        |e: serde_json::Error| damaged(line, &format!("invalid entry ({e}). {DAMAGE_ADVICE}"));
    if line == 1 {
        return head(bytes).map(Some);
    }
    serde_json::from_slice(bytes).map(Some).map_err(broken)
}

/// Parses the header, migrating an older format. The format is checked first, so a newer one gives
/// a clear error.
fn head(bytes: &[u8]) -> Result<RecordingEntry, ReplayError> {
    let broken =
        |e: serde_json::Error| damaged(1, &format!("invalid entry ({e}). {DAMAGE_ADVICE}"));
    let line: Result<BTreeMap<String, migration::RawFields>, _> = serde_json::from_slice(bytes);
    let Some(head) = line.ok().and_then(|mut line| line.remove("head")) else {
        return serde_json::from_slice(bytes).map_err(broken);
    };
    match head
        .get("format")
        .and_then(|format| format.get().parse().ok())
    {
        Some(FORMAT) => serde_json::from_slice(bytes).map_err(broken),
        Some(format @ 1..FORMAT) => migration::header(head, format).map_err(broken),
        _ => {
            let format = head.get("format").map_or("unknown", |format| format.get());
            let program = head
                .get("program")
                .map_or("unknown", |program| program.get());
            let what = format!(
                "unsupported recording format {format} (supported: 1 to {FORMAT}); use the version that wrote \
                 it ({program})"
            );
            Err(damaged(1, &what))
        }
    }
}

fn damaged(line: u64, what: &str) -> ReplayError {
    ReplayError::Damaged {
        line,
        what: what.to_owned(),
    }
}

fn seconds(turn: &RecordedTurn) -> String {
    format!("{:.9} s", turn.at.0 as f64 / 1e9)
}

impl fmt::Display for ReplaySummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} inputs, {} outputs, identical to the recorded decisions",
            self.inputs, self.outputs
        )?;
        match self.lost {
            Some(0) => f.write_str("; this recording continues an earlier file")?,
            Some(lost) => write!(
                f,
                "; the recording begins after a gap of {lost} inputs or more"
            )?,
            None => {}
        }
        self.end.as_ref().map_or(Ok(()), |why| {
            write!(
                f,
                "; recording stopped while the node was still running: {why}"
            )
        })
    }
}

impl fmt::Display for ReplayDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (line, input) in &self.before {
            writeln!(f, "  line {line}: {input}")?;
        }
        writeln!(
            f,
            "line {}: at {} {}",
            self.line,
            seconds(&self.recorded),
            wording::as_recorded(&self.recorded.input)
        )?;
        let show = |output: Option<&Output>| {
            output.map_or_else(|| "no further output".to_owned(), wording::as_recorded)
        };
        writeln!(f, "output {} of this input differs", self.index + 1)?;
        writeln!(
            f,
            "  recorded: {}",
            show(decisions(&self.recorded).nth(self.index))
        )?;
        write!(
            f,
            "  replayed: {}",
            show(decisions(&self.replayed).nth(self.index))
        )
    }
}

/// Runs the command `replay FILE` and prints the result. `mine` is the version of the calling
/// program.
///
/// The exit status is 0 if the replay is identical, 1 if it differs, and 2 if the file cannot be
/// replayed.
pub fn main(file: &Path, mine: &str) -> ExitCode {
    let opened = std::fs::File::open(file).map_err(ReplayError::from);
    match opened.and_then(|opened| replay(std::io::BufReader::new(opened))) {
        Ok(identical) => {
            println!("{}: {identical}", file.display());
            ExitCode::SUCCESS
        }
        Err(failure @ (ReplayError::Differs(_) | ReplayError::Oversleeps { .. })) => {
            println!("{}: not identical\n{failure}", file.display());
            if let ReplayError::Differs(difference) = &failure
                && difference.program != mine
            {
                let theirs = &difference.program;
                println!(
                    "recorded by version {theirs}, replayed by {mine}: different versions may make different \
                     decisions"
                );
            }
            ExitCode::from(1)
        }
        Err(failure) => {
            eprintln!("{}: {failure}", file.display());
            ExitCode::from(2)
        }
    }
}

#[cfg(test)]
mod tests;
