//! What heart asks of hands, and what comes back.
//! Not here: how a job is done (systole, hands).

use crate::names::{GroupId, NodeName};
use serde::{Deserialize, Serialize};

/// Number of a job; never used twice in one life of heart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobId(pub u64);

/// One piece of work on one group. At most one job per group is under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub id: JobId,
    pub group: GroupId,
    pub kind: JobKind,
    /// `Start`, `Yield`: a planned move from or to that living node, which does its part so that no connection is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with: Option<NodeName>,
    /// `Stop`, `Yield`: another node has the addresses by now, or may have, so they are taken off before anything else is
    /// stopped, which may take long. A stop that is under way is given out once more with this word when that becomes so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub addresses_first: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobKind {
    /// Start the resources left to right; after a failure stop again what was started. Idempotent.
    Start,
    /// Stop right to left, going on after a failed stop. Idempotent.
    Stop,
    /// Stop right to left what moves; what is warm runs on. Idempotent.
    Yield,
    /// Start what is warm, and nothing else; after a failure stop again what was started. Idempotent.
    Warm,
    /// Stop what is warm; nothing else runs. Idempotent.
    Cool,
    /// Look what runs, change nothing.
    Inspect,
    /// Tell the network again who owns the addresses.
    Announce,
}

/// How a job ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Start, Warm: everything runs. Stop, Yield, Cool: nothing is left. Announce: done.
    Done,
    /// Inspect: what was found.
    Found(Condition),
    /// Start, Warm: it failed and everything was stopped again.
    Failed { why: String },
    /// Something may still run here although it should not: a stop failed or hung.
    Stuck { why: String },
    /// Given up because a newer job replaced it; nothing is known.
    Cancelled,
}

/// What of a group runs on this node; its warm services, which run on every node, do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// Every resource that can be asked is stopped.
    Stopped,
    /// Some run, some do not.
    Partial,
    /// Every resource that can be asked runs.
    Running,
    /// The same, and its addresses are there by an earlier right that ends in this many seconds.
    Lasts { for_s: u32 },
    /// Its addresses are there by such a right, as far as they are, and something else is not as its line says: a service does
    /// not run, or the line was changed meanwhile. A start does what is missing and leaves the rest alone.
    LastsInPart { for_s: u32 },
}

/// How far the warm services of a group are on a node that does not hold it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Warmth {
    /// Something may run; nobody has looked, or its last job was given up.
    #[default]
    Unknown,
    /// Nothing of it runs.
    Cold,
    /// Being started.
    Warming,
    /// All of it runs and is watched.
    Warm,
    /// Being stopped.
    Cooling,
    /// It could not be stopped.
    Stuck,
}
