//! One decision with its stages, as it crosses the control socket. Not here: collecting them.

use super::tally::Tally;
use serde::{Deserialize, Serialize};
use systole_core::status::Verdict;
use systole_core::{Decision, GroupId, NodeName};

/// What is known of one group, the newest record last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfGroup {
    pub group: GroupId,
    pub records: Vec<Record>,
    /// What was refused since the last record.
    pub refused: Vec<Refusal>,
    #[serde(default)]
    pub tally: Tally,
}

impl OfGroup {
    /// Resources by their names alone: the arguments of a script may hold what not every reader should see.
    pub fn hide_arguments(&mut self) {
        let stages = self.records.iter_mut().flat_map(|record| &mut record.stages);
        let words = stages.filter_map(|stage| stage.of.as_mut());
        for of in words.filter(|of| of.parse::<std::net::IpAddr>().is_err()) {
            of.truncate(of.find("::").unwrap_or(of.len()));
        }
    }
}

/// One decision, its reason, and what came of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub what: What,
    /// Milliseconds since 1970.
    pub at_ms: u64,
    pub why: String,
    /// The node whose silence, release or goodbye allowed it.
    pub from: Option<NodeName>,
    /// Why the verdict on that node did not come before deadtime, or that it did.
    pub limit: Option<Verdict>,
    /// Nothing while it is under way.
    pub outcome: Option<Outcome>,
    /// What was refused since the decision before.
    pub refused: Vec<Refusal>,
    pub stages: Vec<Stage>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum What {
    Taken,
    Restarted,
    /// It ran on while the daemon was started anew.
    Kept,
    Released,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Done,
    Failed { why: String },
}

/// Something that was not done, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    pub why: String,
}

/// One moment of a decision or of the work that followed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    pub mark: Mark,
    /// The resource, where it is one's.
    pub of: Option<String>,
    /// By the monotonic clock of the machine, which heart and hands share.
    pub at_ns: u64,
    pub took_ns: Option<u64>,
}

/// What was reached. In the order in which it happens, should two moments be the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mark {
    /// The last beat of the former owner that was heard.
    LastBeat,
    /// An operator asked for it on this node.
    Asked,
    /// The first question that the former owner did not answer.
    Questioned,
    /// The wire was asked who has the addresses.
    WireAsked,
    WireAnswered,
    /// The former owner counts as dead.
    Verdict,
    /// It was first heard to let the group go.
    LettingGo,
    /// Decided, and said to the other nodes.
    Decided,
    /// A resource was stopped, or an address taken off.
    Stopped,
    /// Nothing of it is here any more.
    Released,
    AddressUp,
    Announced,
    Started,
    /// The first good answer to the question by which it is watched.
    Answered,
}

impl Record {
    pub fn new(what: What, at_ms: u64, why: String) -> Record {
        let (refused, stages) = (Vec::new(), Vec::new());
        Record { what, at_ms, why, from: None, limit: None, outcome: None, refused, stages }
    }

    /// Was anything made to run here by it, or found running?
    pub fn is_start(&self) -> bool {
        self.what != What::Released
    }

    /// Adds what heart knows. The facts go before whatever a job has reached meanwhile.
    pub fn learn(&mut self, decision: &Decision) {
        self.from.clone_from(&decision.from);
        self.limit = decision.silence.and_then(|silence| silence.limit);
        let silence = decision.silence;
        let moments = [
            (Mark::LastBeat, silence.and_then(|s| s.last_heard)),
            (Mark::Asked, decision.asked),
            (Mark::Questioned, silence.and_then(|s| s.questioned)),
            (Mark::WireAsked, decision.wire.map(|(asked, _)| asked)),
            (Mark::WireAnswered, decision.wire.map(|(_, answered)| answered)),
            (Mark::Verdict, silence.map(|s| s.verdict)),
            (Mark::LettingGo, decision.letting_go),
            (Mark::Decided, Some(decision.at)),
        ];
        let stage = |(mark, at): (Mark, Option<systole_core::Moment>)| {
            at.map(|at| Stage { mark, of: None, at_ns: at.0, took_ns: None })
        };
        self.stages.splice(0..0, moments.into_iter().filter_map(stage));
    }

    /// In the order of their moments.
    pub fn in_order(&self) -> Vec<&Stage> {
        let mut stages: Vec<&Stage> = self.stages.iter().collect();
        stages.sort_by_key(|stage| (stage.at_ns, stage.mark));
        stages
    }
}
