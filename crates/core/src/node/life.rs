//! The present life of this node: who it is, how far it has come, and how it ends.
//! Not here: its numbers (voice.rs).

use crate::message::NodeState;
use crate::names::{Generation, GroupId, NodeName, Sequence, Uuid};
use crate::right::Records;
use crate::time::Moment;
use crate::vote::Agreed;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The identity of this node in this life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub uuid: Uuid,
    pub generation: Generation,
    /// Drawn anew at each start: from it comes the first number of this life, so that no recorded answer names one that it
    /// has said. Zero in recordings of earlier versions.
    #[serde(default)]
    pub chance: u32,
    /// How far each peer was heard before: its life, and a number of that life. Frames from before that are
    /// recordings, and refused. Names that are not in ha.cf are passed over.
    pub known: Vec<(NodeName, Generation, Sequence)>,
    /// Groups that each peer could not stop by what it said last: something of them may run there still.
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
    /// It is later than the one that was read from disk; every new hands is told, as the one before may have died before it
    /// wrote that down.
    pub(crate) outlived: bool,
    pub(crate) course: Course,
    /// When it was asked to leave.
    #[serde(default)]
    pub(crate) leaves_since: Moment,
    pub(crate) hands: Hands,
}

/// How it goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Course {
    Staying,
    /// Everything is released first.
    Leaving,
    /// The goodbye is said; the process ends then.
    Farewell {
        until: Moment,
    },
    Ended,
}

/// The process that does the work.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Hands {
    /// It is there. Otherwise nothing can be started or stopped.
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
