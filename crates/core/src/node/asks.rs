//! What operators asked for, and is under way.
//! Not here: setting it in motion (orders.rs), the answers (progress.rs).

use crate::input::AskId;
use crate::names::{NodeName, Sequence};
use crate::node::maintenance::Maintenance;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The limit for an order that nobody works on. Then the operator gets a true answer: not yet.
pub(crate) const PATIENCE: Duration = Duration::from_secs(180);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Asks {
    pub(crate) pending: Vec<Pending>,
    /// This node is about to end and to leave everything running.
    pub(crate) restart: Option<Restart>,
    #[serde(default)]
    pub(crate) halt: Option<Halt>,
}

/// A question whose work is under way.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Pending {
    pub(crate) id: AskId,
    pub(crate) wanted: Wanted,
    /// Index of each group, and its epoch when the question came.
    pub(crate) groups: Vec<(usize, u64)>,
    pub(crate) deadline: Moment,
    /// When any of them was last being started or stopped on some node, which takes its time and has deadlines of its own.
    #[serde(default)]
    pub(crate) worked_on: Moment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Wanted {
    Away,
    Here,
}

/// This node wants maintenance, and waits for the others to confirm it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Halt {
    pub(crate) id: AskId,
    /// Of the record that says so.
    pub(crate) number: u64,
    pub(crate) asked: Moment,
    /// The peers that were alive then: one that falls silent since has not confirmed.
    pub(crate) living: Vec<NodeName>,
    /// What is put back when somebody does not.
    pub(crate) before: Maintenance,
}

/// This node wants to end.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Restart {
    pub(crate) id: AskId,
    pub(crate) within: Duration,
    pub(crate) asked: Moment,
    /// The peers that were alive then: one that falls silent since has not confirmed.
    pub(crate) living: Vec<NodeName>,
    /// The first beat that says so, and when. The addresses' time counts from here, the others' wait from when they
    /// hear it, so theirs is the longer one.
    pub(crate) said: Option<(Sequence, Moment)>,
}
