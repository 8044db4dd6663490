//! What the main loop needs of the executor; a trait so that the loop can be tested by a script.
//! Not here: how a resource is run (executor).

use crate::bridge::{Errand, Level};
use crate::protocol::decision::Stage;
use crate::protocol::{Detail, Finding, FindingKey};
use std::time::Duration;
use systole_core::{Condition, Event, GroupId, Input};

/// What comes back from the work, at any time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// The core hears it as it is.
    News(Input),
    /// Where the addresses of a group belong, as the bridge has it.
    Placed {
        group: GroupId,
        interfaces: Vec<String>,
        lacks: Option<String>,
    },
    /// This node has other addresses of its own on that interface than before.
    Readdressed(String),
    /// A job has come so far, or a service has answered after it.
    Reached {
        group: GroupId,
        stage: Stage,
    },
    /// A line for the log.
    Note {
        level: Level,
        text: String,
    },
    /// Something for log and history that the work saw by itself.
    Told(Event),
    /// Something is amiss here until `Mended` says the same words.
    Found(Finding),
    Mended(FindingKey),
    /// All that a watcher finds now, in place of its last list. It writes its own lines to the log.
    Listed(Source, Vec<Detail>),
}

/// A watcher that reports lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Rivals,
    Fixed,
    Routes,
    /// How a member of a group is, by its place in the line.
    Service((GroupId, usize)),
    /// What is being done with it.
    Job((GroupId, usize)),
    /// A check of it that waits for its answer.
    Question((GroupId, usize)),
}

/// Runs the resources of this node.
pub trait Work {
    /// Begins it; a job's end and an answer of the wire are reported.
    fn carry_out(&mut self, errand: Errand);
    /// If heart goes, nothing of these groups is stopped within `span`. An empty list means all
    /// groups.
    fn spare(&mut self, groups: &[GroupId], span: Duration);
    /// How long something is spared yet.
    fn spares_for(&self) -> Option<Duration>;
    /// Looks what runs, of every group. May be dropped unfinished.
    fn inspect_all(&mut self) -> impl Future<Output = Vec<(GroupId, Condition)>>;
    /// Stops everything but what is spared, whatever was under way. True when nothing else runs here any more, verified.
    fn release_everything(&mut self) -> impl Future<Output = bool>;
}
