//! Records the inputs and outputs of one simulated node in the daemon's format, with one recording for each run of its
//! daemon.

use crate::generate::generate_script;
use crate::node::logic::NodeLogic;
use crate::run::play_recorded;
use std::path::Path;
use std::process::ExitCode;
use systole_core::NodeIdentity;
use systole_core::record::{FORMAT, RecordedTurn, RecordingEntry, RecordingHeader, RecordingOrigin};
use systole_types::{ClusterSettings, Input, Moment, Output};

/// The recorded inputs and outputs of one node.
#[derive(Debug, Clone)]
pub struct NodeRecorder {
    node: usize,
    recordings: Vec<Vec<RecordingEntry>>,
}

impl NodeRecorder {
    /// Creates an empty recorder for the node with this index.
    pub fn new(node: usize) -> NodeRecorder {
        NodeRecorder { node, recordings: Vec::new() }
    }

    /// Returns one recording for each run of the node's daemon.
    pub fn recordings(self) -> Vec<Vec<RecordingEntry>> {
        self.recordings
    }

    pub(crate) fn record_boot(&mut self, node: usize, settings: &ClusterSettings, identity: &NodeIdentity, at: Moment) {
        if node == self.node {
            let origin =
                RecordingOrigin::Start { settings: Box::new(settings.clone()), identity: identity.clone(), at };
            let program = env!("CARGO_PKG_VERSION").to_owned();
            self.recordings.push(vec![RecordingEntry::Head(Box::new(RecordingHeader {
                format: FORMAT,
                program,
                at_ms: 0,
                origin,
            }))]);
        }
    }

    pub(crate) fn record_input(&mut self, node: usize, at: Moment, input: &Input) {
        if let (true, Some(recording)) = (node == self.node, self.recordings.last_mut()) {
            recording.push(RecordingEntry::Turn(RecordedTurn { at, input: input.clone(), outputs: Vec::new() }));
        }
    }

    pub(crate) fn record_output(&mut self, node: usize, core: &mut NodeLogic, output: &Output) {
        if node != self.node {
            return;
        }
        if let Some(RecordingEntry::Turn(turn)) = self.recordings.last_mut().and_then(|recording| recording.last_mut())
        {
            turn.outputs.push(output.clone());
            if matches!(output, Output::Exit | Output::Restart { .. }) {
                // Record one more output after the core's exit: the simulator stops polling there, but a replay of the
                // recording does not.
                turn.outputs.push(core.poll());
            }
        }
    }
}

/// Runs `record SEED NODE DIR`: creates the directory, and writes one file for each run of the node's daemon.
pub fn main(seed: &str, node: &str, dir: &Path) -> ExitCode {
    let (Ok(seed), Ok(node)) = (seed.parse(), node.parse()) else {
        eprintln!("systole-sim: record needs a seed, a node index (counted from 0) and a directory");
        return ExitCode::from(2);
    };
    let (report, recordings) = play_recorded(&generate_script(seed), node);
    let save = || -> std::io::Result<()> {
        std::fs::create_dir(dir)?;
        for (number, recording) in (1..).zip(&recordings) {
            let file = std::fs::File::create_new(dir.join(format!("{number:08}.jsonl")))?;
            systole_recording::write(recording, std::io::BufWriter::new(file))?;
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
mod tests;
