//! Maintenance: until its end nothing of these groups is restarted, moved, taken or given back, on any node (decisions/0030).
//! Here is the one record that the cluster has of it.
//! Not here: what begins and ends with it (maintenance/course.rs), switching it on and off (maintenance/asking.rs); rules ask
//! [`Cluster::is_maintained`](crate::cluster::Cluster::is_maintained).

pub(crate) mod asking;
mod course;

use crate::beat::Pause;
use crate::names::GroupId;
use crate::time::{Moment, ms32};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Nothing is left alone for longer, whatever anybody says.
const LONGEST: Duration = Duration::from_secs(24 * 3600);
/// People hear of its end this long before.
const SOON: Duration = Duration::from_secs(600);
/// Clocks drift. Of two ends that differ by more than this the earlier one counts; less is the way of a beat.
const DRIFT: Duration = Duration::from_secs(1);
/// No honest node ever counts so far, and nobody could say a higher number than the last one.
const NUMBER_MAX: u64 = 1 << 40;

/// What is known of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Maintenance {
    /// Of two records the one with the higher number is in force.
    number: u64,
    /// Since when it is in force here.
    since: Moment,
    until: Moment,
    /// Until then a node that missed this record may follow an earlier one. So it is repeated, and no earlier one is believed.
    echo: Moment,
    /// None named: all.
    groups: Vec<GroupId>,
    why: String,
    stage: Stage,
    /// Every other node has said that it is over.
    #[serde(default)]
    known: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    Over,
    On,
    /// People were told that it ends soon, or it was short from the beginning.
    EndsSoon,
}

/// Which node tells people of a new record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Teller {
    /// This node, as it was asked for it here.
    Here,
    Another,
    /// This node, when everybody has confirmed it.
    Later,
}

impl Maintenance {
    fn is_on(&self) -> bool {
        self.stage != Stage::Over
    }

    pub(crate) fn covers(&self, group: GroupId) -> bool {
        self.is_on() && (self.groups.is_empty() || self.groups.contains(&group))
    }

    /// As others are told it.
    fn pause(&self, now: Moment) -> Pause {
        let left = |until: Moment| ms32(until.since(now));
        let left_ms = if self.is_on() { left(self.until) } else { 0 };
        Pause {
            number: self.number,
            left_ms,
            echo_ms: left(self.echo),
            groups: self.groups.clone(),
            why: self.why.clone(),
        }
    }
}
