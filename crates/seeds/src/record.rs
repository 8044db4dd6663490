//! Writes the recordings of a simulated node to files.

use crate::generate::generate_script;
use std::path::Path;
use std::process::ExitCode;
use systole_sim::run::play_recorded;

/// Runs `record SEED NODE DIR`: creates the directory, and writes one file for each run of the
/// node's daemon.
pub fn main(seed: &str, node: &str, dir: &Path) -> ExitCode {
    let (Ok(seed), Ok(node)) = (seed.parse(), node.parse()) else {
        eprintln!(
            "systole-sim: record needs a seed, a node index (counted from 0) and a directory"
        );
        return ExitCode::from(2);
    };
    let (report, recordings) = play_recorded(&generate_script(seed), node);
    let save = || -> std::io::Result<()> {
        std::fs::create_dir(dir)?;
        for (number, recording) in (1..).zip(&recordings) {
            let file = std::fs::File::create_new(dir.join(format!("{number:08}.jsonl")))?;
            systole_recording::write(recording, &mut std::io::BufWriter::new(file))?;
        }
        Ok(())
    };
    if let Err(error) = save() {
        eprintln!("systole-sim: {}: {error}", dir.display());
        return ExitCode::from(2);
    }
    println!(
        "seed {seed}: {} recordings of node {node} in {}; faults: {}",
        recordings.len(),
        dir.display(),
        report.injected
    );
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    //! Recordings of simulated nodes replay identically. Altered, truncated and damaged recordings
    //! are detected.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use crate::generate::generate_script;
    use systole_core::record::{
        FORMAT, RecordedTurn, RecordingEntry, RecordingHeader, RecordingOrigin,
    };
    use systole_recording::{ReplayError, ReplaySummary, replay, write};
    use systole_sim::run::play_recorded;
    use systole_types::{Event, Output};

    /// Runs the simulation generated from `seed`, and returns one recording for each run of the
    /// daemon on `node`.
    fn recordings(seed: u64, node: usize) -> Vec<Vec<RecordingEntry>> {
        let (report, recorded) = play_recorded(&generate_script(seed), node);
        assert_eq!(report.violation, None);
        assert!(!recorded.is_empty());
        recorded
    }

    fn played(entries: &[RecordingEntry]) -> Result<ReplaySummary, ReplayError> {
        replay(text(entries).as_slice())
    }

    fn text(entries: &[RecordingEntry]) -> Vec<u8> {
        let mut text = Vec::new();
        write(entries, &mut text).unwrap();
        text
    }

    #[test]
    fn every_incarnation_replays_identically() {
        for seed in 0..4 {
            for node in 0..2 {
                for recording in recordings(seed, node) {
                    let same = played(&recording)
                        .unwrap_or_else(|e| panic!("seed {seed}, node {node}: {e}"));
                    assert_eq!(same.inputs, recording.len() as u64 - 1);
                    assert!(same.outputs >= same.inputs);
                }
            }
        }
    }

    /// A recording may begin at any point, with a snapshot of the core.
    #[test]
    fn replay_from_a_snapshot_is_identical() {
        let recording = recordings(1, 0).into_iter().max_by_key(Vec::len).unwrap();
        let Some(RecordingEntry::Head(head)) = recording.first() else {
            panic!("no head")
        };
        assert!(
            recording.len() > 3 * 97,
            "{} entries are too few to begin in the middle",
            recording.len()
        );
        let mut cluster = head.origin.clone().cluster();
        for (index, entry) in recording.iter().enumerate().skip(1) {
            if index % 97 == 0 {
                let origin = RecordingOrigin::Middle {
                    lost: 0,
                    cluster: Box::new(cluster.clone()),
                };
                let head = RecordingHeader {
                    format: FORMAT,
                    program: head.program.clone(),
                    at_ms: 0,
                    origin,
                };
                let mut rest = vec![RecordingEntry::Head(Box::new(head))];
                rest.extend(recording.iter().skip(index).take(300).cloned());
                assert_eq!(
                    played(&rest)
                        .unwrap_or_else(|e| panic!("from {index}: {e}"))
                        .lost,
                    Some(0)
                );
            }
            let RecordingEntry::Turn(turn) = entry else {
                panic!("{entry:?}")
            };
            RecordedTurn::take(&mut cluster, turn.at, turn.input.clone());
        }
    }

    #[test]
    fn the_first_difference_is_shown_with_its_line_and_what_was_before() {
        let mut recording = recordings(2, 0).remove(0);
        let Some(RecordingEntry::Turn(turn)) = recording.get_mut(20) else {
            panic!("short")
        };
        turn.outputs.insert(0, Output::Report(Event::ShutdownDone));
        let Err(ReplayError::Differs(difference)) = played(&recording) else {
            panic!("not found")
        };
        assert_eq!((difference.line, difference.before.len()), (21, 5));
        let message = difference.to_string();
        for part in [
            "line 20: at",
            "line 21: at",
            "output 1",
            "recorded: Report(ShutdownDone)",
            "replayed: ",
        ] {
            assert!(message.contains(part), "{part}:\n{message}");
        }
    }

    #[test]
    fn a_file_that_is_cut_off_or_damaged_is_an_error_with_its_line() {
        let whole = text(&recordings(2, 0).remove(0));
        let lines = whole.split(|b| *b == b'\n').count() as u64 - 1;
        let fails = |bytes: &[u8], line: u64, part: &str| match replay(bytes) {
            Err(ReplayError::Damaged { line: at, what }) => {
                assert!(at == line && what.contains(part), "{at}: {what}")
            }
            other => panic!("{other:?}"),
        };
        fails(&whole[..whole.len() - 3], lines, "head -n");
        fails(b"", 1, "--record");
        fails(b"hello\n", 1, "invalid entry");
        let mut noise = whole.clone();
        noise.extend_from_slice(b"\0\0\0\n");
        fails(&noise, lines + 1, "invalid entry");
        let second = whole.iter().position(|b| *b == b'\n').unwrap() + 1;
        fails(&whole[second..], 1, "head");
        let newer = String::from_utf8(whole).unwrap().replacen(
            &format!("\"format\":{FORMAT}"),
            &format!("\"format\":{}", FORMAT + 1),
            1,
        );
        fails(newer.as_bytes(), 1, "use the version that wrote it");
    }
}
