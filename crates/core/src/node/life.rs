//! The current incarnation of this node, that is, this run of the daemon: its identity and lifecycle state.

use crate::message::NodeState;
use crate::names::{Generation, GroupId, NodeName, Sequence, Uuid};
use crate::right::Records;
use crate::time::Moment;
use crate::vote::Agreed;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The identity and the persisted state with which the daemon starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub uuid: Uuid,
    pub generation: Generation,
    /// A random number drawn at each start. It determines the first sequence number, so that replayed acknowledgements
    /// do not match. Zero in recordings of older versions.
    #[serde(default)]
    pub chance: u32,
    /// The last generation and sequence number received from each peer. Older frames are rejected as replays. Names
    /// that are not in ha.cf are ignored.
    pub known: Vec<(NodeName, Generation, Sequence)>,
    /// The groups that each peer last reported as failed to stop. They may still be running there.
    #[serde(default)]
    pub unstopped: BTreeMap<NodeName, BTreeSet<GroupId>>,
    #[serde(default)]
    pub agreed: Agreed,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rights: Records,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OwnLife {
    pub(crate) identity: Identity,
    pub(crate) started: Moment,
    pub(crate) state: NodeState,
    /// The generation was raised after the start. Each new hands process is asked to persist it, as the previous one
    /// may have died first.
    pub(crate) outlived: bool,
    pub(crate) course: Course,
    /// The time at which the shutdown was requested.
    #[serde(default)]
    pub(crate) leaves_since: Moment,
    pub(crate) hands: Hands,
}

/// The lifecycle stage of the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Course {
    Staying,
    /// The daemon is releasing its groups before it shuts down.
    Leaving,
    /// The shutdown notice was sent. The process exits at `until`.
    Farewell {
        until: Moment,
    },
    Ended,
}

/// The state of the hands process, which executes the jobs.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Hands {
    /// Whether the process is running. Without it, no resource can be started or stopped.
    pub(crate) up: bool,
    pub(crate) next_job: u64,
}

impl OwnLife {
    pub(crate) fn starting(identity: Identity, now: Moment) -> OwnLife {
        let (state, course) = (NodeState::Up, Course::Staying);
        OwnLife { identity, started: now, state, outlived: false, course, leaves_since: now, hands: Hands::default() }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        matches!(self.course, Course::Leaving | Course::Farewell { .. })
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.course == Course::Ended
    }
}
