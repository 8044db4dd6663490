//! What led to the last start or stop of a group here, moment by moment: the facts of its record.
//! Not here: the decision itself (placement.rs, safety.rs), what hands did then, and how it is told (systole).

use crate::names::NodeName;
use crate::status::Verdict;
use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// The facts of one decision, by the clock that the core is given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// When it was made. The others hear of it, and hands gets the job, in the same turn.
    pub at: Moment,
    /// When an operator asked for it on this node.
    #[serde(default)]
    pub asked: Option<Moment>,
    /// The node whose silence, release or goodbye allowed a start.
    #[serde(default)]
    pub from: Option<NodeName>,
    /// When that node was first heard to let it go.
    #[serde(default)]
    pub letting_go: Option<Moment>,
    #[serde(default)]
    pub silence: Option<Silent>,
    /// When the wire was first asked who has the addresses, and when the answer came that counted.
    #[serde(default)]
    pub wire: Option<(Moment, Moment)>,
}

/// The silence of a node, up to the verdict on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silent {
    /// Nothing: never heard since this node started.
    pub last_heard: Option<Moment>,
    /// The first question that it did not answer.
    pub questioned: Option<Moment>,
    pub verdict: Moment,
    /// Why that did not come before deadtime, or that it did; nothing where only an answer for an address held it up.
    pub limit: Option<Verdict>,
}

impl Decision {
    pub(crate) fn at(now: Moment) -> Decision {
        Decision { at: now, ..Decision::default() }
    }
}
