//! Records the inputs and outputs of one simulated node in the daemon's format, with one recording
//! for each run of its daemon.

use crate::node::logic::NodeLogic;
use systole_core::record::{
    FORMAT, RecordedTurn, RecordingEntry, RecordingHeader, RecordingOrigin,
};
use systole_types::{ClusterSettings, Input, Moment, NodeIdentity, Output};

/// The recorded inputs and outputs of one node.
#[derive(Debug, Clone)]
pub struct NodeRecorder {
    node: usize,
    recordings: Vec<Vec<RecordingEntry>>,
}

impl NodeRecorder {
    /// Creates an empty recorder for the node with this index.
    pub fn new(node: usize) -> NodeRecorder {
        NodeRecorder {
            node,
            recordings: Vec::new(),
        }
    }

    /// Returns one recording for each run of the node's daemon.
    pub fn recordings(self) -> Vec<Vec<RecordingEntry>> {
        self.recordings
    }

    pub(crate) fn record_boot(
        &mut self,
        node: usize,
        settings: &ClusterSettings,
        identity: &NodeIdentity,
        at: Moment,
    ) {
        if node == self.node {
            let origin = RecordingOrigin::Start {
                settings: Box::new(settings.clone()),
                identity: identity.clone(),
                at,
            };
            let program = env!("CARGO_PKG_VERSION").to_owned();
            self.recordings
                .push(vec![RecordingEntry::Head(Box::new(RecordingHeader {
                    format: FORMAT,
                    program,
                    at_ms: 0,
                    origin,
                }))]);
        }
    }

    pub(crate) fn record_input(&mut self, node: usize, at: Moment, input: &Input) {
        if let (true, Some(recording)) = (node == self.node, self.recordings.last_mut()) {
            recording.push(RecordingEntry::Turn(RecordedTurn {
                at,
                input: input.clone(),
                outputs: Vec::new(),
            }));
        }
    }

    pub(crate) fn record_output(&mut self, node: usize, core: &mut NodeLogic, output: &Output) {
        if node != self.node {
            return;
        }
        if let Some(RecordingEntry::Turn(turn)) = self
            .recordings
            .last_mut()
            .and_then(|recording| recording.last_mut())
        {
            turn.outputs.push(output.clone());
            if matches!(output, Output::Exit | Output::Restart { .. }) {
                // Record one more output after the core's exit: the simulator stops polling there,
                // but a replay of the recording does not.
                turn.outputs.push(core.poll());
            }
        }
    }
}
