//! The entries of a recording: the inputs and outputs of a node's core. See systole-recording for
//! the replay.

use crate::cluster::Cluster;
use serde::{Deserialize, Serialize};
use systole_types::NodeIdentity;
use systole_types::api::input::Input;
use systole_types::api::output::Output;
use systole_types::names::GroupId;
use systole_types::settings::ClusterSettings;
use systole_types::time::Moment;

/// The version of the recording format.
pub const FORMAT: u32 = 4;
/// Maximum number of outputs for one input. More would mean an endless loop.
const OUTPUTS_MAX: usize = 10_000;

/// One line of a recording. A file has one `RecordingHeader`, followed by one entry for each input
/// of the core.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordingEntry {
    Head(Box<RecordingHeader>),
    Turn(RecordedTurn),
    /// Recording stopped here, although the node may have kept running. `why` is a message for the
    /// reader.
    End {
        why: String,
    },
}

/// The header of a recording, with the initial state for a replay.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecordingHeader {
    /// [`FORMAT`] of the writer.
    pub format: u32,
    /// The version of the program that wrote the recording. Other versions may make different
    /// decisions.
    pub program: String,
    /// The wall-clock time in milliseconds since 1970, for information only.
    pub at_ms: u64,
    pub origin: RecordingOrigin,
}

/// The initial state of a recording.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordingOrigin {
    /// The recording begins at the start of the daemon.
    Start {
        settings: Box<ClusterSettings>,
        identity: NodeIdentity,
        at: Moment,
    },
    /// The recording begins with a snapshot of a running node. `lost` counts the unrecorded inputs
    /// before it.
    Middle { lost: u64, cluster: Box<Cluster> },
}

/// One input with its time, and all resulting outputs up to and including `SleepUntil`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedTurn {
    pub at: Moment,
    #[serde(rename = "in")]
    pub input: Input,
    #[serde(rename = "out")]
    pub outputs: Vec<Output>,
}

impl RecordingOrigin {
    /// The node as it was at the beginning of the recording.
    pub fn cluster(self) -> Cluster {
        match self {
            RecordingOrigin::Start {
                settings,
                identity,
                at,
            } => Cluster::new(*settings, identity, at),
            RecordingOrigin::Middle { cluster, .. } => *cluster,
        }
    }
}

impl Cluster {
    /// Returns the reasons for not starting a group that were logged and would not be logged again,
    /// newest first.
    pub fn logged_refusals(&self) -> Vec<(GroupId, String)> {
        let mut refusals = Vec::new();
        for group in &self.groups {
            let current = group.explanation.refusal.as_ref();
            let earlier = group
                .explanation
                .reported
                .recent(self.clock.now)
                .filter(|text| Some(*text) != current);
            refusals.extend(
                current
                    .into_iter()
                    .chain(earlier)
                    .map(|text| (group.settings.id, text.clone())),
            );
        }
        refusals
    }

    /// Replaces the text of a logged refusal, for replaying a snapshot of a version that worded it
    /// differently.
    pub fn reword_refusal(&mut self, group: GroupId, old: &str, new: &str) {
        let Some(index) = self.index_of(group) else {
            return;
        };
        let explanation = &mut self.groups[index].explanation;
        for text in explanation
            .refusal
            .iter_mut()
            .chain(explanation.reported.values_mut())
        {
            if text.as_str() == old {
                new.clone_into(text);
            }
        }
    }
}

impl RecordedTurn {
    /// Feeds one input to the core and collects its outputs.
    pub fn take(cluster: &mut Cluster, at: Moment, input: Input) -> RecordedTurn {
        cluster.handle(at, input.clone());
        let mut outputs = Vec::new();
        while outputs.len() < OUTPUTS_MAX {
            let output = cluster.poll();
            let last = matches!(output, Output::SleepUntil(_));
            outputs.push(output);
            if last {
                break;
            }
        }
        RecordedTurn { at, input, outputs }
    }
}
